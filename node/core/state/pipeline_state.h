/* The states of a stage. The rules that choose among them are in pipeline/diagnose.h. */
#pragma once

#include <stdbool.h>

enum pipeline_state {
    PIPELINE_IDLE,
    PIPELINE_OK,
    PIPELINE_BEHIND,
    PIPELINE_FAILING,
    PIPELINE_STALLED,
};

const char *pipeline_state_name(enum pipeline_state state);

/* Returns true for the states behind, failing and stalled. */
bool pipeline_state_is_fault(enum pipeline_state state);
