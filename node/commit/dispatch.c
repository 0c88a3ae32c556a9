/* Passes each incoming message to the acceptor, the learner or the leader. */
#include "node/commit/commit.h"

#include "node/commit/acceptor/acceptor.h"
#include "node/commit/acceptor/outbox.h"
#include "node/commit/diagnosis/waiting.h"
#include "node/commit/leader/leader_events.h"
#include "node/commit/learner/catch_up.h"
#include "node/commit/learner/learner.h"
#include "node/commit/state/action_queue.h"
#include "node/commit/state/history.h"
#include "node/commit/state/leadership.h"

static void on_decided(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct control_commit *value)
{
    bool is_newer = value->epoch > commit_log_head(&c->log);

    if (is_newer && commit_history_of_proposer(value) == c->roster.history &&
            commit_compare_terms(commit_term_of(value), c->lead.term) != 0) {
        commit_leadership_yield(c, value->round);
    }
    if (commit_acceptor_is_next(c, value)) {
        commit_learner_apply(c, now_ms, value);
    } else if (is_newer) {
        commit_outbox_request_state(c, from);
    }
}

/* Handles a STATE. If it contains epochs that this node lacks, another leader has decided them, so
 * this node gives up any term of its own. */
static void on_member_state(struct commit *c, uint64_t now_ms, const struct control_commit *state)
{
    if (state->history == c->roster.history && state->epoch > commit_log_head(&c->log)) {
        commit_leadership_yield(c, state->round);
    }
    commit_catch_up_adopt(c, now_ms, state);
}

/* A BLOCKED from a member lists the stages that it cannot cut. A BLOCKED from the leader lists all
 * waiting stages. */
static void on_blocked(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct control_commit *msg)
{
    if (commit_leadership_find_leader(c) == c->options.id) {
        commit_leader_events_receive(c, now_ms, from, msg);
    } else {
        commit_waiting_on_report(c, now_ms, msg);
        commit_action_queue_push_members(c, msg);
    }
}

bool commit_receive(struct commit *c, uint64_t now_ms, uint64_t from, struct control_memory *memory,
        struct bytes text)
{
    struct control_commit msg;

    if (!control_read_commit(memory, text, &msg)) {
        return false;
    }
    if (!c->options.has_disk) {
        return true;
    }
    if (from == commit_leadership_find_leader(c)) {
        c->unanswered_since_ms = 0;
    }
    switch (msg.step) {
    case CONTROL_ELECT:
        commit_acceptor_on_elect(c, now_ms, from, &msg);
        break;
    case CONTROL_PREPARE_CUT:
        commit_acceptor_on_prepare(c, now_ms, from, &msg);
        break;
    case CONTROL_ACCEPT:
        commit_acceptor_on_accept(c, now_ms, from, &msg);
        break;
    case CONTROL_DECIDED:
        on_decided(c, now_ms, from, &msg);
        break;
    case CONTROL_CANCEL:
        commit_acceptor_on_cancel(c, &msg);
        break;
    case CONTROL_STATE:
        on_member_state(c, now_ms, &msg);
        break;
    case CONTROL_BLOCKED:
        on_blocked(c, now_ms, from, &msg);
        break;
    case CONTROL_PROMISE:
    case CONTROL_WRITTEN:
    case CONTROL_ACCEPTED:
    case CONTROL_REFUSE:
    case CONTROL_WANT:
        commit_leader_events_receive(c, now_ms, from, &msg);
        break;
    }
    commit_tick(c, now_ms);
    return true;
}
