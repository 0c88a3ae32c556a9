/* The program's side of batches: reads the files that the thread of batch_sink_posix.h has
 * written. */
#include "clients/c/batches/batches_posix.h"

#include <errno.h>
#include <inttypes.h>
#include <poll.h>
#include <stdio.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/files/descriptor_posix.h"
#include "base/macros.h"
#include "clients/c/batches/batch_access_posix.h"
#include "clients/c/batches/batch_sink_posix.h"
#include "clients/c/stream_posix.h"

/* The reason why the program's stored number is needed. */
enum question {
    QUESTION_NONE,
    QUESTION_LOCKED, /* The thread has locked the directory, and waits for the number. */
    QUESTION_GAP, /* Another worker may have processed batches during a gap of the lease. */
};

struct weft_batches {
    struct batch_sink *sink; /* NULL if the thread could not be started */
    int open_error; /* The errno of that failure. */
    struct batch_files files;
    pid_t process; /* the process that opened the batches */
    int timeout_ms;
    weft_after_function *read_after; /* NULL if the program stores no number, or `asks_after` */
    void *context; /* The argument of `read_after`. */
    bool asks_after; /* The program answers questions with weft_batches_set_after. */
    bool stores_number;
    enum question question; /* The question of the latest call of weft_batches_next. */
    uint64_t asked_gaps; /* The gaps of the lease that the answer will cover. */
    uint64_t gaps; /* The gaps of the lease that the program has caught up with. */
    uint64_t current_number; /* The number of the latest batch returned, or at first `after`. */
    uint64_t previous_number; /* The value of `current_number` before that batch. */
    uint64_t kept_number; /* The latest batch returned, or 0 once it has been finished. */
    uint64_t lost; /* the number of lost sources */
    bool has_partition;
    bool is_over; /* The program has seen the end of the input. */
    bool has_failed; /* The program has seen the failure of the sink. */
    bool is_stopped;
    char file[PATH_MAX + COMMIT_NAME_BYTES]; /* The result of weft_batches_file. */
    struct error event; /* The text of the latest event. */
    struct error error; /* The reason why the latest call failed. */
};

static int fail_batches(int kind)
{
    errno = kind;
    return WEFT_ERROR;
}

/* --- life cycle --- */

static int check_options(const struct status_subject *subject, bool has_partition,
        struct weft_batches_options *o, struct error *err)
{
    const struct commit_partition *partition = &subject->partition;
    const char *stage = subject->stage;
    struct shuffle_job_names names;

    if (subject->batches == NULL || stage == NULL || !shuffle_wire_is_stage(bytes_text(stage))) {
        return error_set(err, ERR_INVALID,
                "batches need a directory and a stage name of 1 to 64 letters, digits, dots, "
                "dashes or underscores");
    }
    if (has_partition &&
            (partition->index >= partition->count || partition->count > SHUFFLE_PARTITIONS_MAX)) {
        return error_set(err, ERR_INVALID,
                "there is no partition %" PRIu32 "/%" PRIu32
                "; a stage has 1 to %d partitions, which are counted from 0",
                partition->index, partition->count, SHUFFLE_PARTITIONS_MAX);
    }
    if (o->interval_ms > SHUFFLE_COMMIT_MAX_MS) {
        return error_set(err, ERR_INVALID,
                "the commit interval is %" PRIu32 " ms, but must be at most one hour",
                o->interval_ms);
    }
    if (o->names != NULL) {
        if (shuffle_job_names_parse(&names, bytes_text(o->names), false, err) != 0) {
            return ERR_INVALID;
        }
        o->sources = (uint32_t)names.count;
    }
    return 0;
}

/* `subject` has the partition. If `o.asks_after`, the thread waits for the program's number. */
static struct weft_batches *open_batches(
        const struct status_subject *subject, bool has_partition, struct weft_batches_options o)
{
    struct weft_batches *b = calloc(1, sizeof(*b));

    if (b == NULL) {
        return NULL;
    }
    b->process = getpid();
    b->timeout_ms = -1;
    b->has_partition = has_partition;
    o.after = has_partition || o.asks_after ? 0 : o.after;
    b->current_number = o.after;
    b->stores_number = b->current_number != 0;
    b->files = BATCH_FILES_CLOSED;
    if (check_options(subject, has_partition, &o, &b->error) != 0) {
        errno = b->open_error = EINVAL;
        return b;
    }
    b->sink = batch_sink_open(subject, &o);
    if (b->sink == NULL) {
        (void)error_set(
                &b->error, 0, "cannot start the sink: out of memory, file descriptors or threads");
        errno = b->open_error = ENOMEM;
    }
    return b;
}

