/* The cut of a checkpoint, which goes through all at-most-once stages. shuffle/tables/cut.h
 * describes the protocol.
 *
 * ALIGNING lasts until every open stream at a local sink has its MARK, and every participant has
 * sent a Barrier. A node sends its Barrier to a remote only after the MARKs of all its streams to
 * that remote. The Barrier therefore proves that no mark is missing, even of a stream that the
 * remote does not know yet.
 *
 * The cut fails if records that a MARK has counted are lost. FAILED lasts until the next turn,
 * so that the function that finds the failure can keep iterating over the streams.
 *
 * MARKs and Barriers may arrive before the leader's Prepare. Such an *early* cut is kept for
 * `align_timeout`, or until the same node begins another cut. It is then discarded, and fails if
 * it is announced later. */
#pragma once

#include "shuffle/cut/cuts.h"

struct shuffle_alignment_remote {
    uint64_t id;
    bool speaks_weft;
    bool has_barrier; /* its Barrier has arrived; Weft participants only */
    bool is_due; /* our Barrier must be sent to it, for the first time or again */
    bool is_blocked; /* a stream to it has no MARK yet */
};

/* What a node has sent for a cut that is not announced yet. */
struct shuffle_early_cut {
    uint64_t cut_id;
    uint64_t node;
    uint64_t since_ms;
    bool has_barrier;
    char failure[SHUFFLE_CUT_TEXT_BYTES]; /* why the cut has failed; empty if it has not */
};

struct shuffle_alignment {
    struct shuffle_cut cut;
    bool is_marked; /* the event MARKED was emitted */
    bool has_due; /* our Barrier is due for at least one node */
    bool has_failed_source; /* a local source has failed since the cut was WRITTEN */
    uint64_t retry_ms; /* when a Barrier that could not be sent is retried */
    struct shuffle_alignment_remote *remotes; /* the other participants, sorted by id */
    size_t remotes_count;
    struct shuffle_early_cut *early; /* at most one for each node, the oldest first */
    size_t early_count;
    uint64_t discarded; /* counts the early cuts that no Prepare announced in time */
    uint64_t *blockers; /* memory for the result of shuffle_streams_list_cut_blockers */
};

void shuffle_alignment_close(struct shuffle_alignment *b);
void shuffle_alignment_check(const struct shuffle_streams *st);

/* True if the node is this one or a participant of the cut. */
bool shuffle_alignment_includes(const struct shuffle_streams *st, uint64_t node);

/* Returns the participant with that id, or NULL. */
struct shuffle_alignment_remote *shuffle_alignment_find_remote(
        const struct shuffle_streams *st, uint64_t node);

/* Fails the announced cut if it is running. `node` is the node that caused the failure, or 0. */
void shuffle_alignment_fail(struct shuffle_streams *st, uint64_t node, const char *format, ...)
        __attribute__((format(printf, 3, 4)));

/* Schedules our Barrier to be repeated, because it may have been lost with our link to the node. */
void shuffle_alignment_on_link_down(struct shuffle_streams *st, uint64_t node);

/* Removes a cut that has failed. This is the first step of a turn. */
void shuffle_alignment_clear_failed(struct shuffle_streams *st);

/* Sends the Barriers that are due, and enters WRITING if the node is aligned. */
void shuffle_alignment_align(struct shuffle_streams *st);

/* Enters WRITTEN if all sinks have written their part and all our Barriers are sent. */
void shuffle_alignment_finish(struct shuffle_streams *st);

/* --- marks at the sinks --- */

/* Fails the cut with that number. An early cut remembers the failure until it is announced. */
void shuffle_alignment_fail_cut(
        struct shuffle_streams *st, uint64_t cut_id, uint64_t node, const char *text);

/* Discards early cuts after `align_timeout`, and arms the next tick. */
void shuffle_alignment_expire(struct shuffle_streams *st);

/* Handles the MARK of a checkpoint. */
void shuffle_alignment_on_mark(struct shuffle_streams *st, struct shuffle_instream *in,
        const struct shuffle_wire_mark *mark);

/* Handles a MARK for a stream that has ended here. The cut fails if records that the MARK counts
 * are lost. */
void shuffle_alignment_on_stray_mark(
        struct shuffle_streams *st, uint64_t node, const struct shuffle_wire_mark *mark);

/* Checks the end of a stream after `next` records against its mark. Returns false, and fails the
 * stream, if the mark counted more records. */
bool shuffle_alignment_on_stream_end(
        struct shuffle_streams *st, struct shuffle_instream *in, uint64_t next);

/* --- for the node --- */

/* Handles Prepare: cancels any earlier cut, and begins the new one. CUT actions report its
 * progress. */
void shuffle_streams_begin_checkpoint_cut(
        struct shuffle_streams *st, uint64_t now_ms, const struct shuffle_cut_order *order);

/* Handles a Barrier frame that arrived on a link that the node opened. */
void shuffle_streams_on_barrier(struct shuffle_streams *st, uint64_t now_ms, uint32_t link,
        uint64_t node, bool speaks_weft, const struct shuffle_wire_barrier *barrier);

/* Reports whether the connection pool accepted our Barrier: `code` is 0, or an error with a
 * `text`. */
void shuffle_streams_on_barrier_sent(struct shuffle_streams *st, uint64_t now_ms, uint64_t node,
        uint64_t cut_id, int code, const char *text);

/* Applies the outcome of a checkpoint: releases parked records, and sends OUTCOME to the clients.
 * It may be called twice for one cut, first with `unknown` and later with the real outcome. The
 * outcome of a cut that this node never saw is sent to all at-most-once clients. */
void shuffle_streams_apply_checkpoint_outcome(
        struct shuffle_streams *st, uint64_t now_ms, const struct shuffle_cut_outcome *outcome);

/* Describes what the announced cut is waiting for. */
void shuffle_streams_list_cut_blockers(
        struct shuffle_streams *st, struct shuffle_cut_blockers *blockers);

/* Returns the bytes that are parked after the marks of checkpoints. */
uint64_t shuffle_streams_count_parked_bytes(const struct shuffle_streams *st);
