#include "commit/tables/partition_table.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/array.h"
#include "base/hash.h"
#include "base/text/format.h"
#include "shuffle/wire/passed_position.h"

enum {
    /* The most missing partitions that a reason for waiting lists by number. */
    LISTED_MAX = 4,
};

static_assert(SHUFFLE_PARTITIONS_MAX <= UINT8_MAX + 1, "an owner is an index of one byte");

/* --- the table --- */

/* Returns the position of the stage's first entry, or the number of entries if it has none. */
static size_t find_stage(const struct shuffle_partitions *entries, struct bytes stage)
{
    const struct shuffle_partition *first = shuffle_partitions_of(entries, stage);

    return first == NULL ? entries->count : (size_t)(first - entries->items);
}

bool commit_partition_table_has_holder(const struct commit_partition_table *table,
        struct bytes stage, const struct shuffle_sink_id *sink)
{
    const struct shuffle_partition *first = shuffle_partitions_of(&table->entries, stage);

    for (uint32_t i = 0; first != NULL && i < first->count; i++) {
        if (commit_partition_is_held(&first[i]) &&
                shuffle_wire_is_same_sink(&first[i].holder, sink)) {
            return true;
        }
    }
    return false;
}

bool commit_partition_table_has_room(const struct commit_partition_table *table, uint32_t count)
{
    return table->entries.count + count <= CONTROL_PARTITIONS_MAX;
}

static void add_stage(struct shuffle_partitions *entries, const struct shuffle_partition *change)
{
    struct shuffle_partition blank = {.count = change->count};

    memcpy(blank.stage, change->stage, sizeof(blank.stage));
    for (; blank.index < blank.count; blank.index++) {
        shuffle_partitions_append(entries, &blank);
    }
}

static void remove_stage(struct commit_partition_table *table, size_t at)
{
    struct shuffle_partitions *entries = &table->entries;
    uint64_t *passed = table->passed_epochs;
    size_t end = at + entries->items[at].count;

    memmove(&passed[at], &passed[end], (entries->count - end) * sizeof(*passed));
    memset(&passed[entries->count - (end - at)], 0, (end - at) * sizeof(*passed));
    array_remove(entries->items, &entries->count, at, end - at, sizeof(*entries->items));
}

bool commit_partition_table_set(
        struct commit_partition_table *table, const struct shuffle_partition *change)
{
    struct shuffle_partitions *entries = &table->entries;
    size_t at = find_stage(entries, bytes_text(change->stage));
    struct shuffle_partition before;

    if (at == entries->count) {
        if (change->count == 0 || !commit_partition_table_has_room(table, change->count)) {
            return false;
        }
        add_stage(entries, change);
    }
    assert(entries->items != NULL);
    if (change->count == 0) {
        remove_stage(table, at);
        return true;
    }
    if (change->count != entries->items[at].count) {
        return false;
    }
    assert(change->index < change->count);
    before = entries->items[at + change->index];
    entries->items[at + change->index] = *change;
    if (table->passed_epochs[at + change->index] > change->epoch) {
        table->passed_epochs[at + change->index] = 0;
    }
    return change->epoch < before.epoch ||
           (commit_partition_is_held(&before) &&
                   !shuffle_wire_is_same_sink(&before.holder, &change->holder));
}

/* A higher epoch than the entry's own belongs to input that the partition has forgotten. */
static void advance_passed(struct commit_partition_table *table, size_t at, uint64_t epoch)
{
    if (epoch > table->passed_epochs[at] && epoch <= table->entries.items[at].epoch) {
        table->passed_epochs[at] = epoch;
    }
}

void commit_partition_table_note_passed(
        struct commit_partition_table *table, const struct shuffle_name *name)
{
    const struct shuffle_partitions *entries = &table->entries;
    struct shuffle_passed passed;

    if (name->records == 0 || !shuffle_passed_decode(name->position, &passed)) {
        return;
    }
    for (size_t at = 0; at < entries->count; at += entries->items[at].count) {
        if (passed.partition < entries->items[at].count &&
                passed.stage_hash == hash_xxh3(bytes_text(entries->items[at].stage))) {
            advance_passed(table, at + passed.partition, passed.epoch);
        }
    }
}

