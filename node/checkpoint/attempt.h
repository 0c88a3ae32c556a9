/* An attempt at a checkpoint is a copy of its Prepare. Also here: sets of stage names. */
#pragma once

#include "node/control/control_json.h"

enum {
    CHECKPOINT_STAGES_MAX = CONTROL_STAGES_MAX,
};

/* The id that a Weft leader announces: the low half of the epoch, then half a hash
 * of leader and generation. */
uint64_t checkpoint_attempt_id(uint64_t leader, uint64_t generation, uint64_t epoch);

/* The streams' number for an attempt of a LaminarDB leader, which reuses ids. */
uint64_t checkpoint_attempt_cut(
        uint64_t leader, uint64_t generation, uint64_t epoch, uint64_t version);

/* Replaces `to`, which owns its lists, with a copy of the Prepare. */
void checkpoint_attempt_copy(
        struct control_announcement *to, const struct control_announcement *prepare);
void checkpoint_attempt_close(struct control_announcement *a);

/* The member's index, or members_count. */
size_t checkpoint_attempt_find(const struct control_announcement *a, uint64_t id);
bool checkpoint_attempt_lists(
        const struct control_announcement *a, uint64_t id, uint64_t generation);

/* Up to CHECKPOINT_STAGES_MAX different stage names, ascending; further ones are
 * ignored. Not copyable: `list` points into `names`. */
struct checkpoint_stages {
    struct bytes list[CHECKPOINT_STAGES_MAX];
    uint8_t names[CHECKPOINT_STAGES_MAX][SHUFFLE_STAGE_MAX];
    size_t count;
};

/* Copies the names. */
void checkpoint_stages_add(struct checkpoint_stages *s, const struct bytes *stages, size_t count);
