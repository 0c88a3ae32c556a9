#include "shuffle/tables/sink_table.h"

#include <assert.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/sort.h"
#include "base/writer.h"
#include "base/xmalloc.h"

static void free_name(const struct shuffle_member_sink *sink)
{
    free((void *)(uintptr_t)sink->stage.data);
}

void shuffle_sink_table_close(struct shuffle_sink_table *table)
{
    for (size_t i = 0; i < table->count; i++) {
        free_name(&table->sinks[i]);
    }
    free(table->sinks);
    free(table->list_of);
    free(table->lists);
    *table = (struct shuffle_sink_table){.sinks = NULL};
}

int shuffle_sink_table_compare(const void *a, const void *b)
{
    const struct shuffle_member_sink *left = a;
    const struct shuffle_member_sink *right = b;

    if (left->commits != right->commits) {
        return left->commits ? -1 : 1;
    }
    return bytes_compare(left->stage, right->stage);
}

static size_t position_of(
        const struct shuffle_sink_table *table, const struct shuffle_member_sink *key)
{
    return sort_position(key, table->sinks, table->count, sizeof(*key), shuffle_sink_table_compare);
}

static bool matches(
        const struct shuffle_sink_table *table, size_t index, const struct shuffle_member_sink *key)
{
    return index < table->count && shuffle_sink_table_compare(key, &table->sinks[index]) == 0;
}

size_t shuffle_sink_table_find(const struct shuffle_sink_table *table, struct bytes stage)
{
    const struct shuffle_member_sink key = {.stage = stage, .commits = false};
    size_t found = table->count;

    for (size_t i = position_of(table, &key); matches(table, i, &key); i++) {
        if (found == table->count || shuffle_sink_serial(table->sinks[i].number) >
                                             shuffle_sink_serial(table->sinks[found].number)) {
            found = i;
        }
    }
    return found;
}

uint64_t shuffle_sink_table_number(const struct shuffle_sink_table *table, struct bytes stage)
{
    size_t index = shuffle_sink_table_find(table, stage);

    return index < table->count ? table->sinks[index].number : 0;
}

/* ---- changes ---- */

struct shuffle_list_state shuffle_sink_table_list(
        const struct shuffle_sink_table *table, size_t list)
{
    return list < table->lists_count ? table->lists[list] : (struct shuffle_list_state){.count = 0};
}

static struct shuffle_list_state *state_of(struct shuffle_sink_table *table, size_t list)
{
    assert(list <= SHUFFLE_SINK_LISTS_MAX);
    while (table->lists_count <= list) {
        *ARRAY_PUSH(table->lists, table->lists_count) = (struct shuffle_list_state){.count = 0};
    }
    return &table->lists[list];
}

static void insert(struct shuffle_sink_table *table, size_t index, size_t list,
        struct shuffle_member_sink sink)
{
    size_t count = table->count;
    struct writer name = writer_of(xmalloc(sink.stage.size + 1), sink.stage.size);

    sink.stage = writer_copy(&name, sink.stage);
    *ARRAY_PUSH_AT(table->list_of, count, index) = (uint16_t)list;
    *ARRAY_PUSH_AT(table->sinks, table->count, index) = sink;
    state_of(table, list)->count++;
}

bool shuffle_sink_table_put(
        struct shuffle_sink_table *table, size_t list, const struct shuffle_member_sink *sink)
{
    size_t index = position_of(table, sink);

    for (; matches(table, index, sink); index++) {
        if (table->list_of[index] == list) {
            bool has_changed = table->sinks[index].number != sink->number;

            table->sinks[index].number = sink->number;
            return has_changed;
        }
    }
    insert(table, index, list, *sink);
    return true;
}

void shuffle_sink_table_move(struct shuffle_sink_table *table, size_t index, size_t list)
{
    state_of(table, table->list_of[index])->count--;
    state_of(table, list)->count++;
    table->list_of[index] = (uint16_t)list;
}

void shuffle_sink_table_remove(struct shuffle_sink_table *table, size_t index)
{
    size_t count = table->count;

    table->lists[table->list_of[index]].count--;
    free_name(&table->sinks[index]);
    array_remove(table->list_of, &count, index, 1, sizeof(*table->list_of));
    array_remove(table->sinks, &table->count, index, 1, sizeof(*table->sinks));
}

static bool has_stage(const struct shuffle_sink_list *list, const struct shuffle_member_sink *sink)
{
    for (size_t i = 0; i < list->count; i++) {
        if (shuffle_sink_table_compare(&list->sinks[i], sink) == 0) {
            return true;
        }
    }
    return false;
}

void shuffle_sink_table_replace(struct shuffle_sink_table *table,
        const struct shuffle_sink_list *list, void (*on_change)(void *context, struct bytes stage),
        void *context)
{
    state_of(table, list->number)->version = list->version;
    for (size_t i = table->count; i > 0; i--) {
        if (table->list_of[i - 1] != list->number || has_stage(list, &table->sinks[i - 1])) {
            continue;
        }
        on_change(context, table->sinks[i - 1].stage);
        shuffle_sink_table_remove(table, i - 1);
    }
    for (size_t i = 0; i < list->count; i++) {
        if (shuffle_sink_table_put(table, list->number, &list->sinks[i])) {
            on_change(context, list->sinks[i].stage);
        }
    }
}
