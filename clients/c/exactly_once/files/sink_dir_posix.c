#include "clients/c/exactly_once/files/sink_dir_posix.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/file.h>
#include <sys/xattr.h>

#include "base/files/descriptor_posix.h"
#include "clients/c/exactly_once/files/directory_lock_posix.h"
#include "clients/c/exactly_once/files/epoch_marker_posix.h"
#include "clients/c/exactly_once/files/sink_dir_internal_posix.h"

/* --- messages --- */

/* A long path is truncated so that the cause still fits. */
static int fail_path(const struct sink_dir *dir, const char *action, const char *prefix,
        const char *name, struct error *err)
{
    int reason = errno;

    (void)error_set_system(err, ERR_IO, reason, "cannot %s %.300s%s%s%s", action, dir->path,
            *name == '\0' ? "" : "/", prefix, name);
    errno = reason;
    return ERR_IO;
}

const char *sink_dir_prefix(const struct sink_dir *dir)
{
    return is_output(dir) ? SINK_DIR_HIDDEN "/" : "";
}

int sink_dir_fail(
        const struct sink_dir *dir, const char *action, const char *name, struct error *err)
{
    return fail_path(dir, action, "", name, err);
}

int sink_dir_fail_file(const struct sink_dir *dir, const char *action, const struct sink_file *file,
        struct error *err)
{
    return fail_path(dir, action, sink_dir_prefix(dir), file->name, err);
}

/* --- listing --- */

struct listing sink_dir_list(const struct sink_dir *dir)
{
    return listing_open(work_directory(dir));
}

int sink_dir_end_list(const struct sink_dir *dir, struct listing *list, int rc, struct error *err)
{
    if (listing_close(list) || (is_output(dir) && listing_was_removed(list))) {
        return rc;
    }
    return sink_dir_fail(dir, "list", list->fd == dir->fd ? "" : SINK_DIR_HIDDEN, err);
}

/* --- the extended attribute --- */

const char *sink_dir_name_attribute(const struct sink_dir *dir, char name[static ATTRIBUTE_BYTES])
{
    (void)snprintf(name, ATTRIBUTE_BYTES, SINK_DIR_ATTRIBUTE "%.*s", (int)dir->stage.size,
            (const char *)dir->stage.data);
    return name;
}

bool sink_dir_read_attribute(const struct sink_dir *dir, struct commit_file *marker)
{
    char attribute[ATTRIBUTE_BYTES];
    char name[EPOCH_MARKER_NAME_BYTES] = "";

    return fgetxattr(dir->fd, sink_dir_name_attribute(dir, attribute), name, sizeof(name) - 1) >
                   0 &&
           commit_files_parse_suffixed(marker, dir->stage, name, EPOCH_MARKER_LATEST);
}

void sink_dir_mention_attribute(const struct sink_dir *dir, struct error *err)
{
    char attribute[ATTRIBUTE_BYTES];
    struct commit_file marker;

    if (sink_dir_read_attribute(dir, &marker)) {
        error_append(err,
                "; emptying this one is not enough, because its extended attribute %s records its "
                "latest commit",
                sink_dir_name_attribute(dir, attribute));
    }
}

/* --- opening the directory --- */

void sink_dir_init(struct sink_dir *dir, const char *path, struct bytes stage, const char *suffix)
{
    assert(suffix == NULL || strlen(suffix) <= SINK_DIR_SUFFIX_MAX);
    *dir = (struct sink_dir){.path = path,
            .stage = stage,
            .suffix = suffix,
            .fd = -1,
            .hidden_fd = -1,
            .lock_fd = -1};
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
        descriptor_inherit_owner(dir->fd, dir->hidden_fd);
        (void)!fchown(dir->hidden_fd, (uid_t)-1, top.st_gid);
        (void)fchmod(dir->hidden_fd, (top.st_mode & 07777) | S_IRWXU);
    }
}

