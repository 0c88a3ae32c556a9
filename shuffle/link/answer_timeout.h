/* Adaptive timeout for the answers of another node, in the manner of TCP's retransmission timeout.
 *
 * The timeout is a multiple of the longest recent round trip, between SHUFFLE_ANSWER_MIN_MS and
 * SHUFFLE_ANSWER_MAX_MS. The multiple is large, because a network that queues packets also drops
 * some, and TCP then pauses for several round trips. The cause of the delay does not matter.
 *
 * Only an answer raises the timeout, so a node that falls silent is always found. A late answer may
 * also come from a process that was paused, so the minimum returns once answers have been quick for
 * three seconds. Otherwise the timeout falls only gradually.
 *
 * Pure arithmetic. Times are monotonic milliseconds, and a zeroed struct has no measurement. */
#pragma once

#include "shuffle/wire/condition.h"

struct shuffle_answer_timeout {
    uint64_t ms;
    uint64_t slow_ms; /* When an answer last needed more than the minimum. */
    uint64_t valid_until_ms; /* After this time, the measurement is too old to be used. */
};

/* Notes an answer that has taken `delay_ms`. */
void shuffle_answer_timeout_measure(
        struct shuffle_answer_timeout *timeout, uint64_t now_ms, uint64_t delay_ms);

/* Returns the timeout, or `otherwise_ms` if there has been no answer for half a minute. */
uint64_t shuffle_answer_timeout_get(
        const struct shuffle_answer_timeout *timeout, uint64_t now_ms, uint64_t otherwise_ms);
