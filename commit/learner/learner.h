/* The Paxos learner. It advances the decided state (tables/decided.h), reacts to the difference,
 * and begins to store the result.
 *
 * The streams learn of the changes in this order: released sinks, the partition table, the outcome
 * of the running cut, the placements, and the source names. */
#pragma once

#include "commit/state/state.h"

/* Applies a decided value, which must be for the epoch after the latest one in the log. */
void commit_learner_apply(struct commit *c, uint64_t now_ms, const struct epoch_value *value);

/* Adopts another node's state, whose log must contain this node's log. catch_up.h decides which
 * states are adopted. */
void commit_learner_load(struct commit *c, uint64_t now_ms, const struct epoch_state *state);

/* Discards all epochs, because this node leaves its history. commit_learner_load must follow. */
void commit_learner_discard(struct commit *c);

/* Passes the placements to the streams, if they were held back as possibly stale. */
void commit_learner_confirm_placements(struct commit *c);
