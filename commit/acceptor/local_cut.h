/* The participant's side of a cut. When the leader sends PREPARE_CUT, this node asks its local
 * sinks to sync the records before the cut, and then reports success or failure to the leader. */
#pragma once

#include "commit/state/action_queue.h"
#include "commit/state/state.h"

/* Ends this node's part in the cut, and returns the action that reports the outcome. The caller
 * emits it. */
struct commit_action commit_local_cut_end(struct commit *c, enum shuffle_outcome_code outcome);

/* Ends this node's part in the running cut, if there is one. */
void commit_local_cut_cancel(struct commit *c, enum shuffle_outcome_code outcome);

/* Begins this node's part in the cut of a PREPARE_CUT. The cut must be for the next epoch, and this
 * node must have promised its term. */
void commit_local_cut_begin(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct epoch_prepare_cut *prepare);

/* Lists in `c->local_cut.named_sources` the entries that this node's sources change in the running
 * cut. If `present` is complete, the names that it lacks are released. */
void commit_local_cut_list_names(
        struct commit *c, const struct shuffle_names *present, bool is_complete);

/* Sends WRITTEN to the leader, if this node's part of the running cut is complete. */
void commit_local_cut_send_written(struct commit *c);

/* Reports the stages that cannot be cut on this node. The message also serves as a keepalive. */
void commit_local_cut_send_blocked(struct commit *c, uint64_t to);

/* Tells the leader when this node's sinks are held up by a failing disk, and when they no longer
 * are. */
void commit_local_cut_report_disk(struct commit *c, uint64_t now_ms);

/* Sends a keepalive if one is due, to tell the leader that this node is still writing its part. */
void commit_local_cut_keep_alive(struct commit *c, uint64_t now_ms);
