/* The leader's event handlers: answers and requests of members, changes of membership, and
 * timers. */
#pragma once

#include "commit/state/state.h"

/* Sends this node's state unless the sender has more epochs. Any node answers such a request. */
void commit_leader_on_state_request(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct epoch_state *state);

/* Handles the refusal of a PREPARE_CUT or an ACCEPT, and cancels the cut that it concerns. */
void commit_leader_on_refuse(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct epoch_refuse *refusal);

/* Counts a promise for this term. It may also be a silent member's answer to a probe. */
void commit_leader_on_promise(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct epoch_state *promise);

/* Cancels the running cut if one of its participants is gone. */
void commit_leader_on_members_changed(struct commit *c, uint64_t now_ms);

/* Steps down if another node leads. Otherwise repeats, cancels or begins a phase, if that is
 * due. */
void commit_leader_tick(struct commit *c, uint64_t now_ms);

uint64_t commit_leader_deadline_ms(const struct commit *c);

/* --- requests of members --- */

/* The requests that members send to the leader. They only add to its agenda; policy/proposal.h
 * decides what becomes of them. */

/* Schedules the epoch, with a cut, or sends the state if that epoch is decided already. */
void commit_leader_on_want_outcome(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct epoch_want_outcome *want);

/* Notes the source names that the next epoch should grant or remove. */
void commit_leader_on_want_names(
        struct commit *c, uint64_t from, const struct epoch_want_names *want);

/* Notes that the absent voters should be removed. The requesting node has checked the command
 * against its own roster, so the leader accepts the request only if it has the same roster. This
 * also keeps a delayed copy of the request from forcing a second recovery. */
void commit_leader_on_want_voter_removal(struct commit *c, uint64_t now_ms, uint64_t from,
        const struct epoch_want_voter_removal *want);

/* Notes the lost sinks, so that the next epoch replaces them. */
void commit_leader_on_want_new_sinks(
        struct commit *c, uint64_t now_ms, const struct epoch_want_new_sinks *want);
