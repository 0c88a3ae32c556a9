/* The clocks of the system, as integers. A clock that cannot be read yields 0. */
#pragma once

#include <stdint.h>
#include <time.h>

static inline uint64_t clock_now_us(clockid_t clock)
{
    struct timespec now = {0};

    (void)clock_gettime(clock, &now);
    return (uint64_t)now.tv_sec * 1000000 + (uint64_t)now.tv_nsec / 1000;
}

static inline uint64_t clock_now_ms(clockid_t clock)
{
    return clock_now_us(clock) / 1000;
}
