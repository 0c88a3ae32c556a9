/* Checkpoint attempts, each represented by a copy of its Prepare, and sets of stage names. */
#pragma once

#include "shuffle/control/control_json.h"

enum {
    CHECKPOINT_STAGES_MAX = CONTROL_STAGES_MAX,
};

/* Returns the id that a Weft leader announces. It combines the low half of the epoch with a hash of
 * the leader and its generation. */
uint64_t checkpoint_attempt_id(uint64_t leader, uint64_t generation, uint64_t epoch);

/* Replaces `to`, which owns its lists, with a copy of the Prepare. */
void checkpoint_attempt_copy(
        struct control_announcement *to, const struct control_announcement *prepare);
void checkpoint_attempt_close(struct control_announcement *announcement);

/* Returns the member's index in the attempt, or `members_count` if it is not listed. */
size_t checkpoint_attempt_find(const struct control_announcement *announcement, uint64_t id);

/* These return whether the attempt lists the member in any generation, or in the given one. */
bool checkpoint_attempt_has(const struct control_announcement *announcement, uint64_t id);
bool checkpoint_attempt_lists(
        const struct control_announcement *announcement, uint64_t id, uint64_t generation);

/* Returns whether `a` has a higher epoch than `b`, or is the same leader's later attempt for it. */
bool checkpoint_attempt_is_above(
        const struct control_announcement *a, const struct control_announcement *b);

/* A sorted set of at most CHECKPOINT_STAGES_MAX stage names; further names are ignored. It must not
 * be copied, because `list` points into `names`. */
struct checkpoint_stages {
    struct bytes list[CHECKPOINT_STAGES_MAX];
    uint8_t names[CHECKPOINT_STAGES_MAX][SHUFFLE_STAGE_MAX];
    size_t count;
};

/* Adds copies of the names to the set. */
void checkpoint_stages_add(struct checkpoint_stages *s, const struct bytes *stages, size_t count);
