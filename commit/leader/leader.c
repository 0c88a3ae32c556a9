#include "commit/leader/leader.h"

#include <stdlib.h>

#include "base/deadline.h"
#include "base/macros.h"
#include "base/xmalloc.h"
#include "commit/acceptor/messenger.h"
#include "commit/diagnosis/waiting.h"
#include "commit/leader/idlers.h"
#include "commit/leader/phases.h"
#include "commit/learner/catch_up.h"
#include "commit/policy/blocked.h"
#include "commit/policy/keeper.h"
#include "commit/policy/name_plan.h"
#include "commit/policy/proposal.h"
#include "commit/policy/quorum.h"
#include "commit/policy/schedule.h"
#include "commit/policy/voters.h"
#include "commit/state/action_queue.h"
#include "commit/state/history.h"
#include "commit/state/leadership.h"
#include "commit/state/lost_sinks.h"
#include "commit/state/participants.h"
#include "commit/state/stages.h"

enum {
    /* The leader drops a request that is not repeated for this long. */
    REQUEST_MS = 2000,
};

/* --- answers --- */

/* Returns whether the node with that state could learn something from this node's state. */
static bool lacks_state(const struct commit *c, const struct epoch_state *state)
{
    return (c->decided.roster.history != 0 && state->roster.history != c->decided.roster.history) ||
           state->epoch < commit_head(c);
}

/* Draws a leader's conclusions from the state of a member that has not followed it. The member may
 * belong to another history, have more or fewer epochs, or have promised a higher term. */
static void learn_from_dissent(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct epoch_state *state)
{
    uint64_t head = commit_head(c);

    if (c->lead.phase == COMMIT_PHASE_FOLLOWING) {
        return;
    }
    if (commit_history_classify(c, state) == COMMIT_STANDING_FOREIGN) {
        commit_catch_up_adopt(c, now_ms, from, state);
    } else if (commit_history_is_overtaken(c, state) ||
               commit_compare_terms(state->promised, c->lead.term) > 0) {
        commit_leadership_yield(c, state->promised.round);
        commit_catch_up_adopt(c, now_ms, from, state);
    } else if (c->lead.phase == COMMIT_PHASE_ACCEPTING && state->epoch < head &&
               commit_participants_include_id(c, from) && commit_quorum_must_ask(c, from)) {
        /* The member lacked epochs. It can accept the value now that the state is on its way. */
        commit_phases_send_accept(c, from);
    }
}

void commit_leader_on_state_request(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct epoch_state *state)
{
    if (lacks_state(c, state)) {
        commit_messenger_send_whole_state(c, from, state->known_buckets);
    } else if (state->epoch == commit_head(c)) {
        commit_messenger_send_state(c, from, EPOCH_STATE);
    }
    learn_from_dissent(c, now_ms, from, state);
}

void commit_leader_on_refuse(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct epoch_refuse *refusal)
{
    if (lacks_state(c, &refusal->state)) {
        /* The member has usually requested the state already. Only one whose vote is awaited must
         * not lose a round trip. */
        if (c->lead.phase == COMMIT_PHASE_ACCEPTING && commit_quorum_must_ask(c, from)) {
            commit_messenger_send_whole_state(c, from, refusal->state.known_buckets);
        } else {
            commit_messenger_send_state(c, from, EPOCH_STATE);
        }
    }
    if (c->lead.phase == COMMIT_PHASE_CUTTING && refusal->attempt == c->lead.attempts) {
        commit_phases_cancel_cut(c, now_ms, COMMIT_CUT_RETRY_MS);
    }
    learn_from_dissent(c, now_ms, from, &refusal->state);
}

void commit_leader_on_promise(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct epoch_state *promise)
{
    if (commit_compare_terms(promise->promised, c->lead.term) == 0) {
        commit_blocked_on_answer(c, now_ms, from);
        commit_blocked_on_promise(c, now_ms, from);
        commit_phases_on_promise(c, now_ms, from, promise);
    }
}

/* --- requests of members --- */

