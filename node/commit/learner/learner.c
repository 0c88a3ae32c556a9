/* The Paxos learner. It applies decided epochs one at a time, or catches up on several at once by
 * adopting another node's state. */
#include "node/commit/internal.h"

/* Promises are valid only for the voters or the keeper for which they were collected, so a leader
 * that learns of a change has to be elected again. */
static void adopt_roster_and_keeper(struct commit *c, const struct control_commit *decided)
{
    bool has_changed = decided->history != c->roster.history ||
                       decided->roster_epoch != c->roster.epoch ||
                       (decided->history == 0 && decided->keeper != c->keeper);

    if (c->keeper != decided->keeper || c->keeper_epoch == 0) {
        c->keeper = decided->keeper;
        c->keeper_epoch = commit_log_head(&c->log);
    }
    if (decided->history != c->roster.history) {
        commit_self(c)->epochs.history = decided->history;
    }
    commit_roster_read(&c->roster, decided);
    if (has_changed) {
        commit_forget_cancel(c);
        commit_phases_step_down(c);
    }
}

/* The last step after a value was applied or a state was adopted. It updates the roster, drops an
 * accepted value that is now obsolete, and begins to store the new state. */
static void finish_learning(struct commit *c, uint64_t now_ms, const struct control_commit *decided)
{
    if (decided->former_history != 0 && decided->former_history == c->roster.history) {
        commit_history_note_recovery(c, now_ms);
    }
    adopt_roster_and_keeper(c, decided);
    if (c->acceptor.accepted.epoch <= commit_log_head(&c->log)) {
        commit_message_free_value(&c->acceptor.accepted);
    }
    if (decided->history != 0 && c->partitions.changed_epoch == 0 && c->claims.count > 0) {
        /* The first claims have been waiting for a history. */
        c->claims.review_ms = now_ms;
    }
    commit_disk_mark_dirty(c, now_ms);
}

/* Records the value's epoch as the latest cut of every stage that the cut did not skip. */
static void note_cut(struct commit *c, const struct control_commit *value)
{
    for (size_t i = 0; i < c->placements_count; i++) {
        if (!commit_skips_stage(value, bytes_text(c->placements[i].stage))) {
            c->placements[i].cut_epoch = value->epoch;
        }
    }
    c->cut_epoch = value->epoch;
}

/* Placements that were restored from disk reach the streams only once they are known to be current.
 */
void commit_decided_confirm_placements(struct commit *c)
{
    struct shuffle_cut_placement placements[COMMIT_STAGES_MAX];
    const struct control_commit current = {
            .placements = placements, .placements_count = c->placements_count};

    for (size_t i = 0; i < c->placements_count; i++) {
        placements[i] = (struct shuffle_cut_placement){
                bytes_text(c->placements[i].stage), c->placements[i].sinks};
    }
    if (c->startup.may_be_stale) {
        commit_partitions_install(c);
        commit_message_emit_action(
                c, (struct commit_action){.type = COMMIT_INSTALL_PLACEMENTS, .message = &current});
    }
    c->startup.may_be_stale = false;
}

void commit_decided_apply(struct commit *c, uint64_t now_ms, const struct control_commit *value)
{
    uint64_t cut_id = commit_cut_id(value->proposer, value->generation, value->attempt);
    struct commit_action action = commit_local_cut_end(
            c, c->local_cut.cut_id == cut_id ? SHUFFLE_OUTCOME_COMMITTED : SHUFFLE_OUTCOME_ABORTED);

    assert(value->epoch == commit_log_head(&c->log) + 1);
    commit_decided_confirm_placements(c);
    commit_log_add(&c->log, value->epoch, value->proposer, value->generation, value->attempt);
    if (value->has_cut) {
        note_cut(c, value);
    }
    if (action.outcome == SHUFFLE_OUTCOME_COMMITTED) {
        commit_blocked_note_connected(c);
    }
    commit_partitions_apply(c, value);
    commit_placement_set(c, value->placements, value->placements_count);
    action.message = value;
    commit_message_emit_action(c, action);
    commit_names_apply(c, value);
    finish_learning(c, now_ms, value);
}

void commit_decided_replace_placements(struct commit *c, const struct control_commit *state)
{
    c->cut_epoch = state->cut_epoch;
    commit_placement_clear(c);
    commit_placement_set(c, state->placements, state->placements_count);
    for (size_t i = 0; i < state->lagging_count; i++) {
        struct commit_placement *placement =
                commit_placement_find_mutable(c, state->lagging[i].stage);

        if (placement != NULL) {
            placement->cut_epoch = state->lagging[i].epoch;
        }
    }
}

/* Ends the local sources and sinks of each stage that was cut without this node after the epoch
 * `previous_head`. `own_cut_epoch` is the epoch of a later cut in which this node did take part, or
 * 0 if there is none. */
