/* Debouncing of SIGINT and SIGTERM.
 *
 * The first request to stop is graceful, and the second is not. One request often arrives as two
 * signals, for example because `timeout` signals its child and then the whole process group. */
#pragma once

#include <stdbool.h>
#include <stdint.h>

enum {
    STOP_REQUESTS_SAME_MS = 200, /* A signal this soon after a request only repeats it. */
};

struct stop_requests {
    unsigned count;
    uint64_t latest_ms;
};

/* Counts a signal. Returns false if it only repeats the latest request. */
static inline bool stop_requests_add(struct stop_requests *r, uint64_t now_ms)
{
    if (r->count > 0 && now_ms < r->latest_ms + STOP_REQUESTS_SAME_MS) {
        return false;
    }
    r->count++;
    r->latest_ms = now_ms;
    return true;
}
