#include "connectors/spool/spool_queue.h"

#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/macros.h"
#include "base/text/format.h"
#include "base/xmalloc.h"

enum {
    PLAN_MIN = 4, /* For fewer files, a plan costs more syncs than it saves. */
};

void spool_queue_init(struct spool_queue *q, struct directory *directory, struct spool_hooks hooks)
{
    *q = (struct spool_queue){.directory = directory,
            .hooks = hooks,
            .plan = xcalloc(SPOOL_PLAN_MAX, sizeof(*q->plan))};
}

void spool_queue_close(struct spool_queue *q)
{
    free(q->slots);
    free(q->plan);
    *q = (struct spool_queue){0};
}

/* --- the list of taken files --- */

/* Index 0 is the oldest file. The pointer is valid until the next insertion. */
static struct spool_file *file_at(const struct spool_queue *q, size_t index)
{
    assert(index < q->count);
    return &q->slots[q->first + index];
}

/* When the last slot is used, the files move to the front of an array twice their number. */
static void insert(struct spool_queue *q, size_t index, const struct spool_file *file)
{
    if (q->first + q->count == q->capacity) {
        if (q->count > 0) {
            memmove(q->slots, q->slots + q->first, q->count * sizeof(*file));
        }
        q->first = 0;
        q->capacity = 2 * q->count + 16;
        q->slots = xreallocarray(q->slots, q->capacity, sizeof(*file));
    }
    array_insert(q->slots + q->first, &q->count, index, sizeof(*q->slots));
    *file_at(q, index) = *file;
    q->serial = MAX(file->serial, q->serial);
}

static void pop_oldest(struct spool_queue *q)
{
    assert(q->count > 0);
    q->first++;
    q->count--;
}

/* Returns the number of records before the file with this index. All earlier files must have been
 * read. */
static uint64_t records_before(const struct spool_queue *q, size_t index)
{
    return index == 0 ? q->committed : file_at(q, index - 1)->end;
}

const struct spool_file *spool_queue_current(const struct spool_queue *q)
{
    assert(q->opened > 0);
    return file_at(q, q->opened - 1);
}

/* --- renaming --- */

/* A directory that has been removed has nothing left to sync. */
static int sync_directory(struct spool_queue *q, struct error *err)
{
    struct directory *d = q->directory;
    int rc = q->needs_sync ? d->ops->sync(d, ".") : 0;

    if (rc != 0 && rc != ERR_NOT_FOUND) {
        return directory_fail(d, "sync", ".", err);
    }
    q->needs_sync = false;
    return 0;
}

/* Renames `name` to the taken file that follows the open files. Returns the code of the rename. */
static int rename_to_taken(struct spool_queue *q, const char *name, uint64_t serial)
{
    struct spool_file file = spool_format_taken(name, records_before(q, q->opened), serial);
    int rc = q->directory->ops->rename(q->directory, name, file.name);

    if (rc == 0) {
        insert(q, q->opened, &file);
        q->needs_sync = true;
    }
    return rc;
}

/* Renames the newest file back and forgets it. Returns false if its former name is unknown or in
 * use. */
static bool undo_take(struct spool_queue *q)
{
    const struct spool_file *file = file_at(q, q->count - 1);
    const char *name = spool_format_former_name(file);

    if (name == file->name ||
            q->directory->ops->rename_exclusive(q->directory, file->name, name) != 0) {
        return false;
    }
    q->count--;
    q->serial--;
    spool_queue_cancel_plan(q);
    return true;
}

static int renumber(
        struct spool_queue *q, struct spool_file *file, uint64_t begin, struct error *err)
{
    struct spool_file renumbered = spool_format_renumbered(file, begin);

    q->needs_sync = true;
    if (q->directory->ops->rename(q->directory, file->name, renumbered.name) != 0) {
        return directory_fail(q->directory, "rename", file->name, err);
    }
    *file = renumbered;
    return 0;
}

/* --- the marker --- */

static void remove_marker(struct spool_queue *q)
{
    char name[DIRECTORY_NAME_BYTES];

    if (q->has_marker) {
        (void)q->directory->ops->remove(q->directory, spool_format_marker(q->marked, name));
        q->has_marker = false;
    }
}

