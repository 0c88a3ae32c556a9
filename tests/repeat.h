/* Repetition of random tests: a few runs by default, WEFT_REPEAT times as many in
 * `./dev soak`.
 *
 *   for (struct seeds s = seeds_from(1, 20); seeds_next(&s);) {
 *       run(s.seed);
 *   }
 *
 * Each seed is printed before its run. WEFT_SEED=N runs only that one. */
#pragma once

#include <inttypes.h>
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>

static inline uint64_t repeated(uint64_t times)
{
    const char *factor = getenv("WEFT_REPEAT");

    return factor == NULL ? times : times * strtoull(factor, NULL, 10);
}

/* True if there is time for a test that takes as long as many others. */
static inline bool repeat_is_long(void)
{
    return repeated(1) > 1;
}

/* Returns `few` in CI. Returns `all` in `./dev soak`, and in the set `release`, which runs each
 * file that calls this function once more with WEFT_UNABRIDGED. */
static inline uint64_t abridged(uint64_t few, uint64_t all)
{
    if (getenv("WEFT_UNABRIDGED") != NULL || repeat_is_long()) {
        return all;
    }
    return few;
}

struct seeds {
    uint64_t seed;
    uint64_t next;
    uint64_t end;
    bool is_replay; /* of one seed, which need not reach everything that the test looks for */
};

static inline struct seeds seeds_from(uint64_t first, uint64_t count)
{
    const char *only = getenv("WEFT_SEED");

    if (only != NULL) {
        first = strtoull(only, NULL, 10);
        return (struct seeds){.next = first, .end = first + 1, .is_replay = true};
    }
    return (struct seeds){.next = first, .end = first + repeated(count)};
}

static inline bool seeds_next(struct seeds *s)
{
    if (s->next == s->end) {
        return false;
    }
    s->seed = s->next++;
    printf("WEFT_SEED=%" PRIu64 "\n", s->seed);
    (void)fflush(stdout);
    return true;
}
