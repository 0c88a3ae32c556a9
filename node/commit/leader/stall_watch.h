/* What the leader does once a second while something stalls: it probes silent members, tells
 * nodes about their lost sinks, and reports the waiting stages to all members. */
#pragma once

#include "node/commit/state/state.h"

/* Reports the waiting stages to the members and probes the silent members, once a second. */
void commit_stall_watch_tick(struct commit *c, uint64_t now_ms);
