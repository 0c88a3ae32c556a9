#include "clients/c/batches/batch_access_posix.h"

#include <assert.h>
#include <inttypes.h>
#include <poll.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "base/macros.h"

enum {
    LOCK_MS = 5000, /* how long to wait for an exiting program to unlock the directory */
    PAUSE_MS = 100, /* The pause between two checks of the directory's lock or free space. */
};

/* A function of the thread returns 0, this value, or a negative code with a message in `error`. */
enum {
    CLOSED = WEFT_END, /* The program has closed the sink. */
};

struct batch_event {
    int type; /* enum weft_event_type */
    struct error message;
};

/* --- progress reports for the program --- */

void batch_access_read_progress(struct batch_sink *s, struct batch_progress *progress)
{
    eventfd_t count;

    (void)eventfd_read(s->progress_fd, &count);
    (void)pthread_mutex_lock(&s->mutex);
    *progress = s->progress;
    (void)pthread_mutex_unlock(&s->mutex);
}

void batch_access_set_reason(struct batch_sink *s, const char *reason)
{
    bool differs;

    (void)pthread_mutex_lock(&s->mutex);
    differs = strcmp(s->progress.reason.text, reason) != 0;
    (void)error_set(&s->progress.reason, 0, "%s", reason);
    (void)pthread_mutex_unlock(&s->mutex);
    if (differs) {
        (void)eventfd_write(s->progress_fd, 1); /* An event loop can then explain its timeout. */
    }
}

void batch_access_set_state(struct batch_sink *s, enum batch_sink_state state)
{
    (void)pthread_mutex_lock(&s->mutex);
    s->progress.state = state;
    (void)pthread_mutex_unlock(&s->mutex);
    (void)eventfd_write(s->progress_fd, 1);
}

int batch_access_take_event(struct batch_sink *s, struct error *text)
{
    struct batch_event event = {.type = 0};

    (void)pthread_mutex_lock(&s->mutex);
    if (byte_queue_size(&s->events) > 0) {
        memcpy(&event, s->events.data + s->events.start, sizeof(event));
        s->events.start += sizeof(event);
        *text = event.message;
    }
    (void)pthread_mutex_unlock(&s->mutex);
    return event.type;
}

void batch_access_add_event(struct batch_sink *s, enum weft_event_type type, const char *text)
{
    struct batch_event *event;

    (void)pthread_mutex_lock(&s->mutex);
    if (byte_queue_size(&s->events) == BATCH_EVENTS_MAX * sizeof(*event)) {
        s->events.start += sizeof(*event);
    }
    event = (void *)byte_queue_reserve(&s->events, sizeof(*event));
    if (event != NULL) {
        event->type = (int)type;
        (void)error_set(&event->message, 0, "%s", text);
        s->events.end += sizeof(*event);
    }
    (void)pthread_mutex_unlock(&s->mutex);
    (void)eventfd_write(s->progress_fd, 1);
}

void batch_access_add_loss(struct batch_sink *s, const char *text)
{
    (void)pthread_mutex_lock(&s->mutex);
    if (s->progress.lost++ == 0) {
        (void)error_set(&s->progress.loss, 0, "%s", text);
    }
    (void)pthread_mutex_unlock(&s->mutex);
    batch_access_add_event(s, WEFT_SOURCE_LOST, text);
}

static uint64_t find_settled_epoch(const struct commit_files *f)
{
    uint64_t unsettled = f->earliest;

    if (f->has_marked) {
        unsettled = MIN(unsettled, f->marked.epoch);
    }
    return unsettled == 0 ? 0 : unsettled - 1;
}

void batch_access_update_ready(struct batch_sink *s)
{
    uint64_t published = MAX(s->files.files.published, s->committer.earlier_files.files.published);
    uint64_t before = s->files.files.earliest - 1;
    uint64_t ready;

    s->highest_epoch = MAX(s->highest_epoch, published);
    status_add_batches(&s->reporter, s->highest_epoch, find_settled_epoch(&s->files.files));
    ready = MIN(s->highest_epoch, before);
    if (ready > s->committer.lifecycle.settle.readable) {
        s->previous_ready = s->committer.lifecycle.settle.readable;
        s->committer.lifecycle.settle.readable = ready;
        s->full_disk_pause_ms = 0;
        (void)pthread_mutex_lock(&s->mutex);
        s->progress.ready = ready;
        (void)pthread_mutex_unlock(&s->mutex);
        (void)eventfd_write(s->progress_fd, 1);
    }
}