static struct weft_batches *open_for_program(const char *path, const char *stage,
        const char *directory, bool has_partition, struct weft_batches_options o)
{
    struct status_subject subject = {.socket = path,
            .stage = stage,
            .kind = "batches",
            .batches = directory,
            .partition = {o.partition, o.partitions}};

    return open_batches(&subject, has_partition, o);
}

static struct weft_batches *set_after_function(
        struct weft_batches *b, weft_after_function *read_after, void *context)
{
    if (b != NULL && b->has_partition) {
        b->read_after = read_after;
        b->context = context;
        b->stores_number = read_after != NULL;
    }
    return b;
}

struct weft_batches *weft_batches_open_with(const char *path, const char *stage,
        const char *directory, const struct weft_batches_options *o)
{
    struct weft_batches *b =
            open_for_program(path, stage, directory, o->partition != 0 || o->partitions != 0, *o);

    if (b != NULL && o->asks_after) {
        b->asks_after = true;
        b->stores_number = true;
    }
    return b;
}

struct weft_batches *weft_batches_open(const char *path, const char *stage, uint32_t sources,
        const char *directory, uint64_t after)
{
    return weft_batches_open_every(path, stage, sources, directory, after, 0);
}

struct weft_batches *weft_batches_open_every(const char *path, const char *stage, uint32_t sources,
        const char *directory, uint64_t after, uint32_t interval_ms)
{
    const struct weft_batches_options o = {
            .sources = sources, .after = after, .interval_ms = interval_ms};

    return weft_batches_open_with(path, stage, directory, &o);
}

struct weft_batches *weft_batches_open_partition(const char *path, const char *stage,
        uint32_t sources, const char *directory, uint32_t partition, uint32_t partitions,
        weft_after_function *read_after, void *context)
{
    return weft_batches_open_partition_every(
            path, stage, sources, directory, partition, partitions, read_after, context, 0);
}

struct weft_batches *weft_batches_open_partition_every(const char *path, const char *stage,
        uint32_t sources, const char *directory, uint32_t partition, uint32_t partitions,
        weft_after_function *read_after, void *context, uint32_t interval_ms)
{
    const struct weft_batches_options o = {.sources = sources,
            .partition = partition,
            .partitions = partitions,
            .interval_ms = interval_ms,
            .asks_after = true};

    return set_after_function(
            open_for_program(path, stage, directory, true, o), read_after, context);
}

struct weft_batches *weft_batches_open_job(const char *path, const char *stage, const char *sources,
        const char *directory, const struct weft_job_options *options)
{
    const struct weft_job_options job = options != NULL ? *options : (struct weft_job_options){0};
    bool has_partition = job.partition != 0 || job.partitions != 0;
    const struct weft_batches_options o = {.names = sources != NULL ? sources : "",
            .partition = job.partition,
            .partitions = job.partitions,
            .interval_ms = job.interval_ms,
            .after = job.after,
            .asks_after = has_partition};

    return set_after_function(open_for_program(path, stage, directory, has_partition, o),
            job.read_after, job.context);
}

/* True if the thread and the mutexes of the sink belong to this process. */
static bool has_own_sink(const struct weft_batches *b)
{
    return b != NULL && b->sink != NULL && b->process == getpid();
}

void weft_batches_stop(struct weft_batches *b)
{
    if (has_own_sink(b)) {
        b->is_stopped = true;
        batch_files_close(&b->files);
        batch_sink_stop(b->sink);
    }
}

/* A forked child frees no buffers, because another thread may have been changing them. */
void weft_batches_close(struct weft_batches *b)
{
    if (b == NULL) {
        return;
    }
    weft_batches_stop(b);
    descriptor_close(&b->files.fd);
    descriptor_close(&b->files.file.fd);
    if (b->sink != NULL) {
        batch_sink_close(b->sink, !has_own_sink(b));
    }
    free(b);
}

const char *weft_batches_error(const struct weft_batches *b)
{
    return b == NULL ? CLIENT_NO_MEMORY : b->error.text;
}

void weft_batches_set_timeout(struct weft_batches *b, int timeout_ms)
{
    if (b != NULL) {
        b->timeout_ms = timeout_ms;
    }
}

