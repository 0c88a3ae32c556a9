#define _GNU_SOURCE /* sync_file_range */
#include "connectors/spool/spool_posix.h"

#include <errno.h>
#include <fcntl.h>
#include <inttypes.h>
#include <stdio.h>
#include <string.h>
#include <sys/eventfd.h>
#include <sys/file.h>
#include <time.h>
#include <unistd.h>

#include "api/client_posix.h"
#include "base/files/descriptor_posix.h"
#include "base/files/directory_posix.h"
#include "base/files/listing_posix.h"
#include "base/keyring.h"
#include "base/macros.h"
#include "base/text/format.h"

enum {
    POLL_MS = 100,
    IDLE_PAUSE_MS = 2000, /* The longest pause when idle. Each entry adds 1 ms. */
    /* The longest pause while a file is waiting. Every WAITING_ENTRIES_PER_MS entries add 1 ms. */
    WAITING_PAUSE_MS = 200,
    WAITING_ENTRIES_PER_MS = 10,
    /* Bounds the cost of a large directory that changes all the time. */
    CHANGED_ENTRIES_PER_MS = 50,
    HELD_FILE_MS = 10, /* Each held file adds this to the pause between two checks of them. */
    HOLD_S = 24 * 60 * 60,
    FORMER_NAME_BYTES = 186, /* So much of the former name always fits into a held file's name. */
};

static const char LOCK_FILE[] = SPOOL_SOURCE_FILE ".lock";

/* Fails with the reason in errno. */
static int fail(struct spool *s, const char *action, const char *name, struct error *err)
{
    (void)directory_posix_error(&s->directory);
    return directory_fail(&s->directory, action, name, err);
}

/* --- delayed deletion ---
 *
 * A file whose writers cannot be detected only seems complete (spool_listing_posix.h), and its
 * upload may have stalled. When its records are committed, it is therefore *held* for a day, and
 * checked from time to time:
 *
 *   .sent-… ──commit──► .held-SECONDS-SIZE-MODIFIED_NS-NAME ──┬──► removed after a day
 *                                                             └──► .kept-…, if it has changed
 *
 * SECONDS is the Unix time of the commit. SIZE and MODIFIED_NS describe the file as it was sent, so
 * a later command can continue the checks. */

/* Renames a committed file to the name of a held file. Returns the code of the rename. */
static int hold(struct directory *d, const struct spool_file *file)
{
    char name[DIRECTORY_NAME_BYTES];
    uint64_t now_s = (uint64_t)time(NULL);
    int rc;

    do {
        (void)snprintf(name, sizeof(name),
                SPOOL_HELD_PREFIX "%" PRIu64 "-%" PRIu64 "-%" PRIu64 "-%.*s", now_s++,
                file->status.size, file->status.modified_ns, FORMER_NAME_BYTES,
                spool_format_former_name(file));
        rc = d->ops->rename_exclusive(d, file->name, name);
    } while (rc == DIRECTORY_EXISTS);
    return rc;
}

/* Reports a held file that has changed, and removes one whose day is over. A file that cannot be
 * renamed or removed stays for the next check. */
static void check_held_file(struct spool *s, const char *name)
{
    struct directory *d = &s->directory;
    const char *numbers = name + strlen(SPOOL_HELD_PREFIX);
    struct bytes rest = bytes_text(numbers);
    char kept[DIRECTORY_NAME_BYTES];
    struct file_status sent = {0};
    struct file_status status;
    uint64_t held_s;
    int rc;

    if (!bytes_to_u64(bytes_cut(&rest, '-'), &held_s) ||
            !bytes_to_u64(bytes_cut(&rest, '-'), &sent.size) ||
            !bytes_to_u64(bytes_cut(&rest, '-'), &sent.modified_ns)) {
        return;
    }
    rc = d->ops->stat(d, name, &status);
    if (rc == 0 && !directory_is_unmodified(sent, status)) {
        (void)snprintf(kept, sizeof(kept), ".kept-%s", numbers);
        rc = d->ops->rename_exclusive(d, name, kept);
        spool_report_line(&s->report, true,
                "%s/%.*s was modified after it was sent, and only its first %" PRIu64
                " bytes are committed; it is kept as %s/%s",
                d->path, (int)rest.size, (const char *)rest.data, sent.size, d->path,
                rc == 0 ? kept : name);
        s->queue.kept++;
        return;
    }
    /* A link whose target is gone cannot be examined, and is removed too. */
    if ((rc == 0 || rc == ERR_NOT_FOUND) && (uint64_t)time(NULL) >= held_s + HOLD_S) {
        (void)d->ops->remove(d, name);
    }
}

