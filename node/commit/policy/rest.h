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
#pragma once

#include "node/commit/state/state.h"

/* Notes how long a member's sinks have needed for the running cut. */
void commit_rest_on_written(struct commit *c, const struct epoch_written *written);

/* Begins the rest of the stages whose cut this leader has just decided. */
void commit_rest_on_decided(struct commit *c, uint64_t now_ms, const struct epoch_value *value);

/* Sets `must_rest` of each stage for the next cut, and the agenda's `rest_ends_ms`. */
void commit_rest_update(struct commit *c, uint64_t now_ms);
