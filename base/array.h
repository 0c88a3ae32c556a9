/* Growing arrays, with amortized constant time per appended item.
 *
 * An array is an ordinary typed pointer and a count, both of which the caller keeps. An empty
 * array is NULL with a count of 0, and free() releases an array. Growing may move the items, and
 * leaves the new ones uninitialized. If memory runs out, the process exits (see xmalloc.h).
 *
 *     *ARRAY_PUSH(c->peers, c->peers_count) = peer;
 */
#pragma once

#include <assert.h>
#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>
#include <string.h>

#include "base/bytes.h"

/* Returns the array with room for `count` + 1 items.
 *
 * The capacity is not stored: it is at least `count` rounded up to a power of two. The array must
 * therefore be allocated by this function alone, with a call before every append. The caller may
 * reduce the count at any time. */
void *array_grow(void *items, size_t count, size_t item_bytes);

/* Returns the array with room for at least `needed` items, and updates `*capacity`. The capacity
 * at least doubles when it changes, and never shrinks. Use this function to append several items
 * at once, or for an array that is emptied and refilled often. */
void *array_reserve(void *items, size_t *capacity, size_t needed, size_t item_bytes);

/* Opens a gap at index `at`, which the caller must fill, and increments `*count`. The array must
 * have room for another item. Inserting and removing never allocate, and work on any array. */
static inline void array_insert(void *items, size_t *count, size_t at, size_t item_bytes)
{
    uint8_t *gap = (uint8_t *)items + at * item_bytes;

    assert(at <= *count);
    memmove(gap + item_bytes, gap, (*count - at) * item_bytes);
    (*count)++;
}

/* These macros grow an array by one item, at its end or at index `at`, and return a pointer to that
 * item. They update `items` and `count`, and evaluate their arguments more than once, so neither
 * `at` nor the value that is assigned to the item in the same statement may read the array. */
#define ARRAY_PUSH(items, count)                                                                   \
    ((items) = array_grow(items, count, sizeof(*(items))), &(items)[(count)++])
#define ARRAY_PUSH_AT(items, count, at)                                                            \
    ((items) = array_grow(items, count, sizeof(*(items))),                                         \
            array_insert(items, &(count), at, sizeof(*(items))), &(items)[at])

/* Removes `length` items from index `at` onwards, and keeps the other items in order. */
static inline void array_remove(
        void *items, size_t *count, size_t at, size_t length, size_t item_bytes)
{
    uint8_t *gap = (uint8_t *)items + at * item_bytes;

    assert(at + length <= *count);
    *count -= length;
    memmove(gap, gap + length * item_bytes, (*count - at) * item_bytes);
}

/* These functions search an unsorted array by the first field of its items, and return the first
 * match or NULL. That field is a uint64_t, a struct bytes, or a char array with a NUL-terminated
 * text, respectively. */
void *array_find_id(const void *items, size_t count, size_t item_bytes, uint64_t id);
void *array_find_bytes(const void *items, size_t count, size_t item_bytes, struct bytes value);
void *array_find_text(const void *items, size_t count, size_t item_bytes, struct bytes text);

bool array_has_u64(const uint64_t *items, size_t count, uint64_t value);
bool array_has_bytes(const struct bytes *items, size_t count, struct bytes value);
