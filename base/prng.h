/* Reproducible random numbers from xoshiro256** (Blackman and Vigna, 2018), seeded by splitmix64.
 * The same seed yields the same numbers on every machine. Do not use this generator for secrets. */
#pragma once

#include <stddef.h>
#include <stdint.h>

struct prng {
    uint64_t state[4];
};

void prng_init(struct prng *p, uint64_t seed);

uint64_t prng_u64(struct prng *p);

/* Returns an unbiased number from 0 to `bound` - 1. `bound` must be at least 1. */
uint64_t prng_below(struct prng *p, uint64_t bound);

/* Returns a uniformly distributed number in [0, 1), with 53 random bits. */
double prng_unit(struct prng *p);
