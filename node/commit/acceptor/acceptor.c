#include "node/commit/acceptor/acceptor.h"

#include "node/commit/acceptor/disk.h"
#include "node/commit/acceptor/local_cut.h"
#include "node/commit/acceptor/outbox.h"
#include "node/commit/state/history.h"
#include "node/commit/state/value.h"

/* Rejects a leader's request. The refusal carries this node's state, from which the leader can tell
 * the cause. */
static void refuse(struct commit *c, uint64_t leader, uint64_t attempt)
{
    commit_outbox_send_state(c, leader, CONTROL_REFUSE, attempt, "");
}

bool commit_acceptor_is_next(const struct commit *c, const struct control_commit *value)
{
    return value->epoch == commit_log_head(&c->log) + 1 &&
           commit_history_of_proposer(value) == c->roster.history;
}

/* The acceptor's rule: it takes part only in the next epoch of its own history, and only in a term
 * that is at least as high as the one that it has promised. */
static bool may_take_part(const struct commit *c, const struct control_commit *msg)
{
    return commit_compare_terms(commit_term_of(msg), c->acceptor.promised) >= 0 &&
           commit_acceptor_is_next(c, msg);
}

/* A node with a history promises only to leaders of that history. Leaders of earlier releases send
 * no history, and learn from the refusal that they can no longer decide. */
void commit_acceptor_on_elect(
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

void commit_acceptor_on_prepare(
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

void commit_acceptor_on_accept(
        struct commit *c, uint64_t now_ms, uint64_t from, const struct control_commit *value)
{
    if (!may_take_part(c, value) || !commit_value_set(c, &c->acceptor.accepted, value)) {
        refuse(c, from, value->attempt);
        return;
    }
    c->acceptor.promised = commit_term_of(value);
    commit_disk_answer_when_stored(c, now_ms, from, CONTROL_ACCEPTED);
}

void commit_acceptor_on_cancel(struct commit *c, const struct control_commit *cancel)
{
    if (c->local_cut.cut_id ==
            commit_cut_id(cancel->proposer, cancel->generation, cancel->attempt)) {
        commit_local_cut_cancel(c, SHUFFLE_OUTCOME_ABORTED);
    }
}

void commit_acceptor_send_answer(struct commit *c, uint64_t to, enum control_step step)
{
    const struct control_commit accepted = {.step = CONTROL_ACCEPTED,
            .round = c->acceptor.accepted.term.round,
            .term_leader = c->acceptor.accepted.term.leader,
            .epoch = c->acceptor.accepted.epoch,
            .disk = commit_self(c)->epochs.disk};

    if (to != c->acceptor.promised.leader) {
        /* This node has promised a higher term to another leader in the meantime. */
        return;
    }
    if (step == CONTROL_PROMISE) {
        commit_outbox_send_state(c, to, step, 0, "");
    } else if (step == CONTROL_WRITTEN) {
        commit_local_cut_send_written(c);
    } else if (c->acceptor.accepted.text != NULL) {
        commit_outbox_send(c, to, &accepted);
    }
}
