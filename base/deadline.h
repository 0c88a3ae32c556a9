/* Deadlines on a monotonic clock.
 *
 * A deadline is a uint64_t whose name ends with its unit, such as `retry_ms`. A deadline that is
 * not set is DEADLINE_NEVER. That value is later than every real time, so `now_ms >= retry_ms`
 * and deadline_earlier need no special case for it. Zero is a real time, and is always due. */
#pragma once

#include <stdint.h>

#define DEADLINE_NEVER UINT64_MAX

static inline uint64_t deadline_earlier(uint64_t a, uint64_t b)
{
    return a < b ? a : b;
}
