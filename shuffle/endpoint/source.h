/* A source: one local client that writes to a stage.
 *
 *   attach ─► WAITING ──enough sinks: OPEN to each──► OPENING
 *                ▲                                       │ │ all OPENED 0
 *                └────── refused: FAIL 1, 50–200 ms ─────┘ ▼
 *                                                       RUNNING
 *                                                          │ MARK DRAIN
 *                                                          ▼
 *              (gone) ◄── every stream DONE: DONE ──── DRAINING
 *
 * The source is *established* from RUNNING on: its records count, and its
 * placement is published. While a cut rotates its stage
 * (shuffle/cut/rotate.h), the source is held: it keeps what it reads until
 * the new sinks have answered.
 *
 * A committing source whose program ends before its input does goes on alone: the node commits
 * what it has read, and then fails it.
 *
 * A source can fail in any state. Its streams get FAIL, its client gets a
 * summary and FAIL, and it is freed at once.
 *
 * Records that were read and that no stream could take yet wait in the *spill*.
 * It may exceed the budget, so no record that was read is lost for lack of
 * memory. While anything is in the spill the client's socket is not read. */
#pragma once

#include "shuffle/flow/source_state.h"

void shuffle_source_attach(
        struct shuffle_streams *st, uint32_t client, const struct shuffle_wire_attach *attach);

/* The client has gone. */
void shuffle_source_abandon(struct shuffle_streams *st, struct shuffle_source *source);

/* The client sent FAIL: it gets a summary of what was acked. */
void shuffle_source_cancel(struct shuffle_streams *st, struct shuffle_source *source);

/* Frames of sink nodes. False: not possible. */
bool shuffle_source_opened(struct shuffle_streams *st, struct shuffle_outstream *out,
        const struct shuffle_wire_opened *opened);
bool shuffle_source_granted(struct shuffle_streams *st, struct shuffle_outstream *out,
        const struct shuffle_wire_grant *grant);
bool shuffle_source_failed(struct shuffle_streams *st, struct shuffle_outstream *out,
        const struct shuffle_wire_fail *fail);

/* Ends the stream. Returns true if it was the last one, in which case the source is freed. */
bool shuffle_source_finish_stream(struct shuffle_streams *st, struct shuffle_outstream *out);

/* Fails the source. The message is `reason`, a colon, and how many of the
 * records that were read are not acked. */
void shuffle_source_fail(
        struct shuffle_streams *st, struct shuffle_source *source, const char *reason);

/* Fails the source of a stream whose node takes no part in a cut, and has not
 * acked all of the stream's `cut_next` records. */
void shuffle_source_fail_excluded(struct shuffle_streams *st, struct shuffle_outstream *out);

void shuffle_source_link_down(struct shuffle_streams *st, struct shuffle_outstream *out);
void shuffle_source_unreachable(
        struct shuffle_streams *st, struct shuffle_outstream *out, const char *why);

/* True if the node of one of its sinks is lost: the source has failed, ended,
 * or withdrawn its OPENs. */
bool shuffle_source_check_nodes(struct shuffle_streams *st, struct shuffle_source *source);

/* All records of a committing source are committed. It ends when its sinks have shown them,
 * or after a while; at once if its program has given it up. */
void shuffle_source_committed(struct shuffle_streams *st, struct shuffle_source *source);

/* The node is leaving. `is_over`: the time to finish has passed. */
void shuffle_source_drain(struct shuffle_streams *st, struct shuffle_source *source, bool is_over);

/* Frees the source. Sends nothing. */
void shuffle_source_close(struct shuffle_streams *st, struct shuffle_source *source);

void shuffle_source_check(const struct shuffle_streams *st, const struct shuffle_source *source);
