/* Creates, renames, removes and publishes the files of a sink's directory, and moves the
 * unfinished ones along when an output directory is rotated. */
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>
#include <sys/sendfile.h>
#include <sys/xattr.h>

#include "base/files/descriptor_posix.h"
#include "clients/c/exactly_once/files/epoch_marker_posix.h"
#include "clients/c/exactly_once/files/sink_dir_internal_posix.h"

enum {
    COPY_BYTES = 1 << 30, /* The most bytes to copy in one call. The system's limit is 2 GiB. */
    /* How long to wait for the second command of `mv out out.1; mkdir out`. */
    VACANT_MS = 250,
    VACANT_POLL_MS = 10,
    OLD_PATH_BYTES = 200, /* The size of the old directory's path in a message. */
};

/* Returns the name of the file that remembers the sources of a job. */
static const char *name_sources(const struct sink_dir *dir, char name[static SINK_DIR_NAME_BYTES])
{
    (void)snprintf(name, SINK_DIR_NAME_BYTES, ".%.*s.sources", (int)dir->stage.size,
            (const char *)dir->stage.data);
    return name;
}

/* --- moving files into the subdirectory --- */

/* Creates and locks a temporary file. It is named like a file whose records belong to no cut yet,
 * so that recovery deletes it after a crash. */
static int create_temporary(struct sink_dir *dir, struct sink_file *file, struct error *err)
{
    struct commit_file unmarked = {.epoch = 0};
    char name[COMMIT_NAME_BYTES];
    int rc = SINK_GONE;

    memcpy(unmarked.stage, dir->stage.data, dir->stage.size);
    for (int i = 0; i < ATTEMPTS_MAX && rc == SINK_GONE; i++) {
        if (getrandom(&unmarked.cut_id, sizeof(uint64_t), 0) < 0) {
            return sink_dir_fail(dir, "name a file in", "", err);
        }
        commit_files_unfinished_name(&unmarked, name);
        rc = sink_dir_open_locked(dir, file, name, O_CREAT | O_EXCL, true, err);
        if (rc == SINK_GONE && is_output(dir) && sink_dir_open_hidden(dir, err) != 0) {
            return ERR_IO;
        }
    }
    return rc == SINK_GONE ? sink_dir_fail_file(dir, "create", file, err) : rc;
}

bool sink_dir_append(const struct sink_file *to, const struct sink_file *from, off_t offset)
{
    ssize_t copied;

    do {
        copied = sendfile(to->fd, from->fd, &offset, COPY_BYTES);
    } while (copied > 0);
    return copied == 0;
}

/* Stores a durable copy of the file in the subdirectory, under the same name. */
static int store_copy(struct sink_dir *dir, const struct sink_file *file, struct sink_file *copy,
        struct error *err)
{
    if (create_temporary(dir, copy, err) != 0) {
        return ERR_IO;
    }
    if (!sink_dir_append(copy, file, 0) || fsync(copy->fd) != 0 ||
            renameat(dir->hidden_fd, copy->name, dir->hidden_fd, file->name) != 0 ||
            sync_directory(dir->hidden_fd) != 0) {
        return sink_dir_fail_file(dir, "write to", copy, err);
    }
    return 0;
}

/* Deletes the name that a file still has in `from` after it was copied or linked. */
static int remove_original(
        const struct sink_dir *dir, int from, const struct sink_file *file, struct error *err)
{
    if (contains_file(from, file) && !descriptor_has_name(dir->hidden_fd, from, ".", 0) &&
            (unlinkat(from, file->name, 0) != 0 || sync_directory(from) != 0) &&
            !is_missing(errno)) {
        return sink_dir_fail_file(dir, "remove the original of", file, err);
    }
    return 0;
}

/* Replaces the open file by a copy in the subdirectory. */
static int move_by_copying(
        struct sink_dir *dir, int from, struct sink_file *file, struct error *err)
{
    struct sink_file copy = {.fd = -1};

    if (store_copy(dir, file, &copy, err) != 0 || remove_original(dir, from, file, err) != 0) {
        descriptor_close(&copy.fd);
        return ERR_IO;
    }
    descriptor_close(&file->fd);
    file->fd = copy.fd;
    return 0;
}

/* Durably moves a locked file from the directory `from` into the subdirectory. The file may be
 * there already, if the user has moved or hard-linked it, or may have been deleted. */
