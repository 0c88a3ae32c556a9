/* A first-fit allocator of ranges in a region of memory. It keeps its state outside the region,
 * which another process may change. The lowest free range is preferred, so that few pages are
 * touched and they stay in the processor's cache. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

enum {
    EXTENTS_MAX = 256,
};

struct extent {
    uint32_t offset;
    uint32_t size;
};

/* Initialize this with zeros. */
struct extents {
    size_t used_bytes;
    size_t count;
    struct extent items[EXTENTS_MAX]; /* They are sorted by offset. */
};

/* Finds `size` free bytes in a region of `capacity` bytes, without allocating them. Returns false
 * if there are none, or if the table is full. */
bool extents_find(const struct extents *all, size_t capacity, size_t size, uint32_t *offset);

/* Allocates the range that extents_find has returned, or its beginning. */
void extents_add(struct extents *all, struct extent range);

/* Frees the range at this offset. Returns false if there is none. */
bool extents_remove(struct extents *all, uint32_t offset);
