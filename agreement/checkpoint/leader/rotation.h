/* Checkpoints that the leader starts by itself, to give new sinks their share of the keys. */
#pragma once

#include "agreement/checkpoint/state/state.h"

/* Returns when the next checkpoint for new sinks is due, or UINT64_MAX. */
uint64_t checkpoint_rotation_due(const struct checkpoint *c);

/* Returns the time that members get for their part. `usual_ms` is the time in an ordinary
 * checkpoint. */
uint64_t checkpoint_rotation_left_ms(const struct checkpoint *c, uint64_t usual_ms);

/* Schedules the next attempt after an attempt has ended or could not begin. */
void checkpoint_rotation_ended(struct checkpoint *c, uint64_t now_us, bool is_committed);

/* Implements checkpoint_rotate_soon. */
void checkpoint_rotation_schedule(struct checkpoint *c, uint64_t now_us, uint64_t due);
