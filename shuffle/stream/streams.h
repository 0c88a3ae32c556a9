/* Record streams with credit-based flow control: from a stage's sources to the
 * sink node that owns each record's key.
 *
 * A local client attaches as a *source* of a stage (`weft send`) or as its
 * *sink* (`weft recv`). The life of a source:
 *
 *   1. It waits until `want` live, active nodes have a sink of the stage. Then its
 *      node gives it the placement, which is the same for all sources of the stage.
 *   2. It sends OPEN to each sink node. When all have accepted, the source is
 *      established: the placement is published, and the client's socket is read.
 *      Otherwise it withdraws, and tries again after a random 50 to 200 ms.
 *   3. Each record is hashed once and copied into the DATA frame that is filling
 *      for its owner. A frame is sent when it is full or the turn ends, if the sink
 *      node's credit allows. A full frame without credit stops the reading of that
 *      client, and nothing else.
 *   4. The sink node copies the records into the stream's window, and delivers them
 *      to the local sink within the sink's own credit. What the sink acks is acked
 *      to the source (GRANT), together with new credit.
 *   5. MARK with DRAIN carries the number of records. When all have arrived, and as
 *      many sources have ended as the sink wants, the sink gets the same mark,
 *      finishes, and answers DONE, which goes to every source.
 *
 * Both ends count failures to the record: a source learns how many of its
 * records were acked, a sink which source was lost after how many
 * (docs/wire.md, "Streams"). A broken connection is replaced within three
 * `connect_timeout`, and the stream goes on without loss or repetition. A
 * stream to our own node is the same object without a connection.
 *
 * The files of this folder:
 *
 *   all           streams, stage, programs, send, stalled
 *   source side   source ─► open_send ─► route ─► outstream
 *   sink side     open_accept ─► instream ─► window ─► sink ─► workers, shares
 *   cuts          cuts; of checkpoints: barriers, rotate;
 *                 of committing stages: commit, blocked, pace, own_mark, named
 *   LaminarDB     laminar
 *
 * A core: verbs in, actions out. The node reports members, links, and the
 * frames of peers and local clients. It calls `shuffle_streams_flush` at the
 * end of each turn of its loop, and drains `shuffle_streams_next` after every
 * verb.
 *
 * Memory. Windows are backed by `budget`. A stream is refused (OPENED 3) when
 * there is no room for its first 256 KiB; a window grows to `window_bytes` only
 * while that leaves memory for others (shuffle/stream/window.h). Frames of sources
 * come from `blocks`, which uses the same budget; when it is exhausted, clients
 * are not read until it is not. Frames that wait for their ack, or for their
 * epoch, take at most half of it, and less if that would leave little to others.
 *
 * Whatever others keep, each source goes on. Five things may therefore exceed the
 * budget: the only frame of a source; what one read of it has brought; the records of a
 * lost sink while they are sent again; some first windows (shuffle/stream/window.h); and one
 * large record.
 *
 * The node must free the blocks that it got with actions before
 * `shuffle_streams_close`. Counts are bounded by `streams_max` streams
 * at our sinks, 1,024 clients (by the node), and SHUFFLE_SINKS_MAX sinks in a
 * placement. */
#pragma once

#include "base/block.h"
#include "base/prng.h"
#include "shuffle/state/actions.h"
#include "shuffle/state/cut.h"
#include "shuffle/state/members.h"
#include "shuffle/stream/barriers.h"
#include "shuffle/stream/commit.h"
#include "shuffle/stream/instream.h"
#include "shuffle/stream/laminar.h"
#include "shuffle/stream/open_accept.h"
#include "shuffle/stream/outstream.h"
#include "shuffle/stream/programs.h"
#include "shuffle/stream/sink.h"
#include "shuffle/stream/source.h"
#include "shuffle/stream/stage.h"
#include "shuffle/stream/stalled.h"
#include "shuffle/wire/wire.h"

