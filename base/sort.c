#include "base/sort.h"

#include <stdlib.h>

size_t sort_position(const void *key, const void *items, size_t count, size_t item_bytes,
        int (*compare)(const void *key, const void *item))
{
    size_t low = 0;

    while (low < count) {
        size_t middle = low + (count - low) / 2;

        if (compare(key, (const uint8_t *)items + middle * item_bytes) > 0) {
            low = middle + 1;
        } else {
            count = middle;
        }
    }
    return low;
}

int sort_compare_id(const void *id, const void *item)
{
    const uint64_t *a = id;
    const uint64_t *b = item;

    return (*a > *b) - (*a < *b);
}

void *sort_find_id(const void *items, size_t count, size_t item_bytes, uint64_t id)
{
    return count == 0 ? NULL : bsearch(&id, items, count, item_bytes, sort_compare_id);
}
