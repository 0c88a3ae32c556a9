/* The choices of a run with random faults. A random test draws them from a generator, and
 * a fuzz target reads them from its input, so both can use the same faults. */
#pragma once

#include "base/prng.h"
#include "tests/fuzz/fuzz.h"

struct choices {
    struct prng *prng; /* NULL: the input decides */
    struct reader *input;
};

/* A number from 0 to bound-1. The input has one byte for a large one, such as a time. */
static inline uint64_t choose(struct choices c, uint64_t bound)
{
    if (c.prng != NULL) {
        return prng_below(c.prng, bound);
    }
    return bound > UINT16_MAX ? reader_u8(c.input) * bound / 256 : fuzz_below(c.input, bound);
}
