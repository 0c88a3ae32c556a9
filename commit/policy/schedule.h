/* Fair scheduling of cuts: which stages the leader includes in the next one.
 *
 * The commit core uses these terms for a stage:
 *
 *   due       A member has requested a cut of it.
 *   blocked   It cannot be cut, because a member has said so or a sink's node is silent (blocked.h).
 *   resting   It could be cut, but it is not due, or it yields to a quicker stage.
 *   skipped   A cut leaves it out, because it is blocked or resting.
 *   waiting   Users are told that it gets no epochs, and why (diagnosis/waiting.h). Resting does not
 *             count as waiting.
 *
 * Only a stream is called *stalled*, when its records do not move (shuffle/stalled.h).
 *
 * Commit intervals are timed by the nodes of the sources (shuffle/exactly_once/demand.h). A request
 * for a stage with its own interval leads to a cut of the due stages alone. Any other reason for a
 * cut also includes all stages that do not have a long interval.
 *
 * The cluster runs one cut at a time. While a much quicker stage is active, a stage therefore rests
 * after each commit, for four times as long as its own sinks typically need. The quicker stage then
 * waits for it for at most a fifth of the time. Stages of similar speed keep sharing their cuts.
 *
 * The typical time is the median of the last three committed cuts, so one delayed cut earns no
 * rest. If the latest cut was quicker, its time counts instead, so a stage that has recovered
 * resumes at once. A stage does not rest after its placement has changed, nor while a node is
 * shutting down. */
#pragma once

#include "commit/policy/placement_plan.h"

enum {
    /* How long the other stages normally wait for the sinks of one stage. */
    COMMIT_SINK_TIMEOUT_MS = 500,
};

/* Ends the rest of the stage. Call this for each placement of a decided epoch. */
void commit_schedule_on_placed(struct commit *c, struct bytes stage);

/* Makes the next cut include the stage, even if its commit interval has not passed. */
void commit_schedule_mark_due(struct commit *c, struct bytes stage);

/* Schedules the cut that a member wants, unless the running cut serves the request. */
void commit_schedule_on_request(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct epoch_want_cut *want);

/* Puts a cut on the agenda when the rest of a due stage has ended. */
void commit_schedule_tick(struct commit *c, uint64_t now_ms);

/* --- one cut, in the order of the calls --- */

/* Finds the stages that must rest during the next cut, and when the first due one may resume. */
void commit_schedule_update_rests(struct commit *c, uint64_t now_ms);

/* Returns whether a stage is due that is neither blocked nor has to rest. */
bool commit_schedule_has_due_stage(const struct commit *c);

/* Decides which stages rest during the next cut. A stage that gets a new placement must be cut. */
void commit_schedule_choose_resting_stages(struct commit *c, const struct commit_plan *plan);

/* Lists the blocked stages in `skipped`. A selective cut lists its own stages in `only`, so that
 * idle stages do not lengthen it, and any other cut adds the resting stages to `skipped`. Returns
 * the length of `only`. */
size_t commit_schedule_list_stages(const struct commit *c, struct stage_reasons *skipped,
        struct bytes only[static COMMIT_STAGES_MAX]);

/* Removes the requests that the cut serves. */
void commit_schedule_on_cut_begun(struct commit *c);

/* Makes the stages of the cut due again. */
void commit_schedule_on_cut_cancelled(struct commit *c);

/* Notes how long a member's sinks have needed for the running cut. */
void commit_schedule_on_written(struct commit *c, const struct epoch_written *written);

/* Begins the rest of the stages whose cut this leader has just decided. */
void commit_schedule_on_decided(struct commit *c, uint64_t now_ms, const struct epoch_value *value);
