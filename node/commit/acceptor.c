/* The Paxos acceptor, and the dispatch of incoming messages. A promise or an acceptance must be on
 * disk before the leader learns of it, so disk.c sends those answers once the write has
 * succeeded. */
#include "node/commit/internal.h"

/* A refusal carries this node's state, from which the leader can tell the cause. */
static void refuse(struct commit *c, uint64_t leader, uint64_t attempt)
{
    commit_send_state(c, leader, CONTROL_REFUSE, attempt, "");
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
static bool is_next(const struct commit *c, const struct control_commit *r)
{
    return commit_compare_terms(commit_term_of(r), c->acceptor.promised) >= 0 &&
           continues_state(c, r);
}

/* A node with a history promises only to leaders of that history. Leaders of earlier releases send
 * no history, and learn from the refusal that they can no longer decide. */
static void on_elect(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct control_commit *r)
{
    if (commit_compare_terms(commit_term_of(r), c->acceptor.promised) < 0 ||
            (c->roster.history != 0 && r->history != c->roster.history)) {
        refuse(c, from, 0);
        return;
    }
    c->acceptor.promised = commit_term_of(r);
    commit_disk_answer_when_stored(c, now_ms, from, CONTROL_PROMISE);
}

static void on_prepare(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct control_commit *r)
{
    uint64_t cut_id = commit_cut_id(r->proposer, r->generation, r->attempt);

    if (!is_next(c, r)) {
        refuse(c, from, r->attempt);
        return;
    }
    if (c->part.cut_id == cut_id) {
        if (commit_is_durable(c)) {
            /* The leader has repeated its request, so the first answer may have been lost. */
            commit_part_send_written(c);
        }
        return;
    }
    c->acceptor.promised = commit_term_of(r);
    commit_part_begin(c, now_ms, from, r);
}

static void on_accept(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct control_commit *r)
{
    if (!is_next(c, r) || !commit_copy_value(c, &c->acceptor.accepted, r)) {
        refuse(c, from, r->attempt);
        return;
    }
    c->acceptor.promised = commit_term_of(r);
    commit_disk_answer_when_stored(c, now_ms, from, CONTROL_ACCEPTED);
}

static void on_decided(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct control_commit *r)
{
    bool is_newer = r->epoch > commit_log_head(&c->log);

    if (is_newer && commit_history_of_proposer(r) == c->roster.history &&
            commit_compare_terms(commit_term_of(r), c->lead.term) != 0) {
        commit_lead_yield(c, r->round);
    }
    if (continues_state(c, r)) {
        commit_apply(c, now_ms, r);
    } else if (is_newer) {
        commit_request_state(c, from);
    }
}

static void on_cancel(struct commit *c, const struct control_commit *r)
{
    if (c->part.cut_id == commit_cut_id(r->proposer, r->generation, r->attempt)) {
        commit_part_cancel(c, SHUFFLE_OUTCOME_ABORTED);
    }
}

/* A state with more epochs shows that another leader is active. */
static void on_member_state(struct commit *c, uint64_t now_ms, const struct control_commit *r)
{
    if (r->history == c->roster.history && r->epoch > commit_log_head(&c->log)) {
        commit_lead_yield(c, r->round);
    }
    commit_catch_up(c, now_ms, r);
}

/* A BLOCKED from a member lists the stages that it cannot cut. One from the leader lists all
 * waiting stages. */
static void on_blocked(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct control_commit *r)
{
    if (commit_leader(c) == c->options.id) {
        commit_lead_receive(c, now_ms, from, r);
    } else {
        commit_waiting_on_report(c, now_ms, r);
        commit_set_members(c, r);
    }
}

bool commit_receive(struct commit *c, uint64_t now_ms, uint64_t from, struct control_memory *memory,
        struct bytes text)
{
    struct control_commit r;

    if (!control_read_commit(memory, text, &r)) {
        return false;
    }
    if (!c->options.has_disk) {
        return true;
    }
    if (from == commit_leader(c)) {
        c->unanswered_ms = 0;
    }
    switch (r.step) {
    case CONTROL_ELECT:
        on_elect(c, now_ms, from, &r);
        break;
    case CONTROL_PREPARE_CUT:
        on_prepare(c, now_ms, from, &r);
        break;
    case CONTROL_ACCEPT:
        on_accept(c, now_ms, from, &r);
        break;
    case CONTROL_DECIDED:
        on_decided(c, now_ms, from, &r);
        break;
    case CONTROL_CANCEL:
        on_cancel(c, &r);
        break;
    case CONTROL_STATE:
        on_member_state(c, now_ms, &r);
        break;
    case CONTROL_BLOCKED:
        on_blocked(c, now_ms, from, &r);
        break;
    case CONTROL_PROMISE:
    case CONTROL_WRITTEN:
    case CONTROL_ACCEPTED:
    case CONTROL_REFUSE:
    case CONTROL_WANT:
        commit_lead_receive(c, now_ms, from, &r);
        break;
    }
    commit_tick(c, now_ms);
    return true;
}
