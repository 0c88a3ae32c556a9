/* Stages that wait, each with the reason. */
#pragma once

#include "base/bytes.h"

enum {
    SHUFFLE_WAIT_BYTES = 192, /* with the NUL */
};

struct shuffle_wait {
    struct bytes stage;
    struct bytes text; /* "waits for …" */
    uint64_t since_ms; /* only set by shuffle_waits_update */
    uint64_t found_ms; /* latest time that it was found; set by the same */
};

/* Each stage at most once. Zero-initialised, the list is empty. */
struct shuffle_waits {
    struct shuffle_wait *items; /* their bytes are owned */
    size_t count;
    uint32_t *slots; /* hash table of positions in `items`, plus 1; 0 = free */
    size_t slots_count; /* a power of two, at least twice `count`; or 0 */
};

/* Copies both; ignored if the stage has a reason already. */
void shuffle_waits_add(struct shuffle_waits *r, struct bytes stage, const char *format, ...)
        __attribute__((format(printf, 3, 4)));

/* Replaces the list by copies. */
void shuffle_waits_set(struct shuffle_waits *r, const struct shuffle_wait *items, size_t count);

/* The same, by names alone. */
void shuffle_waits_set_names(struct shuffle_waits *r, const struct bytes *names, size_t count);

/* Replaces the list by `by`, which is empty then. A stage that stays keeps its time. */
void shuffle_waits_update(struct shuffle_waits *r, struct shuffle_waits *by, uint64_t now_ms);

/* Call it before the update: adds those long waits to `by` that have not been there for
 * less than `end_ms`, so that a slow stage does not begin to wait again and again. */
void shuffle_waits_extend(const struct shuffle_waits *r, struct shuffle_waits *by, uint64_t now_ms,
        uint64_t long_ms, uint64_t end_ms);

void shuffle_waits_clear(struct shuffle_waits *r);

/* NULL if the stage is not in the list. */
const struct shuffle_wait *shuffle_waits_find(const struct shuffle_waits *r, struct bytes stage);

bool shuffle_waits_equal(const struct shuffle_waits *a, const struct shuffle_waits *b);
