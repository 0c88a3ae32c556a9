/* The Paxos acceptor, and the dispatch of incoming messages. A promise or an acceptance must be on
 * disk before the leader learns of it, so disk.c sends those answers once the write has
 * succeeded. */
#include "node/commit/internal.h"

/* Rejects a leader's request. The refusal carries this node's state, from which the leader can tell
 * the cause. */
static void refuse(struct commit *c, uint64_t leader, uint64_t attempt)
{
    commit_message_send_state(c, leader, CONTROL_REFUSE, attempt, "");
}

/* Returns whether the value is for the epoch after this node's latest one, in the same history. If
 * it is not, the caller answers with this node's state, so that the node that lags can catch up. */
static bool continues_state(const struct commit *c, const struct control_commit *value)
{
    return value->epoch == commit_log_head(&c->log) + 1 &&
           commit_history_of_proposer(value) == c->roster.history;
}

/* The acceptor's rule: it takes part only in the next epoch of its own history, and only in a term
 * that is at least as high as the one that it has promised. */
static bool may_take_part(const struct commit *c, const struct control_commit *msg)
{
    return commit_compare_terms(commit_term_of(msg), c->acceptor.promised) >= 0 &&
           continues_state(c, msg);
}

/* A node with a history promises only to leaders of that history. Leaders of earlier releases send
 * no history, and learn from the refusal that they can no longer decide. */
static void on_elect(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct control_commit *elect)
{
    if (commit_compare_terms(commit_term_of(elect), c->acceptor.promised) < 0 ||
            (c->roster.history != 0 && elect->history != c->roster.history)) {
        refuse(c, from, 0);
        return;
    }
    c->acceptor.promised = commit_term_of(elect);
    commit_disk_answer_when_stored(c, now_ms, from, CONTROL_PROMISE);
}

static void on_prepare(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct control_commit *prepare)
{
    uint64_t cut_id = commit_cut_id(prepare->proposer, prepare->generation, prepare->attempt);

    if (!may_take_part(c, prepare)) {
        refuse(c, from, prepare->attempt);
        return;
    }
    if (c->local_cut.cut_id == cut_id) {
        if (commit_is_durable(c)) {
            /* The leader has repeated its request, so the first answer may have been lost. */
            commit_local_cut_send_written(c);
        }
        return;
    }
    c->acceptor.promised = commit_term_of(prepare);
    commit_local_cut_begin(c, now_ms, from, prepare);
}

static void on_accept(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct control_commit *value)
{
    if (!may_take_part(c, value) || !commit_message_copy_value(c, &c->acceptor.accepted, value)) {
        refuse(c, from, value->attempt);
        return;
    }
    c->acceptor.promised = commit_term_of(value);
    commit_disk_answer_when_stored(c, now_ms, from, CONTROL_ACCEPTED);
}

static void on_decided(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct control_commit *value)
{
    bool is_newer = value->epoch > commit_log_head(&c->log);

    if (is_newer && commit_history_of_proposer(value) == c->roster.history &&
            commit_compare_terms(commit_term_of(value), c->lead.term) != 0) {
        commit_phases_yield(c, value->round);
    }
    if (continues_state(c, value)) {
        commit_decided_apply(c, now_ms, value);
    } else if (is_newer) {
        commit_message_request_state(c, from);
    }
}

static void on_cancel(struct commit *c, const struct control_commit *cancel)
{
    if (c->local_cut.cut_id ==
            commit_cut_id(cancel->proposer, cancel->generation, cancel->attempt)) {
        commit_local_cut_cancel(c, SHUFFLE_OUTCOME_ABORTED);
    }
}

/* Handles a STATE. If it contains epochs that this node lacks, another leader has decided them, so
 * this node gives up any term of its own. */
static void on_member_state(struct commit *c, uint64_t now_ms, const struct control_commit *state)
{
    if (state->history == c->roster.history && state->epoch > commit_log_head(&c->log)) {
        commit_phases_yield(c, state->round);
    }
    commit_decided_catch_up(c, now_ms, state);
}

/* A BLOCKED from a member lists the stages that it cannot cut. A BLOCKED from the leader lists all
 * waiting stages. */
static void on_blocked(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct control_commit *msg)
{
    if (commit_participants_find_leader(c) == c->options.id) {
        commit_leader_receive(c, now_ms, from, msg);
    } else {
        commit_waiting_on_report(c, now_ms, msg);
        commit_message_emit_members(c, msg);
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
    if (from == commit_participants_find_leader(c)) {
        c->unanswered_since_ms = 0;
    }
    switch (msg.step) {
    case CONTROL_ELECT:
        on_elect(c, now_ms, from, &msg);
        break;
    case CONTROL_PREPARE_CUT:
        on_prepare(c, now_ms, from, &msg);
        break;
    case CONTROL_ACCEPT:
        on_accept(c, now_ms, from, &msg);
        break;
    case CONTROL_DECIDED:
        on_decided(c, now_ms, from, &msg);
        break;
    case CONTROL_CANCEL:
        on_cancel(c, &msg);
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
        commit_leader_receive(c, now_ms, from, &msg);
        break;
    }
    commit_tick(c, now_ms);
    return true;
}
