#include "base/array.h"

#include "base/macros.h"
#include "base/xmalloc.h"

void *array_grow(void *items, size_t count, size_t item_bytes)
{
    bool may_be_full = (count & (count - 1)) == 0; /* zero, or a power of two */

    return may_be_full ? xreallocarray(items, MAX(2 * count, count + 1), item_bytes) : items;
}

void *array_reserve(void *items, size_t *capacity, size_t needed, size_t item_bytes)
{
    if (needed <= *capacity) {
        return items;
    }
    *capacity = MAX(2 * *capacity, needed);
    return xreallocarray(items, *capacity, item_bytes);
}

static void *item_at(const void *items, size_t index, size_t item_bytes)
{
    return (uint8_t *)(uintptr_t)items + index * item_bytes;
}

void *array_find_id(const void *items, size_t count, size_t item_bytes, uint64_t id)
{
    for (size_t i = 0; i < count; i++) {
        uint64_t *item = item_at(items, i, item_bytes);

        if (*item == id) {
            return item;
        }
    }
    return NULL;
}

void *array_find_bytes(const void *items, size_t count, size_t item_bytes, struct bytes value)
{
    for (size_t i = 0; i < count; i++) {
        struct bytes *item = item_at(items, i, item_bytes);

        if (bytes_equal(*item, value)) {
            return item;
        }
    }
    return NULL;
}

void *array_find_text(const void *items, size_t count, size_t item_bytes, struct bytes text)
{
    for (size_t i = 0; i < count; i++) {
        char *item = item_at(items, i, item_bytes);

        if (bytes_equal_text(text, item)) {
            return item;
        }
    }
    return NULL;
}

bool array_has_u64(const uint64_t *items, size_t count, uint64_t value)
{
    return array_find_id(items, count, sizeof(*items), value) != NULL;
}

bool array_has_bytes(const struct bytes *items, size_t count, struct bytes value)
{
    return array_find_bytes(items, count, sizeof(*items), value) != NULL;
}
