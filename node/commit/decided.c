/* Paxos learner: applies decided epochs, one by one or from another node's state. */
#include "node/commit/internal.h"

/* Promises are valid only for the voters or the keeper for which they were collected, so a leader
 * that learns of a change has to be elected again. */
static void set_deciders(struct commit *c, const struct control_commit *r)
{
    bool has_changed = r->history != c->roster.history || r->roster_epoch != c->roster.epoch ||
                       (r->history == 0 && r->keeper != c->keeper);

    if (c->keeper != r->keeper || c->keeper_epoch == 0) {
        c->keeper = r->keeper;
        c->keeper_epoch = commit_log_head(&c->log);
    }
    if (r->history != c->roster.history) {
        commit_self(c)->epochs.history = r->history;
    }
    commit_roster_read(&c->roster, r);
    if (has_changed) {
        commit_forget_cancel(c);
        commit_lead_step_down(c);
    }
}

static void set_decided(struct commit *c, uint64_t now_ms, const struct control_commit *r)
{
    if (r->former_history != 0 && r->former_history == c->roster.history) {
        commit_history_note_recovery(c, now_ms);
    }
    set_deciders(c, r);
    if (c->acceptor.accepted.epoch <= commit_log_head(&c->log)) {
        commit_free_value(&c->acceptor.accepted);
    }
    commit_disk_save(c, now_ms);
}

/* The cut of the latest epoch included all stages but those in `excluded_stages`. */
static void note_cut(struct commit *c, const struct control_commit *r)
{
    for (size_t i = 0; i < c->places_count; i++) {
        if (!commit_skips_stage(r, bytes_text(c->places[i].stage))) {
            c->places[i].cut_epoch = r->epoch;
        }
    }
    c->cut_epoch = r->epoch;
}

/* Placements that were restored from disk reach the streams only once they are known to be current.
 * They travel in an outcome that belongs to no cut. */
void commit_confirm_places(struct commit *c)
{
    struct shuffle_cut_placement places[COMMIT_STAGES_MAX];
    const struct control_commit r = {.places = places, .places_count = c->places_count};

    for (size_t i = 0; i < c->places_count; i++) {
        places[i] =
                (struct shuffle_cut_placement){bytes_text(c->places[i].stage), c->places[i].sinks};
    }
    if (c->startup.may_be_stale) {
        commit_emit(c, (struct commit_action){.type = COMMIT_OUTCOME, .record = &r});
    }
    c->startup.may_be_stale = false;
}

void commit_apply(struct commit *c, uint64_t now_ms, const struct control_commit *r)
{
    uint64_t cut_id = commit_cut_id(r->proposer, r->generation, r->attempt);
    struct commit_action action = commit_part_end(
            c, c->part.cut_id == cut_id ? SHUFFLE_OUTCOME_COMMITTED : SHUFFLE_OUTCOME_ABORTED);

    assert(r->epoch == commit_log_head(&c->log) + 1);
    commit_confirm_places(c);
    commit_log_add(&c->log, r->epoch, r->proposer, r->generation, r->attempt);
    if (r->has_cut) {
        note_cut(c, r);
    }
    if (action.outcome == SHUFFLE_OUTCOME_COMMITTED) {
        commit_blocked_note_connected(c);
    }
    commit_set_places(c, r->places, r->places_count);
    action.record = r;
    commit_emit(c, action);
    commit_names_apply(c, r);
    set_decided(c, now_ms, r);
}

void commit_take_places(struct commit *c, const struct control_commit *r)
{
    c->cut_epoch = r->cut_epoch;
    commit_clear_places(c);
    commit_set_places(c, r->places, r->places_count);
    for (size_t i = 0; i < r->lagging_count; i++) {
        struct commit_place *place =
                (struct commit_place *)(uintptr_t)commit_find_place(c, r->lagging[i].stage);

        if (place != NULL) {
            place->cut_epoch = r->lagging[i].epoch;
        }
    }
}

/* Ends the local sources and sinks of each stage that was cut without this node after the epoch
 * `head`. `own` is the epoch of a cut in which this node did take part, or 0. */
static void end_missed(struct commit *c, uint64_t head, uint64_t own)
{
    struct shuffle_wait spared[COMMIT_STAGES_MAX];
    size_t count = 0;

    for (size_t i = 0; i < c->places_count; i++) {
        const struct commit_place *place = &c->places[i];

        if (place->cut_epoch <= head || place->cut_epoch == own) {
            spared[count++] = (struct shuffle_wait){.stage = bytes_text(place->stage)};
        }
    }
    commit_emit(c,
            (struct commit_action){.type = COMMIT_MISSED, .spared = spared, .spared_count = count});
}

/* Adopts the decided state `r` of another node. The cases are, in order:
 *
 *   1. `r` belongs to a history that this node cannot join, or contradicts its log: ignore it.
 *   2. `r` has no newer epoch: at most, it confirms the placements or supplies the roster.
 *   3. This node is still starting and has no cut or streams to end: copy the state.
 *   4. Otherwise, end the running cut with the outcome that the log shows, end the streams that
 *      have missed a cut, and then apply the new placements and names. */
void commit_catch_up(struct commit *c, uint64_t now_ms, const struct control_commit *r)
{
    bool is_other_history = r->history != c->roster.history;
    enum shuffle_outcome_code outcome;
    struct commit_action action;
    uint64_t head;
    uint64_t own;

    if (is_other_history ? !commit_history_join(c, r) : commit_history_has_diverged(c, r)) {
        return;
    }
    head = commit_log_head(&c->log);
    if (r->epoch == head && c->startup.has_joined) {
        commit_confirm_places(c);
    }
    if (r->epoch == head && is_other_history) {
        /* Only the roster is missing, as when an earlier release has rewritten the state. */
        set_decided(c, now_ms, r);
    }
    if (r->epoch <= head || !commit_log_merge(&c->log, r->log)) {
        return;
    }
    /* The leader may include a node in epochs before that node considers itself joined. Its part in
     * a cut and its running streams must then be ended like those of any other node. */
    if (!c->startup.has_joined && c->part.cut_id == 0 &&
            (c->startup.may_be_stale || c->places_count == 0)) {
        commit_take_places(c, r);
        commit_names_replace(c, r, head);
        c->startup.may_be_stale = true;
        set_decided(c, now_ms, r);
        return;
    }
    outcome = c->part.cut_id == 0 ? SHUFFLE_OUTCOME_UNKNOWN
                                  : commit_log_find(&c->log, c->part.epoch, c->part.cut_id);
    own = outcome == SHUFFLE_OUTCOME_COMMITTED ? c->part.epoch : 0;
    action = commit_part_end(c, outcome);
    commit_take_places(c, r);
    if (r->cut_epoch > head && r->cut_epoch != own && !c->startup.may_be_stale) {
        /* The old sinks must end before the new placements, which may name new sinks, take
         * effect. */
        commit_emit(c, action);
        end_missed(c, head, own);
        action = (struct commit_action){.type = COMMIT_OUTCOME};
    }
    action.record = r;
    commit_emit(c, action);
    commit_names_replace(c, r, head);
    c->startup.may_be_stale = false;
    set_decided(c, now_ms, r);
}
