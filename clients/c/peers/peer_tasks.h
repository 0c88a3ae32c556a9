/* Tasks: the calls of a peer for coroutines and event loops.
 *
 * A task stands for a thread. Where a thread would sleep, the task's call stays registered with the
 * handle, and returns WEFT_PENDING. The program repeats the call after the task has been woken:
 *
 *          ┌──────────────── call ends, or is cancelled ────────────────┐
 *          ▼                                                            │
 *        IDLE ──call──► RUNNING ──must wait──► SLEEPING ──event──► READY ──next_ready──► WOKEN
 *                          ▲                      │                  │                     │
 *                          └──────────────────────┴───── repeat ─────┴─────────────────────┘
 *
 * A call has an effect only while it is RUNNING, so a cancelled call has received nothing, and has
 * sent nothing but the barriers that it has already reported as sent. No pointer to the program's
 * arguments is kept between two repetitions.
 *
 * Waking takes no time in proportion to the number of waiting calls. Sends wait in the lines of
 * their sources (peer_sources.h). Lists, flushes and receives each wait in one more line, in which
 * no call can end before its predecessor. Only the first call of a line follows the handle's
 * changes. Each other call sleeps until its predecessor has ended, or until its own timer expires.
 *
 * The owner calls peer_tasks_review() whenever peer_handle_changes() has increased, and
 * peer_tasks_expire() at peer_tasks_deadline_ms(). It then takes and schedules the ready tasks. */
#pragma once

#include "base/ring.h"
#include "clients/c/peers/peer_calls.h"

#define PEER_TASK_BUSY_TEXT "this task has another call pending; repeat or cancel that call first"

enum peer_task_state {
    PEER_TASK_IDLE,
    PEER_TASK_RUNNING,
    PEER_TASK_SLEEPING,
    PEER_TASK_READY,
    PEER_TASK_WOKEN,
};

struct peer_tasks {
    struct peer_handle *handle;
    /* The waiting calls of each kind. The list of SEND has only the sleeping calls that are first
     * in the line of a source. */
    struct ring lines[PEER_CALL_RECEIVE + 1];
    struct ring ready;
    struct peer_task **heap; /* The tasks whose timers are running, from index 1. */
    size_t heap_count;
    size_t heap_capacity;
    size_t pending_calls;
    /* The handle's counters at the latest review. */
    uint64_t sink_changes;
    uint64_t sink_alerts;
    uint64_t source_changes;
};

struct peer_task {
    struct peer_tasks *all;
    uintptr_t id;
    struct peer_thread caller;
    unsigned options; /* The owner sets these WEFT_TASK_* flags. */
    enum peer_task_state state;
    /* The pending or latest call. Its sends and their reasons are the task's own copies. */
    struct peer_call call;
    size_t sends_capacity;
    uint8_t barrier[SHUFFLE_BARRIER_BYTES];
    struct ring line_link;
    struct ring ready_link;
    size_t heap_position; /* 0 while the timer is stopped. */
    uint64_t due_ms;
};

void peer_tasks_init(struct peer_tasks *all, struct peer_handle *handle);

/* Forgets all pending calls. Afterwards, the tasks can only be closed. */
void peer_tasks_close(struct peer_tasks *all);

void peer_tasks_review(struct peer_tasks *all);
void peer_tasks_expire(struct peer_tasks *all, uint64_t now_ms);

/* Returns when the next timer expires, 0 if a task is ready, and otherwise UINT64_MAX. */
static inline uint64_t peer_tasks_deadline_ms(const struct peer_tasks *all)
{
    if (!ring_is_empty(&all->ready)) {
        return 0;
    }
    return all->heap_count == 0 ? UINT64_MAX : all->heap[1]->due_ms;
}

/* Returns the task that has been ready for longest, or NULL. */
struct peer_task *peer_tasks_next_ready(struct peer_tasks *all);

/* Tasks with the same `id` count as one thread for the rules against deadlock. Like a thread, the
 * task is told of the losses that no flush had reported when it began to send. */
void peer_task_init(struct peer_task *t, struct peer_tasks *all, uintptr_t id);

/* Gives the task another id for its future calls. */
void peer_task_rename(struct peer_task *t, uintptr_t id);

/* Frees the task's memory, and does not touch its handle. Cancel a pending call first, unless the
 * handle is no longer used. */
void peer_task_close(struct peer_task *t);

static inline bool peer_task_is_pending(const struct peer_task *t)
{
    return t->state != PEER_TASK_IDLE;
}

/* Works like peer_handle_reserve(). Returns NULL if the record needs peer_task_run(). */
static inline uint8_t *peer_task_reserve(struct peer_task *t, uint64_t node, struct bytes record)
{
    if (peer_task_is_pending(t) || (t->options & WEFT_TASK_DEFER) != 0) {
        return NULL;
    }
    return peer_handle_reserve(
            t->all->handle, &t->caller, node, record, (t->options & WEFT_TASK_OVERTAKE) != 0);
}

/* Begins the call that `request` describes, or repeats the pending call, which must have the same
 * description. The request needs no thread and no outcome. Before a new RECEIVE, call
 * peer_handle_begin_receive().
 *
 * Returns WEFT_PENDING or the call's result, and stores the results of the sends in the request,
 * with pointers to their reasons. Unless the result is WEFT_OK, `err` has the call's reason. A
 * send that WEFT_TASK_DEFER has deferred leaves the task WOKEN. */
int peer_task_run(struct peer_task *t, const struct peer_call *request, struct error *err);

/* Wakes a sleeping task at this time at the latest. */
void peer_task_wake_by(struct peer_task *t, uint64_t due_ms);

/* Ends the pending call, if there is one. */
void peer_task_cancel(struct peer_task *t);