uint64_t commit_partition_table_passed_epoch(
        const struct commit_partition_table *table, const struct shuffle_partition *entry)
{
    return table->passed_epochs[entry - table->entries.items];
}

/* Takes over the passed epochs of the first `count` entries of another table. */
static void merge_passed(struct commit_partition_table *table,
        const struct shuffle_partition *others, const uint64_t *passed_epochs, size_t count)
{
    const struct shuffle_partitions *entries = &table->entries;

    for (size_t i = 0; i < count; i++) {
        size_t at = passed_epochs[i] == 0 ? entries->count
                                          : find_stage(entries, bytes_text(others[i].stage));

        if (at < entries->count && entries->items[at].count == others[i].count) {
            advance_passed(table, at + others[i].index, passed_epochs[i]);
        }
    }
}

void commit_partition_table_apply(
        struct commit_partition_table *table, const struct epoch_value *value)
{
    for (size_t i = 0; i < value->partitions_count; i++) {
        if (commit_partition_table_set(table, &value->partitions[i])) {
            table->release_epoch = value->epoch;
            table->changed_epoch = value->epoch;
        }
    }
    if (value->partitions_count > 0 && !value->has_cut) {
        table->changed_epoch = value->epoch;
    }
    for (size_t i = 0; i < value->placements_count; i++) {
        if (value->placements[i].sinks.owners.size > 0) {
            table->changed_epoch = value->epoch;
        }
    }
}

void commit_partition_table_read(
        struct commit_partition_table *table, const struct epoch_state *state)
{
    struct commit_partition_table next = {
            .changed_epoch = state->partitions_epoch, .release_epoch = state->release_epoch};

    if (state->partitions_epoch < table->changed_epoch) {
        return;
    }
    for (size_t i = 0; i < state->partitions_count; i++) {
        (void)commit_partition_table_set(&next, &state->partitions[i]);
    }
    if (state->passed_epochs_count <= state->partitions_count) {
        merge_passed(&next, state->partitions, state->passed_epochs, state->passed_epochs_count);
    }
    merge_passed(&next, table->entries.items, table->passed_epochs, table->entries.count);
    for (size_t i = 0; i < state->names_count; i++) {
        commit_partition_table_note_passed(&next, &state->names[i]);
    }
    commit_partition_table_clear(table);
    *table = next;
}

void commit_partition_table_write(
        const struct commit_partition_table *table, struct epoch_state *state)
{
    size_t count = table->entries.count;

    while (count > 0 && table->passed_epochs[count - 1] == 0) {
        count--;
    }
    state->passed_epochs = table->passed_epochs;
    state->passed_epochs_count = count;
    state->partitions = table->entries.items;
    state->partitions_count = table->entries.count;
    state->partitions_epoch = table->changed_epoch;
    state->release_epoch = table->release_epoch;
}

void commit_partition_table_clear(struct commit_partition_table *table)
{
    memset(table->passed_epochs, 0, table->entries.count * sizeof(*table->passed_epochs));
    shuffle_partitions_clear(&table->entries);
    table->changed_epoch = 0;
    table->release_epoch = 0;
}

void commit_partition_table_check(const struct commit_partition_table *table)
{
    const struct shuffle_partitions *entries = &table->entries;

    assert(entries->count <= CONTROL_PARTITIONS_MAX);
    for (size_t at = 0; at < entries->count; at += entries->items[at].count) {
        const struct shuffle_partition *first = &entries->items[at];

        assert(first->count > 0 && at + first->count <= entries->count);
        for (uint32_t i = 0; i < first->count; i++) {
            assert(first[i].index == i && first[i].count == first->count);
            assert(strcmp(first[i].stage, first->stage) == 0);
            assert(table->passed_epochs[at + i] <= first[i].epoch);
        }
    }
}

/* --- the entries of one stage --- */

