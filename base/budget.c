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

bool budget_can_spare(const struct budget *b, size_t bytes)
{
    size_t left = b->max_bytes - b->used_bytes;
    size_t reserve = b->max_bytes / RESERVE_SHARE;

    reserve = MIN(reserve, RESERVE_MAX_BYTES);
    return left >= reserve && bytes <= left - reserve;
}

void budget_release(struct budget *b, size_t bytes)
{
    assert(bytes <= b->used_bytes);
    b->used_bytes -= bytes;
}
