#define _GNU_SOURCE /* sync_file_range */
#include "clients/records/spool/spool_posix.h"

#include <assert.h>
#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/eventfd.h>
#include <unistd.h>

#include "base/files/descriptor_posix.h"
#include "base/files/entries_posix.h"
#include "base/text/format.h"
#include "clients/protocol/client_posix.h"
#include "clients/records/spool/spool_plan_posix.h"

enum {
    DIRECTORY_MODE = 0777,
    PLAN_MIN = 4, /* for fewer files, a plan costs more syncs than it saves */
};

static int fail_file(const struct spool *s, const char *action, const char *name, struct error *err)
{
    return spool_directory_fail(s->path, action, name, err);
}

/* True if errno says that a file or its directory has been removed. */
static bool is_gone(void)
{
    return errno == ENOENT || errno == ESTALE;
}

static int sync_directory(struct spool *s, struct error *err)
{
    if (s->needs_sync && fsync(s->fd) != 0 && !is_gone()) {
        return fail_file(s, "sync", "", err);
    }
    s->needs_sync = false;
    return 0;
}

/* --- life cycle --- */

/* A file system without locks is no reason to fail: the cluster also refuses a second source
 * with the same name. */
static int open_directory(struct spool *s, struct error *err)
{
    s->fd = open(s->path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (s->fd < 0) {
        return fail_file(s, "open the directory", "", err);
    }
    if (spool_directory_lock(s->fd, s->path, &s->lock_fd, &s->lock_failure) == ERR_DENIED) {
        return error_set(err, ERR_IO, "%s", s->lock_failure.text);
    }
    return 0;
}

int spool_open(struct spool *s, const char *path, const char *name, struct error *err)
{
    int rc;

    *s = SPOOL_CLOSED;
    s->path = path;
    s->was_created = mkdir(path, DIRECTORY_MODE) == 0;
    if (!s->was_created && errno != EEXIST) {
        return fail_file(s, "create the directory", "", err);
    }
    s->wake_fd = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
    rc = s->wake_fd < 0 ? fail_file(s, "create an eventfd for", "", err) : open_directory(s, err);
    if (rc == 0 && name != NULL) {
        (void)snprintf(s->source, sizeof(s->source), "%s", name);
    } else if (rc == 0) {
        s->has_own_name = true;
        rc = spool_directory_load_source(s->fd, path, s->source, err);
    }
    if (rc != 0) {
        spool_close(s);
    }
    return rc;
}

void spool_close(struct spool *s)
{
    descriptor_close(&s->fd);
    descriptor_close(&s->lock_fd);
    descriptor_close(&s->wake_fd);
    spool_listing_clear(&s->listing);
    spool_taken_close(&s->taken);
    *s = SPOOL_CLOSED;
}

void spool_end_source(struct spool *s)
{
    if (s->has_own_name && s->taken.count == 0 && fsync(s->fd) == 0) {
        (void)unlinkat(s->fd, SPOOL_SOURCE_FILE, 0);
    }
}

/* --- taking files --- */

/* Returns the number of records before the file with this index. All earlier files must have been
 * read. */
static uint64_t records_before(const struct spool *s, size_t index)
{
    return index == 0 ? s->committed : spool_taken_at(&s->taken, index - 1)->end;
}

static bool push_file(struct spool *s, const char *name)
{
    uint64_t begin = records_before(s, s->taken.count);

    if (!spool_taken_push(&s->taken, s->fd, name, begin)) {
        return false;
    }
    s->needs_sync = true;
    return true;
}

/* Plans the next ready files, and starts writing them to disk together. A plan is no longer than
 * the current streak, so plans that keep being abandoned waste only constant time per file. */
static void plan_files(struct spool *s)
{
    const struct spool_entry *files[SPOOL_PLAN_MAX];
    size_t limit = s->streak < SPOOL_PLAN_MAX ? s->streak : SPOOL_PLAN_MAX;
    size_t count = 0;

    for (size_t i = s->cursor; i < s->listing.count && count < limit; i++) {
        struct spool_entry *entry = &s->listing.entries[i];
        int fd = entry->state == SPOOL_READY ? spool_listing_open(&s->listing, s->fd, entry) : -1;

        if (fd >= 0) {
            (void)sync_file_range(fd, 0, 0, SYNC_FILE_RANGE_WRITE);
            (void)close(fd);
            files[count++] = entry;
        }
    }
    if (count >= PLAN_MIN && spool_plan_store(s->fd, s->taken.serial + 1, files, count)) {
        s->planned = count;
    } else {
        spool_plan_remove(s->fd);
    }
}

/* Ensures that recovery finds the latest rename, even after a power failure. */
static int make_rename_durable(struct spool *s, struct error *err)
{
    int rc;

    if (s->planned > 0) {
        s->planned--;
        return 0;
    }
    rc = sync_directory(s, err);
    /* A pipe concludes from a file that is not renamed that none of its records was sent. */
    if (rc == 0 && !s->is_pipe_output) {
        plan_files(s);
    }
    return rc;
}

/* Gives the file its name back if it has a writer. A producer that reuses a name can open the file
 * just before it is renamed. */
static bool return_to_writer(struct spool *s)
{
    const struct spool_file *file = spool_taken_at(&s->taken, s->taken.count - 1);

    return !s->is_pipe_output && spool_listing_has_writer(s->fd, file->name) &&
           spool_taken_undo(&s->taken, s->fd);
}

/* Syncs and renames a file. If that is not possible, the entry's state says why. */
static bool claim(struct spool *s, struct spool_entry *entry)
{
    int fd = spool_listing_open(&s->listing, s->fd, entry);
    bool is_claimed;

    if (fd < 0) {
        return false;
    }
    /* A link may lead to a read-only file system, which has nothing to sync. */
    if (fsync(fd) != 0 && errno != EINVAL && errno != EROFS) {
        is_claimed = false;
        entry->state = SPOOL_UNREADABLE;
    } else {
        is_claimed = push_file(s, entry->name);
        entry->state = is_claimed || is_gone() ? SPOOL_GONE : SPOOL_UNMOVABLE;
    }
    entry->error = errno;
    (void)close(fd);
    if (is_claimed && return_to_writer(s)) {
        entry->state = SPOOL_BEING_WRITTEN;
        return false;
    }
    return is_claimed;
}

/* Takes the next ready file of the listing. Returns 1, or 0 if there is none. */
static int take_listed(struct spool *s, struct error *err)
{
    while (s->cursor < s->listing.count) {
        struct spool_entry *entry = &s->listing.entries[s->cursor++];
        struct spool_version expected = entry->version;
        bool is_claimed = false;

        if (entry->state == SPOOL_READY) {
            is_claimed = claim(s, entry);
            s->streak++;
            if (!is_claimed || !spool_listing_same_version(expected, entry->version)) {
                s->planned = 0;
                s->streak = 0;
            }
        }
        if (is_claimed) {
            return make_rename_durable(s, err) == 0 ? 1 : ERR_IO;
        }
        /* The output of a pipe must stay in order. */
        if (s->is_pipe_output && spool_listing_is_blocked(entry)) {
            spool_report_describe(entry, s->path, err);
            return ERR_IO;
        }
    }
    return 0;
}

/* --- following the path --- */

/* Stores the source's name in a directory that has replaced ours. */
static int adopt(const struct spool *s, struct spool *next, struct error *err)
{
    int rc = open_directory(next, err);

    if (rc == 0 && !spool_taken_load(&next->taken, next->fd)) {
        rc = fail_file(s, "list", "", err);
    }
    if (rc == 0 && next->taken.count > 0) {
        rc = error_set(err, ERR_INVALID,
                "%.300s was replaced by a directory with partly sent files; run the command again "
                "to resume them",
                s->path);
    }
    return rc == 0 && s->has_own_name
                   ? spool_directory_store_source(next->fd, s->path, s->source, err)
                   : rc;
}

/* The old directory gives up the source's name first, so that no two directories share it. A
 * directory that cannot be used yet, for example before its chown, is tried again later. */
static int move_to_new_directory(struct spool *s, struct error *err)
{
    struct spool next = SPOOL_CLOSED;
    struct error reason;
    int rc;

    next.path = s->path;
    spool_end_source(s);
    rc = adopt(s, &next, &reason);
    if (rc == 0) {
        descriptor_close(&s->fd);
        descriptor_close(&s->lock_fd);
        s->fd = next.fd;
        s->lock_fd = next.lock_fd;
        next.fd = next.lock_fd = -1;
        spool_listing_clear(&s->listing);
        s->cursor = 0;
        s->is_detached = false;
        spool_report_line(&s->report, false,
                "now sending the files of the new directory %s; any files that remain in the old "
                "one are not sent",
                s->path);
    } else if (rc == ERR_IO && strcmp(reason.text, s->obstacle.text) != 0) {
        spool_report_line(&s->report, true, "%s; retrying", reason.text);
    }
    (void)error_set(&s->obstacle, 0, "%s", rc == 0 ? "" : reason.text);
    spool_close(&next);
    return rc == ERR_INVALID ? error_set(err, rc, "%s", reason.text) : 0;
}

static bool is_open_directory(const struct spool *s, const struct stat *found)
{
    struct stat own;

    return fstat(s->fd, &own) == 0 && own.st_dev == found->st_dev && own.st_ino == found->st_ino;
}

/* Checks what the path leads to. Returns 1 if it is time to list the open directory, else 0. */
static int check_path(struct spool *s, bool is_followed, struct error *err)
{
    struct stat found;
    bool exists = stat(s->path, &found) == 0;
    int rc;

    if (exists && is_open_directory(s, &found)) {
        s->is_detached = false;
        return spool_schedule_is_due(&s->schedule, spool_listing_version(&found), client_now_ms());
    }
    if (!s->is_detached) {
        s->is_detached = true;
        spool_report_line(&s->report, true, "the directory %s was removed or renamed%s", s->path,
                is_followed ? "; waiting for a new one at that path" : "");
        return 1;
    }
    if (!is_followed) {
        return 1;
    }
    if (!exists || s->taken.count > 0) {
        return 0;
    }
    rc = move_to_new_directory(s, err);
    return rc == 0 ? !s->is_detached : rc;
}

/* --- listing --- */

/* Without --follow, the command waits only for files that were there when it started. */
static bool awaits_initial_file(const struct spool_listing *l)
{
    for (size_t i = 0; i < l->count; i++) {
        if (l->entries[i].state == SPOOL_SETTLING && l->entries[i].is_initial) {
            return true;
        }
    }
    return false;
}

/* Taken files cannot be resumed without the source's name, which someone may have deleted. */
static int restore_source(const struct spool *s, struct error *err)
{
    return s->has_own_name && faccessat(s->fd, SPOOL_SOURCE_FILE, F_OK, 0) != 0
                   ? spool_directory_store_source(s->fd, s->path, s->source, err)
                   : 0;
}

static int refresh(struct spool *s, bool is_followed, struct error *err)
{
    struct spool_listing *l = &s->listing;

    spool_report_listing(&s->report, l, s->path);
    l->include = s->include;
    l->is_trusted = s->is_pipe_output;
    l->is_followed = is_followed;
    if (!spool_listing_refresh(l, s->fd)) {
        if (!is_gone()) {
            return fail_file(s, "list", "", err);
        }
        spool_listing_clear(l);
    }
    s->cursor = 0;
    s->planned = 0;
    spool_report_listing(&s->report, l, s->path);
    return 0;
}

/* Lists the directory if that is due, and takes its first ready file. Returns as take_listed. */
static int refresh_and_take(struct spool *s, struct error *err)
{
    /* This is read before the listing, so that a pipe's last file cannot be missed. */
    bool is_followed = atomic_load(&s->is_followed);
    int rc = s->is_pipe_output ? 1 : check_path(s, is_followed, err);
    bool is_first = s->listing.listed_ms == 0 && s->taken.serial == 0;

    if (rc != 1) {
        return rc;
    }
    rc = refresh(s, is_followed, err);
    rc = rc == 0 ? take_listed(s, err) : rc;
    s->is_exhausted = rc == 0 && !is_followed && !awaits_initial_file(&s->listing);
    if (rc == 1) {
        s->schedule = (struct spool_schedule){0};
        return restore_source(s, err) == 0 || is_gone() ? 1 : ERR_IO;
    }
    spool_report_listing(&s->report, &s->listing, s->path);
    spool_schedule_pause(&s->schedule, &s->listing, client_now_ms());
    if (rc == 0 && is_first && s->listing.count == 0) {
        spool_report_line(&s->report, false, "%s contains no files%s", s->path,
                is_followed ? " yet; waiting for some" : " to send");
    }
    return rc;
}

/* --- sending --- */

/* False if records that must be skipped were in a file that no longer exists. The source would
 * skip that many records of the following files instead. */
static bool can_skip_safely(const struct spool *s)
{
    return s->to_skip == 0 ||
           (s->opened < s->taken.count &&
                   spool_taken_at(&s->taken, s->opened)->begin == s->committed - s->to_skip);
}

/* Stops the command once, so that the user can avoid repeating the `count` committed records. */
static int fail_removed(struct spool *s, uint64_t count, struct error *err)
{
    spool_taken_mark(&s->taken, s->fd, NULL);
    return error_set(err, ERR_INVALID,
            "a file in %.200s was removed or renamed while it was being sent, and %" PRIu64
            " of its records are committed; run the command again to send the remaining files%s",
            s->path, count,
            s->is_pipe_output
                    ? ""
                    : ". If you deliver that file again, leave out those records, or they "
                      "are repeated");
}

/* Moves the marker to the taken file with this index, or removes it if that file is not open. */
static void mark_oldest(struct spool *s, size_t index)
{
    spool_taken_mark(&s->taken, s->fd,
            index < s->opened && !s->is_pipe_output ? spool_taken_at(&s->taken, index) : NULL);
}

static int renumber(struct spool *s, struct spool_file *file, uint64_t begin, struct error *err)
{
    s->needs_sync = true;
    return spool_taken_renumber(file, s->fd, begin) ? 0 : fail_file(s, "rename", file->name, err);
}

static int open_taken(struct spool *s, int *fd, struct error *err)
{
    struct spool_file *file = spool_taken_at(&s->taken, s->opened);
    struct stat status;

    if (file->begin == SPOOL_UNNUMBERED &&
            (renumber(s, file, records_before(s, s->opened), err) != 0 ||
                    sync_directory(s, err) != 0)) {
        return ERR_IO;
    }
    s->opened++;
    (void)snprintf(s->file, sizeof(s->file), "%s/%s", s->path, file->name);
    (void)snprintf(s->shown, sizeof(s->shown), "%s/%s", s->path,
            s->is_pipe_output ? file->name : spool_taken_former_name(file));
    *fd = openat(s->fd, file->name, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    if (*fd < 0 || fstat(*fd, &status) != 0) {
        return fail_file(s, "read", file->name, err);
    }
    file->version = spool_listing_version(&status);
    mark_oldest(s, 0);
    return 1;
}

/* Forgets the newest file if it has disappeared between its rename and its opening. */
static int open_new(struct spool *s, int *fd, struct error *err)
{
    int rc = open_taken(s, fd, err);

    if (rc == 1 || *fd >= 0 || !is_gone()) {
        return rc;
    }
    s->planned = 0;
    return spool_end(s, 0, err);
}

int spool_next(struct spool *s, int *fd, struct error *err)
{
    int rc;

    *fd = -1;
    if (!can_skip_safely(s)) {
        return fail_removed(s, s->to_skip, err);
    }
    if (s->opened < s->taken.count) {
        return open_taken(s, fd, err);
    }
    rc = take_listed(s, err);
    rc = rc == 0 ? refresh_and_take(s, err) : rc;
    return rc == 1 ? open_new(s, fd, err) : rc;
}

int spool_wait_ms(const struct spool *s, int timeout_ms)
{
    return s->is_pipe_output || (timeout_ms >= 0 && timeout_ms < SPOOL_POLL_MS) ? timeout_ms
                                                                                : SPOOL_POLL_MS;
}

/* Removes the plan when no taken file is left, because a plan is valid only as the continuation
 * of a taken file. */
static void drop_plan_if_unanchored(struct spool *s)
{
    if (s->taken.count == 0) {
        s->planned = 0;
        spool_plan_remove(s->fd);
    }
}

const struct spool_file *spool_current(const struct spool *s)
{
    assert(s->opened > 0);
    return spool_taken_at(&s->taken, s->opened - 1);
}

int spool_refuse_changed(struct spool *s, const char *reason, struct error *err)
{
    char count[FORMAT_TEXT_BYTES];

    spool_taken_mark(&s->taken, s->fd, NULL);
    (void)snprintf(s->remedy, sizeof(s->remedy),
            "to resume it, restore the content of %s and use the same flags as before; to send all "
            "of it as a new file, rename it so that its name does not begin with a dot",
            s->file);
    return error_set(err, ERR_INVALID,
            "cannot resume %.250s, of which %s records are committed: %s", s->shown,
            format_count(s->committed - spool_current(s)->begin, count), reason);
}

/* The numbers of later files include this file's records, so only the newest can be returned. */
bool spool_restore_name(struct spool *s)
{
    assert(s->opened > 0);
    if (s->is_pipe_output || s->opened < s->taken.count ||
            spool_taken_at(&s->taken, s->opened - 1)->begin < s->committed ||
            !spool_taken_undo(&s->taken, s->fd)) {
        return false;
    }
    s->opened--;
    s->planned = 0;
    mark_oldest(s, 0);
    drop_plan_if_unanchored(s);
    return true;
}

/* If more records are committed than the taken files contain, a power failure may have undone
 * the next rename. It must be repeated before the preceding file is removed. */
static int redo_planned_rename(struct spool *s, struct error *err)
{
    char name[SPOOL_NAME_BYTES];

    if (s->to_skip == 0 || s->opened < s->taken.count ||
            !spool_plan_find(s->fd, s->taken.serial + 1, name)) {
        return 0;
    }
    return push_file(s, name) ? sync_directory(s, err) : fail_file(s, "rename", name, err);
}

int spool_end(struct spool *s, uint64_t records, struct error *err)
{
    struct spool_file *file = spool_taken_at(&s->taken, s->opened - 1);
    int rc;

    file->end = file->begin + records;
    s->to_skip -= records < s->to_skip ? records : s->to_skip;
    rc = redo_planned_rename(s, err);
    return rc == 0 ? spool_committed(s, s->committed, err) : rc;
}

/* --- removing committed files --- */

/* Removing a file that has changed could lose records, and sending it again would repeat some. */
static int keep_file(struct spool *s, const struct spool_file *file, struct error *err)
{
    char name[SPOOL_NAME_BYTES];

    if (!spool_taken_keep(file, s->fd, name)) {
        return fail_file(s, "set aside the modified file", file->name, err);
    }
    s->kept++;
    spool_report_line(&s->report, true,
            "%s/%s was modified while it was being sent, and only its first %" PRIu64
            " records are committed; it is kept as %s/%s",
            s->path, spool_taken_former_name(file), file->end - file->begin, s->path, name);
    return 0;
}

/* A file that has a writer counts as modified, because later writes would be lost. */
static bool is_modified(const struct spool *s, const struct spool_file *file)
{
    struct stat status;

    return !s->is_pipe_output && (spool_listing_has_writer(s->fd, file->name) ||
                                         (fstatat(s->fd, file->name, &status, 0) == 0 &&
                                                 !spool_listing_same_version(file->version,
                                                         spool_listing_version(&status))));
}

static int remove_file(struct spool *s, const struct spool_file *file, struct error *err)
{
    return unlinkat(s->fd, file->name, 0) == 0 || is_gone()
                   ? 0
                   : fail_file(s, "remove", file->name, err);
}

int spool_committed(struct spool *s, uint64_t records, struct error *err)
{
    size_t count = 0;

    if (records > s->committed) {
        s->committed = records;
    }
    while (count < s->opened && spool_taken_at(&s->taken, count)->end <= s->committed) {
        count++;
    }
    if (count > 0) {
        mark_oldest(s, count);
    }
    for (; count > 0; count--) {
        const struct spool_file *file = spool_taken_at(&s->taken, 0);
        int rc = sync_directory(s, err);

        if (rc == 0) {
            rc = is_modified(s, file) ? keep_file(s, file, err) : remove_file(s, file, err);
        }
        if (rc != 0) {
            return rc;
        }
        spool_taken_pop(&s->taken);
        s->opened--;
        drop_plan_if_unanchored(s);
    }
    return 0;
}

int spool_check_all_sent(const struct spool *s, struct error *err)
{
    char number[FORMAT_TEXT_BYTES];
    uint64_t count = s->kept;

    for (size_t i = 0; i < s->listing.count; i++) {
        count += spool_listing_is_blocked(&s->listing.entries[i]) ? 1 : 0;
    }
    return count == 0 ? 0
                      : error_set(err, ERR_IO, "%s file%s in %.300s could not be sent%s",
                                format_count(count, number), count == 1 ? "" : "s", s->path,
                                s->kept > 0 ? " completely"
                                            : "; run the command again when the cause is resolved, "
                                              "or use --follow");
}

/* --- resuming --- */

static bool is_later(struct timespec a, struct timespec b)
{
    return a.tv_sec != b.tv_sec ? a.tv_sec > b.tv_sec : a.tv_nsec > b.tv_nsec;
}

/* A file has been read when the next one is renamed, which sets the change time of that next
 * file. A modification time after the file's own change time comes from another clock. */
static bool was_written_after(
        const struct spool *s, const struct spool_file *file, const struct spool_file *next)
{
    struct stat own;
    struct stat renamed;

    return !s->is_pipe_output && fstatat(s->fd, file->name, &own, 0) == 0 &&
           fstatat(s->fd, next->name, &renamed, AT_SYMLINK_NOFOLLOW) == 0 &&
           is_later(own.st_mtim, renamed.st_ctim) && !is_later(own.st_mtim, own.st_ctim);
}

/* Removes the files that are completely committed. They must not be read again: if such a file
 * has grown, its new records would count as committed and be skipped. */
static int remove_committed(struct spool *s, struct error *err)
{
    int rc = 0;

    while (rc == 0 && s->taken.count > 1) {
        struct spool_file *file = spool_taken_at(&s->taken, 0);
        const struct spool_file *next = spool_taken_at(&s->taken, 1);

        if (next->serial != file->serial + 1 || next->begin > s->committed) {
            break;
        }
        file->end = next->begin;
        rc = was_written_after(s, file, next) ? keep_file(s, file, err) : remove_file(s, file, err);
        spool_taken_pop(&s->taken);
    }
    return rc;
}

/* Applies to the files from the index `first`. Works backwards, so that the names stay in order if
 * the command is killed in between. */
static int unnumber_uncommitted(struct spool *s, size_t first, struct error *err)
{
    int rc = 0;

    for (size_t i = s->taken.count; rc == 0 && i > first; i--) {
        struct spool_file *file = spool_taken_at(&s->taken, i - 1);

        if (file->begin >= s->committed) {
            rc = renumber(s, file, SPOOL_UNNUMBERED, err);
        }
    }
    return rc == 0 ? sync_directory(s, err) : rc;
}

/* The oldest file follows records that the cluster does not know. Once that file has the cluster's
 * count in its name, the later files are numbered again as after any crash. */
static int refuse_ahead(struct spool *s, const struct spool_file *first, struct error *err)
{
    char name[SPOOL_NAME_BYTES];

    if (!s->is_pipe_output) {
        spool_taken_name_with(first, s->committed, name);
        (void)snprintf(s->remedy, sizeof(s->remedy),
                "to send this file and the later ones in full, rename it to %s/%s and run the "
                "command again; files that were sent and deleted after a backup must be delivered "
                "again",
                s->path, name);
    }
    return error_set(err, ERR_INVALID,
            "%.200s/%s follows record %" PRIu64
            " of the source %s, but the cluster has committed only %" PRIu64
            "; either the cluster was restored or has lost its state, an earlier file was removed, "
            "or the file was being sent to another stage",
            s->path, first->name, first->begin, s->source, s->committed);
}

static int resume(struct spool *s, struct error *err)
{
    const struct spool_file *first = spool_taken_at(&s->taken, 0);
    int rc;

    if (first->begin > s->committed && first->begin != SPOOL_UNNUMBERED) {
        return refuse_ahead(s, first, err);
    }
    /* The previous command may have been killed between a rename and its sync. */
    s->needs_sync = true;
    rc = sync_directory(s, err);
    rc = rc == 0 ? remove_committed(s, err) : rc;
    if (rc != 0) {
        return rc;
    }
    first = spool_taken_at(&s->taken, 0);
    s->to_skip = first->begin < s->committed ? s->committed - first->begin : 0;
    return unnumber_uncommitted(s, 1, err);
}

int spool_begin(struct spool *s, uint64_t committed, uint64_t *skip, struct error *err)
{
    int rc = 0;

    s->committed = committed;
    if (s->lock_failure.text[0] != '\0') {
        spool_report_line(&s->report, true, "%s; make sure that no other command sends its files",
                s->lock_failure.text);
    }
    if (!spool_taken_load(&s->taken, s->fd)) {
        rc = fail_file(s, "list", "", err);
    } else if (spool_taken_count_removed(&s->taken, committed) > 0) {
        rc = unnumber_uncommitted(s, 0, err);
        rc = rc == 0 ? fail_removed(s, spool_taken_count_removed(&s->taken, committed), err) : rc;
    } else if (s->taken.count > 0) {
        rc = resume(s, err);
    } else {
        mark_oldest(s, 0);
        spool_plan_remove(s->fd);
    }
    *skip = s->to_skip;
    return rc;
}

/* --- calls from the thread of a pipe --- */

uint64_t spool_bytes(const struct spool *s)
{
    DIR *list = entries_open(s->fd);
    const struct dirent *entry;
    uint64_t bytes = 0;
    struct stat file;

    while (list != NULL && (entry = readdir(list)) != NULL) {
        if (!bytes_starts_with(bytes_text(entry->d_name), bytes_text(SPOOL_SOURCE_FILE)) &&
                fstatat(s->fd, entry->d_name, &file, 0) == 0 && S_ISREG(file.st_mode)) {
            bytes += (uint64_t)file.st_size;
        }
    }
    if (list != NULL) {
        (void)closedir(list);
    }
    return bytes;
}

void spool_finish(struct spool *s, bool is_success)
{
    if (is_success) {
        atomic_store(&s->is_followed, false);
    } else {
        atomic_store(&s->has_failed, true);
    }
    spool_wake(s);
}

void spool_wake(const struct spool *s)
{
    (void)eventfd_write(s->wake_fd, 1);
}

void spool_clear_wake(const struct spool *s)
{
    eventfd_t wakes;

    (void)eventfd_read(s->wake_fd, &wakes);
}
