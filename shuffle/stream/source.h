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
 * (shuffle/stream/rotate.h), the source is held: it keeps what it reads until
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

#include "shuffle/state/marks.h"
#include "shuffle/state/placement.h"
#include "shuffle/state/positions.h"
#include "shuffle/state/waits.h"
#include "shuffle/stream/outstream.h"
#include "shuffle/stream/programs.h"
#include "shuffle/stream/stage.h"

enum shuffle_source_state {
    SHUFFLE_SOURCE_WAITING,
    SHUFFLE_SOURCE_OPENING,
    SHUFFLE_SOURCE_RUNNING,
    SHUFFLE_SOURCE_DRAINING,
};

struct shuffle_source {
    struct shuffle_source *next;
    struct shuffle_source *next_of_stage;
    struct shuffle_program program;
    struct shuffle_stage *stage;
    enum shuffle_source_state state;
    uint32_t client; /* 0 = its program has ended */
    uint32_t number;
    char name[SHUFFLE_STAGE_MAX + 1]; /* shuffle/stream/named.h; "" = none */
    bool has_name; /* the nodes have agreed that this source continues it */
    uint64_t base_records; /* committed under the name before */
    /* Their record counts do not include `base_records`. */
    struct shuffle_positions positions;
    uint64_t name_ms; /* when the name is requested (again) */
    uint64_t waits_ms; /* since when it waits for the name, plus 1; or 0 */
    uint32_t want; /* sinks to wait for */
    uint8_t format;
    bool is_read; /* what CLIENT_READ last asked for */
    bool is_drained; /* the client's MARK has arrived, or no more will come */
    const char *given_up; /* why the input has no end; NULL = it may have one */
    bool commits; /* its sinks show records when they are committed */
    bool is_cut_final; /* the latest cut has all records of a drained client */
    bool is_held; /* by an undecided cut that rotates its stage */
    bool is_paused; /* by a slow sink */
    bool has_more; /* its latest frame was full, so further records follow at once */
    struct shuffle_placement placement; /* no sinks while WAITING */
    /* One for each sink of `placement`, in its order; behind them the streams
     * of earlier placements, which drain and are part of the summary. */
    struct shuffle_outstream **streams;
    size_t streams_count;
    size_t opening_count; /* sinks of `placement` that have yet to answer */
    struct shuffle_outstream *unsent; /* those with a filling or full block */
    struct shuffle_pending_outcomes outcomes;
    struct shuffle_pending_outcomes held_by; /* cuts without an outcome */
    uint64_t read_records; /* from the client */
    uint8_t *header; /* of its CSV records; NULL = none */
    size_t header_bytes;
    uint64_t cut_records; /* of a committing source: before the latest cut */
    uint64_t leaves_ms; /* all is committed: when it ends at the latest; or 0 */
    struct block_list replay; /* records of lost sinks, before all others */
    bool has_replayed; /* since the latest epoch: such records wait already */
    struct block *spill; /* NULL while it is empty */
    size_t spill_used; /* bytes of it that are routed */
    size_t spill_held; /* while held: offset of the cut */
    /* This stream's sink does not take a large record, and the source must fail. */
    struct shuffle_outstream *too_large;
    uint64_t retry_ms; /* of the next OPENs; 0 = at once */
    uint64_t asked_ms; /* when PLACE was emitted; 0 = it is not waited for */
    uint64_t next_status_ms; /* of STATE 1 */
    uint8_t *hint; /* the placement that a refusal named */
    struct shuffle_wire_sinks hint_sinks;
    char waits_for[SHUFFLE_WAIT_BYTES]; /* text of the latest STATE 1 */
    /* since when it waits once established; 0 = it does not */
    uint64_t still_ms;
    uint64_t found_ms; /* when it was found waiting last */
    bool is_stalled; /* the client knows of that wait */
    char obstacle[192]; /* to the latest OPENs; empty = none */
    uint64_t connecting; /* the obstacle is the connection to this node; or 0 */
};

void shuffle_source_attach(
        struct shuffle_streams *st, uint32_t client, const struct shuffle_wire_attach *attach);

/* NULL when the client is no source. */
struct shuffle_source *shuffle_source_find(const struct shuffle_streams *st, uint32_t client);

/* The first source from there on that commits, or that does not; NULL if there is
 * none. */
struct shuffle_source *shuffle_source_from(struct shuffle_source *first, bool commits);

/* RUNNING or DRAINING. */
bool shuffle_source_is_established(const struct shuffle_source *source);

/* The client has gone. */
void shuffle_source_abandon(struct shuffle_streams *st, struct shuffle_source *source);

/* The client sent FAIL: it gets a summary of what was acked. */
void shuffle_source_cancel(struct shuffle_streams *st, struct shuffle_source *source);

/* Frames of sink nodes. False: not possible. */
bool shuffle_source_opened(struct shuffle_streams *st, struct shuffle_outstream *out,
        const struct shuffle_wire_opened *opened);
bool shuffle_source_granted(struct shuffle_streams *st, struct shuffle_outstream *out,
        const struct shuffle_wire_grant *grant);
bool shuffle_source_done(struct shuffle_streams *st, struct shuffle_outstream *out,
        const struct shuffle_wire_done *done);
bool shuffle_source_failed(struct shuffle_streams *st, struct shuffle_outstream *out,
        const struct shuffle_wire_fail *fail);

/* Fails the source. The message is `reason`, a colon, and how many of the
 * records that were read are not acked. */
void shuffle_source_fail(
        struct shuffle_streams *st, struct shuffle_source *source, const char *reason);

/* Fails the source of a stream whose node takes no part in a cut, and has not
 * acked all of the stream's `cut_next` records. */
void shuffle_source_fail_excluded(struct shuffle_streams *st, struct shuffle_outstream *out);

/* Changes of the connection to the stream's node. */
void shuffle_source_link_up(struct shuffle_streams *st, struct shuffle_outstream *out);
void shuffle_source_link_down(struct shuffle_streams *st, struct shuffle_outstream *out);
void shuffle_source_connecting(
        struct shuffle_streams *st, struct shuffle_outstream *out, const char *to);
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
