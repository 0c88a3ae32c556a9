/* Passes each incoming message to the acceptor, the learner or the leader. */
#include "commit/commit.h"

#include "commit/acceptor/acceptor.h"
#include "commit/acceptor/messenger.h"
#include "commit/acceptor/presence.h"
#include "commit/acceptor/probes.h"
#include "commit/diagnosis/waiting.h"
#include "commit/leader/idlers.h"
#include "commit/leader/leader.h"
#include "commit/leader/phases.h"
#include "commit/learner/catch_up.h"
#include "commit/learner/learner.h"
#include "commit/policy/blocked.h"
#include "commit/policy/partition_plan.h"
#include "commit/policy/schedule.h"
#include "commit/state/action_queue.h"
#include "commit/state/history.h"
#include "commit/state/leadership.h"
#include "commit/state/participants.h"

/* The decision of a cut may omit the voters, which are then the current ones. */
static void apply_decision(struct commit *c, uint64_t now_ms, struct epoch_value value)
{
    if (value.roster.history != 0 && value.roster.voters_count == 0) {
        commit_roster_write(&c->decided.roster, &value.roster);
    }
    commit_learner_apply(c, now_ms, &value);
}

static void on_decided(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct epoch_value *value)
{
    bool is_newer = value->epoch > commit_head(c);

    if (is_newer && commit_history_of_proposer(value) == c->decided.roster.history &&
            commit_compare_terms(value->term, c->lead.term) != 0) {
        commit_leadership_yield(c, value->term.round);
    }
    if (commit_acceptor_is_next(c, value)) {
        apply_decision(c, now_ms, *value);
    } else if (is_newer) {
        commit_catch_up_on_gap(c, now_ms, from, value->epoch);
    }
}

/* Handles a STATE. If it contains epochs that this node lacks, another leader has decided them, so
 * this node gives up any term of its own. */
static void on_member_state(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct epoch_state *state)
{
    if (commit_history_is_overtaken(c, state)) {
        commit_leadership_yield(c, state->promised.round);
    }
    commit_catch_up_adopt(c, now_ms, from, state);
}

/* A BLOCKED from a member lists the stages that it cannot cut. A BLOCKED from the leader lists all
 * waiting stages and the members. While the leader changes, either may reach the wrong node. */
static void on_blocked(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct epoch_blocked *msg)
{
    bool is_leader = commit_leadership_find_leader(c) == c->options.id;

    if (is_leader && msg->members_count == 0) {
        if (commit_blocked_on_report(c, now_ms, from, msg)) {
            commit_phases_cancel_cut(c, now_ms, 0);
        }
    } else if (!is_leader && msg->members_count > 0) {
        commit_waiting_on_report(c, now_ms, msg);
        commit_action_queue_push_members(c, msg);
        if (msg->epoch > commit_head(c)) {
            /* A stage may be waiting because this node has missed its placement. */
            commit_catch_up_on_gap(c, now_ms, from, msg->epoch);
        }
    }
}

static void dispatch(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct epoch_message *msg)
{
    switch (msg->kind) {
    case EPOCH_ELECT:
        commit_acceptor_on_elect(c, now_ms, from, &msg->elect);
        commit_presence_on_asked(c, now_ms);
        break;
    case EPOCH_PREPARE_CUT:
        commit_acceptor_on_prepare(c, now_ms, from, &msg->prepare_cut);
        commit_presence_on_asked(c, now_ms);
        break;
    case EPOCH_ACCEPT:
        commit_acceptor_on_accept(c, now_ms, from, &msg->accept);
        break;
    case EPOCH_DECIDED:
        on_decided(c, now_ms, from, &msg->decided);
        break;
    case EPOCH_CANCEL:
        commit_acceptor_on_cancel(c, &msg->cancel);
        break;
    case EPOCH_PROMISE:
        commit_leader_on_promise(c, now_ms, from, &msg->promise);
        break;
    case EPOCH_WRITTEN:
        commit_blocked_on_any_answer(c, now_ms, from);
        commit_phases_on_written(c, now_ms, from, &msg->written);
        break;
    case EPOCH_ACCEPTED:
        commit_phases_on_accepted(c, now_ms, from, &msg->accepted);
        break;
    case EPOCH_REFUSE:
        commit_leader_on_refuse(c, now_ms, from, &msg->refuse);
        break;
    case EPOCH_STATE:
        on_member_state(c, now_ms, from, &msg->state);
        break;
    case EPOCH_STATE_REQUEST:
        commit_leader_on_state_request(c, now_ms, from, &msg->state_request);
        break;
    case EPOCH_BLOCKED:
        on_blocked(c, now_ms, from, &msg->blocked);
        break;
    case EPOCH_WANT_CUT:
        commit_schedule_on_request(c, now_ms, from, &msg->want_cut);
        break;
    case EPOCH_WANT_OUTCOME:
        commit_leader_on_want_outcome(c, now_ms, from, &msg->want_outcome);
        break;
    case EPOCH_WANT_NAMES:
        commit_leader_on_want_names(c, from, &msg->want_names);
        break;
    case EPOCH_WANT_PARTITIONS:
        commit_partition_plan_add_requests(c, from, &msg->want_partitions);
        break;
    case EPOCH_WANT_NEW_SINKS:
        commit_leader_on_want_new_sinks(c, now_ms, &msg->want_new_sinks);
        break;
    case EPOCH_WANT_VOTER_REMOVAL:
        commit_leader_on_want_voter_removal(c, now_ms, from, &msg->want_voter_removal);
        break;
    case EPOCH_STORING:
        commit_blocked_on_storing(c, now_ms, from);
        break;
    case EPOCH_PROBE:
        commit_messenger_send(c, from, &(struct epoch_message){.kind = EPOCH_PROBE_REPLY});
        break;
    case EPOCH_PROBE_REPLY:
        commit_blocked_on_any_answer(c, now_ms, from);
        commit_probes_on_reply(c, from);
        break;
    case EPOCH_ASIDE:
        commit_idlers_on_aside(c, from, &msg->presence);
        break;
    case EPOCH_RETURN:
        commit_idlers_on_return(c, from, &msg->presence);
        break;
    case EPOCH_WELCOME:
        /* Programs must not start on an outdated state. The request to return is repeated. */
        if (!commit_catch_up_awaits_state(c, now_ms)) {
            commit_presence_on_welcome(c, from, &msg->presence);
        }
        break;
    }
}

bool commit_receive(struct commit *c, uint64_t now_ms, uint64_t from, struct control_memory *memory,
        struct bytes text)
{
    const struct shuffle_member_entry *sender = shuffle_members_find(c->members, from);
    struct epoch_message msg;

    if (!epoch_message_read(memory, text, &msg)) {
        return false;
    }
    if (!c->options.has_disk ||
            (sender != NULL && commit_participants_is_too_old(c, &sender->facts))) {
        return true;
    }
    /* A probe or a reply does not show that its sender acts as the leader. */
    if (msg.kind != EPOCH_PROBE && msg.kind != EPOCH_PROBE_REPLY &&
            from == commit_leadership_find_leader(c)) {
        c->unanswered_since_ms = 0;
    }
    dispatch(c, now_ms, from, &msg);
    commit_tick(c, now_ms);
    return true;
}
