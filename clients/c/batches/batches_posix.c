/* The program's side of batches: reads the files that the thread of batch_sink_posix.h has
 * written. */
#include "clients/c/batches/batches_posix.h"

#include <inttypes.h>
#include <poll.h>
#include <stdlib.h>
#include <unistd.h>

#include "base/macros.h"
#include "clients/c/batches/batch_sink_posix.h"
#include "clients/c/stream_posix.h"

struct weft_batches {
    struct batch_sink *sink; /* NULL if the thread could not be started */
    struct batch_files files;
    pid_t process; /* the process that opened the batches */
    int timeout_ms;
    weft_after_function *read_after; /* NULL if the program stores no number */
    void *context; /* The argument of `read_after`. */
    uint64_t current_number; /* The number of the latest batch returned, or at first `after`. */
    uint64_t kept_number; /* The latest batch returned, or 0 once it has been removed. */
    uint64_t lost; /* the number of lost sources */
    uint64_t gaps; /* The gaps of the lease that the program has caught up with. */
    bool has_partition;
    bool is_over; /* The program has seen the end of the input. */
    struct error error; /* The reason why the latest call failed. */
};

/* --- life cycle --- */

static struct weft_batches *open_batches(const struct status_subject *subject, bool has_partition,
        uint32_t sources, struct job_list list, uint64_t after, uint32_t interval_ms)
{
    struct shuffle_job_names names;
    const struct commit_partition *partition = &subject->partition;
    const char *stage = subject->stage;
    struct weft_batches *b = calloc(1, sizeof(*b));

    if (b == NULL) {
        return NULL;
    }
    b->process = getpid();
    b->timeout_ms = -1;
    b->has_partition = has_partition;
    b->current_number = after;
    b->files = (struct batch_files){.fd = -1, .file_fd = -1};
    if (subject->batches == NULL || stage == NULL || !shuffle_wire_is_stage(bytes_text(stage))) {
        (void)error_set(&b->error, 0,
                "batches need a directory and a stage name of 1 to 64 letters, digits, dots, "
                "dashes or underscores");
        return b;
    }
    if (has_partition &&
            (partition->index >= partition->count || partition->count > SHUFFLE_PARTITIONS_MAX)) {
        (void)error_set(&b->error, 0,
                "there is no partition %" PRIu32 "/%" PRIu32
                "; a stage has 1 to %d partitions, which are counted from 0",
                partition->index, partition->count, SHUFFLE_PARTITIONS_MAX);
        return b;
    }
    if (interval_ms > SHUFFLE_COMMIT_MAX_MS) {
        (void)error_set(&b->error, 0,
                "the commit interval is %" PRIu32 " ms, but must be at most one hour", interval_ms);
        return b;
    }
    if (list.names != NULL) {
        if (shuffle_job_names_parse(&names, bytes_text(list.names), false, &b->error) != 0) {
            return b;
        }
        sources = (uint32_t)names.count;
    }
    b->sink = batch_sink_open(subject, sources, list, after, has_partition, interval_ms);
    if (b->sink == NULL) {
        (void)error_set(
                &b->error, 0, "cannot start the sink: out of memory, file descriptors or threads");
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
    struct status_subject subject = {
            .socket = path, .stage = stage, .kind = "batches", .batches = directory};

    return open_batches(
            &subject, false, sources, (struct job_list){.names = NULL}, after, interval_ms);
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
    struct status_subject subject = {.socket = path,
            .stage = stage,
            .kind = "batches",
            .batches = directory,
            .partition = {partition, partitions}};
    struct weft_batches *b =
            open_batches(&subject, true, sources, (struct job_list){.names = NULL}, 0, interval_ms);

    if (b != NULL) {
        b->read_after = read_after;
        b->context = context;
    }
    return b;
}

struct weft_batches *weft_batches_open_job(const char *path, const char *stage, const char *sources,
        const char *directory, const struct weft_job_options *options)
{
    const struct weft_job_options o = options != NULL ? *options : (struct weft_job_options){0};
    const struct job_list list = {.names = sources != NULL ? sources : ""};
    bool has_partition = o.partition != 0 || o.partitions != 0;
    struct status_subject subject = {.socket = path,
            .stage = stage,
            .kind = "batches",
            .batches = directory,
            .partition = {o.partition, o.partitions}};
    struct weft_batches *b = open_batches(
            &subject, has_partition, 0, list, has_partition ? 0 : o.after, o.interval_ms);

    if (b != NULL) {
        b->read_after = o.read_after;
        b->context = o.context;
    }
    return b;
}

void weft_batches_close(struct weft_batches *b)
{
    if (b != NULL) {
        batch_files_close(&b->files);
        if (b->sink != NULL) {
            batch_sink_close(b->sink, b->process != getpid());
        }
        free(b);
    }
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

struct weft_batches *batches_open_for_pipe(const struct status_subject *subject, uint32_t sources,
        struct job_list list, uint32_t interval_ms)
{
    return open_batches(subject, subject->partition.count != 0, sources, list, 0, interval_ms);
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
        return WEFT_ERROR;
    }
    return b->process == getpid() ? WEFT_OK
                                  : error_set(&b->error, WEFT_ERROR,
                                            "this batch reader belongs to the process that opened "
                                            "it; open another one after the fork");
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
        return error_set(&b->error, WEFT_ERROR,
                "the program could not read the number of the last batch that it has processed");
    }
    return WEFT_OK;
}

