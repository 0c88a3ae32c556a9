#define _GNU_SOURCE /* renameat2 */
#include "clients/c/files/commit_files_posix.h"

#include <errno.h>
#include <fcntl.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/file.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/files/owner_posix.h"
#include "base/files/writeback_posix.h"

enum {
    FILE_MODE = 0666, /* and the umask */
    DIRECTORY_MODE = 0777,
    APPEND_BYTES = 1 << 30, /* per call; the system copies up to 2 GiB */
};

/* Reports errno. A long path is cut, so that the cause stays. */
int commit_files_fail(const struct commit_directory *d, const char *action,
        const char *name, struct error *err)
{
    return error_set(err, ERR_IO, "cannot %s %.300s%s%s: %s", action, d->path,
            *name == '\0' ? "" : "/", name, strerror(errno));
}

static void close_file(int *fd)
{
    if (*fd >= 0) {
        (void)close(*fd);
        *fd = -1;
    }
}

/* --- the directory --- */

/* Some file systems, such as CIFS, cannot sync a directory: they return EINVAL. */
static int sync_directory(int fd)
{
    return fsync(fd) != 0 && errno != EINVAL ? -1 : 0;
}

int commit_files_sync(const struct commit_directory *d, struct error *err)
{
    return sync_directory(d->fd) == 0 ? 0
                                      : commit_files_fail(d, "sync", "", err);
}

