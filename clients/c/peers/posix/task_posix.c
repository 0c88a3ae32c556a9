#include "clients/c/peers/posix/task_posix.h"

#include <stdlib.h>

struct task *task_open(struct handle *h, weft_wake_function *wake, void *context)
{
    struct task *t = malloc(sizeof(*t));

    if (t == NULL) {
        return NULL;
    }
    h->users++;
    peer_task_init(&t->core, &h->tasks, (uintptr_t)(context == NULL ? t : context));
    t->front = (struct weft_peers){.handle = h, .task = t, .timeout_ms = -1};
    t->wake = wake;
    t->context = context;
    t->visit_ms = 0;
    t->has_received = false;
    if (handle_lock(h)) {
        peer_handle_note_sender(&h->core, &t->core.caller);
        (void)handle_unlock(h, WEFT_OK);
    }
    return t;
}

static void end_task(struct task *t)
{
    struct handle *h = t->front.handle;

    peer_task_cancel(&t->core);
    if (h->sibling.owner == t->core.id && (t->has_received || !h->sibling.is_read)) {
        h->sibling.has_owner_ended = true;
        peer_handle_end_receiver(&h->core, t->core.id);
    }
    task_wake_others(t);
}

void task_close(struct task *t)
{
    struct handle *h = t->front.handle;

    if (handle_lock(h)) {
        if (!h->is_closed) {
            end_task(t);
        }
        (void)handle_unlock(h, WEFT_OK);
    }
    peer_task_close(&t->core);
    free(t);
    handle_release(h);
}

int task_run(struct task *t, struct peer_call *request)
{
    struct handle *h = t->front.handle;
    int rc;

    request->timeout_ms = t->front.timeout_ms;
    siblings_note_call(&h->sibling, t->core.id, CLOCK_MONOTONIC, false);
    rc = handle_run_task(h, &t->core, request, &t->front.error);
    if (rc == WEFT_PENDING && t->core.state == PEER_TASK_SLEEPING) {
        peer_task_wake_by(&t->core, handle_visit_siblings(h, &t->core.call, &t->visit_ms));
    }
    /* A task always counts as sending, because it may flush for tasks that have ended. */
    peer_handle_note_sender(&h->core, &t->core.caller);
    return rc;
}

void task_wake_all(struct handle *h)
{
    struct peer_task *ready;

    peer_tasks_review(&h->tasks);
    while ((ready = peer_tasks_next_ready(&h->tasks)) != NULL) {
        const struct task *t = RING_ITEM(ready, task, core);

        t->wake(t->context);
    }
}