void commit_leader_on_want_voter_removal(struct commit *c, uint64_t now_ms, uint64_t from,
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

static bool is_name_unavailable(
        const struct commit *c, const struct shuffle_name *wanted, const struct shuffle_name *known)
{
    if (known == NULL) {
        return !wanted->is_removed && !commit_name_plan_has_room(c, wanted);
    }
    return !commit_name_plan_is_for_rerun(wanted) && commit_participants_hold_name(c, known);
}

void commit_leader_on_want_names(
        struct commit *c, uint64_t from, const struct epoch_want_names *want)
{
    for (size_t i = 0; i < want->names_count; i++) {
        const struct shuffle_name *wanted = &want->names[i];
        const struct shuffle_name *known = commit_find_name(c, wanted);

        if (commit_name_plan_is_outdated(c, wanted)) {
            commit_messenger_send_state(c, from, EPOCH_STATE);
        } else if (is_name_unavailable(c, wanted, known)) {
            /* A source may have ended since the latest cut, which only another cut can reveal. */
            commit_schedule_mark_due(c, wanted->stage);
            commit_agenda_add(c, COMMIT_DUE_NAME_COUNTS);
            commit_agenda_add(c, COMMIT_DUE_CUT);
        } else if (c->requested_names.count < CONTROL_NAMES_MAX / 2) {
            /* Each request can also cause an eviction, so the limit ensures that all changes fit
             * into one epoch. */
            shuffle_names_set(&c->requested_names, wanted);
        }
    }
}

void commit_leader_on_want_outcome(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct epoch_want_outcome *want)
{
    commit_schedule_on_request(c, now_ms, from, &(struct epoch_want_cut){.is_deferred = false});
    c->agenda.wanted_epoch = MAX(c->agenda.wanted_epoch, want->epoch);
    if (want->epoch <= commit_head(c)) {
        /* The requested epoch is decided already, and the sender has missed it. */
        commit_messenger_send_state(c, from, EPOCH_STATE);
    }
}

void commit_leader_on_want_new_sinks(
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

/* --- waiting stages --- */

/* Tells the node of each lost sink that is still attached. A new placement would tell that node
 * as well, but there is none as long as the stage has no other sink. */
static void report_attached_lost(struct commit *c)
{
    for (size_t i = 0; i < c->lost_count; i++) {
        if (commit_lost_sinks_is_attached(c, &c->lost[i])) {
            commit_messenger_send_lost_sink(
                    c, c->lost[i].sink.node, bytes_text(c->lost[i].stage), &c->lost[i].sink);
        }
    }
}

/* Each member sees in its own table which partitions are missing, and a report about them would
 * outlast their return. */
static void add_waits_to_report(const struct commit *c, struct stage_reasons *waits)
{
    for (size_t i = 0; i < c->waiting.count; i++) {
        const struct stage_reason *wait = &c->waiting.items[i];
        const struct shuffle_partition *first = commit_find_partitions(c, wait->stage);

        if (first == NULL || commit_partition_count_held(first) == first->count) {
            stage_reasons_copy(waits, wait);
        }
    }
}

/* Sends the waiting stages to all members. The report also lists the members of the next cut, so
 * that a stage that was held up by a silent member can proceed. */
static void report_waiting(struct commit *c)
{
    uint64_t *ids = xcalloc(c->members->count + 1, sizeof(*ids));
    struct epoch_blocked blocked = {.term = c->lead.term, .epoch = commit_head(c), .members = ids};
    struct stage_reasons waits = {.items = NULL};

    add_waits_to_report(c, &waits);
    commit_stages_trim(c, &waits);
    blocked.stages = waits.items;
    blocked.stages_count = waits.count;
    for (size_t i = 0; i <= c->members->count; i++) {
        const struct shuffle_member_entry *entry = commit_participants_node_at(c, i);

        if (commit_participants_include(c, entry) &&
                !commit_participants_is_silent(c, entry->facts.id)) {
            ids[blocked.members_count++] = entry->facts.id;
        }
    }
    for (size_t i = 0; i < c->members->count; i++) {
        const struct shuffle_member_entry *entry = &c->members->items[i];

        if (commit_participants_include(c, entry)) {
            commit_messenger_send(
                    c, entry->facts.id, &(struct epoch_message){EPOCH_BLOCKED, .blocked = blocked});
        }
    }
    commit_action_queue_push_members(c, &blocked);
    stage_reasons_clear(&waits);
    free(ids);
}

/* Reports the waiting stages to the members and probes the silent members, once a second. */
static void watch_waiting(struct commit *c, uint64_t now_ms)
{
    bool was_waiting = c->waiting.count > 0;

    if (now_ms >= c->blocked.review_ms) {
        c->blocked.review_ms = DEADLINE_NEVER;
        commit_agenda_add(c, COMMIT_DUE_ROSTER);
    }
    if (c->lead.phase == COMMIT_PHASE_FOLLOWING) {
        commit_blocked_mark_unreachable(c, now_ms);
    }
    if (c->blocked.must_announce_members && c->blocked.skipped_stages.count > 0 &&
            c->lead.phase == COMMIT_PHASE_IDLE && !commit_term_is_new(c)) {
        c->blocked.must_announce_members = false;
        report_waiting(c);
    }
    if (now_ms < c->blocked.next_check_ms) {
        return;
    }
    c->blocked.next_check_ms = DEADLINE_NEVER;
    commit_blocked_check_silent(c, now_ms);
    report_attached_lost(c);
    commit_blocked_update(c, now_ms);
    commit_waiting_update(c, now_ms);
    if (was_waiting || c->waiting.count > 0) {
        report_waiting(c);
        c->blocked.next_check_ms = now_ms + COMMIT_WATCH_MS;
    }
    if (c->lead.phase >= COMMIT_PHASE_IDLE) {
        /* A silent member answers the ELECT of the current term with a promise. */
        for (size_t i = 0; i < c->blocked.silent_count; i++) {
            commit_phases_send_elect(c, c->blocked.silent[i].id);
        }
    } else if (c->lead.phase == COMMIT_PHASE_FOLLOWING && c->blocked.silent_count > 0) {
        /* A leader without a term cannot probe, so a member would stay silent for ever, and its
         * sinks would never be placed. The next election finds out who answers. */
        c->blocked.silent_count = 0;
        commit_agenda_add(c, COMMIT_DUE_PLAN);
    }
}

/* --- members and time --- */

void commit_leader_on_members_changed(struct commit *c, uint64_t now_ms)
{
    c->blocked.must_announce_members = true;
    if (c->lead.phase == COMMIT_PHASE_ACCEPTING && commit_keeper_is_vacant(c) &&
            commit_quorum_is_reached(c)) {
        /* Gossip shows that all other nodes know the new keeper. */
        commit_phases_decide(c, now_ms);
    }
    for (size_t i = 0; c->lead.phase == COMMIT_PHASE_CUTTING && i < c->lead.participants_count;
            i++) {
        const struct commit_participant *p = &c->lead.participants[i];

        if (p->id != c->options.id && !commit_participants_include_run(c, p->id, p->generation)) {
            commit_phases_cancel_cut(c, now_ms, COMMIT_CUT_RETRY_MS);
        }
    }
}

static void begin_next_phase(struct commit *c, uint64_t now_ms)
{
    if (c->lead.phase == COMMIT_PHASE_FOLLOWING && commit_catch_up_awaits_state(c, now_ms)) {
        /* An election would only show again that this node lags. */
        return;
    }
    switch (commit_proposal_choose(c, now_ms)) {
    case COMMIT_PROPOSE_NOTHING:
        break;
    case COMMIT_PROPOSE_ELECTION:
        commit_phases_begin_election(c, now_ms);
        break;
    case COMMIT_PROPOSE_CUT:
        commit_phases_begin_cut(c, now_ms);
        break;
    case COMMIT_PROPOSE_VALUE:
        commit_phases_begin_accepting(c, now_ms);
        break;
    }
}

/* Ends this node's term in favour of `leader`. That term may have overtaken the new leader's own,
 * which learns so from the state instead of waiting a second for answers that never come. */
static void follow(struct commit *c, uint64_t now_ms, uint64_t leader)
{
    if (c->lead.phase == COMMIT_PHASE_CUTTING) {
        commit_phases_cancel_cut(c, now_ms, COMMIT_CUT_RETRY_MS);
    }
    if (c->lead.phase != COMMIT_PHASE_FOLLOWING) {
        commit_leadership_step_down(c);
        commit_messenger_send_state(c, leader, EPOCH_STATE_REQUEST);
    }
    commit_blocked_reset(c);
}

void commit_leader_tick(struct commit *c, uint64_t now_ms)
{
    struct commit_lead *lead = &c->lead;
    uint64_t leader = commit_leadership_find_leader(c);

    if (now_ms >= commit_messenger_deadline_ms(c)) {
        commit_messenger_flush(c);
    }
    if (leader != c->options.id) {
        follow(c, now_ms, leader);
        return;
    }
    commit_idlers_welcome(c);
    watch_waiting(c, now_ms);
    commit_schedule_tick(c, now_ms);
    if (now_ms >= c->forgetting.until_ms) {
        c->forgetting.mode = COMMIT_FORGETS_NOTHING;
    }
    switch (lead->phase) {
    case COMMIT_PHASE_ELECTING:
    case COMMIT_PHASE_ACCEPTING:
        if (!lead->is_forced && commit_voters_need_force(c)) {
            commit_phases_begin_election(c, now_ms);
        } else if (now_ms >= lead->retransmit_ms) {
            commit_phases_retransmit(c, now_ms);
        }
        break;
    case COMMIT_PHASE_FOLLOWING:
    case COMMIT_PHASE_IDLE:
        if (commit_proposal_is_due(c) && now_ms >= lead->next_proposal_ms) {
            begin_next_phase(c, now_ms);
        }
        break;
    case COMMIT_PHASE_CUTTING:
        if (now_ms >= lead->deadline_ms) {
            (void)commit_blocked_mark_silent(c, now_ms);
            commit_phases_cancel_cut(c, now_ms, COMMIT_CUT_RETRY_MS);
        } else if (now_ms >= lead->retransmit_ms) {
            commit_phases_retransmit_cut(c, now_ms);
        }
        break;
    }
}

static uint64_t next_step_ms(const struct commit *c)
{
    switch (c->lead.phase) {
    case COMMIT_PHASE_FOLLOWING:
        break;
    case COMMIT_PHASE_ELECTING:
    case COMMIT_PHASE_ACCEPTING:
        return c->lead.retransmit_ms;
    case COMMIT_PHASE_IDLE:
        return commit_proposal_is_due(c) ? c->lead.next_proposal_ms : c->rest_ends_ms;
    case COMMIT_PHASE_CUTTING:
        return deadline_earlier(c->lead.retransmit_ms, c->lead.deadline_ms);
    }
    return DEADLINE_NEVER;
}

uint64_t commit_leader_deadline_ms(const struct commit *c)
{
    return deadline_earlier(deadline_earlier(c->blocked.next_check_ms, next_step_ms(c)),
            commit_messenger_deadline_ms(c));
}
