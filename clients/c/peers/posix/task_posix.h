/* The tasks of weft.h, which give the core's tasks (peer_tasks.h) a wake function.
 *
 * That function runs only at the end of a task's call, and in weft_peers_serve. If the background
 * thread or a blocking call makes a task ready, the handle's timer asks for weft_peers_serve. A
 * program whose tasks all run on one thread is therefore woken only on that thread. */
#pragma once

#include "clients/c/peers/posix/handle_posix.h"

struct task {
    struct peer_task core;
    struct weft_peers front;
    weft_wake_function *wake;
    void *context;
    bool has_received;
    uint64_t visit_ms; /* When a blocked call may next serve the task's other handles. */
};

/* These two need no lock. task_open returns NULL if there is no memory. */
struct task *task_open(struct handle *h, weft_wake_function *wake, void *context);
void task_close(struct task *t);

/* Begins or repeats a call with the task's timeout, and stores the reason in the task's error. */
int task_run(struct task *t, struct peer_call *request);

/* Calls the wake function of each ready task. */
void task_wake_all(struct handle *h);

/* The same, but with a quick check first, because it ends every call of a task. */
static inline void task_wake_others(const struct task *t)
{
    struct handle *h = t->front.handle;

    if ((t->core.options & WEFT_TASK_QUIET) != 0) {
        return;
    }
    if (h->announced_changes != peer_handle_changes(&h->core) || !ring_is_empty(&h->tasks.ready)) {
        task_wake_all(h);
    }
}
