#include "node/daemon/store_writer_uv.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "base/xmalloc.h"

void store_writer_init(struct store_writer *self, uv_loop_t *loop, struct store *store)
{
    assert(self->on_stored != NULL);
    self->loop = loop;
    self->store = store;
    self->work.data = self;
    self->first = 0;
    self->count = 0;
    self->closing = false;
}

/* Runs on a thread of the pool. Meanwhile the loop does not touch this job and its
 * result. */
static void on_work(uv_work_t *work)
{
    struct store_writer *self = work->data;
    const struct store_writer_job *job = &self->waiting[self->first];

    switch (job->kind) {
    case STORE_WRITER_DECISION:
        self->code = store_write_decision(self->store, &job->decision, &self->err);
        break;
    case STORE_WRITER_RESERVATION:
        self->code = store_write_reservation(self->store, job->epoch, &self->err);
        break;
    case STORE_WRITER_COMMITS:
        self->code = store_write_commits(self->store, &job->write, &self->err);
        break;
    case STORE_WRITER_VALUES:
        self->code = store_write_values(self->store, job->text, &self->err);
        break;
    }
}

static void on_work_done(uv_work_t *work, int status);

static void start_next_write(struct store_writer *self)
{
    int code = uv_queue_work(self->loop, &self->work, on_work, on_work_done);

    assert(code == 0);
    (void)code;
}

/* Copies the result first, since the next job may run before the owner reads it. */
static void on_work_done(uv_work_t *work, int status)
{
    struct store_writer *self = work->data;
    struct error err = self->err;
    int code = self->code;
    enum store_writer_kind kind = self->waiting[self->first].kind;

    free(self->waiting[self->first].text);
    self->first = (self->first + 1) % STORE_WRITER_JOBS_MAX;
    self->count--;
    if (self->count > 0) {
        start_next_write(self);
    }
    if (self->closing) {
        return;
    }
    assert(status == 0); /* Only store_writer_close cancels a job. */
    (void)status;
    self->on_stored(self->owner, kind, code == 0 ? NULL : err.text);
}

static void queue_write(struct store_writer *self, const struct store_writer_job *job)
{
    assert(self->count < STORE_WRITER_JOBS_MAX);
    self->waiting[(self->first + self->count) % STORE_WRITER_JOBS_MAX] = *job;
    self->count++;
    if (self->count == 1) {
        start_next_write(self);
    }
}

void store_writer_decision(struct store_writer *self, const struct checkpoint_decision *decision)
{
    queue_write(self, &(struct store_writer_job){.decision = *decision});
}

void store_writer_reservation(struct store_writer *self, uint64_t epoch)
{
    queue_write(self, &(struct store_writer_job){.kind = STORE_WRITER_RESERVATION, .epoch = epoch});
}

void store_writer_commits(struct store_writer *self, const struct commit_write *write)
{
    struct store_writer_job job = {
            .kind = STORE_WRITER_COMMITS, .write = *write, .text = xmalloc(write->data.size)};

    job.write.data.data = memcpy(job.text, write->data.data, write->data.size);
    queue_write(self, &job);
}

void store_writer_values(struct store_writer *self, const char *text)
{
    queue_write(self, &(struct store_writer_job){.kind = STORE_WRITER_VALUES,
                              .text = strcpy(xmalloc(strlen(text) + 1), text)});
}

void store_writer_close(struct store_writer *self)
{
    if (!self->closing && self->count > 0) {
        for (size_t i = 1; i < self->count; i++) {
            free(self->waiting[(self->first + i) % STORE_WRITER_JOBS_MAX].text);
        }
        self->count = 1;
        (void)uv_cancel((uv_req_t *)&self->work); /* This fails if the job has already started. */
    }
    self->closing = true;
}
