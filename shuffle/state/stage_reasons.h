/* A set of stage names, each with the reason why the stage is waiting. It also serves as a plain
 * set of stage names, in which case the reasons are empty. */
#pragma once

#include "base/bytes.h"

enum {
    STAGE_REASON_BYTES = 192, /* the size of a reason, including its NUL */
};

struct stage_reason {
    struct bytes stage;
    struct bytes text; /* such as "waiting for node 3 …" */
    uint64_t since_ms; /* when the wait began; set by stage_reasons_update */
    uint64_t found_ms; /* when the wait was last observed; set by stage_reasons_update */
};

/* A list in which each stage appears at most once. A zeroed struct is an empty list. */
struct stage_reasons {
    struct stage_reason *items; /* the list owns the bytes that its items point to */
    size_t count;
    /* A hash table. Each slot holds an index into `items` plus 1, or 0 if it is free. */
    uint32_t *slots;
    size_t slots_count; /* 0, or a power of two that is at least twice `count` */
};

/* In the list of stages that a cut skips, an entry without a reason is a *resting* stage. Nothing
 * blocks such a stage, but its commit interval has not passed. */
static inline bool stage_reason_is_resting(const struct stage_reason *skipped)
{
    return skipped->text.size == 0;
}

/* Adds copies of the stage's name and the formatted reason, unless the stage is already listed. */
void stage_reasons_add(struct stage_reasons *waits, struct bytes stage, const char *format, ...)
        __attribute__((format(printf, 3, 4)));

/* Replaces the list with copies of the items. */
void stage_reasons_set(struct stage_reasons *waits, const struct stage_reason *items, size_t count);

/* Replaces the list with the named stages, which have no reasons. */
void stage_reasons_set_stages(
        struct stage_reasons *waits, const struct bytes *stages, size_t count);

/* Replaces the list with `latest`, which becomes empty. A stage that is in both keeps its
 * `since_ms`. */
void stage_reasons_update(
        struct stage_reasons *waits, struct stage_reasons *latest, uint64_t now_ms);

/* Adds to `latest` the waits that have lasted for `lasted_min_ms` and were last found less than
 * `grace_ms` ago. Call it before the update, so that a slow stage is reported as one long wait and
 * not as many short ones. */
void stage_reasons_extend(const struct stage_reasons *waits, struct stage_reasons *latest,
        uint64_t now_ms, uint64_t lasted_min_ms, uint64_t grace_ms);

void stage_reasons_clear(struct stage_reasons *waits);

/* Returns the stage's entry, or NULL. */
const struct stage_reason *stage_reasons_find(
        const struct stage_reasons *waits, struct bytes stage);

bool stage_reasons_equal(const struct stage_reasons *a, const struct stage_reasons *b);
