#include "node/commit/state/partition_holders.h"

#include "node/commit/state/action_queue.h"
#include "node/commit/state/lost_sinks.h"
#include "node/commit/state/participants.h"
#include "node/commit/state/placement_table.h"

const struct shuffle_partition *commit_find_partitions(const struct commit *c, struct bytes stage)
{
    return commit_partition_table_find(&c->decided.partitions, stage);
}

const struct shuffle_wire_sinks *commit_find_unpartitioned_sinks(
        const struct commit *c, struct bytes stage)
{
    const struct commit_placement *placement = commit_placement_table_find(c, stage);

    return placement != NULL && placement->sinks.owners.size == 0 &&
                           commit_find_partitions(c, stage) == NULL
                   ? &placement->sinks
                   : NULL;
}

bool commit_partition_holders_is_gone(const struct commit *c, const struct shuffle_partition *entry)
{
    const struct shuffle_member_entry *node = commit_participants_find_node(c, entry->holder.node);

    return node == NULL || !commit_participants_include(c, node) ||
           node->facts.generation != entry->holder.generation ||
           commit_lost_sinks_contain(c, bytes_text(entry->stage), &entry->holder);
}

void commit_partition_holders_install(struct commit *c)
{
    c->claims.tables_in_transit++;
    c->diagnosis.update_ms = 0; /* A partition that was missing may be held now. */
    commit_action_queue_push(c, (struct commit_action){.type = COMMIT_INSTALL_PARTITIONS,
                                        .partitions = c->decided.partitions.entries});
}

/* Ends the sink of the entry or claim, if it belongs to this node and holds no partition now. */
static void end_sink_unless_holder(struct commit *c, struct shuffle_partition entry)
{
    if (commit_partition_is_held(&entry) && entry.holder.node == c->options.id &&
            !commit_partition_table_has_holder(
                    &c->decided.partitions, bytes_text(entry.stage), &entry.holder)) {
        commit_action_queue_push(
                c, (struct commit_action){.type = COMMIT_SINK_RELEASED, .partitions = {&entry, 1}});
    }
}

/* In epochs that this node has not seen, any of its sinks may have been granted a partition and
 * released again. Such a sink must not repeat its claim, so its workers attach as a new sink. */
static void end_sinks_that_may_be_released(struct commit *c)
{
    for (size_t i = 0; i < c->claims.count; i++) {
        end_sink_unless_holder(c, c->claims.items[i].partition);
    }
}

/* A change without a last holder forgets a partition or a stage. */
static void note_forgotten(struct commit *c, const struct epoch_value *value)
{
    for (size_t i = 0; i < value->partitions_count; i++) {
        if (value->partitions[i].holder.node == 0) {
            c->forgotten.changes[c->forgotten.count++ % COMMIT_FORGOTTEN_MAX] =
                    value->partitions[i];
        }
    }
}

void commit_partition_holders_apply(struct commit *c, const struct epoch_value *value)
{
    struct shuffle_partitions before = {.items = NULL};
    bool changes_holders = value->partitions_count > 0 && !value->has_cut;

    if (changes_holders) {
        shuffle_partitions_copy(&before, &c->decided.partitions.entries);
    }
    commit_partition_table_apply(&c->decided.partitions, value);
    note_forgotten(c, value);
    if (c->decided.partitions.release_epoch == value->epoch) {
        shuffle_partitions_clear(&c->requested_partitions);
    }
    for (size_t i = 0; i < before.count; i++) {
        end_sink_unless_holder(c, before.items[i]);
    }
    if (changes_holders) {
        commit_partition_holders_install(c);
    }
    shuffle_partitions_clear(&before);
}

void commit_partition_holders_replace(struct commit *c, const struct epoch_state *state)
{
    uint64_t release_epoch = c->decided.partitions.release_epoch;

    commit_partition_table_read(&c->decided.partitions, state);
    if (c->decided.partitions.release_epoch == release_epoch) {
        return;
    }
    c->forgotten.gaps++;
    shuffle_partitions_clear(&c->requested_partitions);
    if (c->claims.were_sent) {
        end_sinks_that_may_be_released(c);
    }
}

void commit_partition_holders_discard(struct commit *c)
{
    commit_partition_table_clear(&c->decided.partitions);
    c->forgotten.gaps++;
    shuffle_partitions_clear(&c->requested_partitions);
    if (c->claims.were_sent) {
        end_sinks_that_may_be_released(c);
    }
    commit_partition_holders_install(c);
}
