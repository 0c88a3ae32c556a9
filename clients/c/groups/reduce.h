/* Elementwise reduction of arrays, by the rules that weft.h states for weft_group_allreduce.
 *
 * All members must compute the same bits. Processors and libraries differ in the NaN that
 * they produce and in the minimum of 0 and -0, so neither is left to them. */
#pragma once

#include <stdbool.h>

#include "clients/c/weft.h"

bool reduce_is_known(enum weft_type type, enum weft_operation operation);

size_t reduce_value_bytes(enum weft_type type);

/* Combines `next`, the values of the next rank, with `earlier`, and stores the results in `totals`,
 * which may be `earlier`. Each array has `size` bytes, and need not be aligned. */
void reduce_pair(uint8_t *totals, const uint8_t *earlier, const uint8_t *next, size_t size,
        enum weft_type type, enum weft_operation operation);

/* Adds the integers at `offset` in `count` arrays. Returns true if their sum fits into an int64_t,
 * whether or not the partial sums do. `sum` is for messages, and may be rounded. */
bool reduce_sum_fits(const uint8_t *const *arrays, size_t count, size_t offset, long double *sum);
