/* The cut of a checkpoint, through all plain stages (shuffle/state/cut.h has the protocol).
 *
 * ALIGNING lasts until each open stream at a local sink has its MARK, and each participant has
 * sent a Barrier. Ours to a node is sent when all streams to that node have their MARK. So no
 * mark can be missing, even of a stream that this node does not know yet.
 *
 * FAILED lasts until the end of the turn, so that a function that finds the failure can go on
 * walking the streams. The cut fails when records that a MARK has counted are lost.
 *
 * Early frames. MARKs and Barriers may arrive before Prepare. What a node has sent for one cut
 * is kept for `align_timeout`, or until the node begins another one. Then the earlier cut is
 * discarded, and fails when it is announced. */
#pragma once

#include "shuffle/cut/cuts.h"

struct shuffle_barriers_peer {
    uint64_t id;
    bool speaks_weft;
    bool has_barrier; /* its Barrier has arrived; Weft participants only */
    bool is_due; /* our Barrier must be sent to it, or repeated */
    bool is_blocked; /* a stream to it has no MARK yet */
};

/* What a node has sent for a cut that is not announced yet. */
struct shuffle_barriers_early {
    uint64_t checkpoint;
    uint64_t node;
    uint64_t since_ms;
    bool has_barrier;
    char failure[SHUFFLE_CUT_TEXT_BYTES]; /* empty: none */
};

struct shuffle_barriers {
    struct shuffle_cut cut;
    bool is_marked; /* the event MARKED was emitted */
    bool has_due; /* for at least one peer */
    bool has_failed_source; /* since WRITTEN */
    uint64_t retry_ms; /* of a Barrier that could not be sent */
    struct shuffle_barriers_peer *peers; /* ascending ids */
    size_t peers_count;
    struct shuffle_barriers_early *early; /* one for a node; the oldest first */
    size_t early_count;
    uint64_t discarded; /* cuts that no Prepare announced in time */
    uint64_t *blockers; /* backs the latest shuffle_cut_blockers */
};

void shuffle_barriers_close(struct shuffle_barriers *b);
void shuffle_barriers_check(const struct shuffle_streams *st);

/* True for our own node and for participants. */
bool shuffle_barriers_lists(const struct shuffle_streams *st, uint64_t node);
struct shuffle_barriers_peer *shuffle_barriers_peer(
        const struct shuffle_streams *st, uint64_t node);

/* Fails the announced cut if it is running. `peer` is the cause, or 0. */
void shuffle_barriers_fail(struct shuffle_streams *st, uint64_t peer, const char *format, ...)
        __attribute__((format(printf, 3, 4)));

/* Our link to the peer has ended: MARKs and Barrier on it may be lost. */
void shuffle_barriers_link_down(struct shuffle_streams *st, uint64_t peer);

/* A source ends before its records are acked; `culprit` may be NULL. */
void shuffle_barriers_source_failed(struct shuffle_streams *st, const struct shuffle_source *source,
        const struct shuffle_outstream *culprit, const char *why);

/* The steps of a turn: remove a failed cut; send due Barriers and check
 * alignment; and, after the sinks, check that all of them have written. */
void shuffle_barriers_clear_failed(struct shuffle_streams *st);
void shuffle_barriers_align(struct shuffle_streams *st);
void shuffle_barriers_finish(struct shuffle_streams *st);

/* --- marks at the sinks: shuffle/cut/barriers_marks.c --- */

/* What the node has sent for a cut that is not announced. */
struct shuffle_barriers_early *shuffle_barriers_early(
        struct shuffle_streams *st, uint64_t checkpoint, uint64_t node);
void shuffle_barriers_remove_early(struct shuffle_barriers *b, uint64_t checkpoint);

/* Discards early cuts after `align_timeout`, and arms the next tick. */
void shuffle_barriers_expire(struct shuffle_streams *st);

/* A MARK without DRAIN arrived. A stray one is for a stream that has ended
 * here: the records that it counts are lost. */
void shuffle_barriers_marked(struct shuffle_streams *st, struct shuffle_instream *in,
        const struct shuffle_wire_mark *mark);
void shuffle_barriers_stray_mark(
        struct shuffle_streams *st, uint64_t peer, const struct shuffle_wire_mark *mark);

/* The stream ends after `next` records. False: an earlier MARK counted more,
 * and the stream has failed. */
bool shuffle_barriers_stream_ends(
        struct shuffle_streams *st, struct shuffle_instream *in, uint64_t next);

/* The first records of a stream arrive. */
void shuffle_barriers_first_records(struct shuffle_streams *st, struct shuffle_instream *in);

/* A stream begins at a plain sink, or is lost; or the sink ends before its run does. */
void shuffle_barriers_stream_begins(struct shuffle_streams *st, struct shuffle_instream *in);
void shuffle_barriers_stream_lost(struct shuffle_streams *st, const struct shuffle_instream *in);
void shuffle_barriers_sink_left(struct shuffle_streams *st, const struct shuffle_sink *sink);

/* --- for the node --- */

/* Prepare: begins the cut, and cancels the one before it. CUT actions report
 * progress. */
void shuffle_streams_cut(
        struct shuffle_streams *st, uint64_t now_ms, const struct shuffle_cut_order *order);

/* Barrier (02) from a peer, on a link that the peer made. */
void shuffle_streams_barrier(struct shuffle_streams *st, uint64_t now_ms, uint32_t link,
        uint64_t peer, bool speaks_weft, const struct shuffle_wire_barrier *barrier);

/* The pool's result for a Barrier of ours: 0, or why it was not sent. */
void shuffle_streams_barrier_sent(struct shuffle_streams *st, uint64_t now_ms, uint64_t peer,
        uint64_t checkpoint, int code, const char *text);

/* The outcome: parked records flow on, clients get OUTCOME. May be called twice
 * for one cut: with `unknown`, and later with the real one. An outcome of an
 * unknown cut goes to all clients. */
void shuffle_streams_outcome(
        struct shuffle_streams *st, uint64_t now_ms, const struct shuffle_cut_outcome *outcome);

/* What the announced cut waits for, and the bytes parked behind all cuts. */
void shuffle_streams_cut_blockers(
        struct shuffle_streams *st, struct shuffle_cut_blockers *blockers);
uint64_t shuffle_streams_parked_bytes(const struct shuffle_streams *st);