/* The sync is needed even if the subdirectory exists, because its creator may have crashed. */
int sink_dir_open_hidden(struct sink_dir *dir, struct error *err)
{
    bool is_new = false;

    descriptor_close(&dir->hidden_fd);
    for (int i = 0; i < ATTEMPTS_MAX && dir->hidden_fd < 0; i++) {
        is_new = mkdirat(dir->fd, SINK_DIR_HIDDEN, DIRECTORY_MODE) == 0;
        if (!is_new && errno != EEXIST) {
            return sink_dir_fail(dir, "create", SINK_DIR_HIDDEN, err);
        }
        dir->hidden_fd =
                openat(dir->fd, SINK_DIR_HIDDEN, O_RDONLY | O_DIRECTORY | O_NOFOLLOW | O_CLOEXEC);
    }
    if (dir->hidden_fd < 0) {
        return sink_dir_fail(dir, "open the directory", SINK_DIR_HIDDEN, err);
    }
    if (is_new) {
        inherit_permissions(dir);
    }
    return sync_directory(dir->fd) == 0 ? 0 : sink_dir_fail(dir, "sync", "", err);
}

static bool is_in_use(int parent, const char *name)
{
    int fd = openat(parent, name, O_RDONLY | O_NOFOLLOW | O_NONBLOCK | O_CLOEXEC);
    bool is_locked = fd >= 0 && flock(fd, LOCK_SH | LOCK_NB) != 0 && errno == EWOULDBLOCK &&
                     descriptor_has_name(fd, parent, name, AT_SYMLINK_NOFOLLOW);

    descriptor_close(&fd);
    return is_locked;
}

/* Durably moves an unfinished file into the subdirectory. Other processes may move it first, or
 * remove the empty subdirectory. If a power failure has left the file with both names, the rename
 * does nothing, so the old name is also removed explicitly. */
static int migrate_file(struct sink_dir *dir, const char *name, struct error *err)
{
    if (is_in_use(dir->fd, name)) {
        return error_set(err, ERR_IO,
                "another program is writing %.300s/%s; stop it, or choose another directory",
                dir->path, name);
    }
    for (int i = 1; renameat(dir->fd, name, dir->hidden_fd, name) != 0; i++) {
        if (!is_missing(errno) || i == ATTEMPTS_MAX) {
            return sink_dir_fail(dir, "move", name, err);
        }
        if (faccessat(dir->fd, name, F_OK, AT_SYMLINK_NOFOLLOW) != 0) {
            return 0;
        }
        if (sink_dir_open_hidden(dir, err) != 0) {
            return ERR_IO;
        }
    }
    if (sync_directory(dir->hidden_fd) != 0 ||
            (unlinkat(dir->fd, name, 0) != 0 && !is_missing(errno)) ||
            sync_directory(dir->fd) != 0) {
        return sink_dir_fail(dir, "sync the move of", name, err);
    }
    return 0;
}

/* Finds the highest epoch, and migrates the unfinished files of an output directory. */
static int read_entries(struct sink_dir *dir, struct error *err)
{
    struct listing list = listing_open(dir->fd);
    struct commit_file file;
    int rc = 0;

    while (rc == 0 && listing_next(&list)) {
        bool is_committed = false;

        if (!is_output(dir)) {
            is_committed =
                    commit_files_parse_final(&file, dir->stage, list.name) ||
                    commit_files_parse_suffixed(&file, dir->stage, list.name, EPOCH_MARKER_REMOVED);
        } else if (commit_files_parse(&file, dir->stage, list.name) ||
                   commit_files_parse_marker(&file, dir->stage, list.name)) {
            rc = migrate_file(dir, list.name, err);
        } else {
            is_committed = commit_files_parse_output(&file, dir->stage, list.name);
        }
        if (is_committed && file.epoch > dir->highest_epoch) {
            dir->highest_epoch = file.epoch;
        }
    }
    return sink_dir_end_list(dir, &list, rc, err);
}

