/* Binary search in ascending tables. */
#pragma once

#include <stddef.h>

/* The index of the first item that is not below `key` in an ascending table, which is
 * also where `key` belongs; `count` if there is none. `compare` is as for bsearch: it
 * gets the key first. */
size_t sort_position(const void *key, const void *items, size_t count, size_t item_bytes,
        int (*compare)(const void *key, const void *item));

/* Compares a uint64_t with the one at the beginning of the item. */
int sort_compare_id(const void *id, const void *item);
