#include "shuffle/flow/wait_reason.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>

#include "base/macros.h"
#include "shuffle/flow/context.h"
#include "shuffle/flow/stage.h"
#include "shuffle/state/stage_reasons.h"

/* In a text, $S stands for the stage, $N for the node of the reason, and $L for the local node. */
static const char *const texts[] = {
        [SHUFFLE_WAIT_SINK_LOST] = "waiting for a new sink: the sink on node $N has exited or "
                                   "detached; its own messages, or weft info there, show why",
        [SHUFFLE_WAIT_NOT_COMMITTING] =
                "waiting for node $N, which is not taking part in commits at the moment",
        [SHUFFLE_WAIT_DISCONNECTED] = "waiting for a connection between nodes $L and $N",
        [SHUFFLE_WAIT_RESENDING] =
                "waiting for node $N to resend the records of a lost sink to the other sinks",
        [SHUFFLE_WAIT_SINK_SYNCING] =
                "waiting for the sink on node $N to write its records to disk",
        [SHUFFLE_WAIT_SOURCE_UNMARKED] =
                "waiting for a source on node $N to reach the commit point",
        [SHUFFLE_WAIT_SINK_NOT_READING] =
                "waiting for the sink of stage $S on node $N, which is not reading its records",
        [SHUFFLE_WAIT_SINK_UNREACHABLE] =
                "waiting for a connection to node $N, which has a sink of stage $S",
        [SHUFFLE_WAIT_ROTATION] = "waiting for a checkpoint that moves stage $S to other sinks",
        [SHUFFLE_WAIT_NEW_SINKS] = "waiting for the new sinks of stage $S to respond",
        [SHUFFLE_WAIT_BUFFER_FULL] = "waiting for a sink on node $N, whose buffer is full",
        [SHUFFLE_WAIT_PEER_NOT_ACCEPTING] = "waiting for node $N, which is not accepting records",
};

bool shuffle_wait_reason_set(const struct shuffle_streams *st, const struct shuffle_stage *stage,
        enum shuffle_reason_code code, uint64_t node, struct shuffle_reason *why)
{
    char *text = why->text;
    size_t size = 0;

    assert(code < COUNT_OF(texts) && texts[code] != NULL);
    why->code = (uint8_t)code;
    /* Either end may be the cause of a missing connection. */
    why->node = code == SHUFFLE_WAIT_DISCONNECTED ? 0 : node;
    for (const char *at = texts[code]; *at != '\0' && size < STAGE_REASON_BYTES; at++) {
        size_t room = STAGE_REASON_BYTES - size;

        if (*at != '$') {
            size += (size_t)snprintf(text + size, room, "%c", *at);
            continue;
        }
        at++;
        if (*at == 'S') {
            size += (size_t)snprintf(text + size, room, "%s", stage->name);
        } else {
            size += (size_t)snprintf(
                    text + size, room, "%" PRIu64, *at == 'N' ? node : st->options.id);
        }
    }
    return true;
}
