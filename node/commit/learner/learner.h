/* The Paxos learner, which applies decided epochs one at a time. catch_up.h adopts several at
 * once. */
#pragma once

#include "node/commit/state/state.h"

/* The last step after a state was adopted. It updates the roster, drops an accepted value that is
 * now obsolete, and begins to store the new state. */
void commit_learner_finish(
        struct commit *c, uint64_t now_ms, const struct epoch_roster *roster, uint64_t keeper);

/* Passes the placements to the streams, if they were held back as possibly stale. */
void commit_learner_confirm_placements(struct commit *c);

/* Applies a decided value, which must be for the epoch after the latest one in the log. */
void commit_learner_apply(struct commit *c, uint64_t now_ms, const struct epoch_value *value);

/* Makes the same changes to the stored part of the state as commit_learner_apply, for a value from
 * the journal. The caller discards the actions that this queues. */
void commit_learner_replay(struct commit *c, const struct epoch_value *value);
