#include "clients/c/files/commit_files_posix.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/sendfile.h>
#include <unistd.h>

#include "base/files/writeback_posix.h"

enum {
    APPEND_BYTES = 1 << 30, /* The most bytes to copy in one call. The system's limit is 2 GiB. */
};

void commit_files_bind(struct commit_directory *d, struct sink_dir *dir)
{
    *d = (struct commit_directory){.dir = dir};
    sink_dir_track(dir, &d->current);
    sink_dir_track(dir, &d->marked);
}

void commit_files_release(struct commit_directory *d)
{
    sink_dir_release(&d->current);
    sink_dir_release(&d->marked);
}

/* --- headers --- */

/* Moves the file's contents `by` bytes towards its end, beginning with the last bytes. */
static int shift_contents(int fd, size_t by)
{
    static const size_t PART_BYTES = 1 << 20;
    off_t left = lseek(fd, 0, SEEK_END);
    char *part = malloc(PART_BYTES);
    int rc = left < 0 || part == NULL ? -1 : 0;

    while (rc == 0 && left > 0) {
        size_t size = (size_t)left < PART_BYTES ? (size_t)left : PART_BYTES;

        left -= (off_t)size;
        rc = pread(fd, part, size, left) == (ssize_t)size &&
                             pwrite(fd, part, size, left + (off_t)by) == (ssize_t)size
                     ? 0
                     : -1;
    }
    free(part);
    return rc;
}

/* Inserts the header into the current file, unless the file already has one. */
static int put_header(struct commit_directory *d)
{
    size_t size = d->header.size;
    size_t old = d->current_header_bytes;

    if (size <= old || old > d->blank_bytes) {
        return 0;
    }
    if (shift_contents(d->current.fd, size - old) != 0 ||
            pwrite(d->current.fd, d->header.data, size, 0) != (ssize_t)size ||
            lseek(d->current.fd, 0, SEEK_END) < 0) {
        return -1;
    }
    d->current_header_bytes = size;
    return 0;
}

/* --- steps --- */

static int create_segment(struct commit_directory *d, const char *name, struct error *err)
{
    if (sink_dir_create(d->dir, &d->current, name, true, err) != SINK_LOCKED) {
        return ERR_IO;
    }
    d->current_header_bytes = 0;
    return put_header(d) == 0 ? 0 : sink_dir_fail_file(d->dir, "create", &d->current, err);
}

static int append_current(const struct commit_directory *d)
{
    off_t from = (off_t)d->current_header_bytes;
    ssize_t copied;

    do {
        copied = sendfile(d->marked.fd, d->current.fd, &from, APPEND_BYTES);
    } while (copied > 0);
    return copied < 0 ? -1 : 0;
}

static int mark(struct commit_directory *d, const char *name, struct error *err)
{
    if (sink_dir_rename(d->dir, &d->current, name, err) != 0) {
        return ERR_IO;
    }
    d->marked_header_bytes = d->current_header_bytes;
    d->marked = d->current;
    d->current.fd = -1;
    return 0;
}

static int resume_segment(struct commit_directory *d, const char *name, struct error *err)
{
    if (sink_dir_rename(d->dir, &d->marked, name, err) != 0) {
        return ERR_IO;
    }
    sink_dir_release(&d->current);
    d->current_header_bytes = d->marked_header_bytes;
    d->current = d->marked;
    d->marked.fd = -1;
    return 0;
}

/* Restores the segment before closing it, in case it was deleted. Its records would otherwise be
 * lost. */
static int leave_segment(struct commit_directory *d, struct error *err)
{
    int rc = sink_dir_restore(d->dir, &d->marked, err);

    sink_dir_release(&d->marked);
    return rc;
}

/* The directory sync that follows this step also covers the marker. A partition's marker is also
 * advanced beforehand, because a reader may move the file away as soon as it is published, and a
 * crash at that moment would leave no evidence of the commit. */
static int publish_segment(
        struct commit_directory *d, const struct commit_step *step, struct error *err)
{
    int rc;

    if (d->dir->is_claimed) {
        sink_dir_note_latest(d->dir, &step->file);
    }
    rc = sink_dir_publish(d->dir, &d->marked, step->to, err);
    if (rc == 0) {
        sink_dir_note_latest(d->dir, &step->file);
    }
    return rc;
}

static int perform_step(
        struct commit_directory *d, const struct commit_step *step, struct error *err)
{
    switch (step->kind) {
    case COMMIT_CREATE:
        return create_segment(d, step->name, err);
    case COMMIT_CHECK:
        return sink_dir_follow(d->dir, err) == 0 ? sink_dir_check_unused(d->dir, step->name, err)
                                                 : ERR_IO;
    case COMMIT_SYNC:
        return put_header(d) == 0 && fsync(d->current.fd) == 0
                       ? 0
                       : sink_dir_fail_file(d->dir, "sync", &d->current, err);
    case COMMIT_MARK:
        return mark(d, step->to, err);
    case COMMIT_APPEND:
        return append_current(d) == 0 ? 0 : sink_dir_fail_file(d->dir, "write to", &d->marked, err);
    case COMMIT_RESUME:
        return resume_segment(d, step->to, err);
    case COMMIT_PUBLISH:
        return publish_segment(d, step, err);
    case COMMIT_LEAVE:
        return leave_segment(d, err);
    case COMMIT_REMOVE:
        return sink_dir_remove(d->dir, &d->marked, err);
    case COMMIT_SYNC_DIRECTORY:
        return sink_dir_sync(d->dir, err);
    case COMMIT_ECHO:
        break;
    }
    return 0;
}

static int note_failure(struct commit_directory *d, int rc)
{
    d->is_full = errno == ENOSPC || errno == EDQUOT;
    return rc;
}

int commit_files_perform(struct commit_directory *d, struct error *err)
{
    struct commit_step step;

    while (commit_files_next(&d->files, &step)) {
        int rc = perform_step(d, &step, err);

        if (rc != 0) {
            return note_failure(d, rc);
        }
    }
    return 0;
}

int commit_files_write(struct commit_directory *d, struct bytes records, struct error *err)
{
    int rc;

    commit_files_records(&d->files);
    rc = commit_files_perform(d, err);
    while (rc == 0 && records.size > 0) {
        ssize_t written = write(d->current.fd, records.data, records.size);

        if (written >= 0) {
            records = bytes_skip(records, (size_t)written);
            writeback_add(d->current.fd, &d->pending_bytes, (size_t)written);
        } else if (errno != EINTR) {
            rc = note_failure(d, sink_dir_fail_file(d->dir, "write to", &d->current, err));
        }
    }
    return rc;
}
