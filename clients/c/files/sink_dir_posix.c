#define _GNU_SOURCE /* renameat2 */
#include "clients/c/files/sink_dir_posix.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <poll.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/random.h>
#include <sys/sendfile.h>
#include <sys/stat.h>
#include <unistd.h>

#include "base/files/entries_posix.h"
#include "base/files/owner_posix.h"

enum {
    FILE_MODE = 0666, /* before the umask is applied */
    DIRECTORY_MODE = 0777,
    COPY_BYTES = 1 << 30, /* per call of sendfile */
    /* How often an operation is tried while other processes remove what it needs. */
    ATTEMPTS_MAX = 16,
    /* The time that `mv out out.1; mkdir out` gets for its second command. */
    VACANT_MS = 250,
    VACANT_POLL_MS = 10,
    OLD_PATH_BYTES = 200, /* in a message */
};

static bool is_output(const struct sink_dir *dir)
{
    return dir->suffix != NULL;
}

static int parent_of(const struct sink_dir *dir, const struct sink_file *file)
{
    return is_output(dir) && !file->is_legacy ? dir->hidden_fd : dir->fd;
}

/* NFS reports a file or directory that another host has removed as ESTALE. */
static bool is_missing(int reason)
{
    return reason == ENOENT || reason == ESTALE;
}

static void close_descriptor(int *fd)
{
    int reason = errno;

    if (*fd >= 0) {
        (void)close(*fd);
        *fd = -1;
    }
    errno = reason;
}

/* True if `name` in the directory `parent` refers to the open file `fd`. */
static bool refers_to(int parent, const char *name, int flags, int fd)
{
    struct stat entry;
    struct stat file;

    return fstatat(parent, name, &entry, flags) == 0 && fstat(fd, &file) == 0 &&
           file.st_ino == entry.st_ino && file.st_dev == entry.st_dev;
}

static bool contains_file(int parent, const struct sink_file *file)
{
    return refers_to(parent, file->name, AT_SYMLINK_NOFOLLOW, file->fd);
}

/* Some file systems, such as CIFS, cannot sync a directory and return EINVAL. */
static int sync_directory(int fd)
{
    return fsync(fd) != 0 && errno != EINVAL ? -1 : 0;
}

/* --- messages --- */

/* A long path is truncated so that the cause still fits. */
static int fail_path(const struct sink_dir *dir, const char *action,
        const char *prefix, const char *name, struct error *err)
{
    int reason = errno;

    (void)error_set(err, ERR_IO, "cannot %s %.300s%s%s%s: %s", action,
            dir->path, *name == '\0' ? "" : "/", prefix, name,
            strerror(reason));
    errno = reason;
    return ERR_IO;
}

const char *sink_dir_prefix(
        const struct sink_dir *dir, const struct sink_file *file)
{
    return is_output(dir) && !file->is_legacy ? SINK_DIR_HIDDEN "/" : "";
}

int sink_dir_fail(const struct sink_dir *dir, const char *action,
        const char *name, struct error *err)
{
    return fail_path(dir, action, "", name, err);
}

int sink_dir_fail_file(const struct sink_dir *dir, const char *action,
        const struct sink_file *file, struct error *err)
{
    return fail_path(dir, action, sink_dir_prefix(dir, file), file->name, err);
}

/* --- listing --- */

static int list_entries(const struct sink_dir *dir, int fd,
        int (*visit)(void *context, const char *name, bool is_legacy),
        void *context, struct error *err)
{
    bool is_top = fd == dir->fd;
    const char *name = is_top ? "" : SINK_DIR_HIDDEN;
    DIR *list = entries_open(fd);
    const struct dirent *entry;
    int rc = 0;

    if (list == NULL) {
        return is_output(dir) && is_missing(errno)
                       ? 0
                       : sink_dir_fail(dir, "list", name, err);
    }
    while (rc == 0 && (errno = 0, entry = readdir(list)) != NULL) {
        rc = visit(context, entry->d_name, is_top && is_output(dir));
    }
    if (rc == 0 && errno != 0) {
        rc = sink_dir_fail(dir, "list", name, err);
    }
    (void)closedir(list);
    return rc;
}

/* Unfinished files only move into the subdirectory, so this order misses none that is moving. */
int sink_dir_list(const struct sink_dir *dir,
        int (*visit)(void *context, const char *name, bool is_legacy),
        void *context, struct error *err)
{
    int rc = list_entries(dir, dir->fd, visit, context, err);

    return rc == 0 && is_output(dir)
                   ? list_entries(dir, dir->hidden_fd, visit, context, err)
                   : rc;
}