/* Catches up with the program's number, and forgets the listing of the directory. */
static int read_number(struct weft_batches *b)
{
    uint64_t gaps = lease_gaps(&b->sink->lease);
    uint64_t after;

    if (ask_program(b, &after) != WEFT_OK) {
        return WEFT_ERROR;
    }
    b->gaps = gaps;
    b->current_number = MAX(after, b->current_number);
    batch_files_close(&b->files);
    return WEFT_OK;
}

/* Lets the thread continue, now that no other program can process a batch. Returns WEFT_AGAIN or
 * WEFT_ERROR. */
static int resume_sink(struct weft_batches *b)
{
    if (read_number(b) != WEFT_OK) {
        return WEFT_ERROR;
    }
    batch_sink_resume(b->sink, b->current_number, b->read_after != NULL);
    return error_set(&b->error, WEFT_AGAIN, "waiting for the first batch");
}

/* Removes the batches that another worker has processed during a gap of the lease. */
static int skip_processed(struct weft_batches *b)
{
    if (read_number(b) != WEFT_OK ||
            batch_files_open(&b->files, b->sink->path, b->sink->stage, &b->error) != 0 ||
            batch_files_list(&b->files, &b->error) != 0) {
        return WEFT_ERROR;
    }
    batch_sink_note_taken(b->sink, b->current_number);
    return weft_batches_remove(b, b->current_number);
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
                                 "the "
                                 "partition; %.400s",
                                 progress->reason.text)
                       : WEFT_AGAIN;
    case BATCH_SINK_LOCKED:
        return resume_sink(b);
    case BATCH_SINK_FAILED:
        status_reporter_stop(&b->sink->reporter, false);
        b->error = progress->reason;
        return WEFT_ERROR;
    case BATCH_SINK_ENDED:
        break;
    }
    if (!b->sink->is_pipe) {
        /* The last batch is processed, so the next program with this directory begins a new run. */
        if (committer_end_run(&b->sink->committer, &b->error) != 0) {
            return WEFT_ERROR;
        }
        /* The program may exit without closing the batches, so the last report is sent now. */
        status_reporter_stop(&b->sink->reporter, true);
    }
    b->is_over = true;
    b->error = progress->loss;
    return progress->lost > 0 ? WEFT_ERROR : WEFT_END;
}

int batches_check_partition(struct weft_batches *b)
{
    struct batch_progress progress;
    bool is_accepted;

    if (check_usable(b) != WEFT_OK) {
        return WEFT_ERROR;
    }
    batch_sink_read_progress(b->sink, &progress);
    is_accepted = !b->has_partition || progress.is_accepted || progress.state == BATCH_SINK_ENDED;
    /* A directory with a lost commit is accepted by a probe, and not by a grant. */
    lease_set_wanted(&b->sink->lease, !is_accepted);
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
    if (rc < 0) {
        return WEFT_ERROR;
    }
    if (rc == 1 && *number <= b->current_number) {
        return error_set(&b->error, WEFT_ERROR,
                "batch %" PRIu64 " appeared in %.300s after batch %" PRIu64
                "; is another program writing there?",
                *number, b->sink->path, b->current_number);
    }
    return rc == 1 ? WEFT_OK : WEFT_AGAIN;
}

/* Opens the next file of a partition under its lease. A complete job claims no partition. */
static int open_leased(
        struct weft_batches *b, const struct batch_progress *progress, uint64_t *number)
{
    int rc;

