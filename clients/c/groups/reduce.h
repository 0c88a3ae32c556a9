/* Elementwise reduction of arrays, by the rules that weft.h states for weft_group_allreduce.
 *
 * The Python library must compute the same bits. Processors and libraries differ in the NaN that
 * they produce and in the minimum of 0 and -0, so neither is left to them. */
#pragma once

#include <stdbool.h>

#include "clients/c/weft.h"

bool reduce_is_known(enum weft_type type, enum weft_operation operation);

size_t reduce_value_bytes(enum weft_type type);

/* Combines `next`, the values of the next rank, into `totals`. Both arrays must be aligned. */
void reduce_into(void *totals, const void *next, size_t count, enum weft_type type,
        enum weft_operation operation);
