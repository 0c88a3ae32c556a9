/* The answer to the request `pipeline`, whose fields are documented in
 * docs/internals/requests.md. */
#pragma once

#include "node/core/state/state.h"
#include "node/monitor/stages/view.h"

enum {
    /* The stages of an answer share this many rows of each kind equally. */
    MONITOR_ANSWER_ROWS_MAX = 2 * MONITOR_STAGES_MAX,
};

/* Adds the array `voters`, which the answer to `info` has too. */
void monitor_add_voters(struct json_object *object, const struct node *n);

/* Describes all stages and groups if `name` is empty. Otherwise it describes the group with that name,
 * and the stage `only` unless that is NULL. The caller frees the text. */
char *monitor_answer(const struct node *n, const struct monitor_view *view, struct bytes name,
        const struct monitor_stage *only);
