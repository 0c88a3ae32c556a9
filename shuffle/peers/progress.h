/* Progress reports: what a handle tells its node about its program.
 *
 * A handle acknowledges records when they enter its inbox, so only its PROGRESS frames show how far
 * the program has read. It reports changes at most once a second, but a stopping peer reports at
 * once when its inbox becomes empty. A handle that is waiting repeats its report every second, and
 * the node lets old reports expire. Otherwise a program that froze during a wait would appear to be
 * waiting forever. */
#pragma once

#include "shuffle/data_path/context.h"

/* Asks a handle that supports progress reports to start sending them. This is idempotent. */
void shuffle_progress_invite(struct shuffle_streams *st, struct shuffle_sink *sink);

/* Handles PROGRESS. Returns false if it is malformed, or reports unacknowledged records as read. */
bool shuffle_progress_receive(
        struct shuffle_streams *st, struct shuffle_sink *sink, struct bytes payload);

/* Records whether a handle's GRANT announces that it is about to disconnect on purpose. */
void shuffle_progress_on_flags(struct shuffle_sink *sink, uint32_t flags);

/* Counts a crash, unless the end of the sink's connection was planned. */
void shuffle_progress_on_disconnect(const struct shuffle_sink *sink);

/* Marks the program as responsive if it has no unread messages. Call this every second. */
void shuffle_progress_update(const struct shuffle_streams *st, struct shuffle_sink *sink);

/* Returns how long the program has gone without reading while messages were available. */
uint64_t shuffle_progress_silent_ms(const struct shuffle_sink *sink, uint64_t now_ms);

/* Returns the enum shuffle_peer_wait of the latest report, unless that report has expired. */
uint8_t shuffle_progress_wait(const struct shuffle_sink *sink, uint64_t now_ms);

/* Returns the number of peers that the local program is still waiting for, or 0 if it has waited
 * for less than a few seconds. */
uint64_t shuffle_progress_missing_peers(const struct shuffle_stage *stage, uint64_t now_ms);
