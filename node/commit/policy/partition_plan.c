/* Fixed partitions: how the leader changes the partition table, and how nodes learn the changes.
 * partition_requests.c has the side of the node that asks for a change.
 *
 * An epoch without a cut releases holders that are gone, grants free partitions to the sinks that
 * claim them, and forgets partitions. An epoch with a cut records which partitions had records in
 * it. These rules keep every key with its partition, even if failure detection errs:
 *
 *   - A cut takes place only among nodes that have applied all earlier epochs, and a node ends a
 *     sink as soon as it learns of its release. So once a release is decided, that sink commits
 *     nothing more, and the epoch that the next holder is told is final.
 *   - A stage is placed only while all its partitions are held (placement.c). The old placement
 *     stays meanwhile, but its sources have lost a sink, so they commit nothing.
 *   - A sink is released with all its partitions, and is never granted one again. A sink that stays
 *     in the placement therefore keeps its keys, and no uncommitted record is left at the wrong
 *     sink. For this purpose every request carries the latest release that its sender has acted on,
 *     and the leader drops a request that predates a release. */
#include "node/commit/internal.h"

#include <string.h>

const struct shuffle_partition *commit_find_partitions(const struct commit *c, struct bytes stage)
{
    return commit_partition_table_find(&c->partitions, stage);
}

const struct shuffle_wire_sinks *commit_find_unpartitioned_sinks(
        const struct commit *c, struct bytes stage)
{
    const struct commit_placement *placement = commit_placement_find(c, stage);

    return placement != NULL && placement->sinks.owners.size == 0 &&
                           commit_find_partitions(c, stage) == NULL
                   ? &placement->sinks
                   : NULL;
}

bool commit_partitions_is_holder_gone(const struct commit *c, const struct shuffle_partition *entry)
{
    const struct shuffle_member_entry *node = commit_participants_find_node(c, entry->holder.node);

    return node == NULL || !commit_participants_include(c, node) ||
           node->facts.generation != entry->holder.generation ||
           commit_placement_is_sink_lost(c, bytes_text(entry->stage), &entry->holder);
}

/* --- whether a claim can be granted --- */

/* Returns a live node with a sink of the stage, or 0. Sinks with partitions are not published, so
 * any sink that is found has none. */
static uint64_t find_unpartitioned_sink(const struct commit *c, struct bytes stage)
{
    for (size_t i = 0; i <= c->members->count; i++) {
        const struct shuffle_member_entry *entry = commit_participants_node_at(c, i);

        for (size_t k = 0; entry->is_member && entry->facts.live && k < entry->facts.sinks_count;
                k++) {
            if (bytes_equal(entry->facts.sinks[k].stage, stage)) {
                return entry->facts.id;
            }
        }
    }
    return 0;
}

/* A stage becomes partitioned only if all live nodes will know that, and none of them has a sink
 * that would receive keys by another rule. */
static struct commit_obstacle find_obstacle_to_new_stage(const struct commit *c,
        const struct commit_partition_table *table, const struct shuffle_partition *claim)
{
    uint64_t unable = commit_placement_find_unable_node(c);
    uint64_t unpartitioned = find_unpartitioned_sink(c, bytes_text(claim->stage));

    if (!commit_partition_table_has_room(table, claim->count)) {
        return (struct commit_obstacle){.kind = COMMIT_OBSTACLE_TABLE_FULL};
    }
    if (unpartitioned != 0) {
        return (struct commit_obstacle){COMMIT_OBSTACLE_UNPARTITIONED_SINK, unpartitioned};
    }
    if (unable != 0) {
        return (struct commit_obstacle){COMMIT_OBSTACLE_UNABLE_NODE, unable};
    }
    return (struct commit_obstacle){
            .kind = c->roster.history == 0 ? COMMIT_OBSTACLE_NO_HISTORY : COMMIT_OBSTACLE_NONE};
}

struct commit_obstacle commit_partitions_find_obstacle(const struct commit *c,
        const struct commit_partition_table *table, const struct shuffle_partition *claim)
{
    const struct shuffle_partition *first =
            commit_partition_table_find(table, bytes_text(claim->stage));
    uint64_t outdated = commit_participants_find_without_feature(c, compat_knows_partitions);

    if (first != NULL && first->count != claim->count) {
        return (struct commit_obstacle){.kind = COMMIT_OBSTACLE_OTHER_COUNT};
    }
    if (outdated != 0) {
        return (struct commit_obstacle){COMMIT_OBSTACLE_OUTDATED_NODE, outdated};
    }
    if (first == NULL) {
        return find_obstacle_to_new_stage(c, table, claim);
    }
    if (commit_partition_is_held(&first[claim->index])) {
        return (struct commit_obstacle){COMMIT_OBSTACLE_HELD, first[claim->index].holder.node};
    }
    return (struct commit_obstacle){.kind = COMMIT_OBSTACLE_NONE};
}

