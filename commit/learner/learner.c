#include "commit/learner/learner.h"

#include "commit/acceptor/disk.h"
#include "commit/acceptor/local_cut.h"
#include "commit/acceptor/messenger.h"
#include "commit/policy/schedule.h"
#include "commit/state/action_queue.h"
#include "commit/state/history.h"
#include "commit/state/leadership.h"

enum {
    FORMER_MS = 5000, /* The time that gossip needs to spread the history of a recovery. */
};

/* --- reactions to changes --- */

/* Passes the table to the streams. This must precede the placements that depend on it. */
static void install_partitions(struct commit *c)
{
    c->claims.tables_in_transit++;
    c->diagnosis.update_ms = 0; /* A partition that was missing may be held now. */
    commit_action_queue_push(c, (struct commit_action){.type = COMMIT_INSTALL_PARTITIONS,
                                        .partitions = c->decided.partitions.entries});
}

/* Placements that were restored from disk reach the streams only once they are known to be current.
 */
void commit_learner_confirm_placements(struct commit *c)
{
    struct commit_state_lists lists;
    const struct epoch_value current = {
            .placements = lists.placements, .placements_count = c->decided.placements_count};

    if (!c->startup.may_be_stale) {
        return;
    }
    (void)commit_decided_export(&c->decided, &lists);
    install_partitions(c);
    commit_action_queue_push(
            c, (struct commit_action){.type = COMMIT_INSTALL_PLACEMENTS, .value = current});
    c->startup.may_be_stale = false;
}

/* Ends the sink of the entry or claim, if it belongs to this node and holds no partition now. */
static void end_sink_unless_holder(struct commit *c, struct shuffle_partition entry)
{
    if (commit_partition_is_held(&entry) && entry.holder.node == c->options.id &&
            !commit_partition_table_has_holder(
                    &c->decided.partitions, bytes_text(entry.stage), &entry.holder)) {
        commit_action_queue_push(
                c, (struct commit_action){.type = COMMIT_SINK_RELEASED, .partitions = {&entry, 1}});
    }
}

static void report_names(struct commit *c, struct commit_changes *changes)
{
    const struct commit_name_change *change;

    while ((change = actions_pop(&changes->names)) != NULL) {
        const struct commit_action named = {
                .type = COMMIT_NAMED, .name = change->after, .previous_name = change->before};
        const struct commit_action removed = {
                .type = COMMIT_NAME_REMOVED, .name = change->before, .removal = change->removal};

        commit_action_queue_push(c, change->after != NULL ? named : removed);
    }
}

/* The reactions that an applied epoch and a loaded state have in common. */
static void react(struct commit *c, uint64_t now_ms, struct commit_changes *changes)
{
    commit_messenger_drop_cached_state(c);
    report_names(c, changes);
    if (changes->is_recovery) {
        c->histories.former_until_ms = now_ms + FORMER_MS;
    }
    if (changes->has_new_history) {
        commit_self(c)->epochs->history = c->decided.roster.history;
    }
    /* Promises are valid only for the voters or the keeper for which they were collected, so a
     * leader that learns of a change has to be elected again. */
    if (changes->has_new_deciders) {
        c->forgetting.mode = COMMIT_FORGETS_NOTHING;
        commit_leadership_step_down(c);
    }
    if (c->acceptor.accepted.decoded.epoch <= commit_head(c)) {
        commit_value_clear(&c->acceptor.accepted);
    }
    if (c->decided.roster.history != 0 && c->decided.partitions.changed_epoch == 0 &&
            c->claims.count > 0) {
        /* The first claims have been waiting for a history. */
        c->claims.review_ms = now_ms;
    }
}

/* --- one epoch --- */

/* A change without a last holder forgets a partition or a stage. */
static void note_forgotten(struct commit *c, const struct epoch_value *value)
{
    for (size_t i = 0; i < value->partitions_count; i++) {
        if (value->partitions[i].holder.node == 0) {
            c->forgotten.changes[c->forgotten.count++ % COMMIT_FORGOTTEN_MAX] =
                    value->partitions[i];
        }
    }
}

static void report_holders(struct commit *c, const struct commit_changes *changes)
{
    if (changes->has_release) {
        shuffle_partitions_clear(&c->requested_partitions);
    }
    for (size_t i = 0; i < changes->former_holders.count; i++) {
        end_sink_unless_holder(c, changes->former_holders.items[i]);
    }
    if (changes->has_new_holders) {
        install_partitions(c);
    }
}