/* --- waiting --- */

int batch_access_wait(void *context, struct weft_poll what, int timeout_ms)
{
    struct batch_sink *s = context;
    struct pollfd fds[] = {{s->resume_fd, POLLIN, 0}, {what.fd, what.events, 0}};
    eventfd_t count;

    if (s->committer.lifecycle.step == LIFECYCLE_WAIT) {
        batch_access_set_reason(s, s->committer.lifecycle.message.text);
    }
    if (!s->is_closed && poll(fds, COUNT_OF(fds), timeout_ms) > 0 && fds[0].revents != 0) {
        (void)eventfd_read(s->resume_fd, &count);
    }
    return s->is_closed ? CLOSED : 0;
}

/* Does the same without a descriptor, and returns true for CLOSED. */
static bool pause_until(struct batch_sink *s, uint64_t until_ms)
{
    return batch_access_wait(s, (struct weft_poll){.fd = -1}, client_remaining_ms(until_ms)) != 0;
}

void batch_access_request_removal(struct batch_sink *s)
{
    s->removal_wanted = s->committer.lifecycle.settle.readable;
    (void)eventfd_write(s->progress_fd, 1);
}

bool batch_access_has_made_room(const struct batch_sink *s)
{
    return s->usage.middle[0] != '\0' && faccessat(s->dir.fd, s->usage.middle, F_OK, 0) != 0;
}

/* --- the directory --- */

/* If the node restarts, the status is sent again. */
static void stand_by(struct batch_sink *s)
{
    struct client *status = &s->stored.status;
    struct error why;

    (void)error_set(&why, 0, "a standby for partition %" PRIu32 "/%" PRIu32 " is " SINK_DIR_AWAITED,
            s->dir.partition.index, s->dir.partition.count, s->path);
    batch_access_set_reason(s, why.text);
    status_reporter_stand_by(&s->reporter);
    if (status->fd < 0 || client_receive(status, NULL) != 0 || status->ended) {
        status_report(status, s->socket, s->stage, why.text);
    }
}

/* Waits for the lock, because the previous program may still be exiting. The worker of a partition
 * is a standby, and waits without a limit. */
static int lock_directory(struct batch_sink *s)
{
    bool is_standby = s->dir.partition.count != 0;
    uint64_t deadline_ms = client_now_ms() + LOCK_MS;
    int rc;

    while ((rc = sink_dir_acquire(&s->dir, &s->error)) == SINK_HELD) {
        if (is_standby) {
            stand_by(s);
        } else if (client_remaining_ms(deadline_ms) == 0) {
            return error_set(&s->error, ERR_DENIED,
                    "another program is reading the batches in %.300s; each program needs its own "
                    "directory",
                    s->path);
        }
        if (pause_until(s, client_now_ms() + PAUSE_MS)) {
            return CLOSED;
        }
    }
    return rc == SINK_LOCKED ? 0 : rc;
}

/* Waits until the program has set `after` with batch_access_resume. */
static int wait_for_program(struct batch_sink *s)
{
    bool is_waiting = true;

    batch_access_set_state(s, BATCH_SINK_LOCKED);
    while (is_waiting) {
        if (pause_until(s, UINT64_MAX)) {
            return CLOSED;
        }
        /* Taking the mutex also makes `after` visible to this thread. */
        (void)pthread_mutex_lock(&s->mutex);
        is_waiting = s->progress.state == BATCH_SINK_LOCKED;
        (void)pthread_mutex_unlock(&s->mutex);
    }
    batch_access_set_reason(s, BATCH_ACCESS_READING);
    return 0;
}

void batch_access_resume(struct batch_sink *s, uint64_t after, bool is_stored)
{
    (void)pthread_mutex_lock(&s->mutex);
    assert(s->progress.state == BATCH_SINK_LOCKED);
    s->after = after;
    s->is_after_stored = is_stored;
    s->progress.ready = after;
    s->progress.state = BATCH_SINK_RUNNING;
    (void)pthread_mutex_unlock(&s->mutex);
    (void)eventfd_write(s->resume_fd, 1);
}

/* Sets `earliest` to the lowest epoch of a marked segment. */
static int find_unfinished(struct batch_sink *s)
{
    struct listing list = sink_dir_list(&s->dir);
    struct commit_file file;

    s->files.files.earliest = UINT64_MAX;
    while (listing_next(&list)) {
        if (commit_files_parse(&file, s->dir.stage, list.name) && file.epoch != 0) {
            s->files.files.earliest = MIN(s->files.files.earliest, file.epoch);
        }
    }
    return sink_dir_end_list(&s->dir, &list, 0, &s->error);
}

