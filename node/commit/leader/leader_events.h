/* The leader's event handlers: messages, changes of membership, and timers. */
#pragma once

#include "node/commit/state/state.h"

/* Handles a message that members send to a leader. */
void commit_leader_events_receive(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct control_commit *msg);

void commit_leader_events_on_members_changed(struct commit *c, uint64_t now_ms);

void commit_leader_events_tick(struct commit *c, uint64_t now_ms);

uint64_t commit_leader_events_deadline_ms(const struct commit *c);