void commit_learner_apply(struct commit *c, uint64_t now_ms, const struct epoch_value *value)
{
    uint64_t cut_id = commit_cut_id_of(value);
    struct commit_action action = commit_local_cut_end(
            c, c->local_cut.cut_id == cut_id ? SHUFFLE_OUTCOME_COMMITTED : SHUFFLE_OUTCOME_ABORTED);
    struct commit_changes changes;

    commit_disk_add_decision(c, now_ms, value);
    commit_learner_confirm_placements(c);
    commit_decided_apply(&c->decided, value, &changes);
    for (size_t i = 0; i < value->placements_count; i++) {
        commit_schedule_on_placed(c, value->placements[i].stage);
    }
    if (action.outcome == SHUFFLE_OUTCOME_COMMITTED) {
        /* A cut with this node's part was decided, which proves that it is not isolated. */
        c->blocked.is_isolated = false;
    }
    if (!value->has_cut || value->placements_count > 0) {
        commit_agenda_add(c, COMMIT_DUE_PLAN);
    }
    note_forgotten(c, value);
    report_holders(c, &changes);
    action.value = *value;
    commit_action_queue_push(c, action);
    react(c, now_ms, &changes);
    commit_disk_begin_write(c, now_ms);
    commit_changes_close(&changes);
}

/* --- a whole state --- */

/* In epochs that this node has not seen, any of its sinks may have been granted a partition and
 * released again. Such a sink must not repeat its claim, so its workers attach as a new sink. */
static void handle_missed_releases(struct commit *c, const struct commit_changes *changes)
{
    if (!changes->has_release) {
        return;
    }
    c->forgotten.gaps++;
    shuffle_partitions_clear(&c->requested_partitions);
    for (size_t i = 0; c->claims.were_sent && i < c->claims.count; i++) {
        end_sink_unless_holder(c, c->claims.items[i].partition);
    }
}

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
                                        .value = *current,
                                        .spared = spared,
                                        .spared_count = count});
}

/* Ends the running cut with the outcome that the merged log shows, ends the streams that have
 * missed a cut, and then passes on the placements of a newer state. */
static void catch_up_streams(
        struct commit *c, const struct epoch_state *state, uint64_t previous_head)
{
    enum shuffle_outcome_code outcome =
            c->local_cut.cut_id == 0
                    ? SHUFFLE_OUTCOME_UNKNOWN
                    : commit_log_find(&c->decided.log, c->local_cut.epoch, c->local_cut.cut_id);
    uint64_t own_cut_epoch = outcome == SHUFFLE_OUTCOME_COMMITTED ? c->local_cut.epoch : 0;
    struct commit_action action = commit_local_cut_end(c, outcome);
    const struct epoch_value all = {
            .placements = state->placements, .placements_count = state->placements_count};

    install_partitions(c);
    if (state->cut_epoch > previous_head && state->cut_epoch != own_cut_epoch &&
            !c->startup.may_be_stale) {
        /* The old sinks must end before the new placements, which may name new sinks, take
         * effect. */
        commit_action_queue_push(c, action);
        end_streams_that_missed_a_cut(c, &all, previous_head, own_cut_epoch);
        action = (struct commit_action){.type = COMMIT_INSTALL_PLACEMENTS};
    }
    action.value = all;
    commit_action_queue_push(c, action);
    c->startup.may_be_stale = false;
}

/* Returns whether this node is still starting and has no cut or streams to end. The leader may
 * include a node in epochs before that node considers itself joined, so `has_joined` alone does not
 * tell. */
static bool is_starting_and_idle(const struct commit *c)
{
    return !c->startup.has_joined && c->local_cut.cut_id == 0 &&
           (c->startup.may_be_stale || c->decided.placements_count == 0);
}

void commit_learner_load(struct commit *c, uint64_t now_ms, const struct epoch_state *state)
{
    uint64_t previous_head = commit_head(c);
    bool may_have_missed_cuts = state->epoch > previous_head && !is_starting_and_idle(c);
    struct commit_changes changes;

    if (!commit_decided_load(&c->decided, state, &changes)) {
        commit_changes_close(&changes);
        return;
    }
    commit_agenda_add(c, COMMIT_DUE_PLAN);
    handle_missed_releases(c, &changes);
    if (may_have_missed_cuts) {
        catch_up_streams(c, state, previous_head);
    } else {
        /* Until this node has joined, further epochs may be decided without it. */
        c->startup.may_be_stale |= changes.has_new_holders;
        if (c->startup.has_joined) {
            commit_learner_confirm_placements(c);
        }
    }
    react(c, now_ms, &changes);
    commit_disk_store_snapshot(c, now_ms);
    commit_changes_close(&changes);
}

/* The node forgets what it has accepted, so it needs a new disk id. */
void commit_learner_discard(struct commit *c)
{
    struct commit_changes changes;

    commit_history_renew_disk_id(c);
    commit_decided_discard(&c->decided, &changes);
    report_names(c, &changes);
    handle_missed_releases(c, &changes);
    install_partitions(c);
    commit_action_queue_push(c, (struct commit_action){.type = COMMIT_DISCARDED});
    commit_changes_close(&changes);
}
