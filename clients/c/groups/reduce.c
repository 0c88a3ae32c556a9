#include "clients/c/groups/reduce.h"

#include <math.h>
#include <string.h>

#include "base/macros.h"

/* The compiler vectorizes loops over a block, because it has a fixed size and overlaps nothing. */
union block {
    int64_t integers[16];
    float floats[32];
    double doubles[16];
};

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

__attribute__((always_inline)) static inline void combine_blocks(union block *totals,
        const union block *next, enum weft_type type, enum weft_operation operation)
{
    switch (type) {
    case WEFT_INT64:
        for (size_t i = 0; i < COUNT_OF(next->integers); i++) {
            totals->integers[i] =
                    combine_integers(totals->integers[i], next->integers[i], operation);
        }
        break;
    case WEFT_FLOAT:
        for (size_t i = 0; i < COUNT_OF(next->floats); i++) {
            totals->floats[i] = (float)combine_reals(totals->floats[i], next->floats[i], operation);
        }
        break;
    case WEFT_DOUBLE:
        for (size_t i = 0; i < COUNT_OF(next->doubles); i++) {
            totals->doubles[i] = combine_reals(totals->doubles[i], next->doubles[i], operation);
        }
        break;
    }
}

/* Reduces at most one block. Each operation gets its own loops, which then have no branches. */
__attribute__((always_inline)) static inline void reduce_block(uint8_t *totals,
        const uint8_t *earlier, const uint8_t *next, size_t size, enum weft_type type,
        enum weft_operation operation)
{
    union block first = {{0}};
    union block second = {{0}};

    memcpy(&first, earlier, size);
    memcpy(&second, next, size);
    if (operation == WEFT_SUM) {
        combine_blocks(&first, &second, type, WEFT_SUM);
    } else if (operation == WEFT_MIN) {
        combine_blocks(&first, &second, type, WEFT_MIN);
    } else {
        combine_blocks(&first, &second, type, WEFT_MAX);
    }
    memcpy(totals, &first, size);
}

void reduce_pair(uint8_t *totals, const uint8_t *earlier, const uint8_t *next, size_t size,
        enum weft_type type, enum weft_operation operation)
{
    size_t at = 0;

    for (; size - at >= sizeof(union block); at += sizeof(union block)) {
        reduce_block(totals + at, earlier + at, next + at, sizeof(union block), type, operation);
    }
    reduce_block(totals + at, earlier + at, next + at, size - at, type, operation);
}

/* The wrapped sum is right if it has wrapped upwards as often as downwards. */
bool reduce_sum_fits(const uint8_t *const *arrays, size_t count, size_t offset, long double *sum)
{
    int64_t total = 0;
    int wraps = 0;

    for (size_t i = 0; i < count; i++) {
        int64_t value;

        memcpy(&value, arrays[i] + offset, sizeof(value));
        if (__builtin_add_overflow(total, value, &total)) {
            wraps += value > 0 ? 1 : -1;
        }
    }
    *sum = wraps * 0x1p64L + (long double)total;
    return wraps == 0;
}