/* Moves the marker to the file with this index, or removes it if that file is not open. */
static void move_marker(struct spool_queue *q, size_t index)
{
    struct directory *d = q->directory;
    char name[DIRECTORY_NAME_BYTES];

    if (index >= q->opened || q->is_pipe_output) {
        remove_marker(q);
    } else if (!q->has_marker || q->marked != file_at(q, index)->begin) {
        remove_marker(q);
        q->marked = file_at(q, index)->begin;
        q->has_marker = d->ops->create(d, spool_format_marker(q->marked, name)) == 0;
    }
}

/* --- the plan --- */

void spool_queue_cancel_plan(struct spool_queue *q)
{
    q->plan_next = 0;
    q->plan_count = 0;
}

/* An outdated plan must be gone before any file is removed, or recovery could mistake that removal
 * for a lost rename. */
static void drop_plan(struct spool_queue *q)
{
    spool_queue_cancel_plan(q);
    q->needs_sync = q->directory->ops->remove(q->directory, SPOOL_PLAN_FILE) == 0 || q->needs_sync;
}

/* A plan is no longer than the current streak, so plans that keep being cancelled waste only
 * constant time per file. */
static void plan_upcoming(struct spool_queue *q)
{
    size_t limit = MIN(q->streak, SPOOL_PLAN_MAX);
    size_t count = q->hooks.find_upcoming(q->hooks.context, q->plan, limit);

    spool_queue_cancel_plan(q);
    if (count >= PLAN_MIN && spool_format_store_plan(q->directory, q->serial + 1, q->plan, count)) {
        q->plan_count = count;
    } else {
        drop_plan(q);
    }
}

/* Ensures that recovery finds the rename of `file`, which has just been taken. */
static int make_take_durable(struct spool_queue *q, struct spool_candidate file, struct error *err)
{
    int rc;

    q->streak++;
    if (q->plan_next < q->plan_count) {
        const struct spool_candidate *planned = &q->plan[q->plan_next++];

        if (strcmp(planned->name, file.name) == 0 &&
                directory_is_unmodified(planned->status, file.status)) {
            return 0;
        }
        spool_queue_cancel_plan(q);
        q->streak = 0;
    }
    rc = sync_directory(q, err);
    /* A pipe concludes from a file that is not renamed that none of its records was sent, so its
     * files are never planned. */
    if (rc == 0 && !q->is_pipe_output) {
        plan_upcoming(q);
    }
    return rc;
}

/* A plan is valid only as the continuation of a taken file. */
static void drop_plan_if_empty(struct spool_queue *q)
{
    if (q->count == 0) {
        drop_plan(q);
    }
}

/* If more records are committed than the files so far contain, a power failure may have undone the
 * next rename, even if later renames have survived. It must be repeated before the current file is
 * removed. */
static int redo_planned_rename(struct spool_queue *q, struct error *err)
{
    uint64_t serial = spool_queue_current(q)->serial + 1;
    char name[DIRECTORY_NAME_BYTES];

    if (q->to_skip == 0 || (q->opened < q->count && file_at(q, q->opened)->serial == serial) ||
            !spool_format_find_planned(q->directory, serial, name)) {
        return 0;
    }
    return rename_to_taken(q, name, serial) == 0
                   ? sync_directory(q, err)
                   : directory_fail(q->directory, "rename", name, err);
}

/* --- opening files --- */

static bool has_writer(const struct spool_queue *q, const struct spool_file *file)
{
    return !q->is_pipe_output && q->hooks.has_writer(q->hooks.context, file->name);
}

/* Makes the next taken file the current file. Returns the code of the hook. */
static int open_next(struct spool_queue *q, struct error *err)
{
    struct spool_file *file = file_at(q, q->opened++);
    const char *path = q->directory->path;
    int rc = q->hooks.open(q->hooks.context, file->name, &file->status);

    if (rc != 0) {
        (void)directory_fail(q->directory, "read", file->name, err);
        return rc;
    }
    (void)snprintf(q->file, sizeof(q->file), "%s/%s", path, file->name);
    (void)snprintf(q->shown, sizeof(q->shown), "%s/%s", path,
            q->is_pipe_output ? file->name : spool_format_former_name(file));
    move_marker(q, 0);
    return 0;
}

