/* Creates, renames, removes and publishes the files of a sink's directory. */
#include <stdio.h>
#include <string.h>
#include <sys/xattr.h>

#include "base/files/descriptor_posix.h"
#include "clients/c/exactly_once/files/epoch_marker_posix.h"
#include "clients/c/exactly_once/files/sink_dir_internal_posix.h"

/* --- unfinished files --- */

/* Between open and flock, another process may mistake the new file for a leftover and remove it.
 * The name exists already if the directory was replaced by a copy of itself. */
int sink_dir_create(struct sink_dir *dir, struct sink_file *file, const char *name, bool waits,
        struct error *err)
{
    int rc = SINK_GONE;

    for (int i = 0; i < ATTEMPTS_MAX && rc == SINK_GONE; i++) {
        if (sink_dir_follow(dir, err) != 0) {
            return ERR_IO;
        }
        rc = sink_dir_open_locked(dir, file, name, O_CREAT | O_EXCL, waits, err);
        if (rc < 0 && errno == EEXIST && unlinkat(work_directory(dir), name, 0) == 0) {
            rc = SINK_GONE;
        }
    }
    return rc == SINK_GONE ? sink_dir_fail_file(dir, "create", file, err) : rc;
}

int sink_dir_rename(
        struct sink_dir *dir, struct sink_file *file, const char *name, struct error *err)
{
    for (int i = 0; i < ATTEMPTS_MAX; i++) {
        int parent;

        if (sink_dir_restore(dir, file, err) != 0) {
            return ERR_IO;
        }
        parent = work_directory(dir);
        if (renameat(parent, file->name, parent, name) == 0) {
            (void)snprintf(file->name, sizeof(file->name), "%s", name);
            return 0;
        }
        if (!is_missing(errno)) {
            break;
        }
    }
    return sink_dir_fail_file(dir, "rename", file, err);
}

int sink_dir_remove(const struct sink_dir *dir, struct sink_file *file, struct error *err)
{
    if (unlinkat(work_directory(dir), file->name, 0) != 0 && !is_missing(errno)) {
        return sink_dir_fail_file(dir, "remove", file, err);
    }
    sink_dir_release(file);
    return 0;
}

/* --- the sources of a job --- */

struct bytes sink_dir_read_sources(const struct sink_dir *dir, char *text, size_t size)
{
    char name[SINK_DIR_NAME_BYTES];
    int fd = openat(work_directory(dir), sink_dir_name_sources(dir, name),
            O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    ssize_t count = fd < 0 ? 0 : read(fd, text, size);

    descriptor_close(&fd);
    return bytes_of(text, count < 0 ? 0 : (size_t)count);
}

void sink_dir_store_sources(struct sink_dir *dir, struct bytes text)
{
    char name[SINK_DIR_NAME_BYTES];
    struct sink_file file = {.fd = -1};

    if (sink_dir_create_temporary(dir, &file, NULL) != 0) {
        sink_dir_remove_sources(dir);
        return;
    }
    if (write(file.fd, text.data, text.size) != (ssize_t)text.size || fsync(file.fd) != 0 ||
            renameat(work_directory(dir), file.name, work_directory(dir),
                    sink_dir_name_sources(dir, name)) != 0 ||
            sync_directory(work_directory(dir)) != 0) {
        (void)sink_dir_remove(dir, &file, NULL);
        sink_dir_remove_sources(dir);
    }
    sink_dir_release(&file);
}

void sink_dir_remove_sources(const struct sink_dir *dir)
{
    char name[SINK_DIR_NAME_BYTES];

    if (unlinkat(work_directory(dir), sink_dir_name_sources(dir, name), 0) == 0) {
        (void)sync_directory(work_directory(dir));
    }
    /* The Python library of release 0.15 leaves this temporary file if it is killed. */
    (void)unlinkat(work_directory(dir), strcat(name, ".new"), 0);
}

/* --- committed files --- */

/* The existing file belongs to another cluster, or to one that has lost its `data_dir` and
 * numbers its epochs from 1 again. */
static int fail_exists(const struct sink_dir *dir, const char *name, struct error *err)
{
    errno = EEXIST;
    return error_set(err, ERR_IO,
            "refusing to overwrite %.300s/%s, which another cluster may have written; choose "
            "another directory",
            dir->path, name);
}

static void add_suffix(
        const struct sink_dir *dir, const char *name, char full_name[static SINK_DIR_NAME_BYTES])
{
    (void)snprintf(full_name, SINK_DIR_NAME_BYTES, "%s%s", name, is_output(dir) ? dir->suffix : "");
}

/* Only a listing finds a file with another suffix. New epochs are higher than all that were in
 * the directory, so ordinary commits need no listing. */
int sink_dir_check_unused(const struct sink_dir *dir, const char *name, struct error *err)
{
    char full_name[SINK_DIR_NAME_BYTES];
    struct commit_file wanted;
    struct commit_file found;
    struct listing list;
    int rc = 0;

    add_suffix(dir, name, full_name);
    if (faccessat(dir->fd, full_name, F_OK, AT_SYMLINK_NOFOLLOW) == 0) {
        return fail_exists(dir, full_name, err);
    }
    if (!is_missing(errno)) {
        return sink_dir_fail(dir, "create", full_name, err);
    }
    if (!commit_files_parse_final(&wanted, dir->stage, name) || wanted.epoch > dir->highest_epoch) {
        return 0;
    }
    list = listing_open(dir->fd);
    while (rc == 0 && listing_next(&list)) {
        if (commit_files_parse_output(&found, dir->stage, list.name) &&
                commit_files_equal(&found, &wanted)) {
            rc = fail_exists(dir, list.name, err);
        }
    }
    return sink_dir_end_list(dir, &list, rc, err);
}

/* On a file system without a journal, a power failure between the syncs of the two directories
 * leaves a published file with both of its names. */
static bool is_published(const struct sink_dir *dir, const struct sink_file *file)
{
    struct commit_file parsed;
    struct listing list;
    struct stat status;
    bool is_found = false;

    if (fstat(file->fd, &status) != 0 || status.st_nlink <= 1) {
        return false;
    }
    list = listing_open(dir->fd);
    while (!is_found && listing_next(&list)) {
        is_found = commit_files_parse_output(&parsed, dir->stage, list.name) &&
                   descriptor_has_name(file->fd, dir->fd, list.name, AT_SYMLINK_NOFOLLOW);
    }
    return listing_close(&list) && is_found;
}

int sink_dir_publish(
        struct sink_dir *dir, struct sink_file *file, const char *name, struct error *err)
{
    char full_name[SINK_DIR_NAME_BYTES];

