#include "shuffle/data_path/window_limit.h"

#include <assert.h>

#include "base/macros.h"

enum {
    QUEUE_MS = 250,
    /* A shorter round trip may be the delay of a busy process. */
    ROUND_TRIP_MIN_MS = 5,
    /* A longer one comes from a queue or an idle source, and a larger window would not help. */
    ROUND_TRIP_MAX_MS = 1000,
};

void shuffle_window_limit_init(struct shuffle_window_limit *limit, uint64_t now_ms)
{
    *limit = (struct shuffle_window_limit){.bytes = SHUFFLE_DEFAULT_WINDOW_BYTES,
            .period_ms = now_ms,
            .round_trip_ms = UINT64_MAX};
    shuffle_window_limit_on_grant(limit, now_ms, 0);
}

void shuffle_window_limit_on_grant(struct shuffle_window_limit *limit, uint64_t now_ms, uint64_t at)
{
    if (!limit->is_timing) {
        limit->is_timing = true;
        limit->granted_at = at;
        limit->granted_ms = now_ms;
    }
}

void shuffle_window_limit_on_data(struct shuffle_window_limit *limit, uint64_t now_ms, uint64_t at)
{
    if (limit->is_timing && at > limit->granted_at) {
        limit->is_timing = false;
        limit->round_trip_ms = MIN(limit->round_trip_ms, now_ms - limit->granted_ms);
    }
}

/* Returns the duration of two round trips, or 0 if the round trip does not matter. */
static uint64_t flight_ms(const struct shuffle_window_limit *limit)
{
    if (limit->round_trip_ms < ROUND_TRIP_MIN_MS || limit->round_trip_ms > ROUND_TRIP_MAX_MS) {
        return 0;
    }
    return 2 * limit->round_trip_ms;
}

bool shuffle_window_limit_on_ack(
        struct shuffle_window_limit *limit, uint64_t now_ms, uint64_t bytes)
{
    limit->period_bytes += bytes;
    return now_ms >= limit->period_ms + MAX(QUEUE_MS, flight_ms(limit));
}

void shuffle_window_limit_update(
        struct shuffle_window_limit *limit, uint64_t now_ms, size_t window_bytes, bool may_shrink)
{
    uint64_t elapsed_ms = now_ms - limit->period_ms;
    uint64_t near_bytes = SHUFFLE_DEFAULT_WINDOW_BYTES;
    uint64_t far_bytes;

    assert(elapsed_ms > 0);
    far_bytes = MIN(limit->period_bytes * flight_ms(limit) / elapsed_ms, SHUFFLE_FAR_WINDOW_BYTES);
    if (may_shrink) {
        /* While TCP is still speeding up, two round trips of its traffic would hold it back. */
        uint64_t queue_ms = MAX(QUEUE_MS, 2 * flight_ms(limit));

        near_bytes = MIN(limit->period_bytes * queue_ms / elapsed_ms, near_bytes);
    }
    /* The limit falls by at most half, because a cut pauses a stream for a while. */
    limit->bytes = MAX(MIN(limit->bytes, window_bytes) / 2, SHUFFLE_FIRST_WINDOW_BYTES);
    limit->bytes = MAX(limit->bytes, (size_t)MAX(near_bytes, far_bytes));
    limit->period_ms = now_ms;
    limit->period_bytes = 0;
}
