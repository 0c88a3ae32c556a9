#include "clients/c/peers/peer_pace.h"

#include "base/macros.h"

enum {
    TARGET_MS = 400,
    FIXED_TIMES = 3,
    PROBE_PERIODS = 8,
};

/* Extends the line through two periods to zero records. */
static uint64_t find_fixed_ms(struct peer_period a, struct peer_period b)
{
    int64_t ms =
            (int64_t)(a.worked_ms * b.taken - b.worked_ms * a.taken) / (int64_t)(b.taken - a.taken);

    return MIN((uint64_t)MAX(ms, 0), MIN(a.worked_ms, b.worked_ms));
}

/* Two periods are compared only if their records differ 1.75-fold, because noise would otherwise
 * dominate. If no such pair occurs, the handle provokes one by trying twice or half as much. */
uint64_t peer_pace_target_ms(
        struct peer_pace_cost *cost, struct peer_period period, bool can_double)
{
    uint64_t fewer = MIN(cost->earlier.taken, period.taken);
    uint64_t more = MAX(cost->earlier.taken, period.taken);

    cost->age++;
    if (fewer > 0 && 4 * more >= 7 * fewer) {
        *cost = (struct peer_pace_cost){find_fixed_ms(cost->earlier, period), period, 0};
    } else if (fewer == 0 || cost->age >= PROBE_PERIODS) {
        uint64_t steady_ms = period.worked_ms / FIXED_TIMES; /* This cost would change nothing. */
        uint64_t trial_ms = can_double ? MAX(cost->fixed_ms, 2 * steady_ms) : steady_ms / 2;

        *cost = (struct peer_pace_cost){trial_ms, period, 0};
    }
    return MAX(TARGET_MS, FIXED_TIMES * MIN(cost->fixed_ms, period.worked_ms));
}

void peer_pace_grow(struct peer_pace *pace, uint64_t taken)
{
    pace->window = MAX(pace->window, MIN(2 * (taken - pace->period_start), PEER_PACE_WINDOW_MAX));
}

/* A window sizes the batch after the next one, so this scales what was taken, and not the previous
 * window. A period below the target can at most halve a window.
 *
 * The more senders there are, the less one period says about each of them. The window of a sender
 * that is not held therefore loses at most one part in `senders`. Otherwise every gap between its
 * bursts would cause another slow start, with many renewals and small frames. */
void peer_pace_resize(struct peer_pace *pace, uint64_t taken, struct peer_period period,
        size_t senders, uint64_t target_ms, bool is_held)
{
    uint64_t share = 7 * senders * (taken - pace->period_start) + period.taken;
    uint64_t divisor = 8 * senders * period.worked_ms;
    uint64_t window = (share * target_ms + divisor / 2) / divisor;
    uint64_t parts = is_held ? 2 : MAX(senders, 2);
    uint64_t scaled = pace->window * MIN(target_ms, period.worked_ms) / period.worked_ms;
    uint64_t least = scaled * (parts - 1) / parts;

    pace->window = MIN(MAX(window, MAX(least, 1)), PEER_PACE_WINDOW_MAX);
}

bool peer_pace_is_outdated(const struct peer_pace *pace, uint64_t taken)
{
    return pace->limit + pace->window / 4 < taken + pace->window ||
           pace->limit > taken + 4 * pace->window;
}
