/* When the leader proposes an epoch, and what that epoch contains. schedule.h chooses the stages of
 * its cut. */
#pragma once

#include "commit/state/state.h"

/* What the leader should do next. */
enum commit_proposal {
    COMMIT_PROPOSE_NOTHING,
    /* An epoch is needed but this node has no term yet, or the voters must change. */
    COMMIT_PROPOSE_ELECTION,
    /* `lead.value` is the next epoch, and its cut has to be written first. */
    COMMIT_PROPOSE_CUT,
    /* `lead.value` is the next epoch. It has no cut, so the voters can accept it at once. */
    COMMIT_PROPOSE_VALUE,
};

/* Returns whether there may be a reason for another epoch. */
bool commit_proposal_is_due(const struct commit *c);

/* Chooses the next epoch, if there is a reason for one. This node must be the leader, with no phase
 * running, and must then begin the phase that the result asks for. */
enum commit_proposal commit_proposal_choose(struct commit *c, uint64_t now_ms);