void weft_batches_set_max_bytes(struct weft_batches *b, uint64_t max_bytes)
{
    if (b != NULL && b->sink != NULL) {
        atomic_store(&b->sink->max_bytes, max_bytes);
    }
}

uint64_t weft_batches_lost(const struct weft_batches *b)
{
    return b == NULL ? 0 : b->lost;
}

uint64_t weft_batches_received(const struct weft_batches *b)
{
    return b == NULL || b->sink == NULL ? 0 : atomic_load(&b->sink->stored.received);
}

int weft_batches_has_ended(const struct weft_batches *b)
{
    return b != NULL && (b->is_over || b->has_failed);
}

int weft_batches_next_event(struct weft_batches *b, struct weft_event *event)
{
    int type = has_own_sink(b) ? batch_access_take_event(b->sink, &b->event) : 0;

    if (type == 0) {
        return WEFT_END;
    }
    *event = (struct weft_event){.type = (enum weft_event_type)type, .text = b->event.text};
    return WEFT_OK;
}

/* Reports the error only if this program is the current or the most recent user of the
 * directory. */
void weft_batches_report_failure(struct weft_batches *b, const char *message)
{
    if (has_own_sink(b) && b->sink->holds_lock) {
        status_report_crash(&b->sink->reporter, message);
    }
}

struct weft_batches *batches_open_for_pipe(const struct status_subject *subject, uint32_t sources,
        struct job_list list, uint32_t interval_ms)
{
    bool has_partition = subject->partition.count != 0;
    const struct weft_batches_options o = {.sources = sources,
            .names = list.names,
            .interval_ms = interval_ms,
            .asks_after = has_partition};

    return open_batches(subject, has_partition, o);
}

struct status_reporter *batches_reporter(const struct weft_batches *b)
{
    return b == NULL || b->sink == NULL ? NULL : &b->sink->reporter;
}

bool batches_need_operator(const struct weft_batches *b)
{
    return b->sink != NULL && atomic_load(&b->sink->needs_operator);
}

bool batches_are_over(const struct weft_batches *b)
{
    return b != NULL && b->is_over;
}

/* Returns WEFT_OK if the program may use the batches. */
static int check_usable(struct weft_batches *b)
{
    if (b == NULL || b->sink == NULL) {
        return fail_batches(b == NULL ? ENOMEM : b->open_error);
    }
    if (!has_own_sink(b)) {
        (void)error_set(&b->error, 0,
                "this batch reader belongs to the process that opened it; open another one after "
                "the fork");
        return fail_batches(EINVAL);
    }
    if (b->is_stopped) {
        (void)error_set(&b->error, 0, "these batches are closed");
        return fail_batches(EINVAL);
    }
    return WEFT_OK;
}

/* --- the next batch --- */

struct weft_poll weft_batches_poll(const struct weft_batches *b)
{
    return (struct weft_poll){
            .fd = b == NULL || b->sink == NULL ? -1 : b->sink->progress_fd, .events = POLLIN};
}

/* Asks the program for the last batch that any worker has processed. Returns WEFT_ERROR if the
 * program's function has failed. */
static int ask_program(struct weft_batches *b, uint64_t *after)
{
    *after = 0;
    if (b->read_after != NULL && b->read_after(b->context, after) != 0) {
        (void)error_set(&b->error, 0,
                "the program could not read the number of the last batch that it has processed");
        return fail_batches(EIO);
    }
    return WEFT_OK;
}

/* Removes the batches that another worker has processed during a gap of the lease. */
static int skip_processed(struct weft_batches *b)
{
    batch_sink_note_taken(b->sink, b->current_number);
    if (batch_files_open(&b->files, b->sink->path, b->sink->stage, &b->error) != 0 ||
            batch_files_list(&b->files, b->current_number, &b->error) != 0 ||
            batch_files_remove(&b->files, b->current_number, &b->error) != 0) {
        return fail_batches(EIO);
    }
    return WEFT_OK;
}

int weft_batches_set_after(struct weft_batches *b, uint64_t after)
{
    enum question question;

    if (check_usable(b) != WEFT_OK) {
        return WEFT_ERROR;
    }
    question = b->question;
    if (question == QUESTION_NONE) {
        (void)error_set(&b->error, 0, "weft_batches_next has not asked for the program's number");
        return fail_batches(EINVAL);
    }
    b->question = QUESTION_NONE;
    b->current_number = MAX(after, b->current_number);
    batch_files_close(&b->files);
    if (question == QUESTION_LOCKED) {
        batch_access_resume(b->sink, b->current_number, b->stores_number);
    } else if (skip_processed(b) != WEFT_OK) {
        return WEFT_ERROR;
    }
    b->gaps = b->asked_gaps;
    return WEFT_OK;
}