static void end_streams_that_missed_a_cut(
        struct commit *c, uint64_t previous_head, uint64_t own_cut_epoch)
{
    struct stage_reason spared[COMMIT_STAGES_MAX];
    size_t count = 0;

    for (size_t i = 0; i < c->placements_count; i++) {
        const struct commit_placement *placement = &c->placements[i];

        if (placement->cut_epoch <= previous_head || placement->cut_epoch == own_cut_epoch) {
            spared[count++] = (struct stage_reason){.stage = bytes_text(placement->stage)};
        }
    }
    commit_message_emit_action(c,
            (struct commit_action){.type = COMMIT_MISSED, .spared = spared, .spared_count = count});
}

/* Joins the state's history if it is not this node's own. Returns false if this node cannot join
 * it, or if the state contradicts this node's log, which separates the node from the others. */
static bool reconcile_history(struct commit *c, const struct control_commit *state)
{
    if (state->history != c->roster.history) {
        return commit_history_join(c, state);
    }
    return !commit_history_separate_if_diverged(c, state);
}

/* A state with the same latest epoch as this node proves that the placements are current. */
static void learn_from_same_epoch(struct commit *c, uint64_t now_ms,
        const struct control_commit *state, bool is_other_history)
{
    if (is_other_history && state->partitions_epoch > c->partitions.changed_epoch) {
        /* An earlier release has rewritten this node's state without partitions and owners. */
        commit_decided_replace_placements(c, state);
        commit_partitions_replace(c, state);
        c->startup.may_be_stale = true;
    }
    if (c->startup.has_joined) {
        commit_decided_confirm_placements(c);
    }
    if (is_other_history) {
        /* The roster is missing, as when an earlier release has rewritten the state. */
        finish_learning(c, now_ms, state);
    }
}

/* Returns whether this node is still starting and has no cut or streams to end. The leader may
 * include a node in epochs before that node considers itself joined, so `has_joined` alone does not
 * tell. */
static bool is_starting_and_idle(const struct commit *c)
{
    return !c->startup.has_joined && c->local_cut.cut_id == 0 &&
           (c->startup.may_be_stale || c->placements_count == 0);
}

/* Copies a newer state, but holds its placements back from the streams until they are confirmed. */
static void adopt_while_starting(struct commit *c, uint64_t now_ms,
        const struct control_commit *state, uint64_t previous_head)
{
    commit_decided_replace_placements(c, state);
    commit_names_replace(c, state, previous_head);
    commit_partitions_replace(c, state);
    c->startup.may_be_stale = true;
    finish_learning(c, now_ms, state);
}

/* Ends the running cut with the outcome that the merged log shows, ends the streams that have
 * missed a cut, and then applies the placements and tables of a newer state. */
static void adopt_while_running(struct commit *c, uint64_t now_ms,
        const struct control_commit *state, uint64_t previous_head)
{
    enum shuffle_outcome_code outcome =
            c->local_cut.cut_id == 0
                    ? SHUFFLE_OUTCOME_UNKNOWN
                    : commit_log_find(&c->log, c->local_cut.epoch, c->local_cut.cut_id);
    uint64_t own_cut_epoch = outcome == SHUFFLE_OUTCOME_COMMITTED ? c->local_cut.epoch : 0;
    struct commit_action action = commit_local_cut_end(c, outcome);

    commit_partitions_replace(c, state);
    commit_partitions_install(c);
    commit_decided_replace_placements(c, state);
    if (state->cut_epoch > previous_head && state->cut_epoch != own_cut_epoch &&
            !c->startup.may_be_stale) {
        /* The old sinks must end before the new placements, which may name new sinks, take
         * effect. */
        commit_message_emit_action(c, action);
        end_streams_that_missed_a_cut(c, previous_head, own_cut_epoch);
        action = (struct commit_action){.type = COMMIT_INSTALL_PLACEMENTS};
    }
    action.message = state;
    commit_message_emit_action(c, action);
    commit_names_replace(c, state, previous_head);
    c->startup.may_be_stale = false;
    finish_learning(c, now_ms, state);
}

void commit_decided_catch_up(struct commit *c, uint64_t now_ms, const struct control_commit *state)
{
    bool is_other_history = state->history != c->roster.history;
    uint64_t previous_head;

    if (!reconcile_history(c, state)) {
        return;
    }
    /* Joining a history may discard the log, so its head is read only now. */
    previous_head = commit_log_head(&c->log);
    if (state->epoch == previous_head) {
        learn_from_same_epoch(c, now_ms, state, is_other_history);
        return;
    }
    if (state->epoch < previous_head || !commit_log_merge(&c->log, state->log)) {
        return;
    }
    if (is_starting_and_idle(c)) {
        adopt_while_starting(c, now_ms, state, previous_head);
    } else {
        adopt_while_running(c, now_ms, state, previous_head);
    }
}
