#include "base/budget.h"

#include <assert.h>

#include "base/macros.h"

enum {
    RESERVE_SHARE = 32,
    RESERVE_MAX_BYTES = 2 * 1024 * 1024,
};

bool budget_take(struct budget *b, size_t bytes)
{
    if (b->used_bytes > b->max_bytes || bytes > b->max_bytes - b->used_bytes) {
        return false;
    }
    b->used_bytes += bytes;
    return true;
}

size_t budget_reserve_bytes(const struct budget *b)
{
    return MIN(b->max_bytes / RESERVE_SHARE, RESERVE_MAX_BYTES);
}

bool budget_can_spare(const struct budget *b, size_t bytes)
{
    size_t left = b->max_bytes - b->used_bytes;

    return left >= budget_reserve_bytes(b) && bytes <= left - budget_reserve_bytes(b);
}

size_t budget_spare_bytes(const struct budget *b)
{
    size_t left = b->max_bytes - b->used_bytes;

    return left - MIN(left, budget_reserve_bytes(b));
}

void budget_release(struct budget *b, size_t bytes)
{
    assert(bytes <= b->used_bytes);
    b->used_bytes -= bytes;
}
