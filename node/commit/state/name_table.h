/* The replicated table of source names (shuffle/endpoint/named.h).
 *
 * The table changes only through decided epochs, so all nodes hold the same table at the same
 * epoch. An epoch without a cut grants names to sources and removes names
 * (policy/name_plan.h). An epoch with a cut updates the record count and the position
 * of each name whose source took part in the cut. */
#pragma once

#include "node/commit/state/state.h"

/* Returns the table's entry with the same stage and name, or NULL. */
const struct shuffle_name *commit_name_table_find(
        const struct commit *c, const struct shuffle_name *name);

/* Returns whether the node of the name's source is live and has not restarted since. */
bool commit_name_table_is_held(const struct commit *c, const struct shuffle_name *name);

/* Returns how many named sources of the stage have ended after the epoch `since`. */
uint64_t commit_count_ended_sources(const struct commit *c, struct bytes stage, uint64_t since);

/* Lists in `c->local_cut.named_sources` the entries that this node's sources change in the running
 * cut. If `present` is complete, the names that it lacks are released. */
void commit_name_table_list_changes(
        struct commit *c, const struct shuffle_names *present, bool is_complete);

/* Applies the changes of a decided epoch. */
void commit_name_table_apply(struct commit *c, const struct epoch_value *value);

/* Replaces the table with the names in a stored or received state. `head` is the latest epoch that
 * this node knew before. */
void commit_name_table_replace(struct commit *c, const struct epoch_state *state, uint64_t head);

/* Empties the table, because this node leaves its history. */
void commit_name_table_discard(struct commit *c);
