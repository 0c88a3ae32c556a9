#include "node/commit/acceptor/disk.h"

#include <assert.h>

#include "base/deadline.h"
#include "node/commit/acceptor/disk_speed.h"
#include "node/commit/acceptor/messenger.h"
#include "node/commit/state/action_queue.h"

enum {
    STORE_RETRY_MS = 1000,
};

void commit_disk_begin_write(struct commit *c, uint64_t now_ms)
{
    if (c->disk.is_storing || !c->disk.is_dirty || now_ms < c->disk.retry_ms) {
        return;
    }
    if (!commit_messenger_encode_state(c)) {
        commit_action_queue_push(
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
    commit_disk_speed_on_write_begun(c, now_ms);
    commit_action_queue_push(c, (struct commit_action){.type = COMMIT_STORE, .text = c->text});
}

void commit_disk_mark_dirty(struct commit *c, uint64_t now_ms)
{
    c->disk.is_dirty = true;
    commit_disk_begin_write(c, now_ms);
}

void commit_disk_answer_when_stored(struct commit *c, uint64_t to, enum epoch_kind answer)
{
    struct commit_answer *slot = c->disk.is_dirty ? &c->disk.next_answer : &c->disk.running_answer;

    assert(!commit_is_durable(c));
    assert(answer == EPOCH_PROMISE || answer == EPOCH_WRITTEN || answer == EPOCH_ACCEPTED);
    *slot = (struct commit_answer){.to = to, .kind = answer};
}

struct commit_answer commit_disk_waiting_answer(const struct commit *c)
{
    return c->disk.next_answer.to != 0 ? c->disk.next_answer : c->disk.running_answer;
}

struct commit_answer commit_disk_end_write(struct commit *c, uint64_t now_ms, const char *error)
{
    const struct commit_answer none = {.to = 0};
    const struct commit_answer answer = c->disk.running_answer;

    assert(c->disk.is_storing);
    c->disk.is_storing = false;
    c->disk.is_failing = error != NULL;
    c->disk.running_answer = none;
    commit_disk_speed_on_write_ended(c, now_ms);
    if (error == NULL) {
        /* If another answer is waiting for the next write, this answer is dropped. It would be
         * built from the current state, which is not on disk yet. */
        return c->disk.next_answer.to == 0 ? answer : none;
    }
    commit_action_queue_push(c, (struct commit_action){.type = COMMIT_STORE_FAILED, .text = error});
    c->disk.retry_ms = now_ms + STORE_RETRY_MS;
    c->disk.is_dirty = true;
    if (c->disk.next_answer.to == 0) {
        c->disk.next_answer = answer;
    }
    return none;
}

void commit_disk_tick(struct commit *c, uint64_t now_ms)
{
    commit_disk_begin_write(c, now_ms);
    if (c->disk.is_storing && now_ms >= c->disk.begun_ms + COMMIT_DISK_OVERDUE_MS) {
        c->disk.is_failing = true;
    }
}

uint64_t commit_disk_deadline_ms(const struct commit *c)
{
    if (c->disk.is_storing) {
        return c->disk.is_failing ? DEADLINE_NEVER : c->disk.begun_ms + COMMIT_DISK_OVERDUE_MS;
    }
    return c->disk.is_dirty ? c->disk.retry_ms : DEADLINE_NEVER;
}
