#include "node/commit/learner/catch_up.h"

#include <assert.h>

#include "base/deadline.h"
#include "node/commit/acceptor/local_cut.h"
#include "node/commit/acceptor/messenger.h"
#include "node/commit/learner/learner.h"
#include "node/commit/state/action_queue.h"
#include "node/commit/state/history.h"
#include "node/commit/state/kept_value.h"
#include "node/commit/state/name_table.h"
#include "node/commit/state/participants.h"
#include "node/commit/state/partition_holders.h"
#include "node/commit/state/placement_table.h"

enum {
    /* The interval between requests for the state while this node has no history. */
    ASK_MS = 500,
    /* The interval once this node has a history of its own. */
    ASK_AGAIN_MS = 5000,
};

/* --- changing to another history --- */

static bool has_accepted_cut(const struct epoch_state *state)
{
    struct commit_value value = {.text = NULL};
    bool has_cut = commit_kept_value_parse(&value, state->accepted) && value.decoded.has_cut;

    commit_kept_value_clear(&value);
    return has_cut;
}

/* Returns whether there is a cut at `cut_epoch` that only one of the two logs contains. A cut from
 * before the logs diverged is in both, so neither side would lose it. */
static bool is_cut_unshared(
        const struct commit *c, const struct commit_log *other, uint64_t cut_epoch)
{
    return cut_epoch != 0 && !commit_log_shares(&c->decided.log, other, cut_epoch);
}

/* Returns whether this node knows of a cut that the other log lacks. That includes a cut that is
 * still running here or is only accepted, because other nodes may have decided it. */
static bool has_cut_to_lose(const struct commit *c, const struct commit_log *other)
{
    return is_cut_unshared(c, other, c->decided.cut_epoch) || c->local_cut.cut_id != 0 ||
           c->acceptor.accepted.decoded.has_cut;
}

static bool may_discard_state(
        const struct commit *c, const struct epoch_state *state, const struct commit_log *log)
{
    return !has_cut_to_lose(c, log) &&
           (c->decided.roster.history == 0 || state->roster.history < c->decided.roster.history ||
                   is_cut_unshared(c, log, state->cut_epoch) || has_accepted_cut(state));
}

/* The node forgets what it has accepted, so it needs a new disk id. */
static void discard_state(struct commit *c)
{
    commit_history_renew_disk_id(c);
    c->decided.log.count = 0;
    c->decided.cut_epoch = 0;
    commit_placement_table_clear(c);
    commit_name_table_discard(c);
    commit_partition_holders_discard(c);
    commit_action_queue_push(c, (struct commit_action){.type = COMMIT_DISCARDED});
}

/* Prepares this node to join the history of `state`, and returns false if it must not. On success
 * this node's log is a prefix of the state's log, possibly because it was discarded, and the caller
 * must adopt the state. */
static bool join_history(struct commit *c, const struct epoch_state *state)
{
    bool is_successor = c->decided.roster.history == 0 ||
                        c->decided.roster.history == state->roster.former_history;
    struct commit_log log = {.count = 0};

    assert(state->roster.history != 0 && state->roster.history != c->decided.roster.history);
    if (state->roster.history == c->decided.roster.former_history || state->epoch == 0 ||
            !commit_log_merge(&log, state->log) || commit_log_head(&log) != state->epoch) {
        return false;
    }
    if (!is_successor || !commit_log_extends(&log, &c->decided.log)) {
        if (!may_discard_state(c, state, &log)) {
            if (c->decided.roster.history == 0) {
                commit_self(c)->epochs.history = COMMIT_HISTORY_DIVERGED;
            }
            return false;
        }
        discard_state(c);
    }
    commit_kept_value_clear(&c->acceptor.accepted);
    return true;
}

/* --- adopting a state --- */

/* Ends the local sources and sinks of each stage that was cut without this node after the epoch
 * `previous_head`. `own_cut_epoch` is the epoch of a later cut in which this node did take part, or
 * 0 if there is none. */
static void end_streams_that_missed_a_cut(struct commit *c, const struct epoch_value *current,
        uint64_t previous_head, uint64_t own_cut_epoch)
{
    struct bytes spared[COMMIT_STAGES_MAX];
    size_t count = 0;

    for (size_t i = 0; i < c->decided.placements_count; i++) {
        const struct commit_placement *placement = &c->decided.placements[i];

        if (placement->cut_epoch <= previous_head || placement->cut_epoch == own_cut_epoch) {
            spared[count++] = bytes_text(placement->stage);
        }
    }
    commit_action_queue_push(c, (struct commit_action){.type = COMMIT_MISSED,
                                        .value = current,
                                        .spared = spared,
                                        .spared_count = count});
}

/* A state with the same latest epoch as this node proves that the placements are current. */
static void confirm_state(struct commit *c)
{
    if (c->startup.has_joined) {
        commit_learner_confirm_placements(c);
    }
}

/* This node has joined a history whose epochs it already has. That happens when an earlier release
 * has rewritten its state without the roster, the partitions and their owners. */
static void restore_dropped_fields(
        struct commit *c, uint64_t now_ms, const struct epoch_state *state)
{
    if (state->partitions_epoch > c->decided.partitions.changed_epoch) {
        commit_placement_table_replace(c, state);
        commit_partition_holders_replace(c, state);
        c->startup.may_be_stale = true;
    }
    confirm_state(c);
    commit_learner_finish(c, now_ms, &state->roster, state->keeper);
}

/* Returns whether this node is still starting and has no cut or streams to end. The leader may
 * include a node in epochs before that node considers itself joined, so `has_joined` alone does not
 * tell. */
static bool is_starting_and_idle(const struct commit *c)
{
    return !c->startup.has_joined && c->local_cut.cut_id == 0 &&
           (c->startup.may_be_stale || c->decided.placements_count == 0);
}