enum {
    SHUFFLE_FIRST_WINDOW_BYTES = 256 << 10,
    SHUFFLE_DRAIN_MS = 6000, /* from SIGTERM to FAIL 4 */
    SHUFFLE_STATUS_MS = 10000, /* between two STATE 1 of one client */
    SHUFFLE_CONNECTING_MS = 1000, /* until STATE 1 names a pending connection */
    SHUFFLE_BUCKETS = 1024,
    SHUFFLE_ENDED_MAX = 256, /* streams that are remembered after their end */
};

struct shuffle_streams_options {
    uint64_t id; /* our own, not 0 */
    uint64_t generation;
    uint32_t vnodes;
    size_t window_bytes; /* at least SHUFFLE_FIRST_WINDOW_BYTES */
    size_t max_frame_bytes;
    uint64_t connect_timeout_ms;
    uint64_t peer_timeout_ms; /* until a silent connection is closed */
    uint64_t align_timeout_ms; /* for which an early cut is kept */
    uint32_t streams_max; /* open at our sinks at one time */
    bool can_commit; /* the node takes part in commits */
    bool asks_for_placement; /* with PLACE; else sources choose among known sinks */
    struct block_pool *blocks; /* for frames of sources; outlives the streams */
    struct budget *budget; /* the shared one; outlives the streams */
    uint64_t seed;
};

/* 256 vnodes, windows of 2 MiB, frames of 64 MiB, 3 s, 30 s, 8 s, 4096 streams.
 * The caller sets id, generation, blocks, budget and seed. */
struct shuffle_streams_options shuffle_streams_defaults(void);

struct shuffle_streams;

void shuffle_streams_init(
        struct shuffle_streams *st, const struct shuffle_streams_options *options, uint64_t now_ms);
void shuffle_streams_close(struct shuffle_streams *st);

/* Our node continues as a higher generation; lifts the fence. Sources and sinks
 * are identified by the generation, so no client may be attached: asserted. */
void shuffle_streams_generation(struct shuffle_streams *st, uint64_t generation);

/* --- members and links --- */

/* Sets all facts about another member, again whenever one changes. Everything
 * is copied. */
void shuffle_streams_member(
        struct shuffle_streams *st, uint64_t now_ms, const struct shuffle_member *member);
void shuffle_streams_member_gone(struct shuffle_streams *st, uint64_t now_ms, uint64_t id);

/* When any link last brought anything from a member. The node reports this at
 * least once a second for members that are not live. Frames that come to the
 * streams count by themselves. */
void shuffle_streams_received_at(struct shuffle_streams *st, uint64_t id, uint64_t received_ms);

/* A link to a Weft peer is up, or any link has ended. `outgoing`: we connected. */
void shuffle_streams_link_up(
        struct shuffle_streams *st, uint64_t now_ms, uint32_t link, uint64_t peer, bool outgoing);
void shuffle_streams_link_down(struct shuffle_streams *st, uint64_t now_ms, uint32_t link);

/* A connection to the peer has begun; `to` is its name and address. */
void shuffle_streams_connecting(
        struct shuffle_streams *st, uint64_t now_ms, uint64_t peer, const char *to);

/* An attempt to connect to the peer has failed; `text` is the reason. */
void shuffle_streams_unreachable(
        struct shuffle_streams *st, uint64_t now_ms, uint64_t peer, const char *text);

/* A frame of tag 30 to 37 from a Weft peer, on a link that is up. False:
 * malformed, or not allowed now; close the link with a reason. */
bool shuffle_streams_receive(struct shuffle_streams *st, uint64_t now_ms, uint32_t link,
        uint64_t peer, uint8_t tag, struct bytes payload);

/* VnodeData from a LaminarDB peer, for the sink of the stage `laminar`. `own`
 * is the block that it lies in, which is taken over; NULL: it is copied. False:
 * there is no memory for the copy, and the connection must be closed. */
bool shuffle_streams_laminar(struct shuffle_streams *st, uint64_t now_ms, uint32_t link,
        uint64_t peer, const struct shuffle_wire_vnode_data *data, struct block *own);

/* The result of this client's LAMINAR or LAMINAR_FLUSH: 0, or a code with a
 * text. ERR_FULL: no room, or not all written; the action is repeated in a
 * later turn. */
