#include "base/frames/extents.h"

#include <assert.h>

#include "base/array.h"

enum {
    LINE_BYTES = 64, /* Two ranges never share a cache line. */
};

bool extents_find(const struct extents *all, size_t capacity, size_t size, uint32_t *offset)
{
    size_t start = 0;

    for (size_t i = 0; i < all->count && start + size > all->items[i].offset; i++) {
        size_t end = (size_t)all->items[i].offset + all->items[i].size;

        start = (end + LINE_BYTES - 1) / LINE_BYTES * LINE_BYTES;
    }
    *offset = (uint32_t)start;
    return all->count < EXTENTS_MAX && start + size <= capacity;
}

static size_t position_of(const struct extents *all, uint32_t offset)
{
    size_t at = 0;

    while (at < all->count && all->items[at].offset < offset) {
        at++;
    }
    return at;
}

void extents_add(struct extents *all, struct extent range)
{
    size_t at = position_of(all, range.offset);

    assert(all->count < EXTENTS_MAX);
    assert(at == all->count || range.offset + range.size <= all->items[at].offset);
    array_insert(all->items, &all->count, at, sizeof(*all->items));
    all->items[at] = range;
    all->used_bytes += range.size;
}

bool extents_remove(struct extents *all, uint32_t offset)
{
    size_t at = position_of(all, offset);

    if (at == all->count || all->items[at].offset != offset) {
        return false;
    }
    all->used_bytes -= all->items[at].size;
    array_remove(all->items, &all->count, at, 1, sizeof(*all->items));
    return true;
}
