/* Admission control for the first run of a pipe, which takes keys from the stage's other pipes.
 *
 * Rule: a pipe may begin once every other pipe that runs on a live node has *passed* the epoch
 * before its first batch (connectors/pipe/handover_posix.h). A node that does not answer has not
 * passed that epoch.
 *
 * The pipe repeats the request `handover` until it may begin. Each request sends a question to the
 * members that have not confirmed the epoch yet, and is answered from what is known so far:
 *
 *   pipe ──handover──► node ──"? STAGE EPOCH"──────────► member
 *                           ◄─"! STAGE EPOCH DIRECTORY"─ (without a directory, all have passed)
 *
 * Gossip decides about a member that stays silent, so that neither a broken link nor a paused node
 * without a pipe stops the stage. The member's entry `weft:pipes:STAGE` must have reached the
 * epoch. Without that entry, the member must have no exactly-once sink of the stage.
 *
 * The node remembers NODE_REPORTS_MAX handovers. A new one replaces the oldest, which starts over
 * if its pipe is still waiting. */
#pragma once

#include "node/core/state/state.h"

enum {
    NODE_HANDOVER_LEVEL = 15, /* Nodes of this protocol level answer the question. */
};

/* Returns true if the pipe in `directory` may process the batches after `epoch`, and otherwise
 * explains why not. `stage` must be valid, and all members must have NODE_HANDOVER_LEVEL. */
bool node_handover_is_complete(struct node *n, struct bytes stage, uint64_t epoch,
        struct bytes directory, struct error *why);

/* Handles the text of a question or an answer from another node. */
void node_handover_receive(struct node *n, uint64_t peer, struct bytes text);

void node_handovers_close(struct node *n);