/* Copies a newer state, but holds its placements back from the streams until they are confirmed. */
static void adopt_while_starting(
        struct commit *c, uint64_t now_ms, const struct epoch_state *state, uint64_t previous_head)
{
    commit_placement_table_replace(c, state);
    commit_name_table_replace(c, state, previous_head);
    commit_partition_holders_replace(c, state);
    c->startup.may_be_stale = true;
    commit_learner_finish(c, now_ms, &state->roster, state->keeper);
}

/* Ends the running cut with the outcome that the merged log shows, ends the streams that have
 * missed a cut, and then applies the placements and tables of a newer state. */
static void adopt_while_running(
        struct commit *c, uint64_t now_ms, const struct epoch_state *state, uint64_t previous_head)
{
    enum shuffle_outcome_code outcome =
            c->local_cut.cut_id == 0
                    ? SHUFFLE_OUTCOME_UNKNOWN
                    : commit_log_find(&c->decided.log, c->local_cut.epoch, c->local_cut.cut_id);
    uint64_t own_cut_epoch = outcome == SHUFFLE_OUTCOME_COMMITTED ? c->local_cut.epoch : 0;
    struct commit_action action = commit_local_cut_end(c, outcome);
    const struct epoch_value all = {
            .placements = state->placements, .placements_count = state->placements_count};

    commit_partition_holders_replace(c, state);
    commit_partition_holders_install(c);
    commit_placement_table_replace(c, state);
    if (state->cut_epoch > previous_head && state->cut_epoch != own_cut_epoch &&
            !c->startup.may_be_stale) {
        /* The old sinks must end before the new placements, which may name new sinks, take
         * effect. */
        commit_action_queue_push(c, action);
        end_streams_that_missed_a_cut(c, &all, previous_head, own_cut_epoch);
        action = (struct commit_action){.type = COMMIT_INSTALL_PLACEMENTS};
    }
    action.value = &all;
    commit_action_queue_push(c, action);
    commit_name_table_replace(c, state, previous_head);
    c->startup.may_be_stale = false;
    commit_learner_finish(c, now_ms, &state->roster, state->keeper);
}

static void adopt_later_epochs(struct commit *c, uint64_t now_ms, const struct epoch_state *state)
{
    uint64_t previous_head = commit_head(c);

    assert(state->epoch > previous_head);
    if (!commit_log_merge(&c->decided.log, state->log)) {
        return;
    }
    if (is_starting_and_idle(c)) {
        adopt_while_starting(c, now_ms, state, previous_head);
    } else {
        adopt_while_running(c, now_ms, state, previous_head);
    }
}

/* Joining a history may discard the log, so the epochs are compared only afterwards. */
static void adopt_other_history(struct commit *c, uint64_t now_ms, const struct epoch_state *state)
{
    if (!join_history(c, state)) {
        return;
    }
    if (state->epoch == commit_head(c)) {
        restore_dropped_fields(c, now_ms, state);
    } else if (state->epoch > commit_head(c)) {
        adopt_later_epochs(c, now_ms, state);
    }
}

void commit_catch_up_adopt(struct commit *c, uint64_t now_ms, const struct epoch_state *state)
{
    switch (commit_history_classify(c, state)) {
    case COMMIT_STANDING_SAME:
        confirm_state(c);
        break;
    case COMMIT_STANDING_AHEAD:
        adopt_later_epochs(c, now_ms, state);
        break;
    case COMMIT_STANDING_BEHIND:
        break;
    case COMMIT_STANDING_DIVERGED:
        /* The others now treat this node as if it belonged to another history. */
        commit_self(c)->epochs.history = COMMIT_HISTORY_DIVERGED;
        break;
    case COMMIT_STANDING_FOREIGN:
        adopt_other_history(c, now_ms, state);
        break;
    }
}

/* --- requesting a state --- */

/* Requests the state of a member that has another history. The members are asked in turn, in case
 * one of them cannot be reached. */
void commit_catch_up_tick(struct commit *c, uint64_t now_ms)
{
    size_t count = c->members->count;

    if (now_ms >= c->histories.former_until_ms) {
        c->histories.former_until_ms = 0;
    }
    if (!c->startup.has_joined || now_ms < c->histories.request_ms) {
        return;
    }
    c->histories.request_ms = DEADLINE_NEVER;
    for (size_t i = 0; i < count; i++) {
        const struct shuffle_member_entry *entry = &c->members->items[c->histories.turn++ % count];

        if (commit_history_is_other(c, entry)) {
            commit_messenger_send_state(c, entry->facts.id, EPOCH_STATE_REQUEST);
            c->histories.request_ms =
                    now_ms + (commit_self(c)->epochs.history == 0 ? ASK_MS : ASK_AGAIN_MS);
            return;
        }
    }
}

void commit_catch_up_on_member_changed(
        struct commit *c, uint64_t now_ms, const struct shuffle_member_entry *entry)
{
    if (c->histories.request_ms == DEADLINE_NEVER && commit_history_is_other(c, entry)) {
        c->histories.request_ms = now_ms;
    }
}

bool commit_catch_up_request_newer_table(struct commit *c)
{
    size_t count = c->members->count;

    /* The members are asked in turn, in case one of them cannot be reached. */
    for (size_t i = 0; i < count; i++) {
        const struct shuffle_member_entry *entry = &c->members->items[c->startup.turn++ % count];

        if (commit_participants_include(c, entry) &&
                entry->facts.epochs.history == c->decided.roster.history &&
                entry->facts.epochs.partitions_epoch > commit_head(c)) {
            commit_messenger_send_state(c, entry->facts.id, EPOCH_STATE_REQUEST);
            return true;
        }
    }
    return false;
}
