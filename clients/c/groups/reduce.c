#include "clients/c/groups/reduce.h"

#include <math.h>

#include "base/macros.h"

bool reduce_is_known(enum weft_type type, enum weft_operation operation)
{
    return type >= WEFT_INT64 && type <= WEFT_DOUBLE && operation >= WEFT_SUM &&
           operation <= WEFT_MAX;
}

size_t reduce_value_bytes(enum weft_type type)
{
    return type == WEFT_FLOAT ? sizeof(float) : sizeof(int64_t);
}

static inline int64_t combine_integers(int64_t total, int64_t next, enum weft_operation operation)
{
    if (operation == WEFT_SUM) {
        return (int64_t)((uint64_t)total + (uint64_t)next);
    }
    if (operation == WEFT_MIN) {
        return MIN(total, next);
    }
    return MAX(total, next);
}

/* This serves floats too, because a double is so much more precise that rounding a sum twice gives
 * the same float as rounding it once. */
static inline double combine_reals(double total, double next, enum weft_operation operation)
{
    if (operation == WEFT_SUM) {
        total += next;
    } else if (operation == WEFT_MIN) {
        total = MIN(next, total);
    } else {
        total = MAX(next, total);
    }
    return isunordered(total, next) ? (double)NAN : total;
}

void reduce_into(void *totals, const void *next, size_t count, enum weft_type type,
        enum weft_operation operation)
{
    int64_t *integers = totals;
    float *floats = totals;
    double *doubles = totals;

    switch (type) {
    case WEFT_INT64:
        for (size_t i = 0; i < count; i++) {
            integers[i] = combine_integers(integers[i], ((const int64_t *)next)[i], operation);
        }
        break;
    case WEFT_FLOAT:
        for (size_t i = 0; i < count; i++) {
            floats[i] = (float)combine_reals(floats[i], ((const float *)next)[i], operation);
        }
        break;
    case WEFT_DOUBLE:
        for (size_t i = 0; i < count; i++) {
            doubles[i] = combine_reals(doubles[i], ((const double *)next)[i], operation);
        }
        break;
    }
}