static int sync_parent(const struct sink_dir *dir)
{
    int parent = openat(dir->fd, "..", O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    int rc = parent < 0 ? -1 : sync_directory(parent);

    descriptor_close(&parent);
    return rc;
}

int sink_dir_open(struct sink_dir *dir, struct error *err)
{
    bool is_new = mkdir(dir->path, is_output(dir) ? DIRECTORY_MODE : PRIVATE_DIRECTORY_MODE) == 0;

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
    /* The creator of an existing directory may have crashed before this sync. The parent of such a
     * directory need not be readable, so a failure is ignored. */
    if (sync_parent(dir) != 0 && is_new) {
        return sink_dir_fail(dir, "sync the parent of", "", err);
    }
    dir->highest_epoch = 0;
    if (is_output(dir) && sink_dir_open_hidden(dir, err) != 0) {
        return ERR_IO;
    }
    return read_entries(dir, err);
}

void sink_dir_close_directories(struct sink_dir *dir)
{
    if (dir->hidden_fd >= 0) {
        /* This fails, as it should, while there are unfinished files. */
        (void)unlinkat(dir->fd, SINK_DIR_HIDDEN, AT_REMOVEDIR);
    }
    descriptor_close(&dir->hidden_fd);
    descriptor_close(&dir->fd);
}

void sink_dir_close(struct sink_dir *dir)
{
    for (size_t i = 0; i < dir->tracked_count; i++) {
        descriptor_close(&dir->tracked[i]->fd);
    }
    descriptor_close(&dir->lock_fd);
    sink_dir_close_directories(dir);
}

bool sink_dir_must_follow(const struct sink_dir *dir)
{
    for (size_t i = 0; i < dir->tracked_count; i++) {
        if (dir->tracked[i]->fd >= 0) {
            return true;
        }
    }
    return dir->is_acquired;
}

/* A published file must be durable under its new name before its old name is durably gone. */
int sink_dir_sync(struct sink_dir *dir, struct error *err)
{
    if ((dir->needs_sync || !is_output(dir)) && sync_directory(dir->fd) != 0) {
        return sink_dir_fail(dir, "sync", "", err);
    }
    dir->needs_sync = false;
    if (is_output(dir) && sync_directory(dir->hidden_fd) != 0 && !is_missing(errno)) {
        return sink_dir_fail(dir, "sync", SINK_DIR_HIDDEN, err);
    }
    return 0;
}

/* --- the locks of files --- */

int sink_dir_open_locked(const struct sink_dir *dir, struct sink_file *file, const char *name,
        int flags, bool waits, struct error *err)
{
    int parent = work_directory(dir);
    int rc = SINK_LOCKED;

    assert(file->fd < 0);
    (void)snprintf(file->name, sizeof(file->name), "%s", name);
    file->fd = openat(parent, name, O_RDWR | O_NOFOLLOW | O_CLOEXEC | flags, file_mode(dir));
    if (file->fd < 0) {
        return is_missing(errno)
                       ? SINK_GONE
                       : sink_dir_fail_file(dir, flags == 0 ? "open" : "create", file, err);
    }
    if (flock(file->fd, waits ? LOCK_EX : LOCK_EX | LOCK_NB) != 0) {
        rc = errno == EWOULDBLOCK ? SINK_HELD : sink_dir_fail_file(dir, "lock", file, err);
    } else if (!contains_file(parent, file)) {
        rc = SINK_GONE;
    }
    if (rc != SINK_LOCKED) {
        descriptor_close(&file->fd);
    } else if (flags != 0) {
        descriptor_inherit_owner(dir->fd, file->fd);
    }
    return rc;
}

int sink_dir_lock(
        const struct sink_dir *dir, struct sink_file *file, const char *name, struct error *err)
{
    return sink_dir_open_locked(dir, file, name, 0, false, err);
}

/* --- a partition's marker --- */

static const char *name_marker(const struct sink_dir *dir, struct commit_partition partition,
        char name[static COMMIT_NAME_BYTES])
{
    (void)snprintf(name, COMMIT_NAME_BYTES, ".%.*s.%" PRIu32 "-of-%" PRIu32 ".partition",
            (int)dir->stage.size, (const char *)dir->stage.data, partition.index, partition.count);
    return name;
}

/* Accepts a name only if name_marker would have written it in exactly the same way. */
static bool parse_marker(
        const struct sink_dir *dir, const char *name, struct commit_partition *partition)
{
    struct bytes rest = bytes_text(name);
    char written[COMMIT_NAME_BYTES];
    uint64_t index;
    uint64_t count;

    if (rest.size < dir->stage.size + 2) {
        return false;
    }
    rest = bytes_skip(rest, dir->stage.size + 2);
    if (!bytes_to_u64(bytes_cut(&rest, '-'), &index) ||
            !bytes_equal_text(bytes_cut(&rest, '-'), "of") ||
            !bytes_to_u64(bytes_cut(&rest, '.'), &count) || index >= count) {
        return false;
    }
    *partition = (struct commit_partition){(uint32_t)index, (uint32_t)count};
    return strcmp(name_marker(dir, *partition, written), name) == 0;
}

static int create_marker(struct sink_dir *dir, struct error *err)
{
    char name[COMMIT_NAME_BYTES];
    int fd = openat(work_directory(dir), name_marker(dir, dir->partition, name),
            O_RDONLY | O_CREAT | O_NOFOLLOW | O_CLOEXEC, file_mode(dir));

    if (fd < 0) {
        return sink_dir_fail(dir, "create the partition's marker in", "", err);
    }
    descriptor_inherit_owner(dir->fd, fd);
    descriptor_close(&fd);
    return sink_dir_sync(dir, err);
}

/* --- what the directory has been used for --- */

struct survey {
    bool has_own_marker;
    struct commit_partition other; /* The partition of another marker, if there is one. */
    bool has_commits; /* This includes unfinished files that may have been committed. */
};

static bool shows_commit(struct bytes stage, const char *name)
{
    struct commit_file file;

    return commit_files_parse_output(&file, stage, name) ||
           commit_files_parse_suffixed(&file, stage, name, EPOCH_MARKER_LATEST) ||
           commit_files_parse_suffixed(&file, stage, name, EPOCH_MARKER_REMOVED) ||
           (commit_files_parse(&file, stage, name) && file.epoch != 0);
}

static int survey_entries(
        const struct sink_dir *dir, int fd, struct survey *survey, struct error *err)
{
    struct listing list = listing_open(fd);
    struct commit_partition found;

    while (listing_next(&list)) {
        if (!parse_marker(dir, list.name, &found)) {
            survey->has_commits |= shows_commit(dir->stage, list.name);
        } else if (found.index == dir->partition.index && found.count == dir->partition.count) {
            survey->has_own_marker = true;
        } else {
            survey->other = found;
        }
    }
    return sink_dir_end_list(dir, &list, 0, err);
}

static int survey_directory(const struct sink_dir *dir, struct survey *survey, struct error *err)
{
    struct commit_file hidden;

    *survey = (struct survey){.has_commits = sink_dir_read_attribute(dir, &hidden)};
    if (is_output(dir) && survey_entries(dir, dir->hidden_fd, survey, err) != 0) {
        return ERR_IO;
    }
    return survey_entries(dir, dir->fd, survey, err);
}

int sink_dir_check_partition(const struct sink_dir *dir, struct error *err)
{
    int stage_size = (int)dir->stage.size;
    const char *stage = (const char *)dir->stage.data;
    struct survey survey;

    if (survey_directory(dir, &survey, err) != 0) {
        return ERR_IO;
    }
    if (survey.other.count != 0) {
        return error_set(err, ERR_INVALID,
                "%.300s belongs to partition %" PRIu32 "/%" PRIu32
                " of stage %.*s; start the worker with that partition, or choose another directory",
                dir->path, survey.other.index, survey.other.count, stage_size, stage);
    }
    if (dir->partition.count != 0 && !survey.has_own_marker && survey.has_commits) {
        (void)error_set(err, ERR_INVALID,
                "%.300s has received records of stage %.*s without a partition; choose a new "
                "directory for partition %" PRIu32 "/%" PRIu32,
                dir->path, stage_size, stage, dir->partition.index, dir->partition.count);
        sink_dir_mention_attribute(dir, err);
        return ERR_INVALID;
    }
    return 0;
}

/* --- the directory's lock --- */

/* Returns SINK_LOCKED, SINK_HELD, or ERR_IO with errno. */
static int try_lock(struct sink_dir *dir, struct error *err)
{
    const char *name =
            is_output(dir) ? SINK_DIR_HIDDEN "/" DIRECTORY_LOCK_FILE : DIRECTORY_LOCK_FILE;

    if (directory_lock(work_directory(dir), file_mode(dir), &dir->lock_fd) == 0) {
        return SINK_LOCKED;
    }
    return errno == EWOULDBLOCK ? SINK_HELD : sink_dir_fail(dir, "lock", name, err);
}

/* The previous holder may have rotated or moved the directory, or removed its subdirectory. */
static int reopen(struct sink_dir *dir, struct error *err)
{
    descriptor_close(&dir->hidden_fd);
    descriptor_close(&dir->fd);
    return sink_dir_open(dir, err);
}

/* A directory of another partition is rejected without waiting for its lock. Once the lock is held,
 * the check is repeated, because the previous holder may have marked the directory meanwhile. */
int sink_dir_acquire(struct sink_dir *dir, struct error *err)
{
    int rc = dir->is_awaited ? 0 : sink_dir_check_partition(dir, err);

    if (rc != 0 || (is_output(dir) && dir->partition.count == 0)) {
        return rc != 0 ? rc : SINK_LOCKED;
    }
    if (dir->is_awaited && try_lock(dir, NULL) != SINK_HELD && reopen(dir, err) != 0) {
        return ERR_IO;
    }
    rc = try_lock(dir, err);
    dir->is_awaited = rc == SINK_HELD || (rc < 0 && is_missing(errno));
    if (rc != SINK_LOCKED) {
        return dir->is_awaited ? SINK_HELD : rc;
    }
    rc = sink_dir_check_partition(dir, err);
    if (rc == 0 && dir->partition.count != 0) {
        rc = create_marker(dir, err);
        dir->is_acquired = rc == 0;
    }
    return rc != 0 ? rc : SINK_LOCKED;
}

bool sink_dir_keeps_lock(struct sink_dir *dir)
{
    dir->is_acquired = try_lock(dir, NULL) == SINK_LOCKED;
    return dir->is_acquired;
}

/* The tracked files are closed first, so that the next holder finds them unlocked. */
void sink_dir_give_up(struct sink_dir *dir)
{
    for (size_t i = 0; i < dir->tracked_count; i++) {
        descriptor_close(&dir->tracked[i]->fd);
    }
    directory_unlock(&dir->lock_fd);
    sink_dir_close(dir);
    dir->is_acquired = false;
    dir->latest = (struct commit_file){.epoch = 0};
}

int sink_dir_restore_partition(struct sink_dir *dir, struct error *err)
{
    int rc;

    if (!dir->is_acquired) {
        return 0;
    }
    rc = try_lock(dir, err);
    if (rc == SINK_HELD) {
        return error_set(err, ERR_DENIED, "another worker is using %.300s", dir->path);
    }
    if (rc != SINK_LOCKED || create_marker(dir, err) != 0) {
        return ERR_IO;
    }
    if (dir->latest.epoch != 0) {
        epoch_marker_advance(
                work_directory(dir), file_mode(dir), EPOCH_MARKER_LATEST, NULL, &dir->latest);
    }
    return sink_dir_sync(dir, err);
}

bool sink_dir_is_unused(const struct sink_dir *dir)
{
    struct survey survey;

    return survey_directory(dir, &survey, NULL) == 0 && !survey.has_commits;
}

bool sink_dir_release_unused(struct sink_dir *dir)
{
    char name[COMMIT_NAME_BYTES];

    if (!dir->is_acquired || !sink_dir_is_unused(dir)) {
        return false;
    }
    dir->is_acquired = false;
    return unlinkat(work_directory(dir), name_marker(dir, dir->partition, name), 0) == 0;
}

void sink_dir_remove_lock(const struct sink_dir *dir)
{
    (void)unlinkat(work_directory(dir), DIRECTORY_LOCK_FILE, 0);
}
