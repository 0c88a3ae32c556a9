/* Rotation of an output directory: follows its path, and moves the unfinished files along. */
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/random.h>
#include <sys/sendfile.h>

#include "clients/c/exactly_once/files/sink_dir_internal_posix.h"

enum {
    COPY_BYTES = 1 << 30, /* The most bytes to copy in one call. The system's limit is 2 GiB. */
    /* How long to wait for the second command of `mv out out.1; mkdir out`. */
    VACANT_MS = 250,
    VACANT_POLL_MS = 10,
    OLD_PATH_BYTES = 200, /* The size of the old directory's path in a message. */
};

/* --- moving files into the subdirectory --- */

int sink_dir_create_temporary(struct sink_dir *dir, struct sink_file *file, struct error *err)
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
    if (sink_dir_create_temporary(dir, copy, err) != 0) {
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
        sink_dir_release(&copy);
        return ERR_IO;
    }
    sink_dir_release(file);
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
                strcmp(list.name, sink_dir_name_sources(dir, sources)) != 0) {
            continue;
        }
        rc = sink_dir_lock(old, &file, list.name, err);
        if (rc == SINK_LOCKED) {
            rc = move_to_hidden(dir, work_directory(old), &file, err);
            sink_dir_release(&file);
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
    /* The new directory is checked, and claimed like its predecessor. */
    rc = rc == 0 ? sink_dir_check_partition(dir, &cause) : rc;
    rc = rc == 0 ? sink_dir_restore_partition(dir, &cause) : rc;
    rc = rc == 0 ? move_unfinished(dir, &old, &cause) : rc;
    if (rc == 0) {
        note_rotation(dir, old.fd);
    } else {
        (void)fail_rotation(old.fd, &cause, err);
        dir->is_claimed = false;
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
