/* Admission control for exactly-once stages.
 *
 * Every node stores the placements of at most COMMIT_STAGES_MAX stages, because that is the
 * longest list that a message can carry. A stage is *admitted* if it has a sink on a live node
 * and either has a placement or can get one. Stages with a placement take precedence, so a new
 * stage never displaces one that is running. The other stages wait, and take no part in cuts.
 *
 * The placement of a stage without sinks stays in the table until a new stage needs its slot
 * (policy/placement_plan.c). commit_stages_list returns the admitted stages. */
#pragma once

#include "commit/state/state.h"

enum {
    /* A new stage is admitted only while all admitted stages together have at most this many
     * nodes with a sink. This keeps the stored state well below COMMIT_TEXT_BYTES. */
    COMMIT_ADMITTED_SINKS_MAX = 2 * SHUFFLE_SINKS_MAX,
};

/* Lists the admitted stages, and returns their number. */
size_t commit_stages_list(const struct commit *c, struct bytes names[static COMMIT_STAGES_MAX]);

/* Adds each stage that has a sink but is not among the admitted ones, with the reason. */
void commit_stages_add_refused(const struct commit *c, const struct bytes *admitted,
        size_t admitted_count, struct stage_reasons *waits);

/* Shortens the list to the COMMIT_STAGES_MAX stages that a message can carry. Stages with a
 * placement are always kept, because only they can make a cut fail. */
void commit_stages_trim(const struct commit *c, struct stage_reasons *waits);

/* Returns true if an admitted stage has no placement, or if an active node has published a sink
 * that is missing from its stage's placement. Either can mean that this node has missed an epoch.
 * The second test skips partitioned stages, which place only the sinks that hold a partition. */
bool commit_stages_lack_placement(const struct commit *c);

/* Returns whether at least two stages have sinks, apart from the `ignored` ones. */
bool commit_stages_has_several(const struct commit *c, const struct stage_reasons *ignored);
