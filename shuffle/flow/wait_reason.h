/* Why a stage is stalled or cannot be cut. The searches for such stages return these values, and
 * wait_reason.c holds the texts that users and other nodes are shown. */
#pragma once

#include "shuffle/flow/context.h"

enum shuffle_wait_code {
    SHUFFLE_WAIT_NONE,

    /* An exactly-once stage that cannot be cut. */
    SHUFFLE_WAIT_SINK_LOST,
    SHUFFLE_WAIT_NOT_COMMITTING,
    SHUFFLE_WAIT_DISCONNECTED,
    SHUFFLE_WAIT_RESENDING,
    SHUFFLE_WAIT_SINK_SYNCING,
    SHUFFLE_WAIT_SOURCE_UNMARKED,

    /* An at-most-once stage whose records do not move. */
    SHUFFLE_WAIT_SINK_NOT_READING,
    SHUFFLE_WAIT_SINK_UNREACHABLE,
    SHUFFLE_WAIT_ROTATION,
    SHUFFLE_WAIT_NEW_SINKS,

    /* The stage `laminar`. */
    SHUFFLE_WAIT_BUFFER_FULL,
    SHUFFLE_WAIT_PEER_NOT_ACCEPTING,
};

struct shuffle_wait_reason {
    enum shuffle_wait_code code;
    uint64_t node; /* the node that is waited for, or 0 if the reason involves none */
};

/* Writes the reason as a sentence, truncated if necessary, and returns `text`. The code must not be
 * SHUFFLE_WAIT_NONE. */
const char *shuffle_wait_reason_text(const struct shuffle_streams *st,
        const struct shuffle_stage *stage, struct shuffle_wait_reason reason,
        char text[static STAGE_REASON_BYTES]);