/* A file that has disappeared between its rename and its opening counts as empty. */
static enum spool_take_result open_newest(struct spool_queue *q, struct error *err)
{
    struct error reason;
    int rc = open_next(q, &reason);

    if (rc == 0) {
        return SPOOL_TAKE_OPENED;
    }
    if (rc != ERR_NOT_FOUND) {
        (void)error_set_text(err, rc, reason.text);
        return SPOOL_TAKE_FAILED;
    }
    spool_queue_cancel_plan(q);
    return spool_queue_end_file(q, 0, err) == 0 ? SPOOL_TAKE_GONE : SPOOL_TAKE_FAILED;
}

enum spool_take_result spool_queue_take(
        struct spool_queue *q, struct spool_candidate file, struct error *err)
{
    int rc = q->is_pipe_output ? 0 : q->directory->ops->sync(q->directory, file.name);

    assert(q->opened == q->count && q->to_skip == 0);
    /* A link may lead to a read-only file system, which has nothing to sync. */
    if (rc != 0 && rc != ERR_INVALID) {
        return rc == ERR_NOT_FOUND ? SPOOL_TAKE_GONE : SPOOL_TAKE_CANNOT_SYNC;
    }
    rc = rename_to_taken(q, file.name, q->serial + 1);
    if (rc != 0) {
        return rc == ERR_NOT_FOUND ? SPOOL_TAKE_GONE : SPOOL_TAKE_CANNOT_RENAME;
    }
    /* A producer that reuses a name can open the file just before it is renamed. */
    if (has_writer(q, file_at(q, q->count - 1)) && undo_take(q)) {
        q->streak = 0;
        return SPOOL_TAKE_HAS_WRITER;
    }
    return make_take_durable(q, file, err) == 0 ? open_newest(q, err) : SPOOL_TAKE_FAILED;
}

/* Stops the command once, so that the user can avoid repeating the `count` committed records. */
static int fail_removed(struct spool_queue *q, uint64_t count, struct error *err)
{
    remove_marker(q);
    return error_set(err, ERR_INVALID,
            "a file in %.200s was removed or renamed while it was being sent, and %" PRIu64
            " of its records are committed; run the command again to send the remaining files%s",
            q->directory->path, count,
            q->is_pipe_output
                    ? ""
                    : ". If you deliver that file again, leave out those records, or they "
                      "are repeated");
}

int spool_queue_resume_next(struct spool_queue *q, struct error *err)
{
    struct spool_file *file = q->opened < q->count ? file_at(q, q->opened) : NULL;

    /* If records that must be skipped were in a file that no longer exists, the source would skip
     * that many records of the following files instead. */
    if (q->to_skip > 0 && (file == NULL || file->begin != q->committed - q->to_skip)) {
        return fail_removed(q, q->to_skip, err);
    }
    if (file == NULL) {
        return 0;
    }
    /* The earlier command's plan is outdated once all committed records have been found. */
    if (q->to_skip == 0) {
        drop_plan(q);
    }
    if (file->begin == SPOOL_UNNUMBERED &&
            renumber(q, file, records_before(q, q->opened), err) != 0) {
        return ERR_IO;
    }
    return sync_directory(q, err) == 0 && open_next(q, err) == 0 ? 1 : ERR_IO;
}

/* --- the current file --- */

int spool_queue_refuse_changed(struct spool_queue *q, const char *reason, struct error *err)
{
    char count[FORMAT_TEXT_BYTES];

    remove_marker(q);
    (void)snprintf(q->remedy, sizeof(q->remedy),
            "to resume it, restore the content of %s and use the same flags as before; to send all "
            "of it as a new file, rename it so that its name does not begin with a dot",
            q->file);
    return error_set(err, ERR_INVALID,
            "cannot resume %.250s, of which %s records are committed: %s", q->shown,
            format_count(q->committed - spool_queue_current(q)->begin, count), reason);
}

/* The numbers of later files include this file's records, so only the newest can be returned. */
bool spool_queue_restore_name(struct spool_queue *q)
{
    if (q->is_pipe_output || q->opened < q->count || spool_queue_current(q)->begin < q->committed ||
            !undo_take(q)) {
        return false;
    }
    q->opened--;
    move_marker(q, 0);
    drop_plan_if_empty(q);
    return true;
}