    if (progress->ready > b->current_number && b->gaps != lease_gaps(&b->sink->lease) &&
            skip_processed(b) != WEFT_OK) {
        return WEFT_ERROR;
    }
    if (progress->ready <= b->current_number) {
        lease_set_wanted(&b->sink->lease, false);
        return WEFT_AGAIN;
    }
    if (progress->state != BATCH_SINK_ENDED && !batch_sink_admit(b->sink, b->gaps)) {
        return WEFT_AGAIN;
    }
    rc = open_next(b, progress->ready, number);
    if (rc != WEFT_OK) {
        lease_finish_batch(&b->sink->lease);
    }
    return rc;
}

/* Waits for a batch, and sets `ready` to the number of the last available one. */
static int wait_for_next(struct weft_batches *b, uint64_t *number, uint64_t *ready)
{
    uint64_t deadline_ms = stream_deadline_ms(b->timeout_ms);
    struct pollfd progress_fd = {b->sink->progress_fd, POLLIN, 0};
    struct batch_progress progress;

    for (;;) {
        int rc = WEFT_AGAIN;

        batch_sink_read_progress(b->sink, &progress);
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

/* A program that stores batch numbers must have stored that of the batch that is to be removed. */
static int confirm_previous(struct weft_batches *b)
{
    uint64_t after;

    if (!b->has_partition || b->read_after == NULL || b->kept_number == 0) {
        return WEFT_OK;
    }
    if (ask_program(b, &after) != WEFT_OK) {
        return WEFT_ERROR;
    }
    if (after < b->kept_number) {
        return error_set(&b->error, WEFT_ERROR,
                "batch %" PRIu64 " is kept, because the program's stored number is %" PRIu64
                "; store the number of every batch before you request the next, or process this "
                "batch again with weft_batches_repeat",
                b->kept_number, after);
    }
    return WEFT_OK;
}

/* Removes the previous batch, and waits for the next one. */
static int advance_batch(struct weft_batches *b, uint64_t *number, uint64_t *ready)
{
    int rc = check_usable(b);

    if (rc == WEFT_OK) {
        rc = confirm_previous(b);
    }
    if (rc == WEFT_OK) {
        rc = weft_batches_remove(b, b->current_number);
    }
    if (rc == WEFT_OK) {
        lease_finish_batch(&b->sink->lease);
        rc = wait_for_next(b, number, ready);
    }
    if (rc == WEFT_OK) {
        b->current_number = *number;
    }
    return rc;
}

int weft_batches_next(struct weft_batches *b, uint64_t *number)
{
    uint64_t ready;
    int rc = advance_batch(b, number, &ready);

    if (rc == WEFT_OK) {
        b->kept_number = *number;
        batch_sink_note_taken(b->sink, *number);
    }
    return rc;
}

int weft_batches_next_all(struct weft_batches *b, uint64_t *number)
{
    uint64_t ready;
    int rc = advance_batch(b, number, &ready);

    if (rc == WEFT_OK) {
        *number = batch_files_same_header_until(&b->files, ready, &b->error);
        b->current_number = *number;
        rc = *number == 0 ? WEFT_ERROR : WEFT_OK;
    }
    if (rc == WEFT_OK) {
        b->kept_number = *number;
        batch_sink_note_taken(b->sink, *number);
    }
    return rc;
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
    return batch_files_next(&b->files, &epoch, &b->error) < 0 ? WEFT_ERROR : WEFT_OK;
}

int weft_batches_remove(struct weft_batches *b, uint64_t number)
{
    int rc = check_usable(b);

    if (rc != WEFT_OK || b->files.fd < 0) {
        return rc;
    }
    if (number >= b->kept_number) {
        b->kept_number = 0;
    }
    rc = batch_files_remove(&b->files, MIN(number, b->current_number), &b->error);
    return rc == 0 ? WEFT_OK : WEFT_ERROR;
}

/* --- records --- */

/* A batch may consist of several files. This function does not check for a fork, because reading
 * harms no other process, and getpid would cost more than reading a record. */
int weft_batches_record(struct weft_batches *b, struct weft_record *record)
{
    struct bytes found;
    int rc;

    if (b == NULL || b->sink == NULL) {
        return WEFT_ERROR;
    }
    while ((rc = batch_files_record(&b->files, &found, &b->error)) == 0) {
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
    return rc == 1 ? WEFT_OK : rc == 0 ? WEFT_END : WEFT_ERROR;
}

const char *weft_batches_header(const struct weft_batches *b)
{
    return b == NULL || b->files.header == NULL ? "" : b->files.header;
}
