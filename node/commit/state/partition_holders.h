/* The holders of fixed partitions, as every node learns them. This module applies decided
 * changes to the partition table, passes the table to the streams, and ends the local sinks that
 * were released. policy/partition_plan.h states the rules. */
#pragma once

#include "node/commit/state/state.h"

/* Returns the entries of all partitions of the stage, in order, or NULL if it is not partitioned.
 * They are valid until the next call of the core. */
const struct shuffle_partition *commit_find_partitions(const struct commit *c, struct bytes stage);

/* Returns the placement of an exactly-once stage without partitions, or NULL. */
const struct shuffle_wire_sinks *commit_find_unpartitioned_sinks(
        const struct commit *c, struct bytes stage);

/* Returns whether the entry's sink is lost, or its node is dead, has left or has restarted. */
bool commit_partition_holders_is_gone(
        const struct commit *c, const struct shuffle_partition *entry);

/* Passes the table to the streams. This must precede the placements that depend on it. */
void commit_partition_holders_install(struct commit *c);

/* Applies a decided epoch, and installs the table if its holders may have changed. */
void commit_partition_holders_apply(struct commit *c, const struct epoch_value *value);

/* Replaces the table with the table of a newer state, without installing it. */
void commit_partition_holders_replace(struct commit *c, const struct epoch_state *state);

/* Empties the table, because this node leaves its history. */
void commit_partition_holders_discard(struct commit *c);
