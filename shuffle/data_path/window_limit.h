/* Receive window autotuning: how large a stream's window may grow, unless the user has fixed that.
 *
 * A window that is too small for the round trip wastes the link, and one that is too large for the
 * rate makes barriers wait after seconds of records. The limit is therefore the traffic of two
 * round trips, or the traffic of a quarter of a second if that is more. The second amount is at
 * most the default window. It applies only while the link is the bottleneck, and only to sinks that
 * prefer a short queue. Otherwise the default window remains, because programs rely on its
 * buffering when a receiver is slow or reads in batches.
 *
 * The round trip is the shortest time between a grant of credit and the first byte that needs that
 * credit. No frame is sent to measure it.
 *
 * Pure arithmetic. Times are monotonic milliseconds, and positions are bytes of the stream. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    SHUFFLE_FIRST_WINDOW_BYTES = 256 << 10, /* The limit never falls below this. */
    SHUFFLE_DEFAULT_WINDOW_BYTES = 2 << 20,
    SHUFFLE_FAR_WINDOW_BYTES = 16 << 20, /* The most that a long round trip can justify. */
};

struct shuffle_window_limit {
    size_t bytes;
    /* The period over which the rate is being measured. */
    uint64_t period_ms;
    uint64_t period_bytes;
    /* While `is_timing`, the bytes after `granted_at` need the grant sent at `granted_ms`. */
    bool is_timing;
    uint64_t granted_at;
    uint64_t granted_ms;
    uint64_t round_trip_ms; /* UINT64_MAX until the first measurement. */
};

/* Call this when the stream is granted its first credit. */
void shuffle_window_limit_init(struct shuffle_window_limit *limit, uint64_t now_ms);

/* Notes that credit beyond the position `at` has been granted. */
void shuffle_window_limit_on_grant(
        struct shuffle_window_limit *limit, uint64_t now_ms, uint64_t at);

/* Notes that the bytes before the position `at` have arrived. */
void shuffle_window_limit_on_data(struct shuffle_window_limit *limit, uint64_t now_ms, uint64_t at);

/* Counts acknowledged bytes. Returns true if it is time for shuffle_window_limit_update. */
bool shuffle_window_limit_on_ack(
        struct shuffle_window_limit *limit, uint64_t now_ms, uint64_t bytes);

/* Ends the period, and sets the limit from its rate. `window_bytes` is the present window. */
void shuffle_window_limit_update(
        struct shuffle_window_limit *limit, uint64_t now_ms, size_t window_bytes, bool may_shrink);