/* --- the leader's plan --- */

static bool is_listed(const struct shuffle_partitions *list, const struct shuffle_partition *like)
{
    for (size_t i = 0; i < list->count; i++) {
        if (list->items[i].index == like->index && strcmp(list->items[i].stage, like->stage) == 0) {
            return true;
        }
    }
    return false;
}

void commit_partitions_on_want(struct commit *c, uint64_t from, const struct control_commit *want)
{
    struct shuffle_partitions *requests = &c->requested_partitions;

    if (commit_participants_find_leader(c) != c->options.id || want->history != c->roster.history ||
            want->release_epoch < c->partitions.release_epoch) {
        return;
    }
    for (size_t i = 0; i < want->partitions_count; i++) {
        const struct shuffle_partition *request = &want->partitions[i];
        bool is_valid_claim = request->holder.node == from && request->count > 0;

        /* A request that is dropped here is repeated by its sender. */
        if ((is_valid_claim || !commit_partition_is_held(request)) &&
                requests->count < CONTROL_PARTITIONS_MAX && !is_listed(requests, request)) {
            shuffle_partitions_append(requests, request);
            commit_agenda_add(c, COMMIT_DUE_PLAN);
        }
    }
}

/* The changes of the next epoch so far, and the table that they result in. */
struct draft {
    struct commit_partition_table table;
    struct shuffle_partitions *changes;
};

static void add_change(struct draft *draft, struct shuffle_partition change)
{
    (void)commit_partition_table_set(&draft->table, &change);
    shuffle_partitions_append(draft->changes, &change);
}

static void plan_releases(const struct commit *c, struct draft *draft)
{
    for (size_t i = 0; i < c->partitions.entries.count; i++) {
        struct shuffle_partition entry = c->partitions.entries.items[i];

        if (commit_partition_is_held(&entry) && commit_partitions_is_holder_gone(c, &entry)) {
            entry.holder = (struct shuffle_sink_id){.node = entry.holder.node};
            add_change(draft, entry);
        }
    }
}

static void plan_claim(const struct commit *c, struct draft *draft, struct shuffle_partition claim)
{
    const struct shuffle_partition *first =
            commit_partition_table_find(&draft->table, bytes_text(claim.stage));

    if (!commit_partitions_is_holder_gone(c, &claim) &&
            !commit_blocked_is_silent(c, claim.holder.node) &&
            commit_partitions_find_obstacle(c, &draft->table, &claim).kind ==
                    COMMIT_OBSTACLE_NONE) {
        claim.epoch = first == NULL ? 0 : first[claim.index].epoch;
        add_change(draft, claim);
    }
}

/* Forgets the whole stage if the request's `count` is 0, and otherwise one partition's epoch. */
static void plan_forgetting(struct draft *draft, const struct shuffle_partition *request)
{
    const struct shuffle_partition *first =
            commit_partition_table_find(&draft->table, bytes_text(request->stage));
    struct shuffle_partition change = {.index = request->index, .count = request->count};

    if (first == NULL) {
        return;
    }
    memcpy(change.stage, request->stage, sizeof(change.stage));
    if (request->count == 0) {
        if (commit_partition_count_held(first) == 0) {
            add_change(draft, change);
        }
    } else if (request->count == first->count && first[request->index].epoch != 0 &&
               !commit_partition_is_held(&first[request->index])) {
        add_change(draft, change);
    }
}

/* Releases get an epoch of their own, which invalidates the pending requests. Either list of
 * changes therefore fits into a message. */
struct shuffle_partitions commit_partitions_plan(const struct commit *c)
{
    struct shuffle_partitions changes = {.items = NULL};
    struct draft draft = {.changes = &changes};
    size_t requests;

    shuffle_partitions_copy(&draft.table.entries, &c->partitions.entries);
    plan_releases(c, &draft);
    requests = changes.count == 0 ? c->requested_partitions.count : 0;
    for (size_t i = 0; i < requests; i++) {
        const struct shuffle_partition *request = &c->requested_partitions.items[i];

        if (commit_partition_is_held(request)) {
            plan_claim(c, &draft, *request);
        } else {
            plan_forgetting(&draft, request);
        }
    }
    commit_partition_table_clear(&draft.table);
    return changes;
}

bool commit_partitions_remain_after(
        const struct commit *c, const struct shuffle_partitions *changes)
{
    struct commit_partition_table table = {.changed_epoch = 0};
    bool remain;

    shuffle_partitions_copy(&table.entries, &c->partitions.entries);
    for (size_t i = 0; i < changes->count; i++) {
        (void)commit_partition_table_set(&table, &changes->items[i]);
    }
    remain = table.entries.count > 0;
    commit_partition_table_clear(&table);
    return remain;
}

