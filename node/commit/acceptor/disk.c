/* Stores the state, and holds back the answers that depend on it.
 *
 * The whole state is written as one message, with at most one write running. Changes that are
 * made meanwhile go into the next write, and a failed write is retried after a second. Other
 * nodes may assume the following:
 *
 *   message             what is on the sender's disk
 *   PROMISE             the promised term
 *   ACCEPTED            the accepted value
 *   WRITTEN             the log up to the previous epoch, if the sender has a sink in the cut
 *   keeper in gossip    that keeper, unless the sender's disk is failing (keeper.c)
 *
 * No other message promises anything. In particular, a node applies a decided epoch before it
 * has stored it, which is safe because a quorum has stored the accepted value. */
#include "node/commit/internal.h"

enum {
    STORE_RETRY_MS = 1000,
    /* A disk that needs longer than this for a write is considered to be failing. */
    STORE_MAX_MS = 2000,
};

void commit_disk_begin_write(struct commit *c, uint64_t now_ms)
{
    if (c->disk.is_storing || !c->disk.is_dirty || now_ms < c->disk.retry_ms) {
        return;
    }
    if (!commit_message_encode_state(c)) {
        commit_message_emit_action(
                c, (struct commit_action){.type = COMMIT_STORE_FAILED,
                           .text = "the placements of all stages and the names of their "
                                   "sources exceed the limit of 1 MiB"});
        c->disk.is_failing = true;
        c->disk.retry_ms = now_ms + STORE_RETRY_MS;
        return;
    }
    c->disk.is_storing = true;
    c->disk.begun_ms = now_ms;
    c->disk.is_dirty = false;
    c->disk.running_answer = c->disk.next_answer;
    c->disk.next_answer.to = 0;
    commit_message_emit_action(c, (struct commit_action){.type = COMMIT_STORE, .text = c->text});
}

void commit_disk_mark_dirty(struct commit *c, uint64_t now_ms)
{
    c->disk.is_dirty = true;
    commit_disk_begin_write(c, now_ms);
}

/* A waiting answer is replaced, because it belongs to a lower term or an earlier phase. */
void commit_disk_answer_when_stored(
        struct commit *c, uint64_t now_ms, uint64_t to, enum control_step answer)
{
    assert(answer == CONTROL_PROMISE || answer == CONTROL_WRITTEN || answer == CONTROL_ACCEPTED);
    c->disk.next_answer = (struct commit_answer){.to = to, .step = answer};
    commit_disk_mark_dirty(c, now_ms);
}

static void answer_step(struct commit *c, uint64_t to, enum control_step step)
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
        commit_message_send_state(c, to, step, 0, "");
    } else if (step == CONTROL_WRITTEN) {
        commit_local_cut_send_written(c);
    } else if (c->acceptor.accepted.text != NULL) {
        commit_message_send(c, to, &accepted);
    }
}

struct commit_answer commit_disk_end_write(struct commit *c, uint64_t now_ms, const char *error)
{
    const struct commit_answer none = {.to = 0};
    const struct commit_answer answer = c->disk.running_answer;

    assert(c->disk.is_storing);
    c->disk.is_storing = false;
    c->disk.is_failing = error != NULL;
    c->disk.running_answer = none;
    if (error == NULL) {
        /* If another answer is waiting for the next write, this answer is dropped. It would be
         * built from the current state, which is not on disk yet. */
        return c->disk.next_answer.to == 0 ? answer : none;
    }
    commit_message_emit_action(
            c, (struct commit_action){.type = COMMIT_STORE_FAILED, .text = error});
    c->disk.retry_ms = now_ms + STORE_RETRY_MS;
    c->disk.is_dirty = true;
    if (c->disk.next_answer.to == 0) {
        c->disk.next_answer = answer;
    }
    return none;
}

void commit_on_stored(struct commit *c, uint64_t now_ms, const char *error)
{
    struct commit_answer answer = commit_disk_end_write(c, now_ms, error);

    if (answer.to != 0) {
        answer_step(c, answer.to, answer.step);
    }
    commit_tick(c, now_ms);
}

void commit_disk_tick(struct commit *c, uint64_t now_ms)
{
    commit_disk_begin_write(c, now_ms);
    if (c->disk.is_storing && now_ms >= c->disk.begun_ms + STORE_MAX_MS) {
        c->disk.is_failing = true;
    }
}

uint64_t commit_disk_deadline_ms(const struct commit *c)
{
    if (c->disk.is_storing) {
        return c->disk.is_failing ? DEADLINE_NEVER : c->disk.begun_ms + STORE_MAX_MS;
    }
    return c->disk.is_dirty ? c->disk.retry_ms : DEADLINE_NEVER;
}
