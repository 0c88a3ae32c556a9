/* Lists of fixed partitions: the table that the cluster has decided, the claims of a node, and the
 * partitions that have records in a cut.
 *
 * A key belongs to the partition XXH3-64(key) mod N. Each partition is held by at most one sink,
 * which delivers its records to the worker that has claimed it (shuffle/exactly_once/claims.h). */
#pragma once

#include "shuffle/wire/wire.h"

struct shuffle_partition {
    char stage[SHUFFLE_STAGE_MAX + 1];
    uint32_t index;
    uint32_t count; /* N, the number of partitions of the stage */
    /* The sink that holds the partition. If its `number` is 0, the partition is free, and `node` is
     * the node that held it last, or 0. */
    struct shuffle_sink_id holder;
    uint64_t epoch; /* the last epoch that committed records to the partition, or 0 */
};

/* A zeroed struct is an empty list. A *table* is a list in which all N partitions of each stage are
 * adjacent and in order. */
struct shuffle_partitions {
    struct shuffle_partition *items;
    size_t count;
};

void shuffle_partitions_append(
        struct shuffle_partitions *list, const struct shuffle_partition *partition);

/* Replaces the contents of `list` with a copy of `from`. */
void shuffle_partitions_copy(
        struct shuffle_partitions *list, const struct shuffle_partitions *from);

void shuffle_partitions_clear(struct shuffle_partitions *list);

/* Returns the array of the stage's partitions in a table, or NULL if the stage has none. */
const struct shuffle_partition *shuffle_partitions_of(
        const struct shuffle_partitions *table, struct bytes stage);

/* True if the placement sends each of the stage's partitions to the sink that holds it. `all` is a
 * result of shuffle_partitions_of. */
bool shuffle_partitions_are_placed(
        const struct shuffle_partition *all, const struct shuffle_wire_sinks *sinks);