/* --- partitions with records in a cut --- */

void commit_partitions_collect(struct commit *c, const struct control_commit *written)
{
    for (size_t i = 0; i < written->partitions_count; i++) {
        struct shuffle_partition entry = written->partitions[i];

        entry.epoch = written->epoch;
        shuffle_partitions_append(&c->lead.written_partitions, &entry);
    }
}

static bool is_from_holder(const struct commit *c, const struct shuffle_partition *written)
{
    const struct shuffle_partition *first = commit_find_partitions(c, bytes_text(written->stage));

    return first != NULL && first->count == written->count && commit_partition_is_held(written) &&
           shuffle_wire_is_same_sink(&first[written->index].holder, &written->holder);
}

bool commit_partitions_add_to_value(struct commit *c)
{
    const struct shuffle_partitions *written = &c->lead.written_partitions;
    struct control_commit msg;

    if (written->count == 0) {
        return true;
    }
    for (size_t i = 0; i < written->count; i++) {
        if (!is_from_holder(c, &written->items[i])) {
            return false;
        }
    }
    msg = commit_message_read_value(c, &c->lead.value);
    msg.partitions = written->items;
    msg.partitions_count = written->count;
    return written->count <= CONTROL_PARTITIONS_MAX &&
           commit_message_copy_value(c, &c->lead.value, &msg);
}

/* --- decided epochs --- */

void commit_partitions_install(struct commit *c)
{
    c->claims.tables_in_transit++;
    c->diagnosis.update_ms = 0; /* A partition that was missing may be held now. */
    commit_message_emit_action(c, (struct commit_action){.type = COMMIT_INSTALL_PARTITIONS,
                                          .partitions = c->partitions.entries});
}

/* Ends the sink of the entry or claim, if it belongs to this node and holds no partition now. */
static void end_sink_unless_holder(struct commit *c, struct shuffle_partition entry)
{
    if (commit_partition_is_held(&entry) && entry.holder.node == c->options.id &&
            !commit_partition_table_has_holder(
                    &c->partitions, bytes_text(entry.stage), &entry.holder)) {
        commit_message_emit_action(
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
static void note_forgotten(struct commit *c, const struct control_commit *value)
{
    for (size_t i = 0; i < value->partitions_count; i++) {
        if (value->partitions[i].holder.node == 0) {
            c->forgotten.changes[c->forgotten.count++ % COMMIT_FORGOTTEN_MAX] =
                    value->partitions[i];
        }
    }
}

void commit_partitions_apply(struct commit *c, const struct control_commit *value)
{
    struct shuffle_partitions before = {.items = NULL};
    bool changes_holders = value->partitions_count > 0 && !value->has_cut;

    if (changes_holders) {
        shuffle_partitions_copy(&before, &c->partitions.entries);
    }
    commit_partition_table_apply(&c->partitions, value);
    note_forgotten(c, value);
    if (c->partitions.release_epoch == value->epoch) {
        shuffle_partitions_clear(&c->requested_partitions);
    }
    for (size_t i = 0; i < before.count; i++) {
        end_sink_unless_holder(c, before.items[i]);
    }
    if (changes_holders) {
        commit_partitions_install(c);
    }
    shuffle_partitions_clear(&before);
}

void commit_partitions_replace(struct commit *c, const struct control_commit *state)
{
    uint64_t release_epoch = c->partitions.release_epoch;

    commit_partition_table_read(&c->partitions, state);
    if (c->partitions.release_epoch == release_epoch) {
        return;
    }
    c->forgotten.gaps++;
    shuffle_partitions_clear(&c->requested_partitions);
    if (c->claims.were_sent) {
        end_sinks_that_may_be_released(c);
    }
}

void commit_partitions_discard(struct commit *c)
{
    commit_partition_table_clear(&c->partitions);
    c->forgotten.gaps++;
    shuffle_partitions_clear(&c->requested_partitions);
    if (c->claims.were_sent) {
        end_sinks_that_may_be_released(c);
    }
    commit_partitions_install(c);
}

bool commit_partitions_request_newer_table(struct commit *c)
{
    size_t count = c->members->count;

    /* The members are asked in turn, in case one of them cannot be reached. */
    for (size_t i = 0; i < count; i++) {
        const struct shuffle_member_entry *entry = &c->members->items[c->startup.turn++ % count];

        if (commit_participants_include(c, entry) &&
                entry->facts.epochs.history == c->roster.history &&
                entry->facts.epochs.partitions_epoch > commit_log_head(&c->log)) {
            commit_message_request_state(c, entry->facts.id);
            return true;
        }
    }
    return false;
}