static void check_held(struct spool *s)
{
    struct listing list = listing_open(s->fd);
    uint64_t pause_ms = IDLE_PAUSE_MS + s->listing.count;

    while (listing_next(&list)) {
        if (bytes_starts_with(bytes_text(list.name), bytes_text(SPOOL_HELD_PREFIX))) {
            pause_ms += HELD_FILE_MS;
            check_held_file(s, list.name);
        }
    }
    (void)listing_close(&list);
    s->held_due_ms = client_now_ms() + pause_ms;
}

/* --- the hooks of the queue --- */

static int open_taken(void *context, const char *name, struct file_status *status)
{
    struct spool *s = context;
    struct stat file;

    s->opened_fd = openat(s->fd, name, O_RDONLY | O_CLOEXEC | O_NONBLOCK);
    if (s->opened_fd < 0 || fstat(s->opened_fd, &file) != 0) {
        descriptor_close(&s->opened_fd);
        return directory_posix_error(&s->directory);
    }
    *status = directory_posix_status(&file);
    return 0;
}

static bool has_writer(void *context, const char *name)
{
    const struct spool *s = context;

    return spool_listing_writers(s->fd, name) == SPOOL_HAS_WRITER;
}

/* Also starts writing the files to disk together, so that syncing each of them is quick. */
static size_t find_upcoming(void *context, struct spool_candidate *files, size_t limit)
{
    struct spool *s = context;
    size_t count = 0;

    for (size_t i = s->cursor; i < s->listing.count && count < limit; i++) {
        struct spool_entry *entry = &s->listing.entries[i];
        int fd = entry->state == SPOOL_READY ? spool_listing_open(&s->listing, s->fd, entry) : -1;

        if (fd >= 0) {
            (void)sync_file_range(fd, 0, 0, SYNC_FILE_RANGE_WRITE);
            (void)close(fd);
            files[count++] = (struct spool_candidate){entry->name, entry->status};
        } else if (spool_listing_delays_later_files(entry)) {
            break;
        }
    }
    return count;
}

static void report_kept(void *context, const struct spool_file *file, const char *name)
{
    const struct spool *s = context;

    spool_report_line(&s->report, true,
            "%s/%s was modified while it was being sent, and only its first %" PRIu64
            " records are committed; it is kept as %s/%s",
            s->path, spool_format_former_name(file), file->end - file->begin, s->path, name);
}

static int dispose(void *context, const struct spool_file *file)
{
    struct spool *s = context;

    if (s->is_pipe_output || spool_listing_writers(s->fd, file->name) == SPOOL_NO_WRITER) {
        return s->directory.ops->remove(&s->directory, file->name);
    }
    return hold(&s->directory, file);
}

/* --- life cycle --- */

static int lock(struct spool *s, int fd, struct error *err)
{
    if (flock(fd, LOCK_EX | LOCK_NB) == 0) {
        return 0;
    }
    return errno == EWOULDBLOCK
                   ? error_set(err, ERR_DENIED,
                             "another command is already sending the files of %.300s", s->path)
                   : fail(s, "lock", ".", err);
}