bool batch_access_is_number_stored(const struct batch_sink *s)
{
    return s->is_after_stored || (s->dir.partition.count == 0 && s->after != 0);
}

/* An unsettled file up to `after` would be removed too. */
static int accept_number(struct batch_sink *s, const struct batch_files *found)
{
    uint64_t oldest = s->files.files.earliest;

    if (found->names_count > 0) {
        oldest = MIN(oldest, found->names[0].epoch);
    }
    return taken_mark_accept(&s->taken_mark, found, s->after, oldest, &s->error);
}

/* Removes the batches that were already processed, and finds the batches that are ready. */
static int remove_processed_batches(struct batch_sink *s)
{
    struct commit_files *files = &s->files.files;
    struct batch_files found;
    int rc = batch_files_open(&found, s->path, s->stage, &s->error);

    if (rc == 0 && batch_access_is_number_stored(s)) {
        rc = batch_files_check_gap(&found, s->after, &s->error);
    }
    if (rc == 0) {
        rc = batch_files_list(&found, UINT64_MAX, &s->error);
    }
    if (rc == 0) {
        rc = find_unfinished(s);
    }
    if (rc == 0 && !s->is_pipe) {
        rc = accept_number(s, &found);
    }
    if (rc == 0) {
        found.needs_sync = true; /* The previous program may have crashed before its last sync. */
        rc = batch_files_remove(&found, s->after, &s->error);
    }
    if (rc == 0) {
        files->published = found.names_count == 0 ? 0 : found.names[found.names_count - 1].epoch;
    }
    batch_files_close(&found);
    s->committer.lifecycle.settle.readable = s->after;
    if (rc == 0) {
        status_inherit_batches(&s->reporter, files->published);
        batch_access_update_ready(s);
    }
    return rc;
}

int batch_access_take_directory(struct batch_sink *s)
{
    int rc = sink_dir_open(&s->dir, &s->error);

    if (rc == 0) {
        rc = lock_directory(s);
        status_close(&s->stored.status);
    }
    s->holds_lock = rc == 0;
    if (rc == 0 && s->asks_after) {
        rc = wait_for_program(s);
    } else if (rc == 0 && s->dir.partition.count != 0) {
        s->after = atomic_load(&s->taken);
        s->lease.gaps++;
    }
    if (rc == 0) {
        rc = remove_processed_batches(s);
    }
    return rc;
}

/* Lets a standby take over, unless the program is still processing a batch. */
static void give_up_directory(struct batch_sink *s)
{
    if (s->dir.fd < 0 || s->lease.is_busy) {
        return;
    }
    (void)pthread_mutex_lock(&s->mutex);
    s->progress.ready = 0;
    (void)pthread_mutex_unlock(&s->mutex);
    committer_give_up_directory(&s->committer);
    s->holds_lock = false;
    s->was_granted = false;
    s->highest_epoch = 0;
    s->committer.earlier_files.files.published = 0;
}

int batch_access_check_owner(void *context)
{
    struct batch_sink *s = context;
    struct client client;
    int rc = 0;

    while (rc == 0 && s->dir.partition.count != 0 && !s->is_pipe) {
        int failure = storage_sink_connect(&s->stored, &client);

        client_close(&client);
        if (failure == ERR_NOT_FOUND) {
            give_up_directory(s);
        }
        if (failure != 0 || (s->dir.fd >= 0 && sink_dir_keeps_lock(&s->dir))) {
            break;
        }
        give_up_directory(s);
        if (s->dir.fd < 0) {
            rc = batch_access_take_directory(s);
        } else if (pause_until(s, client_now_ms() + PAUSE_MS)) {
            rc = CLOSED;
        }
    }
    return rc;
}

/* --- the lease of a partition --- */

bool batch_access_admit(struct batch_sink *s, uint64_t gaps)
{
    bool is_admitted = lease_admit(&s->lease, gaps);

    if (!is_admitted) {
        (void)eventfd_write(s->resume_fd, 1);
    }
    return is_admitted;
}

