/* How the thread of batches obtains, keeps and gives up its directory and its partition. */
#include <assert.h>
#include <errno.h>
#include <inttypes.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "base/macros.h"
#include "clients/c/batches/batch_sink_internal_posix.h"

enum {
    LOCK_MS = 5000, /* how long to wait for an exiting program to unlock the directory */
};

/* --- the directory --- */

/* If the node restarts, the status is sent again. */
static void stand_by(struct batch_sink *s)
{
    struct client *status = &s->stored.status;
    struct error why;

    (void)error_set(&why, 0, "a standby for partition %" PRIu32 "/%" PRIu32 " is " SINK_DIR_AWAITED,
            s->dir.partition.index, s->dir.partition.count, s->path);
    batch_sink_set_reason(s, why.text);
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

    while ((rc = sink_dir_claim(&s->dir, &s->error)) == SINK_HELD) {
        if (is_standby) {
            stand_by(s);
        } else if (client_remaining_ms(deadline_ms) == 0) {
            return error_set(&s->error, ERR_DENIED,
                    "another program is reading the batches in %.300s; each program needs its own "
                    "directory",
                    s->path);
        }
        if (batch_sink_pause(s, client_now_ms() + PAUSE_MS)) {
            return CLOSED;
        }
    }
    return rc == SINK_LOCKED ? 0 : rc;
}

/* Waits until the program has set `after` with batch_sink_resume. */
static int wait_for_program(struct batch_sink *s)
{
    bool is_waiting = true;

    batch_sink_set_state(s, BATCH_SINK_LOCKED);
    while (is_waiting) {
        if (batch_sink_pause(s, UINT64_MAX)) {
            return CLOSED;
        }
        /* Taking the mutex also makes `after` visible to this thread. */
        (void)pthread_mutex_lock(&s->mutex);
        is_waiting = s->progress.state == BATCH_SINK_LOCKED;
        (void)pthread_mutex_unlock(&s->mutex);
    }
    batch_sink_set_reason(s, READING);
    return 0;
}

void batch_sink_resume(struct batch_sink *s, uint64_t after, bool is_stored)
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

/* Removes the batches that were already processed, and finds the batches that are ready. */
static int remove_processed_batches(struct batch_sink *s)
{
    struct commit_files *files = &s->files.files;
    struct batch_files found;
    int rc = batch_files_open(&found, s->path, s->stage, &s->error);

    if (rc == 0 && batch_sink_is_number_stored(s)) {
        rc = batch_files_check_gap(&found, s->after, &s->error);
    }
    if (rc == 0) {
        rc = batch_files_list(&found, &s->error);
    }
    if (rc == 0) {
        rc = batch_files_remove(&found, s->after, &s->error);
    }
    if (rc == 0 && fsync(found.fd) != 0 && errno != EINVAL) {
        rc = sink_dir_fail(&s->dir, "sync", "", &s->error);
    }
    if (rc == 0) {
        files->published = found.names_count == 0 ? 0 : found.names[found.names_count - 1].epoch;
        rc = find_unfinished(s);
    }
    batch_files_close(&found);
    s->committer.lifecycle.settle.readable = s->after;
    if (rc == 0) {
        status_inherit_batches(&s->reporter, files->published);
        batch_sink_update_ready(s);
    }
    return rc;
}

int batch_sink_prepare(struct batch_sink *s)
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

int batch_sink_check_owner(void *context)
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
            rc = batch_sink_prepare(s);
        } else if (batch_sink_pause(s, client_now_ms() + PAUSE_MS)) {
            rc = CLOSED;
        }
    }
    return rc;
}

/* --- the lease of a partition --- */

bool batch_sink_admit(struct batch_sink *s, uint64_t gaps)
{
    bool is_admitted = lease_admit(&s->lease, gaps);

    if (!is_admitted) {
        (void)eventfd_write(s->resume_fd, 1);
    }
    return is_admitted;
}

void batch_sink_announce_lease(struct batch_sink *s)
{
    (void)pthread_mutex_lock(&s->mutex);
    s->progress.is_accepted = true;
    (void)pthread_mutex_unlock(&s->mutex);
    (void)eventfd_write(s->progress_fd, 1);
}

enum lease_verdict batch_sink_renew_lease(struct batch_sink *s)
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
    batch_sink_announce_lease(s);
    return verdict;
}

uint64_t batch_sink_probe_due_ms(struct batch_sink *s, uint64_t until_ms)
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

    s->usage.middle[0] = '\0';
    (void)batch_files_measure(s->path, s->stage, ready, &s->usage, NULL);
    /* A pipe may have output to send even if it has no batches. */
    while (s->usage.middle[0] != '\0' || (s->is_pipe && !s->progress.is_accepted)) {
        enum lease_verdict verdict;

        if (!lease_needs_probe(&s->lease)) {
            give_up_ms = client_now_ms() + LIFECYCLE_REFUSED_MS;
        }
        verdict = batch_sink_renew_lease(s);
        if (verdict == LEASE_NO_NODE || client_now_ms() >= give_up_ms) {
            return false;
        }
        if (verdict == LEASE_OUTDATED ||
                batch_sink_pause(s, batch_sink_probe_due_ms(s, client_now_ms() + PAUSE_MS))) {
            break;
        }
        if (batch_sink_has_made_room(s)) {
            (void)batch_files_measure(s->path, s->stage, ready, &s->usage, NULL);
        }
    }
    return true;
}

void batch_sink_report_crash(struct batch_sink *s, const char *message)
{
    if (s->holds_lock) {
        status_report_crash(&s->reporter, message);
    }
}

void batch_sink_report_failure(struct batch_sink *s)
{
    const struct lifecycle *l = &s->committer.lifecycle;
    struct error reason = s->error;

    if (status_is_disk_full(&s->error)) {
        status_report_refusal(&s->reporter, NULL);
    } else if (s->holds_lock) {
        status_report_refusal(&s->reporter, s->error.text);
    }
    if (s->dir.is_claimed && (l->has_held_partition || l->has_lost_history) && !hand_out_rest(s)) {
        (void)error_set(&reason, 0,
                "%.340s; batches remain in the directory: to receive them, start this program "
                "again while its node is up and no other worker holds the partition",
                s->error.text);
    }
    lease_revoke(&s->lease);
    batch_sink_set_reason(s, reason.text);
}