/* --- opening the directory --- */

void sink_dir_init(struct sink_dir *dir, const char *path, struct bytes stage,
        const char *suffix)
{
    assert(suffix == NULL || strlen(suffix) <= SINK_DIR_SUFFIX_MAX);
    *dir = (struct sink_dir){.path = path,
            .stage = stage,
            .suffix = suffix,
            .fd = -1,
            .hidden_fd = -1};
}

void sink_dir_track(struct sink_dir *dir, struct sink_file *file)
{
    assert(dir->tracked_count < SINK_DIR_TRACKED_MAX);
    *file = (struct sink_file){.fd = -1};
    dir->tracked[dir->tracked_count++] = file;
}

/* Whoever may write to the directory must be able to write to its subdirectory, whatever the
 * user and the umask of the process that happened to create it. */
static void inherit_permissions(const struct sink_dir *dir)
{
    struct stat top;

    if (fstat(dir->fd, &top) == 0) {
        owner_give(dir->fd, dir->hidden_fd);
        (void)!fchown(dir->hidden_fd, (uid_t)-1, top.st_gid);
        (void)fchmod(dir->hidden_fd, (top.st_mode & 07777) | S_IRWXU);
    }
}

/* The sync is needed even if the subdirectory exists, because its creator may have crashed. */
static int open_hidden(struct sink_dir *dir, struct error *err)
{
    bool is_new = false;

    close_descriptor(&dir->hidden_fd);
    for (int i = 0; i < ATTEMPTS_MAX && dir->hidden_fd < 0; i++) {
        is_new = mkdirat(dir->fd, SINK_DIR_HIDDEN, DIRECTORY_MODE) == 0;
        if (!is_new && errno != EEXIST) {
            return sink_dir_fail(dir, "create", SINK_DIR_HIDDEN, err);
        }
        dir->hidden_fd = openat(dir->fd, SINK_DIR_HIDDEN,
                O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    }
    if (dir->hidden_fd < 0) {
        return sink_dir_fail(dir, "open the directory", SINK_DIR_HIDDEN, err);
    }
    if (is_new) {
        inherit_permissions(dir);
    }
    return sync_directory(dir->fd) == 0 ? 0
                                        : sink_dir_fail(dir, "sync", "", err);
}

static int note_highest_epoch(void *context, const char *name, bool is_legacy)
{
    struct sink_dir *dir = context;
    struct commit_file file;

    (void)is_legacy;
    if (commit_files_parse_output(&file, dir->stage, name) &&
            file.epoch > dir->highest_epoch) {
        dir->highest_epoch = file.epoch;
    }
    return 0;
}

static int sync_parent(const struct sink_dir *dir)
{
    int parent = openat(dir->fd, "..", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    int rc = parent < 0 ? -1 : sync_directory(parent);

    close_descriptor(&parent);
    return rc;
}

int sink_dir_open(struct sink_dir *dir, struct error *err)
{
    bool is_new = mkdir(dir->path, DIRECTORY_MODE) == 0;
    int rc;

    if (!is_new && errno != EEXIST) {
        return sink_dir_fail(dir, "create the directory", "", err);
    }
    dir->fd = open(dir->path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (dir->fd < 0) {
        return sink_dir_fail(dir, "open the directory", "", err);
    }
    if (faccessat(dir->fd, ".", W_OK | X_OK, AT_EACCESS) != 0) {
        return sink_dir_fail(dir, "create files in", "", err);
    }
    if (is_new && sync_parent(dir) != 0) {
        return sink_dir_fail(dir, "sync the parent of", "", err);
    }
    if (!is_output(dir)) {
        return 0;
    }
    dir->highest_epoch = 0;
    rc = list_entries(dir, dir->fd, note_highest_epoch, dir, err);
    return rc == 0 ? open_hidden(dir, err) : rc;
}

static void close_directories(struct sink_dir *dir)
{
    if (dir->hidden_fd >= 0) {
        /* This fails, as it should, while there are unfinished files. */
        (void)unlinkat(dir->fd, SINK_DIR_HIDDEN, AT_REMOVEDIR);
    }
    close_descriptor(&dir->hidden_fd);
    close_descriptor(&dir->fd);
}

void sink_dir_close(struct sink_dir *dir)
{
    for (size_t i = 0; i < dir->tracked_count; i++) {
        sink_dir_release(dir->tracked[i]);
    }
    close_directories(dir);
}

bool sink_dir_has_open_files(const struct sink_dir *dir)
{
    for (size_t i = 0; i < dir->tracked_count; i++) {
        if (dir->tracked[i]->fd >= 0) {
            return true;
        }
    }
    return false;
}

/* A published file must be durable under its new name before its old name is durably gone. */
int sink_dir_sync(struct sink_dir *dir, struct error *err)
{
    if ((dir->needs_sync || !is_output(dir)) && sync_directory(dir->fd) != 0) {
        return sink_dir_fail(dir, "sync", "", err);
    }
    dir->needs_sync = false;
    if (is_output(dir) && sync_directory(dir->hidden_fd) != 0 &&
            !is_missing(errno)) {
        return sink_dir_fail(dir, "sync", SINK_DIR_HIDDEN, err);
    }
    return 0;
}

/* --- locks --- */

static void name_file(struct sink_file *file, const char *name, bool is_legacy)
{
    assert(file->fd < 0);
    file->is_legacy = is_legacy;
    (void)snprintf(file->name, sizeof(file->name), "%s", name);
}

/* Opens and locks a file whose name is set. Returns enum sink_lock, or ERR_IO. */
static int open_locked(const struct sink_dir *dir, struct sink_file *file,
        int flags, bool waits, struct error *err)
{
    int parent = parent_of(dir, file);
    int rc = SINK_LOCKED;

    file->fd = openat(parent, file->name,
            O_RDWR | O_NOFOLLOW | O_CLOEXEC | flags, FILE_MODE);
    if (file->fd < 0) {
        return is_missing(errno)
                       ? SINK_GONE
                       : sink_dir_fail_file(dir, flags == 0 ? "open" : "create",
                                 file, err);
    }
    if (flock(file->fd, waits ? LOCK_EX : LOCK_EX | LOCK_NB) != 0) {
        rc = errno == EWOULDBLOCK ? SINK_HELD
                                  : sink_dir_fail_file(dir, "lock", file, err);
    } else if (!contains_file(parent, file)) {
        rc = SINK_GONE;
    }
    if (rc != SINK_LOCKED) {
        sink_dir_release(file);
    } else if (flags != 0) {
        owner_give(dir->fd, file->fd);
    }
    return rc;
}

int sink_dir_lock(const struct sink_dir *dir, struct sink_file *file,
        const char *name, struct error *err)
{
    int rc;

    name_file(file, name, is_output(dir));
    rc = open_locked(dir, file, 0, false, err);
    if (rc == SINK_GONE && file->is_legacy) {
        file->is_legacy = false;
        rc = open_locked(dir, file, 0, false, err);
    }
    return rc;
}

void sink_dir_release(struct sink_file *file)
{
    close_descriptor(&file->fd);
}

/* --- moving files into the subdirectory --- */

/* The copy is named like a file that was never marked, so that it is removed after a crash. */
static int create_copy(
        struct sink_dir *dir, struct sink_file *copy, struct error *err)
{
    struct commit_file unmarked = {.epoch = 0};
    int rc = SINK_GONE;

    memcpy(unmarked.stage, dir->stage.data, dir->stage.size);
    for (int i = 0; i < ATTEMPTS_MAX && rc == SINK_GONE; i++) {
        if (getrandom(&unmarked.checkpoint, sizeof(uint64_t), 0) < 0) {
            return sink_dir_fail(dir, "name a file in", "", err);
        }
        commit_files_name(&unmarked, copy->name);
        rc = open_locked(dir, copy, O_CREAT | O_EXCL, true, err);
        if (rc == SINK_GONE && open_hidden(dir, err) != 0) {
            return ERR_IO;
        }
    }
    return rc == SINK_GONE ? sink_dir_fail_file(dir, "create", copy, err) : rc;
}

/* Stores a durable copy of the file in the subdirectory, under the same name. */
static int store_copy(struct sink_dir *dir, const struct sink_file *file,
        struct sink_file *copy, struct error *err)
{
    off_t offset = 0;
    ssize_t copied;

    if (create_copy(dir, copy, err) != 0) {
        return ERR_IO;
    }
    do {
        copied = sendfile(copy->fd, file->fd, &offset, COPY_BYTES);
    } while (copied > 0);
    if (copied < 0 || fsync(copy->fd) != 0 ||
            renameat(dir->hidden_fd, copy->name, dir->hidden_fd, file->name) !=
                    0 ||
            sync_directory(dir->hidden_fd) != 0) {
        return sink_dir_fail_file(dir, "write to", copy, err);
    }
    return 0;
}

/* Deletes the name that a file still has in `from` after it was copied or linked. */
static int remove_original(const struct sink_dir *dir, int from,
        const struct sink_file *file, struct error *err)
{
    if (contains_file(from, file) && !refers_to(from, ".", 0, dir->hidden_fd) &&
            (unlinkat(from, file->name, 0) != 0 || sync_directory(from) != 0) &&
            !is_missing(errno)) {
        return sink_dir_fail_file(dir, "remove the original of", file, err);
    }
    return 0;
}

/* Replaces the open file by a copy in the subdirectory. */
static int move_by_copying(struct sink_dir *dir, int from,
        struct sink_file *file, struct error *err)
{
    struct sink_file copy = {.fd = -1};

    if (store_copy(dir, file, &copy, err) != 0 ||
            remove_original(dir, from, file, err) != 0) {
        sink_dir_release(&copy);
        return ERR_IO;
    }
    sink_dir_release(file);
    file->fd = copy.fd;
    return 0;
}

/* Durably moves a locked file from the directory `from` into the subdirectory. The file may be
 * there already, if the user has moved or hard-linked it, or may have been deleted. */
static int move_to_hidden(struct sink_dir *dir, int from,
        struct sink_file *file, struct error *err)
{
    int rc = 0;

    if (contains_file(dir->hidden_fd, file)) {
        rc = remove_original(dir, from, file, err);
    } else if (!contains_file(from, file)) {
        rc = move_by_copying(dir, -1, file, err);
    } else if (renameat(from, file->name, dir->hidden_fd, file->name) != 0) {
        rc = errno == EXDEV || is_missing(errno)
                     ? move_by_copying(dir, from, file, err)
                     : sink_dir_fail_file(dir, "move", file, err);
    } else if (sync_directory(dir->hidden_fd) != 0 ||
               (sync_directory(from) != 0 && !is_missing(errno))) {
        rc = sink_dir_fail_file(dir, "sync the move of", file, err);
    }
    if (rc == 0) {
        file->is_legacy = false;
    }
    return rc;
}

/* --- rotation --- */

struct rotation {
    struct sink_dir *dir;
    const struct sink_dir *old;
    struct error *err;
};

/* Moves a file that waits to be settled, or the run marker of a process that has exited. */
static int move_unlocked(void *context, const char *name, bool is_legacy)
{
    const struct rotation *r = context;
    struct sink_file file = {.fd = -1};
    struct commit_file parsed;
    int rc;

    if (!commit_files_parse(&parsed, r->dir->stage, name) &&
            !commit_files_parse_marker(&parsed, r->dir->stage, name)) {
        return 0;
    }
    name_file(&file, name, is_legacy);
    rc = open_locked(r->old, &file, 0, false, r->err);
    if (rc == SINK_LOCKED) {
        rc = move_to_hidden(r->dir, parent_of(r->old, &file), &file, r->err);
        sink_dir_release(&file);
    }
    return rc < 0 ? rc : 0;
}

static int move_unfinished(
        struct sink_dir *dir, const struct sink_dir *old, struct error *err)
{
    struct rotation rotation = {dir, old, err};

    for (size_t i = 0; i < dir->tracked_count; i++) {
        struct sink_file *file = dir->tracked[i];

        if (file->fd >= 0 &&
                move_to_hidden(dir, parent_of(old, file), file, err) != 0) {
            return ERR_IO;
        }
    }
    return sink_dir_list(old, move_unlocked, &rotation, err);
}

/* Finds the present path of an open directory. False if the directory has been removed. */
static bool locate_directory(int fd, char path[static OLD_PATH_BYTES])
{
    char link[32];
    struct stat directory;
    ssize_t size;

    (void)snprintf(link, sizeof(link), "/proc/self/fd/%d", fd);
    size = readlink(link, path, OLD_PATH_BYTES);
    if (size > 0 && size < OLD_PATH_BYTES) {
        path[size] = '\0';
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
                "%.180s was renamed or replaced; new files go to the directory "
                "that is now at this path, and earlier files remain in %s",
                dir->path, old_path);
    } else {
        (void)error_set(&dir->rotation, 0,
                "%.300s was removed; new files go to the directory that is "
                "now at this path",
                dir->path);
    }
}

static int fail_rotation(int old_fd, const char *cause, struct error *err)
{
    char old_path[OLD_PATH_BYTES];

    if (!locate_directory(old_fd, old_path)) {
        return error_set(err, ERR_IO,
                "the output directory was removed with all its files, "
                "including unfinished ones that may have been committed, and "
                "its path cannot be used: %.340s",
                cause);
    }
    return error_set(err, ERR_IO,
            "the output directory was renamed or replaced, and its path cannot "
            "be used (%.140s); before restarting, move any hidden files from "
            "%s/" SINK_DIR_HIDDEN " to " SINK_DIR_HIDDEN
            " in the new directory",
            cause, old_path);
}

/* Creating the directory at once would make the user's `mkdir out` fail, and would make
 * `mv new out` move the replacement into our directory. */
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
    if (refers_to(AT_FDCWD, dir->path, 0, dir->fd)) {
        return 0;
    }
    /* A later sync would reach only the new directory. The old one may have been removed. */
    (void)sink_dir_sync(dir, NULL);
    dir->fd = -1;
    dir->hidden_fd = -1;
    rc = sink_dir_open(dir, &cause);
    rc = rc == 0 ? move_unfinished(dir, &old, &cause) : rc;
    if (rc == 0) {
        note_rotation(dir, old.fd);
    } else {
        (void)fail_rotation(old.fd, cause.text, err);
        sink_dir_close(dir);
    }
    close_directories(&old);
    return rc;
}

int sink_dir_follow(struct sink_dir *dir, struct error *err)
{
    if (!is_output(dir)) {
        return 0;
    }
    for (int i = 0; i < ATTEMPTS_MAX; i++) {
        if (!refers_to(AT_FDCWD, dir->path, 0, dir->fd) &&
                rotate(dir, err) != 0) {
            return ERR_IO;
        }
        if (refers_to(dir->fd, SINK_DIR_HIDDEN, AT_SYMLINK_NOFOLLOW,
                    dir->hidden_fd) ||
                open_hidden(dir, err) == 0) {
            return 0;
        }
        if (!is_missing(errno)) {
            break;
        }
    }
    return ERR_IO;
}

/* --- unfinished files --- */

/* Between open and flock, another process may mistake the new file for a leftover and remove it.
 * The name exists already if the directory was replaced by a copy of itself. */
int sink_dir_create(struct sink_dir *dir, struct sink_file *file,
        const char *name, bool waits, struct error *err)
{
    int rc = SINK_GONE;

    name_file(file, name, false);
    for (int i = 0; i < ATTEMPTS_MAX && rc == SINK_GONE; i++) {
        if (sink_dir_follow(dir, err) != 0) {
            return ERR_IO;
        }
        rc = open_locked(dir, file, O_CREAT | O_EXCL, waits, err);
        if (rc < 0 && errno == EEXIST &&
                unlinkat(parent_of(dir, file), name, 0) == 0) {
            rc = SINK_GONE;
        }
    }
    return rc == SINK_GONE ? sink_dir_fail_file(dir, "create", file, err) : rc;
}

/* Follows a rotation, and restores the file if it has been deleted. */
static int refresh_file(
        struct sink_dir *dir, struct sink_file *file, struct error *err)
{
    int rc = sink_dir_follow(dir, err);

    if (rc != 0 || !is_output(dir) ||
            contains_file(parent_of(dir, file), file)) {
        return rc;
    }
    return move_to_hidden(dir, -1, file, err);
}

int sink_dir_keep(
        struct sink_dir *dir, struct sink_file *file, struct error *err)
{
    int rc = refresh_file(dir, file, err);

    return rc == 0 && file->is_legacy ? move_to_hidden(dir, dir->fd, file, err)
                                      : rc;
}

int sink_dir_rename(struct sink_dir *dir, struct sink_file *file,
        const char *name, struct error *err)
{
    for (int i = 0; i < ATTEMPTS_MAX; i++) {
        int parent;

        if (refresh_file(dir, file, err) != 0) {
            return ERR_IO;
        }
        parent = parent_of(dir, file);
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

int sink_dir_remove(
        const struct sink_dir *dir, struct sink_file *file, struct error *err)
{
    if (unlinkat(parent_of(dir, file), file->name, 0) != 0 &&
            !is_missing(errno)) {
        return sink_dir_fail_file(dir, "remove", file, err);
    }
    sink_dir_release(file);
    return 0;
}

/* --- committed files --- */

/* The existing file belongs to another cluster, or to one that has lost its `data_dir` and
 * numbers its epochs from 1 again. */
static int fail_exists(
        const struct sink_dir *dir, const char *name, struct error *err)
{
    errno = EEXIST;
    return error_set(err, ERR_IO,
            "%.300s/%s exists already, and is not overwritten; did another "
            "cluster write it? choose another directory",
            dir->path, name);
}

static void add_suffix(const struct sink_dir *dir, const char *name,
        char full_name[static SINK_DIR_NAME_BYTES])
{
    (void)snprintf(full_name, SINK_DIR_NAME_BYTES, "%s%s", name,
            is_output(dir) ? dir->suffix : "");
}

struct duplicate_search {
    const struct sink_dir *dir;
    const char *name; /* without a suffix */
    struct error *err;
};

static int reject_duplicate(void *context, const char *name, bool is_legacy)
{
    const struct duplicate_search *search = context;
    char bare_name[COMMIT_NAME_BYTES];
    struct commit_file file;

    (void)is_legacy;
    if (!commit_files_parse_output(&file, search->dir->stage, name)) {
        return 0;
    }
    commit_files_final_name(&file, bare_name);
    return strcmp(bare_name, search->name) == 0
                   ? fail_exists(search->dir, name, search->err)
                   : 0;
}

/* Only a listing finds a file with another suffix. New epochs are higher than all that were in
 * the directory, so ordinary commits need no listing. */
int sink_dir_check_unused(
        const struct sink_dir *dir, const char *name, struct error *err)
{
    struct duplicate_search search = {dir, name, err};
    char full_name[SINK_DIR_NAME_BYTES];
    struct commit_file file;

    add_suffix(dir, name, full_name);
    if (faccessat(dir->fd, full_name, F_OK, AT_SYMLINK_NOFOLLOW) == 0) {
        return fail_exists(dir, full_name, err);
    }
    if (!is_missing(errno)) {
        return sink_dir_fail(dir, "create", full_name, err);
    }
    return commit_files_parse_final(&file, dir->stage, name) &&
                           file.epoch <= dir->highest_epoch
                   ? list_entries(dir, dir->fd, reject_duplicate, &search, err)
                   : 0;
}

/* File systems without RENAME_NOREPLACE, such as NFS, return EINVAL. The caller has checked the
 * name, which contains stage, epoch and node, so that no other process creates it. */
static int rename_to_unused(const struct sink_dir *dir,
        const struct sink_file *file, const char *name)
{
    int parent = parent_of(dir, file);

    if (renameat2(parent, file->name, dir->fd, name, RENAME_NOREPLACE) == 0) {
        return 0;
    }
    return errno == EINVAL || errno == ENOSYS
                   ? renameat(parent, file->name, dir->fd, name)
                   : -1;
}

struct link_search {
    const struct sink_dir *dir;
    const struct sink_file *file;
};

static int find_link(void *context, const char *name, bool is_legacy)
{
    const struct link_search *search = context;
    struct commit_file parsed;

    (void)is_legacy;
    return commit_files_parse_output(&parsed, search->dir->stage, name) &&
           refers_to(search->dir->fd, name, AT_SYMLINK_NOFOLLOW,
                   search->file->fd);
}

/* On a file system without a journal, a power failure between the syncs of the two directories
 * leaves a published file with both of its names. */
static bool is_published(
        const struct sink_dir *dir, const struct sink_file *file)
{
    struct link_search search = {dir, file};
    struct stat status;

    return fstat(file->fd, &status) == 0 && status.st_nlink > 1 &&
           list_entries(dir, dir->fd, find_link, &search, NULL) == 1;
}

int sink_dir_publish(struct sink_dir *dir, struct sink_file *file,
        const char *name, struct error *err)
{
    char full_name[SINK_DIR_NAME_BYTES];

    add_suffix(dir, name, full_name);
    for (int i = 0; i < ATTEMPTS_MAX; i++) {
        if (refresh_file(dir, file, err) != 0) {
            return ERR_IO;
        }
        if (is_published(dir, file)) {
            return sink_dir_remove(dir, file, err);
        }
        if (sink_dir_check_unused(dir, name, err) != 0) {
            return ERR_IO;
        }
        if (rename_to_unused(dir, file, full_name) == 0) {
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
