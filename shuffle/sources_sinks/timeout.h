/* The timeouts of sources, sinks and cuts. They need no timers of their own, because the streams
 * check all of them in each tick. */
#pragma once

#include "shuffle/data_path/context.h"

/* True if the time `at_ms` has come. Otherwise requests a tick for that time. */
static inline bool shuffle_timeout_has_expired(struct shuffle_streams *st, uint64_t at_ms)
{
    if (st->now_ms < at_ms) {
        shuffle_streams_arm(st, at_ms);
    }
    return st->now_ms >= at_ms;
}
