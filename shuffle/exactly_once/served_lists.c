#include "shuffle/exactly_once/served_lists.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/array.h"
#include "base/hash.h"
#include "base/macros.h"

uint64_t shuffle_served_lists_id(const char *stage, uint64_t list_hash)
{
    const uint64_t parts[] = {hash_xxh3(bytes_text(stage)), list_hash};

    return hash_words(parts, COUNT_OF(parts));
}

static struct shuffle_served_list *find(const struct shuffle_served_lists *lists, uint64_t id)
{
    return array_find_id(lists->items, lists->count, sizeof(lists->items[0]), id);
}

bool shuffle_served_lists_contain(const struct shuffle_served_lists *lists, uint64_t id)
{
    return find(lists, id) != NULL;
}

void shuffle_served_lists_add(struct shuffle_served_lists *lists, uint64_t now_ms, uint64_t id)
{
    const struct shuffle_served_list *replaced = find(lists, id);

    if (replaced == NULL && lists->count == SHUFFLE_SERVED_MAX) {
        replaced = &lists->items[0];
    }
    if (replaced != NULL) {
        array_remove(lists->items, &lists->count, (size_t)(replaced - lists->items), 1,
                sizeof(*replaced));
    }
    lists->items[lists->count++] = (struct shuffle_served_list){.id = id, .ended_ms = now_ms};
    lists->format_ms = now_ms;
}

bool shuffle_served_lists_format(struct shuffle_served_lists *lists, uint64_t now_ms,
        char text[static SHUFFLE_SERVED_TEXT_BYTES])
{
    size_t size = 0;

    if (now_ms < lists->format_ms) {
        return false;
    }
    lists->format_ms = UINT64_MAX;
    text[0] = '\0';
    for (size_t i = 0; i < lists->count; i++) {
        uint64_t until_ms = lists->items[i].ended_ms + SHUFFLE_SERVED_RECENT_MS;

        if (now_ms < until_ms) {
            lists->format_ms = MIN(lists->format_ms, until_ms);
            size += (size_t)snprintf(text + size, SHUFFLE_SERVED_TEXT_BYTES - size, "%" PRIu64 ",",
                    lists->items[i].id);
        }
    }
    return true;
}

bool shuffle_served_lists_text_contains(struct bytes text, uint64_t id)
{
    struct bytes digits;

    while ((digits = bytes_cut(&text, ',')).size > 0) {
        uint64_t listed;

        if (bytes_to_u64(digits, &listed) && listed == id) {
            return true;
        }
    }
    return false;
}