/* Catches up with the program's number, or returns WEFT_PENDING if the program must do that. */
static int read_number(struct weft_batches *b, enum question question)
{
    uint64_t after;

    b->question = question;
    b->asked_gaps = b->sink->lease.gaps;
    if (b->asks_after) {
        return WEFT_PENDING;
    }
    return ask_program(b, &after) == WEFT_OK ? weft_batches_set_after(b, after) : WEFT_ERROR;
}

/* Lets the thread continue, now that no other program can process a batch. */
static int resume_sink(struct weft_batches *b)
{
    int rc = read_number(b, QUESTION_LOCKED);

    return rc == WEFT_OK ? error_set(&b->error, WEFT_AGAIN, "waiting for the first batch") : rc;
}

/* Reports why there is no further batch. Returns WEFT_AGAIN if there may be one later. */
static int report_no_batch(struct weft_batches *b, const struct batch_progress *progress)
{
    switch (progress->state) {
    case BATCH_SINK_RUNNING:
        b->error = progress->reason;
        return progress->is_accepted && lease_needs_probe(&b->sink->lease)
                       ? error_set(&b->error, WEFT_AGAIN,
                                 "waiting for the cluster to confirm that no other worker holds "
                                 "the partition; %.400s",
                                 progress->reason.text)
                       : WEFT_AGAIN;
    case BATCH_SINK_LOCKED:
        return resume_sink(b);
    case BATCH_SINK_FAILED:
        status_reporter_stop(&b->sink->reporter, false);
        b->has_failed = true;
        b->error = progress->reason;
        return fail_batches(EIO);
    case BATCH_SINK_ENDED:
        break;
    }
    if (!b->sink->is_pipe) {
        taken_mark_remove(&b->sink->taken_mark, b->sink->dir.fd);
        /* The last batch is processed, so the next program with this directory begins a new run,
         * which must not find that batch after a power failure. */
        if (batch_files_sync(&b->files, &b->error) != 0 ||
                committer_end_run(&b->sink->committer, &b->error) != 0) {
            return fail_batches(EIO);
        }
        /* The program may exit without closing the batches, so the last report is sent now. */
        status_reporter_stop(&b->sink->reporter, true);
    }
    b->is_over = true;
    b->error = progress->loss;
    if (progress->lost > 1) {
        (void)error_set(&b->error, 0, "%.470s; and %" PRIu64 " more", progress->loss.text,
                progress->lost - 1);
    }
    return progress->lost > 0 ? fail_batches(EIO) : WEFT_END;
}

int batches_check_partition(struct weft_batches *b)
{
    struct batch_progress progress;
    bool is_accepted;

    if (check_usable(b) != WEFT_OK) {
        return WEFT_ERROR;
    }
    batch_access_read_progress(b->sink, &progress);
    is_accepted = !b->has_partition || progress.is_accepted || progress.state == BATCH_SINK_ENDED;
    /* A directory with a lost commit is accepted by a probe, and not by a grant. */
    b->sink->lease.is_wanted = !is_accepted;
    return is_accepted ? WEFT_OK : report_no_batch(b, &progress);
}

/* Opens the next file up to epoch `ready`, if there is one. */
static int open_next(struct weft_batches *b, uint64_t ready, uint64_t *number)
{
    int rc = 0;

    if (b->files.fd < 0) {
        rc = batch_files_open(&b->files, b->sink->path, b->sink->stage, &b->error);
    }
    *number = ready;
    rc = rc == 0 ? batch_files_next(&b->files, number, &b->error) : rc;
    if (rc == 1 && *number <= b->current_number) {
        rc = error_set(&b->error, ERR_INVALID,
                "batch %" PRIu64 " appeared in %.300s after batch %" PRIu64
                "; is another program writing there?",
                *number, b->sink->path, b->current_number);
    }
    if (rc < 0) {
        /* The file must neither be skipped nor be removed, and the user may move it away. */
        (void)batch_files_sync(&b->files, NULL);
        batch_files_close(&b->files);
        return fail_batches(EIO);
    }
    return rc == 1 ? WEFT_OK : WEFT_AGAIN;
}

/* Opens the next file of a partition under its lease. A complete job claims no partition. */
static int open_leased(
        struct weft_batches *b, const struct batch_progress *progress, uint64_t *number)
{
    int rc;

