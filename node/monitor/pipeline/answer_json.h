/* The answer to the request `pipeline`, whose fields are documented in
 * docs/internals/requests.md. */
#pragma once

#include "node/core/state/state.h"
#include "node/monitor/pipeline/view.h"

enum {
    /* The stages of an answer share this many rows of each kind equally. */
    PIPELINE_ANSWER_ROWS_MAX = 2 * PIPELINE_STAGES_MAX,
};

/* Describes all stages and groups if `name` is empty. Otherwise it describes the group with that name,
 * and the stage `only` unless that is NULL. The caller frees the text. */
char *pipeline_answer(const struct node *n, const struct pipeline_view *view, struct bytes name,
        const struct pipeline_stage *only);
