/* The partition table: the part of the decided state that says who holds each partition.
 *
 * A stage is partitioned for as long as the table lists it. It then has one entry for each of its
 * N partitions, and these entries are adjacent and in order. An entry contains the sink that holds
 * the partition, and the last epoch that committed records to it.
 *
 * An epoch lists the entries that it replaces. An entry of an unlisted stage adds that stage, and
 * an entry whose `count` is 0 removes its stage. Nothing else removes a stage: when the table has
 * CONTROL_PARTITIONS_MAX entries, claims for further stages are refused.
 *
 * If the worker of a partition is a pipe, the table also records the last epoch of input from which
 * output has been committed: the partition's *passed epoch*. No epoch lists it. Each node derives
 * it from the position of the pipe's source (shuffle/wire/passed_position.h). A state that
 * release 0.4 has stored lacks it, which makes it a lower bound. It never exceeds the entry's
 * epoch, so forgetting a partition resets it too. */
#pragma once

#include "commit/wire/epoch_message.h"

/* A zeroed struct is an empty table. */
struct commit_partition_table {
    struct shuffle_partitions entries;
    /* The passed epoch of each entry, or 0. */
    uint64_t passed_epochs[CONTROL_PARTITIONS_MAX];
    /* The latest epoch that changed a holder, forgot something, or placed a partitioned stage. */
    uint64_t changed_epoch;
    /* The latest epoch that released a holder or forgot something. */
    uint64_t release_epoch;
};

static inline bool commit_partition_is_held(const struct shuffle_partition *entry)
{
    return entry->holder.number != 0;
}

/* --- the table --- */

/* Returns whether the sink holds any partition of the stage. */
bool commit_partition_table_has_holder(const struct commit_partition_table *table,
        struct bytes stage, const struct shuffle_sink_id *sink);

/* Returns whether a new stage with `count` partitions fits. */
bool commit_partition_table_has_room(const struct commit_partition_table *table, uint32_t count);

/* Applies one change, and returns whether it has released a holder or forgotten something. A change
 * that does not fit the table, which no correct leader proposes, is ignored. */
bool commit_partition_table_set(
        struct commit_partition_table *table, const struct shuffle_partition *change);

/* Advances a passed epoch if the name belongs to a pipe with committed records. */
void commit_partition_table_note_passed(
        struct commit_partition_table *table, const struct shuffle_name *name);

/* Returns the passed epoch of one of the table's entries. */
uint64_t commit_partition_table_passed_epoch(
        const struct commit_partition_table *table, const struct shuffle_partition *entry);

/* Applies a decided epoch. */
void commit_partition_table_apply(
        struct commit_partition_table *table, const struct epoch_value *value);

/* Replaces the table with the table in a stored or received state. A state with an older table, or
 * without one, leaves it unchanged. Passed epochs that the state lacks are kept. */
void commit_partition_table_read(
        struct commit_partition_table *table, const struct epoch_state *state);

/* Puts the table into a state, which borrows its entries. */
void commit_partition_table_write(
        const struct commit_partition_table *table, struct epoch_state *state);

/* Empties the table and frees its memory. */
void commit_partition_table_clear(struct commit_partition_table *table);

/* Asserts the invariants. */
void commit_partition_table_check(const struct commit_partition_table *table);

/* --- the entries of one stage, given by the first --- */

uint32_t commit_partition_count_held(const struct shuffle_partition *first);

/* Writes which partitions nobody holds. At least one must be missing. */
void commit_partition_describe_missing(
        const struct shuffle_partition *first, struct shuffle_reason *why);

/* Writes the placement that gives each partition to its holder, and returns it with epoch 0. All
 * partitions must be held. The result is empty if `w` is full, or if two different sinks of one
 * node are holders, which lasts only until the older one is released. */
struct shuffle_wire_sinks commit_partition_place(
        const struct shuffle_partition *first, struct writer *w);
