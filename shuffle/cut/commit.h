/* Committing stages: streams whose records count when their epoch is decided.
 *
 * The node decides epochs (node/commit/commit.h), and passes cuts and outcomes on:
 *
 *   cut      Every source marks its streams: MARK carries the number of records before
 *            the cut. A sink gets MARK from its node when it has all records before the
 *            marks of its streams, syncs them, and echoes it. Then the node answers with
 *            the difference between what its sources have sent and its sinks have
 *            received. Over all nodes these add up to 0, or some records are missing.
 *   outcome  Committed: the sink shows the records, and sources drop their copies.
 *            Aborted: they belong to the next cut.
 *
 * Blocked stages. A stage that cannot be cut now, since a connection is broken or a sink
 * is slow, is reported with the reason (shuffle/cut/blocked.h). The leader leaves it
 * out of the next cuts, and its records belong to a later epoch.
 *
 * Lost sinks. A source does not fail with its sink: it keeps the records that are not
 * committed, and reports the loss until the stage is placed on other sinks. Then it sends
 * them there, before anything newer. A lost sink that is still attached, because only the
 * network had failed, is detached, and its program attaches as a new sink.
 *
 * Lost sources. Only the beginning of a source is ever committed: what was before a cut. When
 * its node is lost, each sink that has more of it is left out. Its program drops what is not
 * committed and attaches again, and the other sources send their part once more.
 *
 * The end. A source has ended when the last of its records is committed. Its last mark
 * says so to the sinks.
 *
 * Memory. The uncommitted records of a stage have the room that `shuffle_outstream_room` returns.
 * When they fill half of it, the node asks for an epoch. At three quarters the stage's sources
 * wait, so that a stage that cannot commit leaves memory for the others. An outcome frees this
 * memory, and must not wait for it: records in the spill of a source are after the cut, and those
 * before the cut are sent whatever they take. */
#pragma once

#include "shuffle/cut/cuts.h"
#include "shuffle/state/names.h"

enum {
    SHUFFLE_COMMIT_MS = 1000, /* between epochs while records flow */
    SHUFFLE_COMMIT_SINKS_MAX = 256, /* of one node: an epoch lists all stages */
};

struct shuffle_commit {
    struct shuffle_cut cut;
    uint64_t begun_ms;
    uint64_t wait_ms; /* for sinks to write their part */
    uint64_t difference; /* of its marks, sent minus received */
    bool is_split; /* the leader leaves out blocked stages */
    uint64_t *members; /* of the latest cut */
    size_t members_count;
    uint64_t wanted_ms; /* when an epoch was asked for last */
    uint64_t repeat_ms; /* between urgent requests; 0 = none was sent */
    uint64_t report_lost_ms; /* when lost sinks are reported next */
    /* The stages that the leader left out of the latest cut. */
    struct shuffle_waits left_out;
    struct shuffle_waits blocked; /* stages that cannot be cut here */
    bool has_slow_sink;
    uint64_t checked_ms; /* when these were found last */
    uint64_t reported_ms;
    /* of sources, with their records before the cut */
    struct shuffle_names names;
    bool has_lost_source; /* a sink may have records of it that it must drop */
};

/* What a cut asks of the streams. Everything is copied. */
struct shuffle_commit_order {
    uint64_t checkpoint; /* number of the cut */
    uint64_t epoch;
    const uint64_t *members; /* nodes that take part */
    size_t members_count;
    const struct bytes *moving; /* stages that get another placement */
    size_t moving_count;
    const struct shuffle_wait *without; /* stages that are not cut */
    size_t without_count;
    uint64_t wait_ms; /* for sinks; 0: the leader leaves out no stage */
};

void shuffle_commit_close(struct shuffle_commit *commit);

/* Asserts the invariants. */
void shuffle_commit_check(const struct shuffle_streams *st);

/* --- for the node --- */

/* Begins a cut. COMMIT_WRITTEN reports the result. */
void shuffle_streams_commit(
        struct shuffle_streams *st, uint64_t now_ms, const struct shuffle_commit_order *order);

/* The outcome of a cut, unless `checkpoint` is 0; and new placements. */
void shuffle_streams_commit_outcome(
        struct shuffle_streams *st, uint64_t now_ms, const struct shuffle_cut_outcome *outcome);

/* Epochs were decided without this node: its part in committing stages ends, but for those
 * that were not cut meanwhile. */
void shuffle_streams_commit_missed(struct shuffle_streams *st, uint64_t now_ms,
        const struct shuffle_wait *spared, size_t spared_count);

/* Another node has given up this sink. Detaches the sink if it is still attached here. */
void shuffle_streams_commit_lost(struct shuffle_streams *st, uint64_t now_ms, struct bytes stage,
        const struct shuffle_sink_id *sink);

/* Drops the placements of all stages other than these. Sources of a dropped stage fail, and
 * its sinks attach again. Both are told `why`. */
void shuffle_streams_commit_retain(struct shuffle_streams *st, uint64_t now_ms,
        const struct shuffle_wait *stages, size_t count, const char *why);

/* The nodes that take part in the next cut. */
void shuffle_streams_commit_members(
        struct shuffle_streams *st, uint64_t now_ms, const uint64_t *members, size_t count);

/* Replaces the list of stages that get no epochs now. Their programs get the reason. */
void shuffle_streams_commit_waiting(
        struct shuffle_streams *st, uint64_t now_ms, const struct shuffle_waits *waiting);

/* --- for the other files of this folder --- */

/* The longest time that a sink has for its part of a cut: a little less than
 * `align_timeout`. */
uint64_t shuffle_commit_wait_max_ms(const struct shuffle_streams *st);

/* False: the stream is ending, and all its records are committed. */
bool shuffle_commit_needs_mark(const struct shuffle_outstream *out);

/* The stream's sink is lost. False: the source is not a committing one that can wait for
 * another sink. */
bool shuffle_commit_lose(struct shuffle_streams *st, struct shuffle_outstream *out);

/* The stream's source is lost. */
void shuffle_commit_source_lost(struct shuffle_streams *st, struct shuffle_instream *in);

/* False: the next outcome decides whether the sink keeps what it has of a lost source, or it
 * has to drop that. */
bool shuffle_commit_is_source_settled(const struct shuffle_instream *in);

/* MARK of a cut from a source. */
void shuffle_commit_marked(struct shuffle_streams *st, struct shuffle_instream *in,
        const struct shuffle_wire_mark *mark);

/* The sink has all records before the cut and gets its MARK: adds them to the counts of
 * the cut. False: the cut has failed, and the sink gets none. */
bool shuffle_commit_count_sink(struct shuffle_streams *st, struct shuffle_sink *sink);

/* The sink ends. What it has not echoed is not on disk, and never will be. */
void shuffle_commit_sink_left(struct shuffle_streams *st, const struct shuffle_sink *sink);

/* End of a turn: answers a cut that is written, and asks for epochs. */
void shuffle_commit_flush(struct shuffle_streams *st);
