#include "clients/c/peers/peer_pace.h"

#include "base/macros.h"

enum {
    WINDOW_MAX_BYTES = 64 << 20,
};

void peer_pace_grow(struct peer_pace *pace, uint64_t taken)
{
    uint64_t bytes = MIN(2 * (taken - pace->period_start), WINDOW_MAX_BYTES);

    pace->window_bytes = MAX(pace->window_bytes, bytes);
}

void peer_pace_resize(struct peer_pace *pace, uint64_t taken, struct peer_period period)
{
    uint64_t share = (7 * (taken - pace->period_start) + period.mean_bytes) / 8;
    uint64_t bytes = 2 * share * PEER_PACE_PERIOD_MS / period.worked_ms;

    pace->window_bytes = MIN(MAX(bytes, 1), WINDOW_MAX_BYTES);
    pace->period_start = taken;
}

bool peer_pace_is_outdated(const struct peer_pace *pace, uint64_t taken)
{
    uint64_t limit = taken + pace->window_bytes;
    uint64_t error = MAX(limit, pace->limit) - MIN(limit, pace->limit);

    return pace->window_bytes != 0 && error > pace->window_bytes / 4;
}

uint32_t peer_pace_renew(struct peer_pace *pace, uint64_t taken, uint64_t credited)
{
    pace->limit = taken + pace->window_bytes;
    return (uint32_t)(MAX(pace->limit, credited + 1) - credited);
}
