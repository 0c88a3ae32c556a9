/* Aligned barrier snapshots: the part that checkpoints and epochs have in common.
 *
 * A node has at most two cuts at a time. One goes through all at-most-once stages, for a
 * checkpoint (alignment.h), and the other through exactly-once stages, for an epoch (commit_cut.h).
 * They differ in how the nodes establish that no mark is missing: a checkpoint waits for a
 * Barrier from each member, and an epoch compares checksums, so it skips ALIGNING.
 *
 *   NONE ──begin──► ALIGNING ──► WRITING ──► WRITTEN ──outcome──► NONE
 *                      │            │
 *                      └── failed ──┴──► FAILED ──► NONE
 *
 * At a source, each stream is sent a MARK with the number of its records before the cut. If the
 * cut moves the stage to other sinks, the source is held: what it reads from then on waits for
 * the outcome.
 *
 * At a sink, the records after a mark are parked in the stream's window. When the sink has been
 * sent all records before the cut, it is sent a MARK too, and the parked records follow. The
 * client echoes the MARK when it has written everything before it.
 *
 * A stream has at most one mark. A later mark replaces it, because it proves that the source's
 * node has given up the earlier cut. */
#pragma once

#include "shuffle/data_path/mode.h"
#include "shuffle/tables/cut.h"
#include "shuffle/tables/stage_set.h"

/* The two delivery modes. mode.h describes their fields. */
extern const struct shuffle_mode shuffle_at_most_once;
extern const struct shuffle_mode shuffle_exactly_once;

enum shuffle_cut_phase {
    SHUFFLE_PHASE_NONE,
    SHUFFLE_PHASE_ALIGNING,
    SHUFFLE_PHASE_WRITING,
    SHUFFLE_PHASE_WRITTEN,
    SHUFFLE_PHASE_FAILED,
};

struct shuffle_cut_finished {
    uint64_t cut_id;
    uint64_t announced;
    uint64_t epoch;
    bool is_committed;
};

struct shuffle_cut {
    const struct shuffle_mode *mode; /* the delivery mode of the stages that are cut */
    enum shuffle_cut_phase phase;
    uint64_t cut_id; /* identifies the cut in its marks; 0 if there is no cut */
    uint64_t announced; /* the number by which LaminarDB members know the cut */
    uint64_t epoch; /* this field and the next three remain set after the cut has ended */
    /* The stages that get a new placement. */
    struct stage_set moved_stages;
    struct stage_set skipped_stages; /* the stages that this cut leaves out */
    struct stage_set only_stages; /* unless this is empty, the cut leaves out all others too */
    struct shuffle_cut_finished finished[SHUFFLE_CUT_FINISHED_MAX]; /* a ring of the latest cuts */
    size_t finished_count; /* the number of cuts that have ever finished */
};

void shuffle_cut_close(struct shuffle_cut *cut);

/* True if the cut has begun and has that number. */
bool shuffle_cut_is_current(const struct shuffle_cut *cut, uint64_t cut_id);

/* True in ALIGNING and WRITING, while the cut can still fail. */
bool shuffle_cut_is_running(const struct shuffle_cut *cut);

/* True while the cut is running or WRITTEN, so that its outcome is still open. */
bool shuffle_cut_is_undecided(const struct shuffle_cut *cut);

bool shuffle_cut_skips(const struct shuffle_cut *cut, struct bytes stage);

/* True if the cut has begun and does not skip the stage. */
bool shuffle_cut_includes(const struct shuffle_cut *cut, const struct shuffle_stage *stage);

/* True if the cut has begun and gives the stage another placement. */
bool shuffle_cut_moves_stage(const struct shuffle_cut *cut, const struct shuffle_stage *stage);

/* Returns the cut's mark for a position after `next` records. */
struct shuffle_wire_mark shuffle_cut_make_mark(const struct shuffle_cut *cut, uint64_t next);

/* Returns the record of a recently finished cut, or NULL. */
const struct shuffle_cut_finished *shuffle_cut_find_finished(
        const struct shuffle_cut *cut, uint64_t cut_id);
void shuffle_cut_add_finished(struct shuffle_cut *cut, const struct shuffle_cut_finished *finished);

/* Removes all marks, and remembers the outcome. Held sources stay held, so that they can be given
 * their new placements before `shuffle_cut_release_sources` is called. */