/* Uses a lock file where a lock on the directory is unsupported or invisible to other hosts.
 * Returns 0, ERR_DENIED if another command holds the lock, or ERR_IO if locking is impossible. */
static int lock_directory(struct spool *s, struct error *err)
{
    int rc = lock(s, s->fd, err);

    if (rc == ERR_DENIED || (rc == 0 && spool_listing_leases(s->fd) == SPOOL_LEASES_COMPLETE)) {
        return rc;
    }
    /* NFS grants an exclusive lock only on a file that is open for writing. */
    s->lock_fd = openat(s->fd, LOCK_FILE, O_RDWR | O_CREAT | O_CLOEXEC, FILE_MODE);
    return s->lock_fd < 0 ? fail(s, "create", LOCK_FILE, err) : lock(s, s->lock_fd, err);
}

/* A file system without locks is no reason to fail: the cluster also refuses a second source
 * with the same name. */
static int open_directory(struct spool *s, struct error *err)
{
    struct stat st;

    s->fd = open(s->path, O_RDONLY | O_DIRECTORY | O_CLOEXEC);
    if (s->fd < 0 || fstat(s->fd, &st) != 0) {
        return fail(s, "open the directory", ".", err);
    }
    s->directory.fd = s->fd;
    s->listing.directory_modified_ns = directory_posix_status(&st).modified_ns;
    if (lock_directory(s, &s->lock_failure) == ERR_DENIED) {
        return error_set(err, ERR_IO, "%s", s->lock_failure.text);
    }
    return 0;
}

static void init(struct spool *s, const char *path)
{
    *s = SPOOL_CLOSED;
    s->path = path;
    s->directory = directory_posix(-1, path);
    spool_queue_init(&s->queue, &s->directory,
            (struct spool_hooks){.open = open_taken,
                    .has_writer = has_writer,
                    .find_upcoming = find_upcoming,
                    .on_kept = report_kept,
                    .context = s,
                    .dispose = dispose});
}

int spool_load_source(struct spool *s, struct error *err)
{
    uint8_t id[(SHUFFLE_GENERATED_NAME_BYTES - (sizeof(SHUFFLE_DISPOSABLE_SUFFIX) - 1)) / 2];
    int rc = spool_format_load_source(&s->directory, s->source, err);

    s->has_own_name = true;
    if (rc != ERR_NOT_FOUND) {
        return rc;
    }
    keyring_random(id, sizeof(id));
    for (size_t i = 0; i < sizeof(id); i++) {
        (void)snprintf(s->source + 2 * i, 3, "%02x", id[i]);
    }
    memcpy(s->source + 2 * sizeof(id), SHUFFLE_DISPOSABLE_SUFFIX,
            sizeof(SHUFFLE_DISPOSABLE_SUFFIX));
    return spool_format_store_source(&s->directory, s->source, err) == 0 ? 0 : ERR_IO;
}

