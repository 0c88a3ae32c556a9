/* Binary search in sorted arrays. */
#pragma once

#include <stddef.h>
#include <stdint.h>
#include <string.h>

/* Returns the lower bound of `key` in an array sorted in ascending order: the index of the first
 * item that is not less than `key`, or `count` if there is none. As with bsearch, `compare`
 * receives the key as its first argument. */
size_t sort_position(const void *key, const void *items, size_t count, size_t item_bytes,
        int (*compare)(const void *key, const void *item));

/* A comparison function for items whose first field is a uint64_t id. */
int sort_compare_id(const void *id, const void *item);

/* Returns the item with this id, or NULL. The first field of each item must be its uint64_t id. */
void *sort_find_id(const void *items, size_t count, size_t item_bytes, uint64_t id);

/* Like sort_position, for an array of pointers to items whose first field is a uint64_t id. This
 * function is inline because it runs for every record. */
static inline size_t sort_pointer_position(const void *pointers, size_t count, uint64_t id)
{
    size_t low = 0;

    while (low < count) {
        size_t middle = low + (count - low) / 2;
        const uint64_t *item;

        memcpy(&item, (const uint8_t *)pointers + middle * sizeof(item), sizeof(item));
        if (*item < id) {
            low = middle + 1;
        } else {
            count = middle;
        }
    }
    return low;
}