int spool_queue_end_file(struct spool_queue *q, uint64_t records, struct error *err)
{
    struct spool_file *file = file_at(q, q->opened - 1);
    int rc;

    file->end = file->begin + records;
    q->to_skip -= MIN(records, q->to_skip);
    rc = redo_planned_rename(q, err);
    return rc == 0 ? spool_queue_committed(q, q->committed, err) : rc;
}

/* --- removing committed files --- */

/* Removing a file that has changed could lose records, and sending it again would repeat some.
 * Every job counts from the same numbers, so the serial number is raised until a name is unused. */
static int keep_file(struct spool_queue *q, const struct spool_file *file, struct error *err)
{
    struct directory *d = q->directory;
    char name[DIRECTORY_NAME_BYTES];
    uint64_t serial = file->serial;
    int rc;

    do {
        rc = d->ops->rename_exclusive(d, file->name, spool_format_kept(file, serial++, name));
    } while (rc == DIRECTORY_EXISTS);
    if (rc != 0) {
        return directory_fail(d, "set aside the modified file", file->name, err);
    }
    q->kept++;
    q->hooks.on_kept(q->hooks.context, file, name);
    return 0;
}

static int remove_file(struct spool_queue *q, const struct spool_file *file, struct error *err)
{
    int rc = q->hooks.dispose != NULL ? q->hooks.dispose(q->hooks.context, file)
                                      : q->directory->ops->remove(q->directory, file->name);

    return rc == 0 || rc == ERR_NOT_FOUND ? 0
                                          : directory_fail(q->directory, "remove", file->name, err);
}

/* A file that has a writer counts as modified, because later writes would be lost. */
static bool is_modified(const struct spool_queue *q, const struct spool_file *file)
{
    struct directory *d = q->directory;
    struct file_status status;

    return has_writer(q, file) ||
           (!q->is_pipe_output && d->ops->stat(d, file->name, &status) == 0 &&
                   !directory_is_unmodified(file->status, status));
}

int spool_queue_committed(struct spool_queue *q, uint64_t records, struct error *err)
{
    size_t count = 0;

    q->committed = MAX(q->committed, records);
    while (count < q->opened && file_at(q, count)->end <= q->committed) {
        count++;
    }
    if (count > 0) {
        move_marker(q, count);
    }
    for (; count > 0; count--) {
        const struct spool_file *file = file_at(q, 0);
        int rc = sync_directory(q, err);

        if (rc == 0) {
            rc = is_modified(q, file) ? keep_file(q, file, err) : remove_file(q, file, err);
        }
        if (rc != 0) {
            return rc;
        }
        pop_oldest(q);
        q->opened--;
        drop_plan_if_empty(q);
    }
    return 0;
}

/* The removals must be durable first, or another source could find those files and send them. */
void spool_queue_forget_source(struct spool_queue *q)
{
    struct directory *d = q->directory;

    if (q->count == 0 && d->ops->sync(d, ".") == 0) {
        (void)d->ops->remove(d, SPOOL_SOURCE_FILE);
    }
}

/* --- recovery --- */

static void load_entry(void *context, const char *name)
{
    struct spool_queue *q = context;
    struct spool_file file;
    uint64_t marked;

    if (spool_format_parse_taken(&file, name)) {
        insert(q, q->count, &file);
    } else if (spool_format_parse_marker(&marked, name)) {
        q->has_marker = true;
        q->marked = marked;
    }
}

static int compare_names(const void *a, const void *b)
{
    const struct spool_file *left = a;
    const struct spool_file *right = b;

    return strcmp(left->name, right->name);
}

int spool_queue_load(struct spool_queue *q, struct error *err)
{
    assert(q->first == 0 && q->count == 0);
    if (q->directory->ops->list(q->directory, ".", load_entry, q) != 0) {
        return directory_fail(q->directory, "list", ".", err);
    }
    if (q->count > 0) {
        qsort(q->slots, q->count, sizeof(*q->slots), compare_names);
    }
    return 0;
}

/* A file has been read when the next one is renamed, which sets the change time of that next
 * file. A modification time after the file's own change time comes from another clock. */