int spool_open(struct spool *s, const char *path, const char *name, struct error *err)
{
    int rc;

    init(s, path);
    s->was_created = mkdir(path, DIRECTORY_MODE) == 0;
    if (!s->was_created && errno != EEXIST) {
        rc = fail(s, "create the directory", ".", err);
    } else {
        s->wake_fd = eventfd(0, EFD_NONBLOCK | EFD_CLOEXEC);
        rc = s->wake_fd < 0 ? fail(s, "create an eventfd for", ".", err) : open_directory(s, err);
    }
    if (rc == 0 && name != NULL) {
        (void)snprintf(s->source, sizeof(s->source), "%s", name);
    } else if (rc == 0) {
        rc = spool_load_source(s, err);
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
    descriptor_close(&s->watch_fd);
    descriptor_close(&s->wake_fd);
    spool_listing_clear(&s->listing);
    spool_queue_close(&s->queue);
    *s = SPOOL_CLOSED;
}

void spool_follow(struct spool *s)
{
    atomic_store(&s->is_followed, true);
    descriptor_close(&s->watch_fd);
    s->watch_fd = spool_listing_watch(s->path);
}

int spool_begin(struct spool *s, uint64_t committed, uint64_t *skip, struct error *err)
{
    if (s->lock_failure.text[0] != '\0') {
        spool_report_line(&s->report, true, "%s; make sure that no other command sends its files",
                s->lock_failure.text);
    }
    s->queue.is_pipe_output = s->is_pipe_output;
    s->listing.is_trusted = s->is_pipe_output;
    return spool_queue_recover(&s->queue, s->source, committed, skip, err);
}

void spool_end_source(struct spool *s)
{
    if (s->has_own_name) {
        spool_queue_forget_source(&s->queue);
    }
}

/* --- taking files --- */

/* Takes a file if it is complete, and returns 1. Returns 0 if the file cannot be taken, and then
 * the entry's state says why. */
static int take(struct spool *s, struct spool_entry *entry, struct error *err)
{
    int fd = spool_listing_open(&s->listing, s->fd, entry);

    if (fd < 0) {
        return 0;
    }
    (void)close(fd);
    entry->state = SPOOL_GONE;
    switch (spool_queue_take(
            &s->queue, (struct spool_candidate){entry->name, entry->status}, err)) {
    case SPOOL_TAKE_OPENED:
        return 1;
    case SPOOL_TAKE_FAILED:
        return ERR_IO;
    case SPOOL_TAKE_GONE:
        break;
    case SPOOL_TAKE_HAS_WRITER:
        entry->state = SPOOL_BEING_WRITTEN;
        break;
    case SPOOL_TAKE_CANNOT_SYNC:
        entry->state = SPOOL_UNREADABLE;
        break;
    case SPOOL_TAKE_CANNOT_RENAME:
        entry->state = SPOOL_UNMOVABLE;
        break;
    }
    entry->error = s->directory.error;
    return 0;
}

/* Takes the next ready file of the listing. Returns 1, or 0 if there is none. */
static int take_listed(struct spool *s, struct error *err)
{
    while (s->cursor < s->listing.count) {
        struct spool_entry *entry = &s->listing.entries[s->cursor++];
        int rc = entry->state == SPOOL_READY ? take(s, entry, err) : 0;

        if (rc != 0) {
            return rc;
        }
        if (spool_listing_delays_later_files(entry)) {
            s->cursor = s->listing.count;
        }
        /* The output of a pipe must stay in order. */
        if (s->is_pipe_output && spool_listing_is_blocked(entry)) {
            spool_report_describe(entry, s->path, err);
            return ERR_IO;
        }
    }
    return 0;
}

/* --- polling with backoff ---
 *
 * The spool calls stat on its path every POLL_MS, and lists the directory when its
 * modification time has changed. That time can be coarse, cached or never updated, and closing a
 * file does not change it. So the directory is also listed after pauses that double up to a
 * limit. The limit grows with the number of entries, which keeps an idle command cheap. */

/* True if the directory, which now has this status, should be listed. */
static bool is_listing_due(struct spool_schedule *s, struct file_status status, uint64_t now_ms)
{
    if (now_ms < s->earliest_ms) {
        return false;
    }
    if (!directory_is_unmodified(status, s->status)) {
        *s = (struct spool_schedule){.status = status};
    }
    return now_ms >= s->latest_ms;
}

static bool has_waiting_file(const struct spool_listing *l)
{
    for (size_t i = 0; i < l->count; i++) {
        const struct spool_entry *entry = &l->entries[i];

        if (spool_listing_is_blocked(entry) || spool_listing_is_settling(entry) ||
                entry->state == SPOOL_JUST_CREATED) {
            return true;
        }
    }
    return false;
}

/* Schedules the next listing after `l` has turned out to contain nothing to send. */
static void back_off(struct spool_schedule *s, const struct spool_listing *l, uint64_t now_ms)
{
    uint64_t limit_ms = has_waiting_file(l) ? WAITING_PAUSE_MS + l->count / WAITING_ENTRIES_PER_MS
                                            : IDLE_PAUSE_MS + l->count;
    uint64_t doubled_ms = 2 * s->pause_ms + POLL_MS;

    s->pause_ms = MIN(doubled_ms, limit_ms);
    s->earliest_ms = now_ms + l->count / CHANGED_ENTRIES_PER_MS;
    s->latest_ms = now_ms + s->pause_ms;
}

/* --- following the path --- */

/* Stores the source's name in a directory that has replaced ours. */
static int adopt(const struct spool *s, struct spool *next, struct error *err)
{
    int rc = open_directory(next, err);

    rc = rc == 0 ? spool_queue_load(&next->queue, err) : rc;
    if (rc == 0 && next->queue.count > 0) {
        rc = error_set(err, ERR_INVALID,
                "%.300s was replaced by a directory with partly sent files; run the command again "
                "to resume them",
                s->path);
    }
    if (rc == 0 && s->has_own_name &&
            spool_format_store_source(&next->directory, s->source, err) != 0) {
        rc = ERR_IO;
    }
    return rc;
}

/* The old directory gives up the source's name first, so that no two directories share it. A
 * directory that cannot be used yet, for example before its chown, is tried again later. */
static int move_to_new_directory(struct spool *s, struct error *err)
{
    struct spool next;
    struct error reason;
    int rc;

    init(&next, s->path);
    spool_end_source(s);
    rc = adopt(s, &next, &reason);
    if (rc == 0) {
        descriptor_close(&s->fd);
        descriptor_close(&s->lock_fd);
        s->fd = next.fd;
        s->directory = next.directory;
        s->lock_fd = next.lock_fd;
        next.fd = next.lock_fd = -1;
        spool_listing_clear(&s->listing);
        s->listing.directory_modified_ns = next.listing.directory_modified_ns;
        spool_follow(s);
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

/* Checks what the path leads to. Returns 1 if it is time to list the open directory, else 0. */
static int check_path(struct spool *s, bool is_followed, struct error *err)
{
    struct stat found;
    bool exists = stat(s->path, &found) == 0;
    int rc;

    if (exists && descriptor_has_name(s->fd, AT_FDCWD, s->path, 0)) {
        s->is_detached = false;
        return is_listing_due(&s->schedule, directory_posix_status(&found), client_now_ms());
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
    if (!exists || s->queue.count > 0) {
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
        /* An entry that is still ready is waiting for an earlier one. */
        if ((spool_listing_is_settling(&l->entries[i]) || l->entries[i].state == SPOOL_READY) &&
                l->entries[i].is_initial) {
            return true;
        }
    }
    return false;
}

/* Taken files cannot be resumed without the source's name, which someone may have deleted. */
static int restore_source(struct spool *s, struct error *err)
{
    struct error reason;
    int rc;

    if (!s->has_own_name || faccessat(s->fd, SPOOL_SOURCE_FILE, F_OK, 0) == 0) {
        return 0;
    }
    rc = spool_format_store_source(&s->directory, s->source, &reason);
    return rc == 0 || rc == ERR_NOT_FOUND ? 0 : error_set_text(err, ERR_IO, reason.text);
}

static int refresh(struct spool *s, bool is_followed, struct error *err)
{
    struct spool_listing *l = &s->listing;

    spool_report_listing(&s->report, l, s->path);
    l->is_followed = is_followed;
    spool_queue_cancel_plan(&s->queue);
    if (!spool_listing_refresh(l, s->fd, s->watch_fd)) {
        if (directory_posix_error(&s->directory) != ERR_NOT_FOUND) {
            return directory_fail(&s->directory, "list", ".", err);
        }
        spool_listing_clear(l);
    }
    s->cursor = 0;
    spool_report_listing(&s->report, l, s->path);
    return 0;
}

/* Lists the directory if that is due, and takes its first ready file. Returns as take_listed. */
static int refresh_and_take(struct spool *s, struct error *err)
{
    /* This is read before the listing, so that a pipe's last file cannot be missed. */
    bool is_followed = atomic_load(&s->is_followed);
    int rc = s->is_pipe_output ? 1 : check_path(s, is_followed, err);
    bool is_first = s->listing.listed_ms == 0 && s->queue.serial == 0;

    if (rc != 1) {
        return rc;
    }
    rc = refresh(s, is_followed, err);
    rc = rc == 0 ? take_listed(s, err) : rc;
    s->is_exhausted = rc == 0 && !is_followed && !awaits_initial_file(&s->listing);
    if (rc == 1) {
        s->schedule = (struct spool_schedule){0};
        return restore_source(s, err) == 0 ? 1 : ERR_IO;
    }
    spool_report_listing(&s->report, &s->listing, s->path);
    back_off(&s->schedule, &s->listing, client_now_ms());
    if (rc == 0 && is_first && s->listing.count == 0) {
        spool_report_line(&s->report, false, "%s contains no files%s", s->path,
                is_followed ? " yet; waiting for some" : " to send");
    }
    return rc;
}

/* --- sending --- */

int spool_next(struct spool *s, int *fd, struct error *err)
{
    int rc;

    if (!s->is_pipe_output && client_now_ms() >= s->held_due_ms) {
        check_held(s);
    }
    s->opened_fd = -1;
    rc = spool_queue_resume_next(&s->queue, err);
    rc = rc == 0 ? take_listed(s, err) : rc;
    rc = rc == 0 ? refresh_and_take(s, err) : rc;
    if (rc != 1) {
        descriptor_close(&s->opened_fd);
    }
    *fd = s->opened_fd;
    return rc;
}

int spool_wait_ms(const struct spool *s, int timeout_ms)
{
    return s->is_pipe_output || (timeout_ms >= 0 && timeout_ms < POLL_MS) ? timeout_ms : POLL_MS;
}

int spool_check_all_sent(const struct spool *s, struct error *err)
{
    char number[FORMAT_TEXT_BYTES];
    uint64_t count = s->queue.kept;

    for (size_t i = 0; i < s->listing.count; i++) {
        count += spool_listing_is_blocked(&s->listing.entries[i]) ? 1 : 0;
    }
    return count == 0 ? 0
                      : error_set(err, ERR_IO, "%s file%s in %.300s could not be sent%s",
                                format_count(count, number), count == 1 ? "" : "s", s->path,
                                s->queue.kept > 0
                                        ? " completely"
                                        : "; run the command again when the cause is resolved, "
                                          "or use --follow");
}

/* --- calls from the thread of a pipe --- */

/* Adds the sizes of the files to `bytes`. Returns false if a listed file has vanished. */
static bool add_sizes(const struct spool *s, uint64_t *bytes)
{
    struct listing list = listing_open(s->fd);
    bool is_complete = true;
    struct stat file;

    while (listing_next(&list)) {
        if (bytes_starts_with(bytes_text(list.name), bytes_text(SPOOL_SOURCE_FILE))) {
            continue;
        }
        if (fstatat(s->fd, list.name, &file, AT_SYMLINK_NOFOLLOW) != 0) {
            is_complete &= errno != ENOENT;
        } else if (S_ISREG(file.st_mode)) {
            *bytes += (uint64_t)file.st_size;
        }
    }
    (void)listing_close(&list);
    return is_complete;
}

/* A file that has vanished may only have been renamed by the sender, so such a listing does not
 * prove that the spool is empty. */
uint64_t spool_bytes(const struct spool *s)
{
    uint64_t bytes = 0;
    bool is_complete = false;

    while (bytes == 0 && !is_complete) {
        is_complete = add_sizes(s, &bytes);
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