void shuffle_cut_end(struct shuffle_streams *st, struct shuffle_cut *cut, bool is_committed);

/* --- at the sources --- */

/* Sends MARK on all open streams, and holds sources whose stage moves. Returns the checksum of the
 * marks. Streams that open later have no records before the cut, and add nothing to it. */
uint64_t shuffle_cut_mark_sources(struct shuffle_streams *st, const struct shuffle_cut *cut);
void shuffle_cut_release_sources(struct shuffle_streams *st, const struct shuffle_cut *cut);

/* A client is not told of an epoch that commits nothing of its source if it has asked for that in
 * a GRANT, or while it leaves its frames unread. */
void shuffle_cut_on_source_grant(
        struct shuffle_source *source, const struct shuffle_wire_grant *grant);

/* Marks a stream that has just been opened, if a cut is undecided. All its records are after the
 * cut. */
void shuffle_cut_on_stream_opened(struct shuffle_streams *st, struct shuffle_outstream *out);

/* Holds a source that was just established, if the cut moves its stage. The client of an
 * at-most-once source is also sent the MARK of an undecided checkpoint. */
void shuffle_cut_on_source_established(struct shuffle_streams *st, struct shuffle_source *source);

/* --- at the sinks --- */

/* Iterates over the incoming streams of the cut's delivery mode, except for the uncut ones. Pass
 * NULL to get the first. Returns NULL after the last. */
struct shuffle_instream *shuffle_cut_next_stream(const struct shuffle_streams *st,
        const struct shuffle_cut *cut, const struct shuffle_instream *after);

/* Sets the stream's mark, replacing any earlier one, and parks the records after it. */
void shuffle_cut_park_after_mark(struct shuffle_instream *in, const struct shuffle_wire_mark *mark);

/* Removes the stream's mark, which releases its parked records. */
void shuffle_cut_remove_mark(struct shuffle_instream *in);

/* Removes the marks with that number from all streams of the cut's delivery mode. */
void shuffle_cut_unmark(struct shuffle_streams *st, const struct shuffle_cut *cut, uint64_t cut_id);

/* True if the stream has the cut's mark, or needs none. */
bool shuffle_cut_is_aligned(const struct shuffle_cut *cut, const struct shuffle_instream *in);

/* Enters WRITING. Each sink will be sent its MARK once it has all records before the cut. */
void shuffle_cut_begin_writing(struct shuffle_streams *st, struct shuffle_cut *cut);

/* Sends the sink its MARK if that is due. Returns true if it did, so that parked records may be
 * delivered. */
bool shuffle_cut_mark_sink(struct shuffle_streams *st, struct shuffle_sink *sink);

/* Handles an echo from the sink's client. If it belongs to the current cut, the sink has written
 * its part. Returns false if no such mark is outstanding. */
bool shuffle_cut_on_echo(struct shuffle_streams *st, struct shuffle_sink *sink,
        const struct shuffle_wire_mark *mark);

/* True if all sinks have written their part. */
bool shuffle_cut_is_written(const struct shuffle_streams *st, const struct shuffle_cut *cut);

/* Sends a MARK to the sink's client, which must echo it and is then owed an outcome. */
void shuffle_cut_send_mark(struct shuffle_streams *st, struct shuffle_sink *sink,
        const struct shuffle_wire_mark *mark);

/* --- outcomes --- */

/* Sends the outcome to the sink's client if it was sent the cut's MARK, or if `is_for_all` is
 * set. Returns true if it was sent the MARK. */
bool shuffle_cut_notify_sink(struct shuffle_streams *st, struct shuffle_sink *sink,
        const struct shuffle_wire_outcome *outcome, bool is_for_all);

/* Sends the outcome to the source's client if it was sent the cut's MARK, or if `is_for_all` is
 * set. Returns true if it was sent the MARK. */
bool shuffle_cut_notify_source(struct shuffle_streams *st, struct shuffle_source *source,
        const struct shuffle_wire_outcome *outcome, bool is_for_all);

/* Returns true if the checkpoint has held the source. If the outcome is final, the record of that
 * hold is removed. */
bool shuffle_cut_take_hold(struct shuffle_source *source, uint64_t cut_id, bool is_final);
