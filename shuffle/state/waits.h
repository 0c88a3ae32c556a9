/* A set of stage names, each with the reason why the stage is waiting. It also serves as a plain
 * set of stage names, in which case the reasons are empty. */
#pragma once

#include "base/bytes.h"

enum {
    SHUFFLE_WAIT_BYTES = 192, /* the size of a reason, including its NUL */
};

struct shuffle_wait {
    struct bytes stage;
    struct bytes text; /* such as "waiting for node 3 …" */
    uint64_t since_ms; /* when the wait began; set by shuffle_waits_update */
    uint64_t found_ms; /* when the wait was last observed; set by shuffle_waits_update */
};

/* A list in which each stage appears at most once. A zeroed struct is an empty list. */
struct shuffle_waits {
    struct shuffle_wait *items; /* the list owns the bytes that its items point to */
    size_t count;
    /* A hash table. Each slot holds an index into `items` plus 1, or 0 if it is free. */
    uint32_t *slots;
    size_t slots_count; /* 0, or a power of two that is at least twice `count` */
};

/* In the list of stages that a cut skips, an entry without a reason is a *resting* stage. Nothing
 * blocks such a stage, but its commit interval has not passed. */
static inline bool shuffle_wait_is_rest(const struct shuffle_wait *skipped)
{
    return skipped->text.size == 0;
}

/* Adds copies of the stage's name and the formatted reason, unless the stage is already listed. */
void shuffle_waits_add(struct shuffle_waits *waits, struct bytes stage, const char *format, ...)
        __attribute__((format(printf, 3, 4)));

/* Replaces the list with copies of the items. */
void shuffle_waits_set(struct shuffle_waits *waits, const struct shuffle_wait *items, size_t count);

/* Replaces the list with the named stages, which have no reasons. */
void shuffle_waits_set_stages(
        struct shuffle_waits *waits, const struct bytes *stages, size_t count);

/* Replaces the list with `latest`, which becomes empty. A stage that is in both keeps its
 * `since_ms`. */
void shuffle_waits_update(
        struct shuffle_waits *waits, struct shuffle_waits *latest, uint64_t now_ms);

/* Adds to `latest` the waits that have lasted for `lasted_min_ms` and were last found less than
 * `grace_ms` ago. Call it before the update, so that a slow stage is reported as one long wait and
 * not as many short ones. */
void shuffle_waits_extend(const struct shuffle_waits *waits, struct shuffle_waits *latest,
        uint64_t now_ms, uint64_t lasted_min_ms, uint64_t grace_ms);

void shuffle_waits_clear(struct shuffle_waits *waits);

/* Returns the stage's entry, or NULL. */
const struct shuffle_wait *shuffle_waits_find(
        const struct shuffle_waits *waits, struct bytes stage);

bool shuffle_waits_equal(const struct shuffle_waits *a, const struct shuffle_waits *b);
