/* A stopwatch on a monotonic clock, on which zero is a real time. A zeroed stopwatch is stopped. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

struct stopwatch {
    bool is_running;
    uint64_t started_ms;
};

/* Starts the stopwatch, unless it is already running. */
static inline void stopwatch_start(struct stopwatch *watch, uint64_t now_ms)
{
    if (!watch->is_running) {
        *watch = (struct stopwatch){.is_running = true, .started_ms = now_ms};
    }
}

/* Returns 0 if the stopwatch is stopped. */
static inline uint64_t stopwatch_elapsed_ms(const struct stopwatch *watch, uint64_t now_ms)
{
    return watch->is_running ? now_ms - watch->started_ms : 0;
}
