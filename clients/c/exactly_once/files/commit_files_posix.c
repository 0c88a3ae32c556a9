#include "clients/c/exactly_once/files/commit_files_posix.h"

#include <assert.h>
#include <errno.h>
#include <unistd.h>

#include "base/clock_posix.h"
#include "base/files/descriptor_posix.h"
#include "clients/c/thread_posix.h"

enum {
    QUICK_SYNC_US = 1000,
};

void commit_files_bind(struct commit_directory *d, struct sink_dir *dir)
{
    *d = (struct commit_directory){.dir = dir};
    sink_dir_track(dir, &d->current);
    sink_dir_track(dir, &d->marked);
}

void commit_files_release(struct commit_directory *d)
{
    descriptor_close(&d->current.fd);
    descriptor_close(&d->marked.fd);
}

/* --- steps --- */

static int write_current(struct commit_directory *d, struct bytes data, struct error *err)
{
    if (!descriptor_write_all(d->current.fd, data)) {
        return sink_dir_fail_file(d->dir, "write to", &d->current, err);
    }
    descriptor_write_back(d->current.fd, &d->pending_bytes, data.size);
    return 0;
}

static int create_segment(struct commit_directory *d, const char *name, struct error *err)
{
    if (sink_dir_create(d->dir, &d->current, name, true, err) != SINK_LOCKED) {
        return ERR_IO;
    }
    d->current.header_bytes = (off_t)d->header.size;
    return write_current(d, d->header, err);
}

/* Renames `from`, which takes the place of `to`. */
static int move_file(struct commit_directory *d, struct sink_file *from, struct sink_file *to,
        const char *name, struct error *err)
{
    if (sink_dir_rename(d->dir, from, name, err) != 0) {
        return ERR_IO;
    }
    descriptor_close(&to->fd);
    *to = *from;
    from->fd = -1;
    return 0;
}

struct file_sync {
    int fd;
    int error; /* The value of errno, or 0. */
    bool is_quick;
};

static void *sync_file(void *context)
{
    struct file_sync *sync = context;
    uint64_t began_us = clock_now_us(CLOCK_MONOTONIC);

    sync->error = fsync(sync->fd) == 0 ? 0 : errno;
    sync->is_quick = clock_now_us(CLOCK_MONOTONIC) - began_us < QUICK_SYNC_US;
    return NULL;
}

/* Syncs the marked segment and its directory at the same time. After a quick sync, they are synced
 * in turn, because starting and joining a thread would take longer. */
static int sync_segment(struct commit_directory *d, struct error *err)
{
    struct file_sync sync = {.fd = d->marked.fd};
    pthread_t thread;
    bool has_thread = !d->syncs_quickly && thread_start(&thread, sync_file, &sync);
    int rc;

    if (!has_thread) {
        (void)sync_file(&sync);
    }
    rc = sink_dir_sync(d->dir, err);
    if (has_thread) {
        (void)pthread_join(thread, NULL);
    }
    d->syncs_quickly = sync.is_quick;
    errno = sync.error;
    return sync.error != 0 ? sink_dir_fail_file(d->dir, "sync", &d->marked, err) : rc;
}

/* Restores the segment before closing it, in case it was deleted. Its records would otherwise be
 * lost. */
static int leave_segment(struct commit_directory *d, struct error *err)
{
    int rc = sink_dir_restore(d->dir, &d->marked, err);

    descriptor_close(&d->marked.fd);
    return rc;
}

/* The next sync of the directory also covers the marker. In a private directory and for a
 * partition, the marker is advanced beforehand, because a reader may remove the file as soon as it
 * is published, and a crash at that moment would leave no evidence of the commit. An output
 * directory may be rotated during the publication, so its marker is advanced afterwards. */
static int publish_segment(
        struct commit_directory *d, const struct commit_step *step, struct error *err)
{
    bool is_private = d->dir->suffix == NULL;
    int rc;

    if (is_private || d->dir->is_acquired) {
        sink_dir_note_latest(d->dir, &step->file);
    }
    rc = sink_dir_publish(d->dir, &d->marked, step->to, err);
    if (rc == 0 && !is_private) {
        sink_dir_note_latest(d->dir, &step->file);
    }
    return rc;
}

static int perform_step(
        struct commit_directory *d, const struct commit_step *step, struct error *err)
{
    struct commit_step next = {0};

    switch (step->kind) {
    case FILE_STEP_CREATE:
        return create_segment(d, step->name, err);
    case FILE_STEP_CHECK:
        return sink_dir_follow(d->dir, err) == 0 ? sink_dir_check_unused(d->dir, step->name, err)
                                                 : ERR_IO;
    case FILE_STEP_MARK:
        return move_file(d, &d->current, &d->marked, step->to, err);
    case FILE_STEP_SYNC:
        (void)commit_files_next(&d->files, &next);
        assert(next.kind == FILE_STEP_SYNC_DIRECTORY);
        return sync_segment(d, err);
    case FILE_STEP_APPEND:
        if (!sink_dir_append(&d->marked, &d->current, d->current.header_bytes)) {
            return sink_dir_fail_file(d->dir, "write to", &d->marked, err);
        }
        break;
    case FILE_STEP_RESUME:
        return move_file(d, &d->marked, &d->current, step->to, err);
    case FILE_STEP_PUBLISH:
        return publish_segment(d, step, err);
    case FILE_STEP_LEAVE:
        return leave_segment(d, err);
    case FILE_STEP_REMOVE:
        return sink_dir_remove(d->dir, &d->marked, err);
    case FILE_STEP_SYNC_DIRECTORY:
        return sink_dir_sync(d->dir, err);
    case FILE_STEP_ECHO:
        break;
    }
    return 0;
}

int commit_files_perform(struct commit_directory *d, struct error *err)
{
    struct commit_step step;
    int rc = 0;

    while (rc == 0 && commit_files_next(&d->files, &step)) {
        rc = perform_step(d, &step, err);
    }
    return rc;
}

int commit_files_write(struct commit_directory *d, struct bytes records, struct error *err)
{
    int rc;

    commit_files_on_records(&d->files);
    rc = commit_files_perform(d, err);
    return rc == 0 ? write_current(d, records, err) : rc;
}
