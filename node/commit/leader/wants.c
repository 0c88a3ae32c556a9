#include "node/commit/leader/wants.h"

#include "node/commit/acceptor/messenger.h"
#include "node/commit/policy/name_plan.h"
#include "node/commit/state/lost_sinks.h"
#include "node/commit/state/participants.h"
#include "node/control/compat.h"

enum {
    /* The leader drops a request that is not repeated for this long. */
    REQUEST_MS = 2000,
};

void commit_wants_on_voter_removal(struct commit *c, uint64_t now_ms, uint64_t from,
        const struct epoch_want_voter_removal *want)
{
    if (want->roster_epoch > c->decided.roster.epoch) {
        commit_messenger_send_state(c, from, EPOCH_STATE_REQUEST);
        return;
    }
    if (want->history != c->decided.roster.history ||
            want->roster_epoch != c->decided.roster.epoch) {
        commit_messenger_send_state(c, from, EPOCH_STATE);
        return;
    }
    if (c->forgetting.mode == COMMIT_FORGETS_BY_FORCE && !want->is_forced) {
        return;
    }
    c->forgetting.mode = want->is_forced ? COMMIT_FORGETS_BY_FORCE : COMMIT_FORGETS_VOTERS;
    c->forgetting.until_ms = now_ms + REQUEST_MS;
    commit_agenda_add(c, COMMIT_DUE_ROSTER);
}

void commit_wants_on_names(struct commit *c, uint64_t from, const struct epoch_want_names *want)
{
    for (size_t i = 0; i < want->names_count &&
                       commit_participants_find_without_feature(c, compat_knows_names) == 0;
            i++) {
        const struct shuffle_name *wanted = &want->names[i];
        const struct shuffle_name *known = commit_find_name(c, wanted);

        if (commit_name_plan_is_outdated(wanted, known)) {
            commit_messenger_send_state(c, from, EPOCH_STATE);
        } else if (known == NULL ? !commit_name_plan_has_room(c)
                                 : commit_participants_hold_name(c, known)) {
            /* A source may have ended since the latest cut, which only another cut can reveal. */
            commit_mark_stage_due(c, wanted->stage);
            commit_agenda_add(c, COMMIT_DUE_NAME_COUNTS);
            commit_agenda_add(c, COMMIT_DUE_CUT);
        } else if (c->requested_names.count < CONTROL_NAMES_MAX / 2) {
            /* Each request can also cause an eviction, so the limit ensures that all changes fit
             * into one epoch. */
            shuffle_names_set(&c->requested_names, wanted);
        }
    }
}

/* Returns whether a cut is running of which the member has not yet written its part. */
static bool is_cutting_for(const struct commit *c, uint64_t from)
{
    const struct commit_participant *participant = commit_participants_find(&c->lead, from);

    return c->lead.phase == COMMIT_PHASE_CUTTING && participant != NULL &&
           !participant->has_answered;
}

void commit_wants_on_cut(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct epoch_want_cut *want)
{
    struct commit_placement *placement =
            want->stage.size > 0 ? commit_find_mutable_placement(c, want->stage) : NULL;

    if (placement == NULL) {
        if (!want->is_deferred && (c->lead.is_cut_selective || !is_cutting_for(c, from))) {
            commit_agenda_add(c, COMMIT_DUE_CUT);
        }
        return;
    }
    placement->demand.has_long_interval = want->interval_ms > SHUFFLE_DEFAULT_INTERVAL_MS;
    if (!want->is_deferred || !placement->demand.has_long_interval) {
        placement->pace.requested_ms = now_ms;
    }
    if (!placement->demand.is_resting && is_cutting_for(c, from)) {
        return;
    }
    if (want->is_deferred) {
        placement->demand.is_announced = want->interval_ms == 0;
        return;
    }
    for (size_t i = 0; want->interval_ms == 0 && i < c->decided.placements_count; i++) {
        c->decided.placements[i].demand.is_due |= c->decided.placements[i].demand.is_announced;
    }
    placement->demand.is_due = true;
    commit_agenda_add(c, COMMIT_DUE_STAGES);
}

void commit_wants_on_outcome(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct epoch_want_outcome *want)
{
    commit_wants_on_cut(c, now_ms, from, &(struct epoch_want_cut){.is_deferred = false});
    if (want->epoch > c->agenda.wanted_epoch) {
        c->agenda.wanted_epoch = want->epoch;
    }
    if (want->epoch <= commit_head(c)) {
        /* The requested epoch is decided already, and the sender has missed it. */
        commit_messenger_send_state(c, from, EPOCH_STATE);
    }
}

void commit_wants_on_new_sinks(
        struct commit *c, uint64_t now_ms, const struct epoch_want_new_sinks *want)
{
    for (size_t i = 0; i < want->lost_count; i++) {
        const struct shuffle_cut_placement *lost = &want->lost[i];

        for (size_t k = 0; k < shuffle_wire_sinks_count(&lost->sinks); k++) {
            struct shuffle_sink_id sink = shuffle_wire_sink_at(&lost->sinks, k);

            commit_lost_sinks_add(c, now_ms, lost->stage, &sink);
        }
    }
}
