#include "shuffle/link/answer_timeout.h"

#include "base/macros.h"

enum {
    ROUND_TRIPS = 10,
    DECAY_ANSWERS = 64, /* An answer closes this fraction of the gap to the timeout that fits it. */
    QUICK_MS = 3000, /* This outlasts the time for which a cut leaves a loaded link idle. */
    VALID_MS = 30000,
};

void shuffle_answer_timeout_measure(
        struct shuffle_answer_timeout *timeout, uint64_t now_ms, uint64_t delay_ms)
{
    uint64_t before_ms = shuffle_answer_timeout_get(timeout, now_ms, SHUFFLE_ANSWER_MIN_MS);
    uint64_t fitting_ms = MIN(delay_ms, SHUFFLE_ANSWER_MAX_MS / ROUND_TRIPS) * ROUND_TRIPS;

    if (fitting_ms > SHUFFLE_ANSWER_MIN_MS) {
        timeout->slow_ms = now_ms;
    }
    if (now_ms >= timeout->slow_ms + QUICK_MS) {
        timeout->ms = SHUFFLE_ANSWER_MIN_MS;
    } else if (fitting_ms < before_ms) {
        timeout->ms =
                before_ms - (before_ms - MAX(fitting_ms, SHUFFLE_ANSWER_MIN_MS)) / DECAY_ANSWERS;
    } else {
        timeout->ms = fitting_ms;
    }
    timeout->valid_until_ms = now_ms + VALID_MS;
}

uint64_t shuffle_answer_timeout_get(
        const struct shuffle_answer_timeout *timeout, uint64_t now_ms, uint64_t otherwise_ms)
{
    return now_ms < timeout->valid_until_ms ? timeout->ms : otherwise_ms;
}
