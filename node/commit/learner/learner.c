#include "node/commit/learner/learner.h"

#include <assert.h>

#include "node/commit/acceptor/disk.h"
#include "node/commit/acceptor/local_cut.h"
#include "node/commit/state/action_queue.h"
#include "node/commit/state/history.h"
#include "node/commit/state/kept_value.h"
#include "node/commit/state/leadership.h"
#include "node/commit/state/name_table.h"
#include "node/commit/state/partition_holders.h"
#include "node/commit/state/placement_table.h"

/* Promises are valid only for the voters or the keeper for which they were collected, so a leader
 * that learns of a change has to be elected again. */
static void adopt_roster_and_keeper(
        struct commit *c, const struct epoch_roster *roster, uint64_t keeper)
{
    bool has_changed = roster->history != c->decided.roster.history ||
                       roster->epoch != c->decided.roster.epoch ||
                       (roster->history == 0 && keeper != c->decided.keeper);

    if (c->decided.keeper != keeper || c->decided.keeper_epoch == 0) {
        c->decided.keeper = keeper;
        c->decided.keeper_epoch = commit_head(c);
    }
    if (roster->history != c->decided.roster.history) {
        commit_self(c)->epochs.history = roster->history;
    }
    commit_roster_read(&c->decided.roster, roster);
    if (has_changed) {
        commit_leadership_drop_forget_order(c);
        commit_leadership_step_down(c);
    }
}

static void conclude(
        struct commit *c, uint64_t now_ms, const struct epoch_roster *roster, uint64_t keeper)
{
    if (roster->former_history != 0 && roster->former_history == c->decided.roster.history) {
        commit_history_note_recovery(c, now_ms);
    }
    adopt_roster_and_keeper(c, roster, keeper);
    if (c->acceptor.accepted.decoded.epoch <= commit_head(c)) {
        commit_kept_value_clear(&c->acceptor.accepted);
    }
    if (roster->history != 0 && c->decided.partitions.changed_epoch == 0 && c->claims.count > 0) {
        /* The first claims have been waiting for a history. */
        c->claims.review_ms = now_ms;
    }
}

void commit_learner_finish(
        struct commit *c, uint64_t now_ms, const struct epoch_roster *roster, uint64_t keeper)
{
    conclude(c, now_ms, roster, keeper);
    commit_disk_store_snapshot(c, now_ms);
}

/* Adds the value's epoch to the log, and records it as the latest cut of every stage that its cut
 * did not skip. */
static void add_epoch(struct commit *c, const struct epoch_value *value)
{
    assert(value->epoch == commit_head(c) + 1);
    commit_log_add(
            &c->decided.log, value->epoch, value->proposer, value->generation, value->attempt);
    if (!value->has_cut) {
        return;
    }
    for (size_t i = 0; i < c->decided.placements_count; i++) {
        if (!commit_skips_stage(value, bytes_text(c->decided.placements[i].stage))) {
            c->decided.placements[i].cut_epoch = value->epoch;
        }
    }
    c->decided.cut_epoch = value->epoch;
}

/* Placements that were restored from disk reach the streams only once they are known to be current.
 */
void commit_learner_confirm_placements(struct commit *c)
{
    struct shuffle_cut_placement placements[COMMIT_STAGES_MAX];
    const struct epoch_value current = {
            .placements = placements, .placements_count = c->decided.placements_count};

    for (size_t i = 0; i < c->decided.placements_count; i++) {
        placements[i] = (struct shuffle_cut_placement){
                bytes_text(c->decided.placements[i].stage), c->decided.placements[i].sinks};
    }
    if (c->startup.may_be_stale) {
        commit_partition_holders_install(c);
        commit_action_queue_push(
                c, (struct commit_action){.type = COMMIT_INSTALL_PLACEMENTS, .value = &current});
    }
    c->startup.may_be_stale = false;
}

void commit_learner_apply(struct commit *c, uint64_t now_ms, const struct epoch_value *value)
{
    uint64_t cut_id = commit_cut_id(value->proposer, value->generation, value->attempt);
    struct commit_action action = commit_local_cut_end(
            c, c->local_cut.cut_id == cut_id ? SHUFFLE_OUTCOME_COMMITTED : SHUFFLE_OUTCOME_ABORTED);

    commit_disk_add_decision(c, now_ms, value);
    commit_learner_confirm_placements(c);
    add_epoch(c, value);
    if (action.outcome == SHUFFLE_OUTCOME_COMMITTED) {
        /* A cut with this node's part was decided, which proves that it is not isolated. */
        c->blocked.is_isolated = false;
    }
    commit_partition_holders_apply(c, value);
    commit_placement_table_set(c, value->placements, value->placements_count);
    if (!value->has_cut || value->placements_count > 0) {
        commit_agenda_add(c, COMMIT_DUE_PLAN);
    }
    action.value = value;
    commit_action_queue_push(c, action);
    commit_name_table_apply(c, value);
    conclude(c, now_ms, &value->roster, value->keeper);
    commit_disk_begin_write(c, now_ms);
}

void commit_learner_replay(struct commit *c, const struct epoch_value *value)
{
    add_epoch(c, value);
    commit_partition_table_apply(&c->decided.partitions, value);
    commit_placement_table_set(c, value->placements, value->placements_count);
    commit_name_table_apply(c, value);
    adopt_roster_and_keeper(c, &value->roster, value->keeper);
}
