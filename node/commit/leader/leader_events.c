#include "node/commit/leader/leader_events.h"

#include "base/deadline.h"
#include "base/macros.h"
#include "node/commit/acceptor/messenger.h"
#include "node/commit/acceptor/postponed.h"
#include "node/commit/leader/phases.h"
#include "node/commit/leader/stall_watch.h"
#include "node/commit/learner/catch_up.h"
#include "node/commit/policy/blocked.h"
#include "node/commit/policy/keeper.h"
#include "node/commit/policy/proposal.h"
#include "node/commit/policy/quorum.h"
#include "node/commit/policy/voters.h"
#include "node/commit/state/history.h"
#include "node/commit/state/leadership.h"
#include "node/commit/state/participants.h"

enum {
    /* A tick that is this late shows that the process was paused. */
    PAUSED_MS = 50,
    /* The time in which the answers are read that have arrived during a pause. */
    CATCH_UP_MS = 250,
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
    const struct shuffle_member_entry *entry = commit_participants_find_node(c, from);

    if (c->lead.phase == COMMIT_PHASE_FOLLOWING) {
        return;
    }
    if (commit_history_classify(c, state) == COMMIT_STANDING_FOREIGN) {
        commit_catch_up_adopt(c, now_ms, state);
    } else if (commit_history_is_overtaken(c, state) ||
               commit_compare_terms(state->promised, c->lead.term) > 0) {
        commit_leadership_yield(c, state->promised.round);
        commit_catch_up_adopt(c, now_ms, state);
    } else if (c->lead.phase == COMMIT_PHASE_ACCEPTING && state->epoch < head && entry != NULL &&
               commit_participants_include(c, entry) && commit_quorum_must_ask(c, from)) {
        /* The member lacked epochs. It can accept the value now that the state is on its way. */
        commit_phases_send_accept(c, from);
    }
}

void commit_leader_events_on_state_request(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct epoch_state *state)
{
    if (lacks_state(c, state) || state->epoch == commit_head(c)) {
        commit_messenger_send_state(c, from, EPOCH_STATE);
    }
    learn_from_dissent(c, now_ms, from, state);
}

void commit_leader_events_on_refuse(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct epoch_refuse *refusal)
{
    if (lacks_state(c, &refusal->state)) {
        commit_messenger_send_state(c, from, EPOCH_STATE);
    }
    if (c->lead.phase == COMMIT_PHASE_CUTTING && refusal->attempt == c->lead.attempts) {
        if (!commit_participants_can_skip_stages(c)) {
            /* The cut may have failed because it excluded a silent member, so the next cut includes
             * all members again. */
            commit_blocked_clear_silent(c);
        }
        commit_phases_cancel_cut(c, now_ms, COMMIT_CUT_RETRY_MS);
    }
    learn_from_dissent(c, now_ms, from, &refusal->state);
}

void commit_leader_events_on_promise(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct epoch_state *promise)
{
    if (commit_compare_terms(promise->promised, c->lead.term) == 0) {
        commit_blocked_on_answer(c, now_ms, from);
        commit_phases_on_promise(c, now_ms, from, promise);
    }
}

void commit_leader_events_on_blocked(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct epoch_blocked *report)
{
    if (commit_blocked_on_report(c, now_ms, from, report)) {
        commit_phases_cancel_cut(c, now_ms, 0);
    }
}

/* --- members and time --- */

static bool is_gone(const struct commit *c, const struct commit_participant *participant)
{
    const struct shuffle_member_entry *entry = shuffle_members_find(c->members, participant->id);

    return participant->id != c->options.id &&
           (entry == NULL || !commit_participants_include(c, entry) ||
                   entry->facts.generation != participant->generation);
}

void commit_leader_events_on_members_changed(struct commit *c, uint64_t now_ms)
{
    c->blocked.must_announce_members = true;
    if (c->lead.phase == COMMIT_PHASE_ACCEPTING && commit_keeper_is_vacant(c) &&
            commit_quorum_is_reached(c)) {
        /* Gossip shows that all other nodes know the new keeper. */
        commit_phases_decide(c, now_ms);
    }
    for (size_t i = 0; c->lead.phase == COMMIT_PHASE_CUTTING && i < c->lead.participants_count;
            i++) {
        if (is_gone(c, &c->lead.participants[i])) {
            commit_phases_cancel_cut(c, now_ms, COMMIT_CUT_RETRY_MS);
        }
    }
}

static void begin_next_phase(struct commit *c, uint64_t now_ms)
{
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

/* A leader that was paused must not take the others for silent. This applies once in each phase. */
static void allow_for_pause(struct commit_lead *lead, uint64_t now_ms)
{
    if (now_ms >= lead->retransmit_ms + PAUSED_MS &&
            lead->retransmit_ms == lead->phase_started_ms + COMMIT_RETRANSMIT_MS) {
        lead->retransmit_ms = now_ms + CATCH_UP_MS;
        lead->deadline_ms = MAX(lead->deadline_ms, lead->retransmit_ms);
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
        if (leader != 0) {
            commit_messenger_send_state(c, leader, EPOCH_STATE_REQUEST);
        }
    }
    commit_blocked_reset(c);
}

void commit_leader_events_tick(struct commit *c, uint64_t now_ms)
{
    struct commit_lead *lead = &c->lead;
    uint64_t leader = commit_leadership_find_leader(c);

    if (now_ms >= commit_postponed_deadline_ms(c)) {
        commit_postponed_flush(c);
    }
    if (leader != c->options.id) {
        follow(c, now_ms, leader);
        return;
    }
    commit_stall_watch_tick(c, now_ms);
    if (now_ms >= c->agenda.rest_ends_ms) {
        c->agenda.rest_ends_ms = DEADLINE_NEVER;
        commit_agenda_add(c, COMMIT_DUE_STAGES);
    }
    if (now_ms >= c->forgetting.until_ms) {
        commit_leadership_drop_forget_order(c);
    }
    allow_for_pause(lead, now_ms);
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
            (void)commit_blocked_mark_silent(c, now_ms, true);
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
        return commit_proposal_is_due(c) ? c->lead.next_proposal_ms : c->agenda.rest_ends_ms;
    case COMMIT_PHASE_CUTTING:
        return deadline_earlier(c->lead.retransmit_ms, c->lead.deadline_ms);
    }
    return DEADLINE_NEVER;
}

uint64_t commit_leader_events_deadline_ms(const struct commit *c)
{
    return deadline_earlier(deadline_earlier(c->blocked.next_check_ms, next_step_ms(c)),
            commit_postponed_deadline_ms(c));
}
