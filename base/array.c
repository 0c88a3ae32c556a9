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

bool array_has_u64(const uint64_t *items, size_t count, uint64_t value)
{
    for (size_t i = 0; i < count; i++) {
        if (items[i] == value) {
            return true;
        }
    }
    return false;
}

bool array_has_bytes(const struct bytes *items, size_t count, struct bytes value)
{
    for (size_t i = 0; i < count; i++) {
        if (bytes_equal(items[i], value)) {
            return true;
        }
    }
    return false;
}
