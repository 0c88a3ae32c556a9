/* The placements that are in force: the part of the decided state that says which sinks own each
 * stage. */
#pragma once

#include "node/commit/state/state.h"

/* Returns the current placement of the stage, or NULL. */
const struct commit_placement *commit_placement_table_find(
        const struct commit *c, struct bytes stage);

struct commit_placement *commit_placement_table_find_mutable(struct commit *c, struct bytes stage);

/* Puts new placements into force. */
void commit_placement_table_set(
        struct commit *c, const struct shuffle_cut_placement *placements, size_t count);

/* Removes all placements, and frees their memory. */
void commit_placement_table_clear(struct commit *c);

/* Replaces all placements with the placements in a stored or received state. */
void commit_placement_table_replace(struct commit *c, const struct epoch_state *state);

/* Returns whether a packed list of sinks contains the sink. */
bool commit_placement_table_lists_sink(struct bytes packed, const struct shuffle_sink_id *sink);

/* Returns whether the stage's current placement contains the sink. */
bool commit_placement_table_is_placed(
        const struct commit *c, struct bytes stage, const struct shuffle_sink_id *sink);

/* Makes the next cut include the stage, even if its commit interval has not passed. */
void commit_placement_table_mark_due(struct commit *c, struct bytes stage);
