/* A crash-safe queue of files: the core of a spool, which has each record committed exactly once.
 *
 *                                                     ┌──► removed
 *   NAME ──take──► .sent-RECORDS-SERIAL-NAME ──commit─┤
 *                                                     └──► .kept-…, if it was modified meanwhile
 *
 * The cluster counts the records that are committed under the source's name. RECORDS is the number
 * of records before the file (spool_format.h), so after a crash the next command knows how many
 * records to skip. Three rules keep that count valid when the power fails:
 *
 * 1. A file's contents are synced before it is taken. A pipe has done that before it has put the
 *    file into the directory (pipe_files.h).
 * 2. Before a file's first record is sent, its rename is either synced or covered by the plan. The
 *    plan is a durable intent log of the next renames, which lets many files share one sync of the
 *    directory. Recovery repeats a planned rename that was lost.
 * 3. The directory is synced before a file is removed, so the oldest taken file always has its new
 *    name on disk, and the plan always continues from a taken file.
 *
 * Removals are not synced. If a file system stores them out of order, which one with a journal does
 * not, the next command may stop to report a removed file. No record is lost or repeated by that.
 *
 * A taken file may be changed or removed while no command runs. Recovery therefore trusts RECORDS
 * only for files with committed records, and numbers each later file again when it opens that file.
 * The caller verifies the committed part of a file by its position (connectors/input/resume.h). The
 * marker reveals that someone has removed a file after a part of it was committed. It only causes a
 * message, so it is not synced, and a failure to write it is ignored.
 *
 * The life cycle is:
 *
 *     spool_queue_init, spool_queue_recover
 *     for each file:    spool_queue_resume_next, or spool_queue_take if that finds no file
 *                       spool_queue_end_file, when the file has been read
 *     at any time:      spool_queue_committed
 *     spool_queue_close
 *
 * The queue reaches files only through a struct directory and its hooks. It grows as needed, and
 * does amortized constant work for each file. Functions return 0, or a negative code with a
 * message, unless they say otherwise. */
#pragma once

#include "connectors/spool/spool_format.h"

/* The calls through which the queue reaches the reader and the producers of its files. */
struct spool_hooks {
    /* Opens a taken file for sending. Returns a code as a directory operation does. */
    int (*open)(void *context, const char *name, struct file_status *status);
    /* True if a program is known to have the file open for writing. */
    bool (*has_writer)(void *context, const char *name);
    /* Stores up to `limit` files that are expected to be taken next, and returns their number.
     * Their names must stay valid until the files are taken, or spool_queue_cancel_plan is
     * called. */
    size_t (*find_upcoming)(void *context, struct spool_candidate *files, size_t limit);
    /* Reports that a modified file has been renamed to `name` instead of being removed. */
    void (*on_kept)(void *context, const struct spool_file *file, const char *name);
    void *context;
    /* Disposes of a committed file, and returns a code as a directory operation does. If this is
     * NULL, the file is removed. */
    int (*dispose)(void *context, const struct spool_file *file);
};

struct spool_queue {
    struct directory *directory; /* borrowed */
    struct spool_hooks hooks;
    /* A pipe writes and syncs the files, and nobody changes them. Set this before
     * spool_queue_recover. */
    bool is_pipe_output;

    /* The taken files, oldest first, are `count` slots from the index `first`. */
    struct spool_file *slots;
    size_t capacity;
    size_t first;
    size_t count;
    size_t opened; /* The number of taken files that have been opened. */
    uint64_t serial; /* The serial number of the newest file. */
    bool needs_sync; /* A rename, or the removal of the plan, may not be on disk yet. */

    uint64_t committed; /* The number of records committed under the source's name. */
    uint64_t to_skip; /* Committed records that have not been found in the taken files yet. */
    uint64_t kept; /* The number of files that were modified after they were taken. */

    bool has_marker;
    uint64_t marked; /* RECORDS in the name of the marker. */

    /* The entries of the durable plan from `plan_next` up to `plan_count` are still to be taken. */
    struct spool_candidate *plan;
    size_t plan_next;
    size_t plan_count;
    size_t streak; /* The number of files taken since a plan last turned out to be wrong. */

    /* For messages: the path of the current file, now and before it was taken. */
    char file[DIRECTORY_NAME_BYTES * 2];
    char shown[DIRECTORY_NAME_BYTES * 2];
    /* What the user can do about the latest error, if its message has no room for that, or "". */
    char remedy[DIRECTORY_NAME_BYTES * 6];
};

enum spool_take_result {
    SPOOL_TAKE_OPENED, /* The file is the current file now. */
    SPOOL_TAKE_GONE,
    SPOOL_TAKE_HAS_WRITER,
    /* For these two, the directory's `error` gives the reason. */
    SPOOL_TAKE_CANNOT_SYNC,
    SPOOL_TAKE_CANNOT_RENAME,
    SPOOL_TAKE_FAILED, /* The command must stop, for the reason in `err`. */
};

void spool_queue_init(struct spool_queue *q, struct directory *directory, struct spool_hooks hooks);
/* Also accepts a zeroed queue. */
void spool_queue_close(struct spool_queue *q);

/* Fills an empty queue with the files that an earlier command took, without changing any. */
int spool_queue_load(struct spool_queue *q, struct error *err);

/* Loads the queue, and resumes after the `committed` records of the source named `source`. The
 * caller must skip the first `*skip` records that it reads. */
int spool_queue_recover(struct spool_queue *q, const char *source, uint64_t committed,
        uint64_t *skip, struct error *err);

/* Opens the next file that an earlier command took, and returns 1. Returns 0 if there is none. */
int spool_queue_resume_next(struct spool_queue *q, struct error *err);

/* Takes a complete file and opens it. All earlier files must have been read. */
enum spool_take_result spool_queue_take(
        struct spool_queue *q, struct spool_candidate file, struct error *err);

/* Stops relying on the plan, because the upcoming files may have changed. */
void spool_queue_cancel_plan(struct spool_queue *q);

/* Returns the file that was opened last. The pointer is valid until the queue changes. */
const struct spool_file *spool_queue_current(const struct spool_queue *q);

/* Fails because the committed part of the current file has changed, as `reason` describes. */
int spool_queue_refuse_changed(struct spool_queue *q, const char *reason, struct error *err);

/* Gives the current file, of which no record has been sent, its name back. Returns false if some of
 * its records may be committed, or if the name is in use or unknown. */
bool spool_queue_restore_name(struct spool_queue *q);

/* Reports that the current file has been read to its end, and contained `records` records. */
int spool_queue_end_file(struct spool_queue *q, uint64_t records, struct error *err);

/* Reports that `records` records are committed under the source's name, and removes the files that
 * held them. */
int spool_queue_committed(struct spool_queue *q, uint64_t records, struct error *err);

/* Removes the stored name of the source, so that the next command counts as another source. Does
 * nothing while a taken file needs that name. */
void spool_queue_forget_source(struct spool_queue *q);
