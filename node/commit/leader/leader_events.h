/* The leader's event handlers: messages, changes of membership, and timers. */
#pragma once

#include "node/commit/state/state.h"

/* Sends this node's state unless the sender has more epochs. Any node answers such a request. */
void commit_leader_events_on_state_request(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct epoch_state *state);

/* Handles the refusal of a PREPARE_CUT or an ACCEPT, and cancels the cut that it concerns. */
void commit_leader_events_on_refuse(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct epoch_refuse *refusal);

/* Counts a promise for this term. It may also be a silent member's answer to a probe. */
void commit_leader_events_on_promise(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct epoch_state *promise);

/* Notes a member's blocked stages. If the running cut includes one, it is retried without them. */
void commit_leader_events_on_blocked(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct epoch_blocked *report);

/* Cancels the running cut if one of its participants is gone. */
void commit_leader_events_on_members_changed(struct commit *c, uint64_t now_ms);

/* Steps down if another node leads. Otherwise repeats, cancels or begins a phase, if that is
 * due. */
void commit_leader_events_tick(struct commit *c, uint64_t now_ms);

uint64_t commit_leader_events_deadline_ms(const struct commit *c);
