/* Congestion: keeping a full connection responsive, and telling it from a broken one.
 *
 * The unsent limit. No frame can overtake bytes that have been gathered for a write, encrypted, or
 * passed to the kernel. The adaptor therefore keeps at most the *unsent limit* in each of those
 * places. The limit follows the connection's rate, so that it holds a few milliseconds of data.
 * Bytes that are in flight do not count, so a long round trip needs no larger limit.
 *
 * Delay. A node adds an occasional PING to its records and to the messages of commits. The round
 * trips set the time that it waits for the remote's answers (answer_timeout.h).
 *
 * Contact. A large record can hold up an answer for longer than any timeout. While frames arrive in
 * pieces, both connections therefore carry a PONG four times a second. A node has *contact* with a
 * remote when it gets a PONG, and the remote's connection has just brought some bytes. This proves
 * as much as an answer: both connections work, and the remote's process runs. */
#pragma once

#include "shuffle/wire/condition.h"

struct shuffle_pool;

/* The unsent limit is always a power of two, like the capacity of a block of ciphertext. */
enum {
    SHUFFLE_UNSENT_MIN_BYTES = 16 << 10,
    SHUFFLE_UNSENT_FIRST_BYTES = 64 << 10,
    SHUFFLE_UNSENT_MAX_BYTES = 4 << 20,
};

/* Returns the next unsent limit of a connection that has waited `waited_ms` for room. `has_run_dry`
 * means that the kernel had nothing left to send by then. */
size_t shuffle_congestion_adjust_limit(size_t limit, uint64_t waited_ms, bool has_run_dry);

/* Reports that this process has been paused, so the round trips in progress measure nothing. */
void shuffle_congestion_on_pause(struct shuffle_pool *pool, uint64_t now_ms);

struct shuffle_condition shuffle_congestion_condition(
        const struct shuffle_pool *pool, uint64_t now_ms, uint64_t node);
