#include "node/core/state/pipeline_state.h"

const char *pipeline_state_name(enum pipeline_state state)
{
    static const char *const names[] = {[PIPELINE_IDLE] = "idle",
            [PIPELINE_OK] = "ok",
            [PIPELINE_BEHIND] = "behind",
            [PIPELINE_FAILING] = "failing",
            [PIPELINE_STALLED] = "stalled"};

    return names[state];
}

bool pipeline_state_is_fault(enum pipeline_state state)
{
    return state >= PIPELINE_BEHIND;
}
