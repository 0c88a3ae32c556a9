/* Detects a slow disk from the duration of the writes of the state, with hysteresis.
 *
 *   fast ──two consecutive writes take COMMIT_DISK_SLOW_MS together──► slow
 *   slow ──all writes have been fast for COMMIT_DISK_RECOVERY_MS─────► fast
 *
 * The running write counts as well, so a disk that hangs is noticed. Only writes can show that a
 * disk has recovered, so an idle node with a slow disk writes its state from time to time. */
#pragma once

#include "node/commit/state/state.h"

enum {
    COMMIT_DISK_SLOW_MS = 2000,
    /* A write that takes less than this is fast. */
    COMMIT_DISK_FAST_MS = 500,
    COMMIT_DISK_RECOVERY_MS = 30000,
};

/* Call these for every write that is synced, whether or not it succeeds. */
void commit_disk_speed_on_write_begun(struct commit *c, uint64_t now_ms);
void commit_disk_speed_on_write_ended(struct commit *c, uint64_t now_ms);

/* Returns how long the running write may take before the disk is considered to be failing. A disk
 * that suddenly hangs must not hold up other stages, so this is short unless the disk has already
 * shown that it completes slow writes. */
uint64_t commit_disk_speed_patience_ms(const struct commit *c);

/* Notices that the running write is slow. Returns true if the caller should write the state, even
 * if it is unchanged, to measure the disk. */
bool commit_disk_speed_tick(struct commit *c, uint64_t now_ms);

uint64_t commit_disk_speed_deadline_ms(const struct commit *c);
