/* Ties a sink's directory to one partition, with a marker and a lock. */
#include <inttypes.h>
#include <stdio.h>
#include <string.h>

#include "base/files/descriptor_posix.h"
#include "clients/c/exactly_once/files/directory_lock_posix.h"
#include "clients/c/exactly_once/files/epoch_marker_posix.h"
#include "clients/c/exactly_once/files/sink_dir_internal_posix.h"

/* --- the marker --- */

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
            O_RDONLY | O_CREAT | O_NOFOLLOW | O_CLOEXEC, FILE_MODE);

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

/* --- the lock --- */

/* Returns SINK_LOCKED, SINK_HELD, or ERR_IO with errno. */
static int try_lock(struct sink_dir *dir, struct error *err)
{
    const char *name =
            is_output(dir) ? SINK_DIR_HIDDEN "/" DIRECTORY_LOCK_FILE : DIRECTORY_LOCK_FILE;

    if (directory_lock(work_directory(dir), &dir->lock_fd) == 0) {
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
int sink_dir_claim(struct sink_dir *dir, struct error *err)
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
        dir->is_claimed = rc == 0;
    }
    return rc != 0 ? rc : SINK_LOCKED;
}

bool sink_dir_keeps_lock(struct sink_dir *dir)
{
    dir->is_claimed = try_lock(dir, NULL) == SINK_LOCKED;
    return dir->is_claimed;
}

/* The tracked files are closed first, so that the next holder finds them unlocked. */
void sink_dir_give_up(struct sink_dir *dir)
{
    for (size_t i = 0; i < dir->tracked_count; i++) {
        sink_dir_release(dir->tracked[i]);
    }
    directory_unlock(&dir->lock_fd);
    sink_dir_close(dir);
    dir->is_claimed = false;
    dir->latest = (struct commit_file){.epoch = 0};
}

int sink_dir_restore_partition(struct sink_dir *dir, struct error *err)
{
    int rc;

    if (!dir->is_claimed) {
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
        epoch_marker_advance(work_directory(dir), EPOCH_MARKER_LATEST, NULL, &dir->latest);
    }
    return sink_dir_sync(dir, err);
}

bool sink_dir_is_unused(const struct sink_dir *dir)
{
    struct survey survey;

    return survey_directory(dir, &survey, NULL) == 0 && !survey.has_commits;
}

bool sink_dir_unclaim_unused(struct sink_dir *dir)
{
    char name[COMMIT_NAME_BYTES];

    if (!dir->is_claimed || !sink_dir_is_unused(dir)) {
        return false;
    }
    dir->is_claimed = false;
    return unlinkat(work_directory(dir), name_marker(dir, dir->partition, name), 0) == 0;
}

void sink_dir_remove_lock(const struct sink_dir *dir)
{
    (void)unlinkat(work_directory(dir), DIRECTORY_LOCK_FILE, 0);
}