uint32_t commit_partition_count_held(const struct shuffle_partition *first)
{
    uint32_t held = 0;

    for (uint32_t i = 0; i < first->count; i++) {
        held += commit_partition_is_held(&first[i]) ? 1 : 0;
    }
    return held;
}

/* Appends a list such as "0/3, 1/3 and 2/3", or "0/9, 1/9, 2/9, 3/9 and 5 more". */
static void list_missing(
        const struct shuffle_partition *first, uint32_t missing, char *list, size_t capacity)
{
    uint32_t listed = 0;

    for (uint32_t i = 0; i < first->count && listed < LISTED_MAX; i++) {
        if (!commit_partition_is_held(&first[i])) {
            const char *separator = listed + 1 == missing ? " and " : ", ";

            format_append(list, capacity, "%s%" PRIu32 "/%" PRIu32, listed == 0 ? "" : separator, i,
                    first->count);
            listed++;
        }
    }
    if (listed < missing) {
        format_append(list, capacity, " and %" PRIu32 " more", missing - listed);
    }
}

/* Returns the node that last held all of the missing partitions, or 0 if there is no such node. */
static uint64_t find_last_holder(const struct shuffle_partition *first)
{
    const struct shuffle_partition *missing = NULL;

    for (uint32_t i = 0; i < first->count; i++) {
        if (commit_partition_is_held(&first[i])) {
            continue;
        }
        if (missing != NULL && missing->holder.node != first[i].holder.node) {
            return 0;
        }
        missing = &first[i];
    }
    return missing == NULL ? 0 : missing->holder.node;
}

void commit_partition_describe_missing(
        const struct shuffle_partition *first, struct shuffle_reason *why)
{
    uint32_t missing = first->count - commit_partition_count_held(first);
    uint64_t node = find_last_holder(first);
    char holder[sizeof(", last held by node 18446744073709551615")] = "";
    char list[sizeof("255/256, ") * LISTED_MAX + sizeof(" and 252 more")] = "";

    assert(missing > 0);
    list_missing(first, missing, list, sizeof(list));
    if (node != 0) {
        (void)snprintf(holder, sizeof(holder), ", last held by node %" PRIu64, node);
    }
    (void)shuffle_reason_set(why, SHUFFLE_WAIT_PARTITION_MISSING, node,
            "waiting for partition%s %s of stage %s%s", missing > 1 ? "s" : "", list, first->stage,
            holder);
}

/* Returns the holder with the lowest node id above `node`, or NULL. */
static const struct shuffle_sink_id *find_next_holder(
        const struct shuffle_partition *first, uint64_t node)
{
    const struct shuffle_sink_id *next = NULL;

    for (uint32_t i = 0; i < first->count; i++) {
        if (first[i].holder.node > node && (next == NULL || first[i].holder.node < next->node)) {
            next = &first[i].holder;
        }
    }
    return next;
}

struct shuffle_wire_sinks commit_partition_place(
        const struct shuffle_partition *first, struct writer *w)
{
    uint8_t owners[SHUFFLE_PARTITIONS_MAX];
    size_t begin = w->size;
    size_t sinks = 0;
    uint32_t owned = 0;

    assert(commit_partition_count_held(first) == first->count);
    for (const struct shuffle_sink_id *sink = find_next_holder(first, 0); sink != NULL;
            sink = find_next_holder(first, sink->node)) {
        for (uint32_t i = 0; i < first->count; i++) {
            if (shuffle_wire_is_same_sink(&first[i].holder, sink)) {
                owners[i] = (uint8_t)sinks;
                owned++;
            }
        }
        shuffle_wire_put_sink(w, sink);
        sinks++;
    }
    if (owned < first->count) {
        return (struct shuffle_wire_sinks){.epoch = 0};
    }
    writer_put(w, bytes_of(owners, first->count));
    if (w->failed) {
        return (struct shuffle_wire_sinks){.epoch = 0};
    }
    return (struct shuffle_wire_sinks){
            .packed = bytes_of(w->data + begin, sinks * SHUFFLE_SINK_BYTES),
            .owners = bytes_of(w->data + begin + sinks * SHUFFLE_SINK_BYTES, first->count)};
}