static int move_to_hidden(struct sink_dir *dir, int from, struct sink_file *file, struct error *err)
{
    int rc = 0;

    if (contains_file(dir->hidden_fd, file)) {
        rc = remove_original(dir, from, file, err);
    } else if (!contains_file(from, file)) {
        rc = move_by_copying(dir, -1, file, err);
    } else if (renameat(from, file->name, dir->hidden_fd, file->name) != 0) {
        rc = errno == EXDEV || is_missing(errno) ? move_by_copying(dir, from, file, err)
                                                 : sink_dir_fail_file(dir, "move", file, err);
    } else if (sync_directory(dir->hidden_fd) != 0 ||
               (sync_directory(from) != 0 && !is_missing(errno))) {
        rc = sink_dir_fail_file(dir, "sync the move of", file, err);
    }
    return rc;
}

/* --- rotation --- */

/* Moves the files that wait to be settled, the run markers of processes that have exited, and the
 * remembered sources of a job. */
static int move_unlocked(struct sink_dir *dir, const struct sink_dir *old, struct error *err)
{
    struct listing list = sink_dir_list(old);
    struct sink_file file = {.fd = -1};
    char sources[SINK_DIR_NAME_BYTES];
    struct commit_file parsed;
    int rc = 0;

    while (rc >= 0 && listing_next(&list)) {
        if (!commit_files_parse(&parsed, dir->stage, list.name) &&
                !commit_files_parse_marker(&parsed, dir->stage, list.name) &&
                strcmp(list.name, name_sources(dir, sources)) != 0) {
            continue;
        }
        rc = sink_dir_lock(old, &file, list.name, err);
        if (rc == SINK_LOCKED) {
            rc = move_to_hidden(dir, work_directory(old), &file, err);
            descriptor_close(&file.fd);
        }
    }
    return sink_dir_end_list(old, &list, rc < 0 ? rc : 0, err);
}

static int move_unfinished(struct sink_dir *dir, const struct sink_dir *old, struct error *err)
{
    for (size_t i = 0; i < dir->tracked_count; i++) {
        struct sink_file *file = dir->tracked[i];

        if (file->fd >= 0 && move_to_hidden(dir, work_directory(old), file, err) != 0) {
            return ERR_IO;
        }
    }
    /* The subdirectory is closed if the directory was removed while it was being reopened. */
    return old->hidden_fd < 0 ? 0 : move_unlocked(dir, old, err);
}

/* Finds the current path of an open directory. Returns false if it has been removed. */
static bool locate_directory(int fd, char path[static OLD_PATH_BYTES])
{
    char link[32];
    struct stat directory;
    ssize_t size;

    (void)snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
    size = readlink(link, path, OLD_PATH_BYTES);
    if (size > 0 && size < OLD_PATH_BYTES) {
        path[size] = '\0';
        /* Some FUSE file systems keep the link count of a removed directory. */
        if (access(path, F_OK) != 0 && errno == ENOENT) {
            return false;
        }
    } else {
        (void)snprintf(path, OLD_PATH_BYTES, "the previous directory");
    }
    return fstat(fd, &directory) == 0 && directory.st_nlink > 0;
}

static void note_rotation(struct sink_dir *dir, int old_fd)
{
    char old_path[OLD_PATH_BYTES];

    if (locate_directory(old_fd, old_path)) {
        (void)error_set(&dir->rotation, 0,
                "%.180s was renamed or replaced; new files go to the directory that is now at this "
                "path, and earlier files remain in %s",
                dir->path, old_path);
    } else {
        (void)error_set(&dir->rotation, 0,
                "%.300s was removed; new files go to the directory that is now at this path",
                dir->path);
    }
}

static int fail_rotation(int old_fd, const struct error *cause, struct error *err)
{
    char old_path[OLD_PATH_BYTES];

    if (!locate_directory(old_fd, old_path)) {
        if (err != NULL) {
            *err = *cause;
        }
        return error_prefix(err, ERR_IO,
                "the output directory was removed with all its files, including unfinished ones "
                "that may have been committed, and its path cannot be used: ");
    }
    return error_set(err, ERR_IO,
            "the output directory was renamed or replaced, and its path cannot be used (%.140s); "
            "before restarting, move any hidden files from %s/" SINK_DIR_HIDDEN
            " to " SINK_DIR_HIDDEN " in the new directory",
            cause->text, old_path);
}