    if (progress->ready > b->current_number && b->gaps != b->sink->lease.gaps &&
            (rc = read_number(b, QUESTION_GAP)) != WEFT_OK) {
        return rc;
    }
    if (progress->ready <= b->current_number) {
        b->sink->lease.is_wanted = false;
        return WEFT_AGAIN;
    }
    if (progress->state != BATCH_SINK_ENDED && !batch_access_admit(b->sink, b->gaps)) {
        return WEFT_AGAIN;
    }
    rc = open_next(b, progress->ready, number);
    if (rc != WEFT_OK) {
        b->sink->lease.is_busy = false;
    }
    return rc;
}

/* Waits for a batch, and sets `ready` to the number of the last available one. */
static int wait_for_next(
        struct weft_batches *b, uint64_t deadline_ms, uint64_t *number, uint64_t *ready)
{
    struct pollfd progress_fd = {b->sink->progress_fd, POLLIN, 0};
    struct batch_progress progress;

    for (;;) {
        int rc = WEFT_AGAIN;

        batch_access_read_progress(b->sink, &progress);
        b->lost = progress.lost;
        *ready = progress.ready;
        if (b->has_partition) {
            rc = open_leased(b, &progress, number);
        } else if (progress.ready > b->current_number) {
            rc = open_next(b, progress.ready, number);
        }
        if (rc == WEFT_AGAIN) {
            rc = report_no_batch(b, &progress);
        }
        if (rc != WEFT_AGAIN || client_remaining_ms(deadline_ms) == 0) {
            return rc;
        }
        (void)poll(&progress_fd, 1, client_remaining_ms(deadline_ms));
    }
}

static int await_next(struct weft_batches *b, uint64_t deadline_ms)
{
    struct batch_sink *s = b->sink;
    struct pollfd progress_fd = {s->progress_fd, POLLIN, 0};
    struct batch_progress progress;

    s->released = b->kept_number;
    for (;;) {
        batch_access_read_progress(s, &progress);
        b->lost = progress.lost;
        if (progress.state != BATCH_SINK_RUNNING || progress.ready > b->kept_number ||
                s->removal_wanted >= b->kept_number) {
            s->lease.is_busy = true;
            status_release_batches(&s->reporter, 0);
            return WEFT_OK;
        }
        s->lease.is_busy = false;
        status_release_batches(&s->reporter, b->kept_number);
        if (client_remaining_ms(deadline_ms) == 0) {
            b->error = progress.reason;
            return WEFT_AGAIN;
        }
        (void)poll(&progress_fd, 1, client_remaining_ms(deadline_ms));
    }
}

int weft_batches_await_next(struct weft_batches *b)
{
    int rc = check_usable(b);

    return rc != WEFT_OK || b->kept_number == 0 ? rc
                                                : await_next(b, stream_deadline_ms(b->timeout_ms));
}

/* A program that stores batch numbers must have stored that of the batch that is to be removed. */
static int confirm_previous(struct weft_batches *b, uint64_t deadline_ms)
{
    uint64_t after;

    if (b->read_after == NULL || b->kept_number == 0) {
        return WEFT_OK;
    }
    if (await_next(b, deadline_ms) != WEFT_OK) {
        return WEFT_AGAIN;
    }
    if (ask_program(b, &after) != WEFT_OK) {
        return WEFT_ERROR;
    }
    if (after < b->kept_number) {
        (void)error_set(&b->error, 0,
                "batch %" PRIu64 " is kept, because the program's stored number is %" PRIu64
                "; store the number of every batch before you request the next, or process this "
                "batch again with weft_batches_repeat",
                b->kept_number, after);
        return fail_batches(EINVAL);
    }
    return WEFT_OK;
}

static void note_removal(struct weft_batches *b)
{
    if (b->kept_number != 0 && !b->sink->is_pipe) {
        status_finish_batch(&b->sink->reporter);
    }
    b->kept_number = 0;
}

/* The thread syncs the directory for each new batch, so a program that keeps up and stores its
 * number needs no sync of its own. If a power failure undoes the removal, that number shows that
 * the batch was processed, as after a crash just before this call. */
static int remove_current(struct weft_batches *b)
{
    bool has_backlog = b->files.names_count > 1;

    if (batch_files_unlink(&b->files, b->current_number, &b->error) != 0) {
        return fail_batches(EIO);
    }
    if ((has_backlog || !b->stores_number) && batch_files_sync(&b->files, &b->error) != 0) {
        return fail_batches(EIO);
    }
    return WEFT_OK;
}

