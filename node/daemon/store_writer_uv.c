#include "node/daemon/store_writer_uv.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/xmalloc.h"

void store_writer_init(struct store_writer *self, uv_loop_t *loop, struct store *store)
{
    assert(self->on_stored != NULL);
    self->loop = loop;
    self->store = store;
    self->work.data = self;
    self->count = 0;
    self->closing = false;
}

/* Runs on a thread of the pool. Meanwhile the loop does not touch this job and its
 * result. */
static void on_work(uv_work_t *work)
{
    struct store_writer *self = work->data;
    const struct node_action *job = &self->waiting[0].action;

    switch (job->type) {
    case NODE_STORE_DECISION:
        self->code = store_write_decision(self->store, &job->decision, &self->err);
        break;
    case NODE_STORE_RESERVATION:
        self->code = store_write_reservation(self->store, job->epoch, &self->err);
        break;
    case NODE_STORE_COMMITS:
        self->code = store_write_commits(self->store, &job->write, &self->err);
        break;
    case NODE_STORE_VALUES:
        self->code = store_write_values(self->store, job->text, &self->err);
        break;
    default:
        assert(false);
    }
}

static void on_work_done(uv_work_t *work, int status);

static void start_next_write(struct store_writer *self)
{
    int code = uv_queue_work(self->loop, &self->work, on_work, on_work_done);

    assert(code == 0);
}

/* Copies the result first, since the next job may run before the owner reads it. */
static void on_work_done(uv_work_t *work, int status)
{
    struct store_writer *self = work->data;
    struct error err = self->err;
    int code = self->code;
    enum node_action_type kind = self->waiting[0].action.type;

    free(self->waiting[0].copy);
    array_remove(self->waiting, &self->count, 0, 1, sizeof(*self->waiting));
    if (self->count > 0) {
        start_next_write(self);
    }
    if (self->closing) {
        return;
    }
    assert(status == 0); /* Only store_writer_close cancels a job. */
    self->on_stored(self->owner, kind, code == 0 ? NULL : err.text);
}

void store_writer_queue(struct store_writer *self, const struct node_action *action)
{
    struct store_writer_job *job = &self->waiting[self->count];

    assert(self->count < STORE_WRITER_JOBS_MAX);
    *job = (struct store_writer_job){.action = *action};
    if (action->type == NODE_STORE_COMMITS) {
        struct bytes data = action->write.data;

        job->copy = xmemdup(data.data, data.size);
        job->action.write.data.data = job->copy;
    } else if (action->type == NODE_STORE_VALUES) {
        job->copy = xmemdup(action->text, strlen(action->text) + 1);
        job->action.text = job->copy;
    }
    self->count++;
    if (self->count == 1) {
        start_next_write(self);
    }
}

void store_writer_close(struct store_writer *self)
{
    if (!self->closing && self->count > 0) {
        for (size_t i = 1; i < self->count; i++) {
            free(self->waiting[i].copy);
        }
        self->count = 1;
        (void)uv_cancel((uv_req_t *)&self->work); /* This fails if the job has already started. */
    }
    self->closing = true;
}
