/* A byte budget that several owners share. `max_bytes` may be lowered below what is used. */
#pragma once

#include <stdbool.h>
#include <stddef.h>

struct budget {
    size_t max_bytes;
    size_t used_bytes;
};

/* Takes all of `bytes`, or nothing and returns false. */
bool budget_take(struct budget *b, size_t bytes);

/* True if `bytes` fit and leave a reserve of min(max_bytes / 32, 2 MiB). Check this
 * before long-lived allocations, so that short-lived ones still find memory. */
bool budget_can_spare(const struct budget *b, size_t bytes);

/* Returns `bytes` that were taken. */
void budget_give(struct budget *b, size_t bytes);