void shuffle_streams_laminar_sent(
        struct shuffle_streams *st, uint64_t now_ms, uint32_t client, int code, const char *text);

/* Our link to a LaminarDB peer has ended, or could not be made. */
void shuffle_streams_laminar_lost(struct shuffle_streams *st, uint64_t now_ms, uint64_t peer,
        const struct shuffle_laminar_loss *loss, const char *text);

/* The answer to PLACE: one placement for all sources of the stage. Without sinks there are
 * none now, and the sources ask again. NULL: they choose by themselves. */
void shuffle_streams_placed(struct shuffle_streams *st, uint64_t now_ms, struct bytes stage,
        const struct shuffle_wire_sinks *sinks);

/* The stage's plain sink here, with number 0 if it takes no new streams; and the placement
 * in force there, or none. */
struct shuffle_sink_id shuffle_streams_sink(
        const struct shuffle_streams *st, struct bytes stage, struct shuffle_wire_sinks *in_force);

/* --- checkpoints: shuffle/state/cut.h --- */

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

/* Fencing. After a long pause of the process, other nodes may have declared
 * this node dead. While fenced, sinks get nothing. */
void shuffle_streams_fence(struct shuffle_streams *st, uint64_t now_ms, bool is_fenced);

/* This node was declared dead: fails every source and sink with exact counts.
 * No client may attach afterwards. `fate` completes "node 7 …", as in "was
 * taken for dead". */
void shuffle_streams_declared_dead(struct shuffle_streams *st, uint64_t now_ms, const char *fate);

/* --- local clients; the node numbers them, never 0 --- */

/* ATTACH of a new client. The answer is STATE; CLIENT_CLOSE follows a refusal.
 * Call it only while the node is active. */
void shuffle_streams_attach(struct shuffle_streams *st, uint64_t now_ms, uint32_t client,
        const struct shuffle_wire_attach *attach);

/* The run of this committing sink began behind that epoch: sources with names that have ended
 * since then count, also before it attached, or without a record for it. If several programs share
 * the sink, the first one decides. */
void shuffle_streams_since(struct shuffle_streams *st, uint32_t client, uint64_t since);

/* So many have ended. */
void shuffle_streams_ended(struct shuffle_streams *st, uint32_t client, uint64_t sources);

/* A frame of tag 32 to 36 from an attached client. `own` is the block that the
 * frame lies in, which is taken over, or NULL. After CLIENT_READ off, the rest
 * of the same read (up to SHUFFLE_CLIENT_READ_MAX) is still accepted. False:
 * malformed, or not allowed now; close the client's socket and call
 * `_client_gone`. */
bool shuffle_streams_client(struct shuffle_streams *st, uint64_t now_ms, uint32_t client,
        uint8_t tag, struct bytes payload, struct block *own);

/* The client has begun a DATA frame above the maximum. True: it is a source of
 * `laminar`, which has failed and gets the reason. False: close its socket and
 * call `_client_gone`. */
bool shuffle_streams_client_too_long(struct shuffle_streams *st, uint64_t now_ms, uint32_t client);

/* The client's socket has closed. Call it for every client that attached, after
 * CLIENT_CLOSE too; unknown clients are ignored. */
void shuffle_streams_client_gone(struct shuffle_streams *st, uint64_t now_ms, uint32_t client);

/* --- turns, time, actions --- */

/* End of a turn: sends frames that are filling, delivers and acks what has
 * arrived. */
void shuffle_streams_flush(struct shuffle_streams *st, uint64_t now_ms);

/* The node is leaving: refuses new clients, and lets the others finish until
 * `until_ms`, usually SHUFFLE_DRAIN_MS after the signal. */
void shuffle_streams_drain(struct shuffle_streams *st, uint64_t now_ms, uint64_t until_ms);

/* True when no client is attached: a draining node may exit. */
bool shuffle_streams_is_idle(const struct shuffle_streams *st);