int weft_batches_finish(struct weft_batches *b, int is_processed)
{
    if (check_usable(b) != WEFT_OK) {
        return WEFT_ERROR;
    }
    if (b->kept_number != 0 && is_processed) {
        if (remove_current(b) != WEFT_OK) {
            return WEFT_ERROR;
        }
        note_removal(b);
    } else if (b->kept_number != 0) {
        status_release_batches(&b->sink->reporter, 0);
        b->kept_number = 0;
        b->current_number = b->previous_number;
        batch_files_rewind(&b->files);
        batch_sink_note_taken(b->sink, b->current_number);
    }
    b->sink->lease.is_busy = false;
    return WEFT_OK;
}

/* Removes the previous batch, waits for the next one, and hands it out. */
static int advance_batch(struct weft_batches *b, uint64_t *number, bool takes_all)
{
    uint64_t deadline_ms;
    uint64_t ready;
    int rc;

    if (check_usable(b) != WEFT_OK) {
        return WEFT_ERROR;
    }
    deadline_ms = stream_deadline_ms(b->timeout_ms);
    rc = confirm_previous(b, deadline_ms);
    if (rc != WEFT_OK) {
        return rc;
    }
    if (weft_batches_finish(b, true) != WEFT_OK) {
        return WEFT_ERROR;
    }
    b->question = QUESTION_NONE;
    rc = wait_for_next(b, deadline_ms, number, &ready);
    if (rc != WEFT_OK) {
        return rc;
    }
    if (takes_all) {
        *number = batch_files_same_header_until(&b->files, ready);
    }
    if (!b->sink->is_pipe) {
        taken_mark_write(&b->sink->taken_mark, b->files.fd, *number);
    }
    b->previous_number = b->current_number;
    b->current_number = *number;
    b->kept_number = *number;
    batch_sink_note_taken(b->sink, *number);
    return WEFT_OK;
}

int weft_batches_next(struct weft_batches *b, uint64_t *number)
{
    return advance_batch(b, number, false);
}

int weft_batches_next_all(struct weft_batches *b, uint64_t *number)
{
    return advance_batch(b, number, true);
}

int weft_batches_repeat(struct weft_batches *b)
{
    int rc = check_usable(b);
    uint64_t epoch;

    if (rc != WEFT_OK || b->files.fd < 0) {
        return rc;
    }
    epoch = b->current_number;
    batch_files_rewind(&b->files);
    return batch_files_next(&b->files, &epoch, &b->error) < 0 ? fail_batches(EIO) : WEFT_OK;
}

int weft_batches_remove(struct weft_batches *b, uint64_t number)
{
    int rc = check_usable(b);

    if (rc != WEFT_OK || b->files.fd < 0) {
        return rc;
    }
    if (batch_files_remove(&b->files, MIN(number, b->current_number), &b->error) != 0) {
        return fail_batches(EIO);
    }
    if (number >= b->kept_number) {
        note_removal(b);
    }
    return WEFT_OK;
}

/* --- records --- */

/* A batch may consist of several files. This function does not check for a fork, because reading
 * harms no other process, and getpid would cost more than reading a record. */
int weft_batches_record(struct weft_batches *b, struct weft_record *record)
{
    struct bytes found;
    int rc;

    if (b == NULL || b->sink == NULL || b->is_stopped) {
        return check_usable(b);
    }
    while ((rc = batch_file_record(&b->files.file, &found, &b->error)) == 0) {
        uint64_t epoch = b->current_number;

        rc = batch_files_next(&b->files, &epoch, &b->error);
        if (rc != 1) {
            break;
        }
    }
    if (rc == 1) {
        record->data = (const char *)found.data;
        record->size = found.size;
    }
    return rc == 1 ? WEFT_OK : rc == 0 ? WEFT_END : fail_batches(EIO);
}

const char *weft_batches_header(const struct weft_batches *b)
{
    return b == NULL || b->files.file.header == NULL ? "" : b->files.file.header;
}

const char *weft_batches_file(struct weft_batches *b, size_t index)
{
    char name[COMMIT_NAME_BYTES];

    if (b == NULL || index >= b->files.names_count ||
            b->files.names[index].epoch > b->kept_number) {
        return NULL;
    }
    batch_files_name(&b->files, index, name);
    (void)snprintf(b->file, sizeof(b->file), "%s/%s", b->sink->path, name);
    return b->file;
}
