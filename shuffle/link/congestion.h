/* Congestion: keeping a full connection responsive, and telling it from a broken one.
 *
 * The unsent limit. No frame can overtake bytes that have been gathered for a write, encrypted, or
 * passed to the kernel. The adaptor therefore keeps at most the *unsent limit* in each of those
 * places. The limit follows the connection's rate, so that it holds a few milliseconds of data.
 * Bytes that are in flight do not count, so a long round trip needs no larger limit.
 *
 * Contact. A message can still wait for seconds, in the network's queues or after a large record.
 * While frames arrive in pieces, the receiving node therefore sends a PONG on that connection four
 * times a second, and makes sure that its own connection carries something too. A node has
 * *contact* with a peer when it gets a PONG, and the peer's connection has just brought some bytes.
 * This proves as much as the answer to a message: both connections work, and the peer's process
 * runs. The acknowledgements of TCP would not prove that, because a frozen process has a kernel.
 * A node whose own queue for the peer has had a backlog in the last few seconds also answers small
 * messages with a PONG.
 *
 * Half contact. On a full link, one of the two connections may be unusable for seconds: a handshake
 * needs several slow round trips, and TCP pauses after repeated packet loss. A node has *half
 * contact* with a peer whenever a handshake makes progress, and whenever it sends or receives a
 * PONG that no PING has requested. It then waits a few seconds longer for the peer's answers. */
#pragma once

#include "shuffle/wire/reason.h"

struct shuffle_pool;

/* The unsent limit is always a power of two, like the capacity of a block of ciphertext. */
enum {
    SHUFFLE_UNSENT_MIN_BYTES = 16 << 10,
    SHUFFLE_UNSENT_FIRST_BYTES = 64 << 10,
    SHUFFLE_UNSENT_MAX_BYTES = 4 << 20,
};

/* Returns true if frames can overtake records on the link, so that it needs an unsent limit. */
bool shuffle_congestion_needs_limit(const struct shuffle_pool *pool, uint32_t number);

/* Returns the next unsent limit of a connection that has waited `waited_ms` for room. `has_run_dry`
 * means that the kernel had nothing left to send by then. */
size_t shuffle_congestion_adjust_limit(size_t limit, uint64_t waited_ms, bool has_run_dry);

/* Returns the condition of the connection on which this node sends to the peer. */
enum shuffle_path shuffle_congestion_path_to(
        const struct shuffle_pool *pool, uint64_t now_ms, uint64_t peer);

/* Returns true while the peer's frames keep arriving in pieces, as on a full connection. */
bool shuffle_congestion_is_arriving_from(
        const struct shuffle_pool *pool, uint64_t now_ms, uint64_t peer);

/* Returns true if the connection to the peer is full, or if one of the peer's frames takes long to
 * arrive. Heavy traffic on a fast connection does not count. */
bool shuffle_congestion_delays_answers(
        const struct shuffle_pool *pool, uint64_t now_ms, uint64_t peer);
