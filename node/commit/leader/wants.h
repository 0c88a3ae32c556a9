/* The requests that members send to the leader. They only add to its agenda; policy/proposal.h
 * decides what becomes of them. */
#pragma once

#include "node/commit/state/state.h"

/* Schedules the cut that a member wants, unless the running cut serves the request. */
void commit_wants_on_cut(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct epoch_want_cut *want);

/* Schedules the epoch, with a cut, or sends the state if that epoch is decided already. */
void commit_wants_on_outcome(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct epoch_want_outcome *want);

/* Notes the source names that the next epoch should grant or remove. */
void commit_wants_on_names(struct commit *c, uint64_t from, const struct epoch_want_names *want);

/* Notes that the absent voters should be removed. The requesting node has checked the command
 * against its own roster, so the leader accepts the request only if it has the same roster. This
 * also keeps a delayed copy of the request from forcing a second recovery. */
void commit_wants_on_voter_removal(struct commit *c, uint64_t now_ms, uint64_t from,
        const struct epoch_want_voter_removal *want);

/* Notes the lost sinks, so that the next epoch replaces them. */
void commit_wants_on_new_sinks(
        struct commit *c, uint64_t now_ms, const struct epoch_want_new_sinks *want);
