/* Fencing after a pause of the process, until it is clear whether the node was declared dead. */
#pragma once

#include "shuffle/checkpoint/state/state.h"

void checkpoint_pause_tick(struct checkpoint *c, uint64_t now_us);

/* Handles a member's answer to the question whether it has declared this node dead. */
void checkpoint_pause_on_answer(
        struct checkpoint *c, uint64_t now_us, const struct control_request *request);

/* Answers a member that was paused and asks whether this node has declared it dead. */
void checkpoint_pause_on_question(struct checkpoint *c, uint64_t now_us,
        struct checkpoint_peer *peer, const struct control_request *request);

/* Implements checkpoint_paused. */
void checkpoint_pause_fence(struct checkpoint *c, uint64_t now_us, uint64_t paused_ms);
