/* When the leader proposes an epoch, and what that epoch contains.
 *
 * Commit intervals are timed by the nodes of the sources (shuffle/cut/demand.h). A request for a
 * stage with its own interval leads to a cut of the due stages alone. Any other reason for a cut
 * also includes all stages that do not have a long interval. The stages that are left out *rest*:
 * the cut skips them like blocked stages, but gives no reason, and nobody reports them as
 * waiting. */
#pragma once

#include "node/commit/state/state.h"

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

/* --- fair scheduling --- */

/* Fair scheduling of cuts, so that a slow stage does not set the pace of the others.
 *
 * The cluster runs one cut at a time. While a much quicker stage is active, a stage therefore rests
 * after each commit, for four times as long as its own sinks typically need. The quicker stage then
 * waits for it for at most a fifth of the time. Stages of similar speed keep sharing their cuts.
 *
 * The typical time is the median of the last three committed cuts, so one delayed cut earns no
 * rest. If the latest cut was quicker, its time counts instead, so a stage that has recovered
 * resumes at once. A stage does not rest after its placement has changed, nor while a node is
 * shutting down. */

/* Notes how long a member's sinks have needed for the running cut. */
void commit_proposal_on_written(struct commit *c, const struct epoch_written *written);

/* Begins the rest of the stages whose cut this leader has just decided. */
void commit_proposal_on_decided(struct commit *c, uint64_t now_ms, const struct epoch_value *value);