/* The entry of a new directory is in its parent. */
static int sync_parent(const struct commit_directory *d)
{
    int parent = openat(d->fd, "..", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    int rc = parent < 0 ? -1 : sync_directory(parent);

    close_file(&parent);
    return rc;
}

int commit_files_open(
        struct commit_directory *d, const char *path, struct error *err)
{
    bool is_new = mkdir(path, DIRECTORY_MODE) == 0;

    *d = (struct commit_directory){
            .path = path, .fd = -1, .current_fd = -1, .marked_fd = -1};
    if (!is_new && errno != EEXIST) {
        return commit_files_fail(d, "create the directory", "", err);
    }
    d->fd = open(path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (d->fd < 0) {
        return commit_files_fail(d, "open the directory", "", err);
    }
    if (faccessat(d->fd, ".", W_OK | X_OK, AT_EACCESS) != 0) {
        (void)commit_files_fail(d, "create files in", "", err);
    } else if (is_new && sync_parent(d) != 0) {
        (void)commit_files_fail(d, "sync the parent of", "", err);
    } else {
        return 0;
    }
    commit_files_close(d);
    return ERR_IO;
}

void commit_files_release(struct commit_directory *d)
{
    close_file(&d->current_fd);
    close_file(&d->marked_fd);
}

void commit_files_close(struct commit_directory *d)
{
    commit_files_release(d);
    close_file(&d->fd);
}

/* --- headers --- */

/* Moves all bytes of the file by `by`, the last ones first. */
static int shift(int fd, size_t by)
{
    static const size_t PART_BYTES = 1 << 20;
    off_t left = lseek(fd, 0, SEEK_END);
    char *part = malloc(PART_BYTES);
    int rc = left < 0 || part == NULL ? -1 : 0;

    while (rc == 0 && left > 0) {
        size_t size = (size_t)left < PART_BYTES ? (size_t)left : PART_BYTES;

        left -= (off_t)size;
        rc = pread(fd, part, size, left) == (ssize_t)size &&
                             pwrite(fd, part, size, left + (off_t)by) ==
                                     (ssize_t)size
                     ? 0
                     : -1;
    }
    free(part);
    return rc;
}

/* The current file gets the header unless it has one. */
static int put_header(struct commit_directory *d)
{
    size_t size = d->header.size;
    size_t old = d->current_header_bytes;

    if (size <= old || old > d->blank_bytes) {
        return 0;
    }
    if (shift(d->current_fd, size - old) != 0 ||
            pwrite(d->current_fd, d->header.data, size, 0) != (ssize_t)size ||
            lseek(d->current_fd, 0, SEEK_END) < 0) {
        return -1;
    }
    d->current_header_bytes = size;
    return 0;
}

/* --- steps --- */

/* Between open and flock another `recv` may take the file for one that was left behind,
 * and remove it. */
static int create_segment(struct commit_directory *d, const char *name)
{
    struct stat file = {.st_nlink = 0};

    while (file.st_nlink == 0) {
        close_file(&d->current_fd);
        d->current_fd = openat(
                d->fd, name, O_RDWR | O_CREAT | O_EXCL | O_CLOEXEC, FILE_MODE);
        if (d->current_fd < 0 || flock(d->current_fd, LOCK_EX) != 0 ||
                fstat(d->current_fd, &file) != 0) {
            return -1;
        }
        owner_give(d->fd, d->current_fd);
    }
    d->current_header_bytes = 0;
    return put_header(d);
}

static int check_free(const struct commit_directory *d, const char *name)
{
    if (faccessat(d->fd, name, F_OK, AT_SYMLINK_NOFOLLOW) == 0) {
        errno = EEXIST;
        return -1;
    }
    return errno == ENOENT ? 0 : -1;
}

/* File systems without RENAME_NOREPLACE, such as NFS, return EINVAL. No other process
 * creates this name, which contains stage, epoch and node. */
static int rename_to_final(const struct commit_directory *d, const char *name,
        const char *final_name)
{
    if (renameat2(d->fd, name, d->fd, final_name, RENAME_NOREPLACE) == 0) {
        return 0;
    }
    if (errno != EINVAL && errno != ENOSYS) {
        return -1;
    }
    return check_free(d, final_name) != 0
                   ? -1
                   : renameat(d->fd, name, d->fd, final_name);
}

static int append_current(const struct commit_directory *d)
{
    off_t from = (off_t)d->current_header_bytes;
    ssize_t copied;

    do {
        copied = sendfile(d->marked_fd, d->current_fd, &from, APPEND_BYTES);
    } while (copied > 0);
    return copied < 0 ? -1 : 0;
}

static int mark(struct commit_directory *d, const struct commit_step *step)
{
    d->marked_header_bytes = d->current_header_bytes;
    d->marked_fd = d->current_fd;
    d->current_fd = -1;
    return renameat(d->fd, step->name, d->fd, step->to);
}

static int resume_segment(
        struct commit_directory *d, const struct commit_step *step)
{
    close_file(&d->current_fd);
    d->current_header_bytes = d->marked_header_bytes;
    d->current_fd = d->marked_fd;
    d->marked_fd = -1;
    return renameat(d->fd, step->name, d->fd, step->to);
}

/* A final name that exists belongs to another cluster, or to one that has lost its
 * `data_dir` and counts epochs from 1 again. */
static int fail_final(
        const struct commit_directory *d, const char *name, struct error *err)
{
    if (errno != EEXIST) {
        return commit_files_fail(d, "create", name, err);
    }
    return error_set(err, ERR_IO,
            "%.300s/%s exists already, and is not overwritten; did another "
            "cluster write it? choose another directory",
            d->path, name);
}

static int perform_step(struct commit_directory *d,
        const struct commit_step *step, struct error *err)
{
    switch (step->kind) {
    case COMMIT_CREATE:
        return create_segment(d, step->name) == 0
                       ? 0
                       : commit_files_fail(d, "create", step->name, err);
    case COMMIT_CHECK:
        return check_free(d, step->name) == 0 ? 0
                                              : fail_final(d, step->name, err);
    case COMMIT_SYNC:
        return put_header(d) == 0 && fsync(d->current_fd) == 0
                       ? 0
                       : commit_files_fail(d, "sync", step->name, err);
    case COMMIT_MARK:
        return mark(d, step) == 0
                       ? 0
                       : commit_files_fail(d, "rename", step->name, err);
    case COMMIT_APPEND:
        return append_current(d) == 0
                       ? 0
                       : commit_files_fail(d, "write to", step->to, err);
    case COMMIT_RESUME:
        return resume_segment(d, step) == 0
                       ? 0
                       : commit_files_fail(d, "rename", step->name, err);
    case COMMIT_PUBLISH:
        if (rename_to_final(d, step->name, step->to) != 0) {
            return fail_final(d, step->to, err);
        }
        close_file(&d->marked_fd);
        return 0;
    case COMMIT_LEAVE:
        close_file(&d->marked_fd);
        return 0;
    case COMMIT_REMOVE:
        if (unlinkat(d->fd, step->name, 0) != 0) {
            return commit_files_fail(d, "remove", step->name, err);
        }
        close_file(&d->marked_fd);
        return 0;
    case COMMIT_SYNC_DIRECTORY:
        return commit_files_sync(d, err);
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

int commit_files_write(
        struct commit_directory *d, struct bytes records, struct error *err)
{
    char name[COMMIT_NAME_BYTES];
    int rc;

    commit_files_records(&d->files);
    rc = commit_files_perform(d, err);
    while (rc == 0 && records.size > 0) {
        ssize_t written = write(d->current_fd, records.data, records.size);

        if (written >= 0) {
            records = bytes_skip(records, (size_t)written);
            writeback_add(d->current_fd, &d->pending_bytes, (size_t)written);
        } else if (errno != EINTR) {
            commit_files_name(&d->files.current, name);
            rc = note_failure(d, commit_files_fail(d, "write to", name, err));
        }
    }
    return rc;
}
