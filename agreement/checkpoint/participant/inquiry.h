/* The termination protocol of two-phase commit. A node that has missed an outcome requests it from
 * all other nodes, and any node that knows the outcome answers. */
#pragma once

#include "agreement/checkpoint/state/state.h"

/* Asks all other nodes for the outcomes that this node does not know. */
void checkpoint_inquiry_send(struct checkpoint *c, uint64_t now_us);
bool checkpoint_inquiry_is_needed(const struct checkpoint *c);

/* Sends the requested outcome to `from`. Sends nothing if this node does not know it. */
void checkpoint_inquiry_answer(
        struct checkpoint *c, uint64_t from, const struct control_request *request);
