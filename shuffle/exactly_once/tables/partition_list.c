#include "shuffle/exactly_once/tables/partition_list.h"

#include <assert.h>
#include <stdlib.h>

#include "base/xmalloc.h"

void shuffle_partitions_append(
        struct shuffle_partitions *list, const struct shuffle_partition *partition)
{
    list->items = xreallocarray(list->items, list->count + 1, sizeof(*partition));
    list->items[list->count++] = *partition;
}

void shuffle_partitions_copy(struct shuffle_partitions *list, const struct shuffle_partitions *from)
{
    assert(list != from);
    shuffle_partitions_clear(list);
    if (from->count > 0) {
        list->items = xmemdup(from->items, from->count * sizeof(*from->items));
        list->count = from->count;
    }
}

void shuffle_partitions_clear(struct shuffle_partitions *list)
{
    free(list->items);
    *list = (struct shuffle_partitions){.items = NULL};
}

const struct shuffle_partition *shuffle_partitions_of(
        const struct shuffle_partitions *table, struct bytes stage)
{
    for (size_t i = 0; i < table->count; i += table->items[i].count) {
        const struct shuffle_partition *first = &table->items[i];

        assert(first->index == 0 && first->count > 0 && first->count <= table->count - i);
        if (bytes_equal_text(stage, first->stage)) {
            return first;
        }
    }
    return NULL;
}

bool shuffle_partitions_are_placed(
        const struct shuffle_partition *all, const struct shuffle_wire_sinks *sinks)
{
    if (sinks->owners.size != all->count) {
        return false;
    }
    for (uint32_t i = 0; i < all->count; i++) {
        struct shuffle_sink_id owner = shuffle_wire_sink_at(sinks, sinks->owners.data[i]);

        if (!shuffle_wire_is_same_sink(&owner, &all[i].holder)) {
            return false;
        }
    }
    return true;
}