/* Tells the program that its directory is accepted, and that it may ask for the lease again. */
static void announce_lease(struct batch_sink *s)
{
    (void)pthread_mutex_lock(&s->mutex);
    s->progress.is_accepted = true;
    (void)pthread_mutex_unlock(&s->mutex);
    (void)eventfd_write(s->progress_fd, 1);
}

int batch_access_on_granted(struct batch_sink *s, uint64_t epoch)
{
    int rc = committer_check_partition(&s->committer, epoch, &s->error);

    if (rc != 0 || s->committer.lifecycle.step != LIFECYCLE_ATTACH) {
        return rc != 0 ? rc : WEFT_AGAIN;
    }
    if (s->was_granted) {
        s->lease.gaps++;
    }
    s->was_granted = true;
    s->holds_partition = true;
    lease_extend(&s->lease, s->attached_ms);
    batch_access_update_ready(s);
    announce_lease(s);
    return 0;
}

enum lease_verdict batch_access_renew_lease(struct batch_sink *s)
{
    const struct lifecycle *l = &s->committer.lifecycle;
    struct lease_question question = {.socket = s->socket,
            .stage = s->dir.stage,
            .partition = s->dir.partition,
            .holder = s->holds_partition ? l->node.id : 0,
            /* The epochs of a lost history cannot be compared with the cluster's epochs. */
            .latest = l->has_lost_history ? UINT64_MAX
                                          : MAX(s->dir.latest.epoch, s->dir.highest_epoch)};
    enum lease_verdict verdict;

    if (!lease_needs_probe(&s->lease)) {
        s->probe = (struct lease_probe){.epoch = 0};
        return LEASE_PENDING;
    }
    verdict = lease_probe_step(&s->probe, &question);
    if (verdict != LEASE_CONFIRMED) {
        return verdict;
    }
    if (s->holds_partition) {
        lease_extend(&s->lease, lease_now_ms());
    } else {
        lease_allow_one(&s->lease);
    }
    announce_lease(s);
    return verdict;
}

uint64_t batch_access_probe_due_ms(struct batch_sink *s, uint64_t until_ms)
{
    uint64_t due_ms = lease_needs_probe(&s->lease)
                              ? client_now_ms() + lease_probe_pause_ms(&s->probe)
                              : UINT64_MAX;

    return MIN(due_ms, until_ms);
}

/* --- after an error --- */

/* After an error, lets the program take the waiting batches while nobody else holds the partition.
 * A directory that contains a lost commit cannot obtain a grant, but its batches exist nowhere
 * else. Returns false if the program must be started again to receive them. */
static bool hand_out_rest(struct batch_sink *s)
{
    uint64_t ready = s->committer.lifecycle.settle.readable;
    uint64_t give_up_ms = client_now_ms() + LIFECYCLE_REFUSED_MS;

    batch_access_request_removal(s);
    s->usage.middle[0] = '\0';
    (void)batch_files_measure(s->path, s->stage, ready, &s->usage, NULL);
    /* A pipe may have output to send even if it has no batches. */
    while (s->usage.middle[0] != '\0' || (s->is_pipe && !s->progress.is_accepted)) {
        enum lease_verdict verdict;

        if (!lease_needs_probe(&s->lease)) {
            give_up_ms = client_now_ms() + LIFECYCLE_REFUSED_MS;
        }
        verdict = batch_access_renew_lease(s);
        if (verdict == LEASE_NO_NODE || client_now_ms() >= give_up_ms) {
            return false;
        }
        if (verdict == LEASE_OUTDATED ||
                pause_until(s, batch_access_probe_due_ms(s, client_now_ms() + PAUSE_MS))) {
            break;
        }
        if (batch_access_has_made_room(s)) {
            (void)batch_files_measure(s->path, s->stage, ready, &s->usage, NULL);
        }
    }
    return true;
}

void batch_access_report_failure(struct batch_sink *s)
{
    const struct lifecycle *l = &s->committer.lifecycle;
    struct error reason = s->error;

    if (status_is_disk_full(&s->error)) {
        status_report_refusal(&s->reporter, NULL);
    } else if (s->holds_lock) {
        status_report_refusal(&s->reporter, s->error.text);
    }
    if (s->dir.is_acquired && (l->has_held_partition || l->has_lost_history) && !hand_out_rest(s)) {
        (void)error_set(&reason, 0,
                "%.340s; batches remain in the directory: to receive them, start this program "
                "again while its node is up and no other worker holds the partition",
                s->error.text);
    }
    lease_revoke(&s->lease);
    batch_access_set_reason(s, reason.text);
}