    add_suffix(dir, name, full_name);
    for (int i = 0; i < ATTEMPTS_MAX; i++) {
        if (sink_dir_restore(dir, file, err) != 0) {
            return ERR_IO;
        }
        if (is_published(dir, file)) {
            return sink_dir_remove(dir, file, err);
        }
        if (sink_dir_check_unused(dir, name, err) != 0) {
            return ERR_IO;
        }
        /* The name contains stage, epoch and node, so no other process creates it. */
        if (descriptor_rename_exclusive(work_directory(dir), file->name, dir->fd, full_name)) {
            dir->needs_sync = true;
            sink_dir_release(file);
            return 0;
        }
        if (!is_missing(errno)) {
            break;
        }
    }
    return errno == EEXIST ? fail_exists(dir, full_name, err)
                           : sink_dir_fail(dir, "create", full_name, err);
}

/* --- the latest commit --- */

void sink_dir_note_latest(struct sink_dir *dir, const struct commit_file *file)
{
    /* Only a private directory has one writer, and it may have too many batches to be listed. */
    const struct commit_file *known = is_output(dir) ? NULL : &dir->latest;

    epoch_marker_advance(work_directory(dir), EPOCH_MARKER_LATEST, known, file);
    if (file->epoch > dir->latest.epoch) {
        dir->latest = *file;
    }
}

void sink_dir_hide_latest(const struct sink_dir *dir)
{
    char attribute[ATTRIBUTE_BYTES];
    char name[EPOCH_MARKER_NAME_BYTES];
    struct commit_file marker;

    while (epoch_marker_read(dir->hidden_fd, dir->stage, EPOCH_MARKER_LATEST, &marker) &&
            marker.epoch != 0) {
        epoch_marker_name(&marker, EPOCH_MARKER_LATEST, name);
        (void)fsetxattr(dir->fd, sink_dir_name_attribute(dir, attribute), name, strlen(name), 0);
        if (unlinkat(dir->hidden_fd, name, 0) != 0 && !is_missing(errno)) {
            return;
        }
    }
}

int sink_dir_read_latest(struct sink_dir *dir, struct commit_file *marker, struct error *err)
{
    struct commit_file hidden;

    if (sink_dir_follow(dir, err) != 0) {
        return ERR_IO;
    }
    if (!epoch_marker_read(work_directory(dir), dir->stage, EPOCH_MARKER_LATEST, marker)) {
        return sink_dir_fail(dir, "list", is_output(dir) ? SINK_DIR_HIDDEN : "", err);
    }
    if (marker->epoch == 0 && sink_dir_read_attribute(dir, &hidden)) {
        *marker = hidden;
    }
    if (marker->epoch > dir->latest.epoch) {
        dir->latest = *marker;
    }
    return 0;
}
