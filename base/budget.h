/* Memory accounting: a limit in bytes that several owners share. `max_bytes` may be lowered below
 * `used_bytes`, in which case budget_take fails until enough has been released. */
#pragma once

#include <stdbool.h>
#include <stddef.h>

struct budget {
    size_t max_bytes;
    size_t used_bytes;
};

/* Charges `bytes` to the budget. If they do not fit, charges nothing and returns false. */
bool budget_take(struct budget *b, size_t bytes);

/* Returns the reserve for short-lived allocations, which is min(max_bytes / 32, 2 MiB). */
size_t budget_reserve_bytes(const struct budget *b);

/* True if `bytes` fit and still leave the reserve. Check this before a long-lived allocation. */
bool budget_can_spare(const struct budget *b, size_t bytes);

/* Returns the largest amount that budget_can_spare accepts, or 0 if it accepts none. */
size_t budget_spare_bytes(const struct budget *b);

/* Releases `bytes` that budget_take has charged. */
void budget_release(struct budget *b, size_t bytes);