/* Waits briefly for the user to put a directory at the path. Creating it at once would make the
 * user's `mkdir out` fail, and would make `mv new out` move the replacement into our directory. */
static void wait_while_vacant(const char *path)
{
    for (int waited_ms = 0; waited_ms < VACANT_MS && access(path, F_OK) != 0;
            waited_ms += VACANT_POLL_MS) {
        (void)poll(NULL, 0, VACANT_POLL_MS);
    }
}

static int rotate(struct sink_dir *dir, struct error *err)
{
    struct sink_dir old = *dir;
    struct error cause;
    int rc;

    wait_while_vacant(dir->path);
    if (descriptor_has_name(dir->fd, AT_FDCWD, dir->path, 0)) {
        return 0;
    }
    /* Sync the old directory now, because later syncs reach only the new directory. Errors are
     * ignored, because the old directory may have been removed. */
    (void)sink_dir_sync(dir, NULL);
    dir->fd = -1;
    dir->hidden_fd = -1;
    rc = sink_dir_open(dir, &cause);
    /* The new directory is checked, and acquired like its predecessor. */
    rc = rc == 0 ? sink_dir_check_partition(dir, &cause) : rc;
    rc = rc == 0 ? sink_dir_restore_partition(dir, &cause) : rc;
    rc = rc == 0 ? move_unfinished(dir, &old, &cause) : rc;
    if (rc == 0) {
        note_rotation(dir, old.fd);
    } else {
        (void)fail_rotation(old.fd, &cause, err);
        dir->is_acquired = false;
        sink_dir_close(dir);
    }
    sink_dir_close_directories(&old);
    return rc;
}

int sink_dir_follow(struct sink_dir *dir, struct error *err)
{
    if (!is_output(dir)) {
        return 0;
    }
    for (int i = 0; i < ATTEMPTS_MAX; i++) {
        if (!descriptor_has_name(dir->fd, AT_FDCWD, dir->path, 0) && rotate(dir, err) != 0) {
            return ERR_IO;
        }
        if (descriptor_has_name(dir->hidden_fd, dir->fd, SINK_DIR_HIDDEN, AT_SYMLINK_NOFOLLOW) ||
                (sink_dir_open_hidden(dir, err) == 0 &&
                        sink_dir_restore_partition(dir, err) == 0)) {
            return 0;
        }
        if (!is_missing(errno)) {
            break;
        }
    }
    return ERR_IO;
}

int sink_dir_restore(struct sink_dir *dir, struct sink_file *file, struct error *err)
{
    int rc = sink_dir_follow(dir, err);

    if (rc != 0 || !is_output(dir) || contains_file(work_directory(dir), file)) {
        return rc;
    }
    return move_to_hidden(dir, -1, file, err);
}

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
    descriptor_close(&file->fd);
    return 0;
}

/* --- the sources of a job --- */

struct bytes sink_dir_read_sources(const struct sink_dir *dir, char *text, size_t size)
{
    char name[SINK_DIR_NAME_BYTES];
    int fd = openat(work_directory(dir), name_sources(dir, name),
            O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    ssize_t count = fd < 0 ? 0 : read(fd, text, size);

    descriptor_close(&fd);
    return bytes_of(text, count < 0 ? 0 : (size_t)count);
}

void sink_dir_store_sources(struct sink_dir *dir, struct bytes text)
{
    char name[SINK_DIR_NAME_BYTES];
    struct sink_file file = {.fd = -1};

    if (create_temporary(dir, &file, NULL) != 0) {
        sink_dir_remove_sources(dir);
        return;
    }
    if (write(file.fd, text.data, text.size) != (ssize_t)text.size || fsync(file.fd) != 0 ||
            renameat(work_directory(dir), file.name, work_directory(dir),
                    name_sources(dir, name)) != 0 ||
            sync_directory(work_directory(dir)) != 0) {
        (void)sink_dir_remove(dir, &file, NULL);
        sink_dir_remove_sources(dir);
    }
    descriptor_close(&file.fd);
}

void sink_dir_remove_sources(const struct sink_dir *dir)
{
    char name[SINK_DIR_NAME_BYTES];

    if (unlinkat(work_directory(dir), name_sources(dir, name), 0) == 0) {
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
            descriptor_close(&file->fd);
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

    epoch_marker_advance(work_directory(dir), file_mode(dir), EPOCH_MARKER_LATEST, known, file);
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
