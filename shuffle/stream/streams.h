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
 * while that leaves memory for others (shuffle/flow/window.h). Frames of sources
 * come from `blocks`, which uses the same budget; when it is exhausted, clients
 * are not read until it is not. Frames that wait for their ack, or for their
 * epoch, take at most half of it, and less if that would leave little to others.
 *
 * Whatever others keep, each source goes on. Five things may therefore exceed the
 * budget: the only frame of a source; what one read of it has brought; the records of a
 * lost sink while they are sent again; some first windows (shuffle/flow/window.h); and one
 * large record.
 *
 * The node must free the blocks that it got with actions before
 * `shuffle_streams_close`. Counts are bounded by `streams_max` streams
 * at our sinks, 1,024 clients (by the node), and SHUFFLE_SINKS_MAX sinks in a
 * placement. */
#pragma once

#include "base/block.h"
#include "base/prng.h"
#include "shuffle/cut/barriers.h"
#include "shuffle/cut/commit.h"
#include "shuffle/endpoint/laminar.h"
#include "shuffle/endpoint/open_accept.h"
#include "shuffle/endpoint/sink.h"
#include "shuffle/endpoint/source.h"
#include "shuffle/flow/instream.h"
#include "shuffle/flow/outstream.h"
#include "shuffle/flow/programs.h"
#include "shuffle/flow/stage.h"
#include "shuffle/state/actions.h"
#include "shuffle/state/cut.h"
#include "shuffle/state/members.h"
#include "shuffle/stream/report.h"
#include "shuffle/stream/stalled.h"
#include "shuffle/wire/wire.h"

/* 256 vnodes, windows of 2 MiB, frames of 64 MiB, 3 s, 30 s, 8 s, 4096 streams.
 * The caller sets id, generation, blocks, budget and seed. */
struct shuffle_streams_options shuffle_streams_defaults(void);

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

/* Our link to a LaminarDB peer has ended, or could not be made. */
void shuffle_streams_laminar_lost(struct shuffle_streams *st, uint64_t now_ms, uint64_t peer,
        const struct shuffle_laminar_loss *loss, const char *text);

/* The answer to PLACE: one placement for all sources of the stage. Without sinks there are
 * none now, and the sources ask again. NULL: they choose by themselves. */
void shuffle_streams_placed(struct shuffle_streams *st, uint64_t now_ms, struct bytes stage,
        const struct shuffle_wire_sinks *sinks);

/* --- after a pause of the process --- */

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

/* Applies changes of the membership to all sources and sinks. */
void shuffle_streams_apply_facts(struct shuffle_streams *st);
