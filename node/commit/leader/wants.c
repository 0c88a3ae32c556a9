#include "node/commit/leader/wants.h"

#include "node/commit/acceptor/outbox.h"
#include "node/commit/policy/name_plan.h"
#include "node/commit/policy/partition_plan.h"
#include "node/commit/state/lost_sinks.h"
#include "node/commit/state/name_table.h"
#include "node/commit/state/participants.h"
#include "node/commit/state/placement_table.h"
#include "node/control/compat.h"

enum {
    /* The leader drops a request that is not repeated for this long. */
    REQUEST_MS = 2000,
};

/* Notes, at the leader, that a WANT asks for the removal of voters. */
static void on_voter_removal_wanted(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct control_commit *want)
{
    if (want->roster_epoch > c->roster.epoch) {
        commit_outbox_request_state(c, from);
        return;
    }
    if (want->history != c->roster.history || want->roster_epoch != c->roster.epoch) {
        commit_outbox_send_state(c, from, CONTROL_STATE, 0, "");
        return;
    }
    if (c->forgetting.mode == COMMIT_FORGETS_BY_FORCE && !want->is_forced) {
        return;
    }
    c->forgetting.mode = want->is_forced ? COMMIT_FORGETS_BY_FORCE : COMMIT_FORGETS_VOTERS;
    c->forgetting.until_ms = now_ms + REQUEST_MS;
    commit_agenda_add(c, COMMIT_DUE_ROSTER);
}

/* Notes, at the leader, the source names that a WANT asks to grant or remove. */
static void on_names_wanted(struct commit *c, uint64_t from, const struct control_commit *want)
{
    for (size_t i = 0; i < want->names_count &&
                       commit_participants_find_without_feature(c, compat_knows_names) == 0;
            i++) {
        const struct shuffle_name *wanted = &want->names[i];
        const struct shuffle_name *known = commit_name_table_find(c, wanted);

        if (commit_name_plan_is_outdated(wanted, known)) {
            commit_outbox_send_state(c, from, CONTROL_STATE, 0, "");
        } else if (known == NULL ? !commit_name_plan_has_room(c)
                                 : commit_name_table_is_held(c, known)) {
            /* A source may have ended since the latest cut, which only another cut can reveal. */
            commit_placement_table_mark_due(c, wanted->stage);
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

/* Schedules the cut that a member wants, unless the running cut serves the request. */
static void on_cut_wanted(struct commit *c, uint64_t from, const struct control_commit *want)
{
    struct commit_placement *placement =
            want->stage.size > 0 ? commit_placement_table_find_mutable(c, want->stage) : NULL;

    if (placement == NULL) {
        if (!want->is_deferred && (c->lead.is_cut_selective || !is_cutting_for(c, from))) {
            commit_agenda_add(c, COMMIT_DUE_CUT);
        }
        return;
    }
    placement->demand.has_long_interval = want->interval_ms > SHUFFLE_COMMIT_MS;
    if (!want->is_deferred && (placement->demand.is_resting || !is_cutting_for(c, from))) {
        placement->demand.is_due = true;
        commit_agenda_add(c, want->interval_ms == 0 ? COMMIT_DUE_CUT : COMMIT_DUE_STAGES);
    }
}

/* A WANT has no field that asks for a cut. It does so unless it reports lost sinks, which it lists
 * in `placements`, or asks for source names or partitions. */
static bool wants_cut(const struct control_commit *want)
{
    return want->placements_count == 0 && want->names_count == 0 && want->partitions_count == 0;
}

void commit_wants_receive(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct control_commit *want)
{
    if (want->forgets_voters) {
        on_voter_removal_wanted(c, now_ms, from, want);
        return;
    }
    on_names_wanted(c, from, want);
    commit_partition_plan_add_requests(c, from, want);
    if (wants_cut(want)) {
        on_cut_wanted(c, from, want);
    }
    if (want->epoch > c->agenda.wanted_epoch) {
        c->agenda.wanted_epoch = want->epoch;
    }
    if (want->epoch != 0 && want->epoch <= commit_log_head(&c->log)) {
        /* The requested epoch is decided already, and the sender has missed it. */
        commit_outbox_send_state(c, from, CONTROL_STATE, 0, "");
    }
    for (size_t i = 0; i < want->placements_count; i++) {
        const struct shuffle_cut_placement *lost = &want->placements[i];

        for (size_t k = 0; k < shuffle_wire_sinks_count(&lost->sinks); k++) {
            struct shuffle_sink_id sink = shuffle_wire_sink_at(&lost->sinks, k);

            commit_lost_sinks_add(c, now_ms, lost->stage, &sink);
        }
    }
}
