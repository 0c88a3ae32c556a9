/* A list of stages, each with the reason why the stage is waiting or why a cut skips it. */
#pragma once

#include "shuffle/tables/stage_set.h"
#include "shuffle/wire/reason.h"

enum {
    STAGE_REASON_BYTES = 192, /* The size limit of a reason's text in a list, including a NUL. */
};

struct stage_reason {
    struct bytes stage;
    struct bytes text; /* such as "waiting for node 3 …" */
    uint8_t code; /* enum shuffle_reason_code */
    uint64_t node; /* The node that the reason concerns, or 0. */
    uint64_t since_ms; /* when the wait began; set by stage_reasons_update */
    uint64_t found_ms; /* when the wait was last observed; set by stage_reasons_update */
};

/* Each stage appears at most once, and keeps the first reason that was added for it. A zeroed
 * struct is an empty list. */
struct stage_reasons {
    struct stage_reason *items; /* The list owns the bytes that its items point to. */
    size_t count;
    struct stage_set stages; /* The stages of `items`, in the same order. */
};

/* Adds the stage with a copy of the reason, whose text is truncated to STAGE_REASON_BYTES. */
void stage_reasons_add(
        struct stage_reasons *list, struct bytes stage, const struct shuffle_reason *reason);

/* Adds a copy of the item, without its times. An item without a code and without a text is a
 * resting stage. */
void stage_reasons_copy(struct stage_reasons *list, const struct stage_reason *item);

/* Replaces the list with copies of the items. */
void stage_reasons_set(struct stage_reasons *list, const struct stage_reason *items, size_t count);

/* Replaces the list with `latest`, which becomes empty. A stage that is in both keeps its
 * `since_ms`. */
void stage_reasons_update(
        struct stage_reasons *list, struct stage_reasons *latest, uint64_t now_ms);

/* Adds to `latest` the waits that have lasted for `lasted_min_ms` and were last found less than
 * `grace_ms` ago. Call it before the update, so that a slow stage is reported as one long wait and
 * not as many short ones. */
void stage_reasons_extend(const struct stage_reasons *list, struct stage_reasons *latest,
        uint64_t now_ms, uint64_t lasted_min_ms, uint64_t grace_ms);

void stage_reasons_clear(struct stage_reasons *list);

/* Returns the stage's entry, or NULL. */
const struct stage_reason *stage_reasons_find(const struct stage_reasons *list, struct bytes stage);

bool stage_reasons_equal(const struct stage_reasons *a, const struct stage_reasons *b);
