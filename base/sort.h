/* Binary search in sorted arrays. */
#pragma once

#include <stddef.h>

/* Returns the lower bound of `key` in an array sorted in ascending order: the index of the first
 * item that is not less than `key`, or `count` if there is none. As with bsearch, `compare`
 * receives the key as its first argument. */
size_t sort_position(const void *key, const void *items, size_t count, size_t item_bytes,
        int (*compare)(const void *key, const void *item));

/* A comparison function for items whose first field is a uint64_t id. */
int sort_compare_id(const void *id, const void *item);