void shuffle_streams_tick(struct shuffle_streams *st, uint64_t now_ms);
uint64_t shuffle_streams_deadline_ms(const struct shuffle_streams *st);
bool shuffle_streams_next(struct shuffle_streams *st, struct shuffle_streams_action *action);

/* Asserts the invariants. */
void shuffle_streams_check(const struct shuffle_streams *st);

/* --- for the other files of this folder --- */

/* Begins a verb that may concern any source or sink. */
void shuffle_streams_begin(struct shuffle_streams *st, uint64_t now_ms);

/* The same in the middle of one: another turn follows, and all are due. */
void shuffle_streams_unsettle(struct shuffle_streams *st);

/* Applies what is known of the members to sources and sinks. */
void shuffle_streams_apply_facts(struct shuffle_streams *st);

/* Asks for a tick at `at_ms`. */
void shuffle_streams_arm(struct shuffle_streams *st, uint64_t at_ms);

/* The peer has sent an OPEN of a source of this generation: its older ones are lost. */
void shuffle_streams_claimed(
        struct shuffle_streams *st, uint32_t link, uint64_t peer, uint64_t generation);

/* True if the node is dead and has sent nothing for three `connect_timeout`, the
 * time to replace a connection. Otherwise arms the tick at which it may be. */
bool shuffle_streams_has_lost_node(struct shuffle_streams *st, uint64_t node);

/* A stream was attached to the link, or detached from it. Neither 0 nor a pseudo-link
 * is reported. */
void shuffle_streams_use_link(struct shuffle_streams *st, uint32_t link, bool is_used);

struct shuffle_streams {
    struct shuffle_streams_options options;
    const struct shuffle_mode *at_most_once;
    const struct shuffle_mode *exactly_once;
    struct prng prng;
    uint64_t now_ms; /* of the latest verb */
    uint64_t deadline_ms; /* never later than the true one */
    uint64_t drain_at_ms; /* of FAIL 4; 0 = not draining */
    struct actions actions;
    struct shuffle_members members;
    struct shuffle_stage *stages; /* in order of creation */
    struct shuffle_stage *stage_buckets[SHUFFLE_STAGE_BUCKETS]; /* by name */
    struct shuffle_source *sources;
    struct shuffle_sink *sinks;
    struct shuffle_programs programs; /* both of these */
    uint32_t sources_count; /* since our start: the latest one's number */
    uint64_t sinks_count; /* the same of sinks */
    uint32_t streams_count; /* the same of outgoing streams */
    uint32_t instreams_count; /* open now */

    /* Streams by number. */
    struct shuffle_outstream *out_buckets[SHUFFLE_BUCKETS];
    struct shuffle_instream *in_buckets[SHUFFLE_BUCKETS];
    /* also of ended streams */
    struct shuffle_instream *source_buckets[SHUFFLE_BUCKETS];
    bool has_facts; /* that sources and sinks have not seen yet */
    bool is_unsettled; /* another turn is due, without waiting for the node */

    /* Blocks beside the shared budget: those of windows, whose memory is reserved there,
     * and those without which a source would stand still. */
    struct budget window_budget;
    struct block_pool windows;
    struct budget commit_budget; /* for first windows of committing sinks */
    /* for one large record when the shared one is full */
    struct budget record_budget;
    struct budget granted_budget; /* of `granted` */
    /* for large records that arrive, which are reserved */
    struct block_pool granted;
    uint32_t record_max; /* that our sinks take, with its header */

    struct shuffle_barriers barriers;
    struct shuffle_commit commit;
    struct shuffle_waits waits; /* stages that wait: shuffle/stream/stalled.h */
    struct shuffle_deferred_opens deferred;
    bool is_fenced; /* sinks get nothing */
    size_t kept_bytes; /* of blocks that are sent and may be sent again */

    struct shuffle_instream *ended; /* remembered streams, the latest first */
    struct shuffle_laminar laminar;
    uint8_t *scratch; /* a placement or a frame while it is built */
    uint8_t *inner; /* a frame to ourselves while it is read */
    size_t scratch_capacity; /* of each */
};
