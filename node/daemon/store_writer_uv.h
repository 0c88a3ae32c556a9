/* Asynchronous disk writer: stores checkpoint decisions, epoch reservations, the state of commits
 * and persistent KV entries without blocking the event loop.
 *
 * Jobs run on a thread of libuv's pool, one at a time and in order, and each result is reported on
 * the loop. At most STORE_WRITER_JOBS_MAX jobs may be queued, which is asserted: a node decides one
 * checkpoint at a time, and has at most one write of each other kind in progress.
 *
 *   store ─► waiting ──► on the pool ──► on_stored
 *                 close: waiting jobs are dropped, the running one ends; neither is
 *                 reported
 *
 * A decision whose result was not reported has not been announced. */
#pragma once

#include <uv.h>

#include "base/error.h"
#include "node/daemon/store_posix.h"

enum {
    STORE_WRITER_JOBS_MAX = 8, /* This includes the running job. */
};

enum store_writer_kind {
    STORE_WRITER_DECISION,
    STORE_WRITER_RESERVATION, /* Stores `epoch` as the reservation. */
    STORE_WRITER_COMMITS, /* Performs `write` on the file STORE_COMMITS. */
    STORE_WRITER_VALUES, /* Stores `text` in the file STORE_VALUES. */
};

struct store_writer_job {
    enum store_writer_kind kind;
    uint64_t epoch;
    struct checkpoint_decision decision;
    struct commit_write write;
    char *text; /* The job owns this memory, which also holds the data of `write`. */
};

struct store_writer {
    uv_loop_t *loop;
    uv_work_t work;
    struct store *store;
    struct store_writer_job waiting[STORE_WRITER_JOBS_MAX]; /* A ring buffer. */
    size_t first; /* The index of the running job, if there is one. */
    size_t count;
    int code; /* The result of the running job. */
    struct error err;
    bool closing;

    void *owner;
    /* Called when the oldest job has finished. `why` is NULL on success, and the error message
     * otherwise. If a decision failed, `in_doubt` in the store tells whether it may be on disk
     * anyway. */
    void (*on_stored)(void *owner, enum store_writer_kind kind, const char *why);
};

/* The caller must set `owner` and `on_stored` first. The store is borrowed until the loop has
 * ended, and the caller must not write decisions to it in the meantime. */
void store_writer_init(struct store_writer *self, uv_loop_t *loop, struct store *store);

void store_writer_decision(struct store_writer *self, const struct checkpoint_decision *decision);
void store_writer_reservation(struct store_writer *self, uint64_t epoch);
void store_writer_commits(struct store_writer *self, const struct commit_write *write);
void store_writer_values(struct store_writer *self, const char *text);

/* Drops the waiting jobs. The loop ends once the running job has finished. It may be called
 * twice. A job that is queued afterwards still runs. Its result is not reported, but is in `code`
 * and `err` once `count` is 0. */
void store_writer_close(struct store_writer *self);