static bool was_written_after(
        const struct spool_queue *q, const struct spool_file *file, const struct spool_file *next)
{
    struct directory *d = q->directory;
    struct file_status own;
    struct file_status renamed;

    return !q->is_pipe_output && d->ops->stat(d, file->name, &own) == 0 &&
           d->ops->lstat(d, next->name, &renamed) == 0 && own.modified_ns > renamed.changed_ns &&
           own.modified_ns <= own.changed_ns;
}

/* Removes the files that are completely committed. They must not be read again: if such a file
 * has grown, its new records would count as committed and be skipped. */
static int remove_committed(struct spool_queue *q, struct error *err)
{
    int rc = 0;

    while (rc == 0 && q->count > 1) {
        struct spool_file *file = file_at(q, 0);
        const struct spool_file *next = file_at(q, 1);

        if (next->serial != file->serial + 1 || next->begin > q->committed) {
            break;
        }
        file->end = next->begin;
        (void)q->directory->ops->stat(q->directory, file->name, &file->status);
        rc = was_written_after(q, file, next) ? keep_file(q, file, err) : remove_file(q, file, err);
        pop_oldest(q);
    }
    return rc;
}

/* Applies to the files from the index `first`. Works backwards, so that the names stay in order if
 * the command is killed in between. */
static int unnumber_uncommitted(struct spool_queue *q, size_t first, struct error *err)
{
    int rc = 0;

    for (size_t i = q->count; rc == 0 && i > first; i--) {
        struct spool_file *file = file_at(q, i - 1);

        if (file->begin >= q->committed) {
            rc = renumber(q, file, SPOOL_UNNUMBERED, err);
        }
    }
    return rc == 0 ? sync_directory(q, err) : rc;
}

/* The oldest file follows records that the cluster does not know. Once that file has the cluster's
 * count in its name, the later files are numbered again as after any crash. */
static int refuse_ahead(struct spool_queue *q, const char *source, struct error *err)
{
    const struct spool_file *first = file_at(q, 0);
    const struct spool_file renumbered = spool_format_renumbered(first, q->committed);

    if (!q->is_pipe_output) {
        (void)snprintf(q->remedy, sizeof(q->remedy),
                "to send this file and the later ones in full, rename it to %s/%s and run the "
                "command again; files that were sent and deleted after a backup must be delivered "
                "again",
                q->directory->path, renumbered.name);
    }
    return error_set(err, ERR_INVALID,
            "%.200s/%s follows record %" PRIu64
            " of the source %s, but the cluster has committed only %" PRIu64
            "; either the cluster was restored or has lost its state, an earlier file was removed, "
            "or the file was being sent to another stage",
            q->directory->path, first->name, first->begin, source, q->committed);
}

static int resume(struct spool_queue *q, const char *source, struct error *err)
{
    uint64_t begin = file_at(q, 0)->begin;
    int rc;

    if (begin > q->committed && begin != SPOOL_UNNUMBERED) {
        return refuse_ahead(q, source, err);
    }
    /* The previous command may have been killed between a rename and its sync. */
    q->needs_sync = true;
    rc = sync_directory(q, err);
    rc = rc == 0 ? remove_committed(q, err) : rc;
    if (rc != 0) {
        return rc;
    }
    begin = file_at(q, 0)->begin;
    q->to_skip = begin < q->committed ? q->committed - begin : 0;
    return unnumber_uncommitted(q, 1, err);
}

/* True if someone has removed the marked file after some of its records were committed. */
static bool is_marked_file_missing(const struct spool_queue *q)
{
    return q->has_marker && q->marked < q->committed &&
           (q->count == 0 || file_at(q, 0)->begin > q->committed);
}

int spool_queue_recover(struct spool_queue *q, const char *source, uint64_t committed,
        uint64_t *skip, struct error *err)
{
    int rc = spool_queue_load(q, err);

    q->committed = committed;
    if (rc == 0 && is_marked_file_missing(q)) {
        rc = unnumber_uncommitted(q, 0, err);
        rc = rc == 0 ? fail_removed(q, committed - q->marked, err) : rc;
    } else if (rc == 0 && q->count > 0) {
        rc = resume(q, source, err);
    } else if (rc == 0) {
        remove_marker(q);
        drop_plan_if_empty(q);
    }
    *skip = q->to_skip;
    return rc;
}
