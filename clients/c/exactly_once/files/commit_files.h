/* Exactly-once output into files: the sink's side of a two-phase commit.
 *
 *              records                 MARK                  committed
 *   (no file) ─────────► current file ──────► marked segment ─────────► final name
 *                             ▲                     │
 *                             └────── aborted ──────┘
 *
 * Each record is written to the current file. At a cut's MARK the file is renamed
 * to a marked segment and synced, and only then is the MARK echoed: the sink has voted
 * for the commit. Later records go into a new current file. When the epoch has committed,
 * the segment gets its final name. If the cut was aborted, the segment becomes the
 * current file again, with the later records at its end, so that they belong to the next
 * epoch that commits.
 *
 * After a crash, a marked segment whose epoch has committed gets its final name. All other
 * unfinished files are removed, because their records are sent again. So a crash between any two
 * steps neither loses nor duplicates records.
 *
 * The rename precedes both syncs, so that they can run at the same time, and a file system can
 * store the contents and the new name together. A power failure may then leave
 * an incomplete segment. Its MARK was never echoed, so its cut cannot commit, and it is removed.
 *
 * Order. The files of a node get their final names in the order of their epochs, so that
 * a program may remember the last one that it has read. If the outcome of an earlier run's
 * segment is still unknown, the segment of a later epoch stays unnamed when it commits, as
 * after a crash. Both are settled together, and the sink returns marks meanwhile. When
 * COMMIT_WAITING_MAX segments wait in this way, the next mark fails.
 *
 * Several sinks of one node have numbers, and may use one directory. The first sink omits its
 * number from its file names, and the others write NODE.NUMBER instead of NODE. The order holds for
 * the files of each number.
 *
 *   final name:      STAGE-EPOCH-NODE                 epoch with at least 12 digits
 *   marked segment:  .STAGE-EPOCH-NODE.CUT_ID
 *   current file:    .STAGE-000000000000-NODE.RUN     RUN differs in each run
 *
 * sink_dir_posix.h decides where these files are stored, and may add a suffix to final names.
 *
 * This module performs no I/O. Each event produces steps, which the caller performs in order:
 *
 *     commit_files_on_mark(&files, cut_id, epoch, &err);         an event
 *     while (commit_files_next(&files, &step)) ...            its steps
 *
 * All steps must be performed before the next event. If one fails, the run is over, and
 * the next one begins as after a crash. */
#pragma once

#include "base/bytes.h"
#include "base/error.h"
#include "shuffle/wire/wire.h"

/* Ends the name of a run marker (clients/c/exactly_once/run_file_posix.h). */
#define COMMIT_MARKER_SUFFIX ".since"

enum {
    /* The size of a file name, including its NUL. */
    COMMIT_NAME_BYTES = SHUFFLE_STAGE_MAX + 4 * 21 + 2,
    COMMIT_STEPS_MAX = 5, /* The most steps that one event can produce. */
    COMMIT_WAITING_MAX = 64, /* How many committed segments may wait for an earlier segment. */
};

enum commit_step_kind {
    FILE_STEP_CREATE, /* create the current file `name` */
    FILE_STEP_CHECK, /* fail if the future final name `name` already exists */
    FILE_STEP_MARK, /* rename the current file `name` to the marked segment `to` */
    FILE_STEP_SYNC, /* sync the marked segment `name`; this may overlap with the next step */
    FILE_STEP_APPEND, /* add the content of the current file `name` to the segment `to` */
    FILE_STEP_RESUME, /* rename the segment `name` to the current file `to`, replacing it */
    FILE_STEP_PUBLISH, /* rename the segment `name` to `to`, and fail if that exists */
    FILE_STEP_LEAVE, /* unlock the segment `name`, which is settled later */
    FILE_STEP_REMOVE, /* remove the unfinished file `name` */
    FILE_STEP_SYNC_DIRECTORY,
    FILE_STEP_ECHO, /* the MARK may now be returned, which is left to the caller */
};

/* Partition `index` of `count`, counting from 0. `count` is 0 for a sink without a partition. */
struct commit_partition {
    uint32_t index;
    uint32_t count;
};

/* An unfinished file, as its name describes it. */
struct commit_file {
    char stage[SHUFFLE_STAGE_MAX + 1];
    uint64_t epoch; /* 0 for a current file, which is not marked yet */
    uint64_t node;
    /* The number of a shared sink, or 0 for the first or only sink of a node. */
    uint64_t worker;
    uint64_t cut_id; /* For a current file, this is the random number of the run. */
};

/* The result of an attempt to lock an unfinished file. */
enum sink_lock {
    SINK_LOCKED,
    SINK_HELD, /* Another process holds the lock. */
    SINK_GONE, /* The file was renamed or removed in the meantime. */
};

struct commit_step {
    enum commit_step_kind kind;
    char name[COMMIT_NAME_BYTES];
    char to[COMMIT_NAME_BYTES];
    struct commit_file file; /* The segment of FILE_STEP_PUBLISH. */
};

/* These two format the name of a file while it is unfinished, and after it is committed. */
void commit_files_unfinished_name(
        const struct commit_file *file, char name[static COMMIT_NAME_BYTES]);
void commit_files_final_name(const struct commit_file *file, char name[static COMMIT_NAME_BYTES]);

struct commit_files {
    struct commit_file current;
    struct commit_file marked;
    bool has_current; /* The current file exists. */
    bool has_marked; /* The marked segment exists. */
    /* A mark awaits its outcome. There is no segment if no records preceded that mark. */
    bool is_marked;
    /* A final name becomes durable only with the next mark. Set this only if the reader stores the
     * latest epoch that it has read, because a power failure can bring a segment back. */
    bool defers_sync;
    uint64_t earliest; /* The epoch of the first unsettled segment, or UINT64_MAX. */
    size_t waiting; /* The number of committed segments that wait for `earliest`. */
    /* the highest epoch of a file that got its final name, or 0 */
    uint64_t published;
    struct commit_step steps[COMMIT_STEPS_MAX];
    size_t steps_first;
    size_t steps_count;
};

/* `stage` must be a valid name (asserted). `run` is a random number that makes the current file's
 * name unique. */
void commit_files_init(struct commit_files *f, struct bytes stage, uint64_t node, uint64_t run);

/* Call this when the node has assigned a number to the sink, before any record. Until the next
 * pass, committed segments wait, because an earlier sink with that number may have left files. */
void commit_files_set_worker(struct commit_files *f, uint64_t worker);

/* Call this when records have arrived, and write them after performing the steps. */
void commit_files_on_records(struct commit_files *f);

/* Call this when all records before the MARK are written. Returns ERR_INVALID if the node violates
 * the protocol, because the previous mark has no outcome or the epoch is 0. Returns ERR_FULL if too
 * many segments wait for an earlier one. */
int commit_files_on_mark(
        struct commit_files *f, uint64_t cut_id, uint64_t epoch, struct error *err);

/* An outcome is ignored unless it is known and belongs to the latest mark. */
void commit_files_on_outcome(
        struct commit_files *f, uint64_t cut_id, enum shuffle_outcome_code code);

/* True if every record that was written has been committed. */
bool commit_files_is_settled(const struct commit_files *f);

/* --- the files of earlier runs ---
 *
 * lifecycle/settle.h visits these files in passes, and uses the functions below. */

/* Returns true if `name` is the name of an unfinished file of the stage, exactly as
 * commit_files_unfinished_name would write it. */
bool commit_files_parse(struct commit_file *file, struct bytes stage, const char *name);

/* Parses a final name, which has no checkpoint. */
bool commit_files_parse_final(struct commit_file *file, struct bytes stage, const char *name);

/* Parses a final name that may have a suffix, which begins with a dot and a letter. */
bool commit_files_parse_output(struct commit_file *file, struct bytes stage, const char *name);

/* Parses an unfinished name that is followed by `suffix`, which is a dot and a word. */
bool commit_files_parse_suffixed(
        struct commit_file *file, struct bytes stage, const char *name, const char *suffix);

/* Parses the name of a run marker: an unfinished name followed by COMMIT_MARKER_SUFFIX. */
bool commit_files_parse_marker(struct commit_file *file, struct bytes stage, const char *name);

bool commit_files_equal(const struct commit_file *a, const struct commit_file *b);

/* True if a pass visits `a` before `b`. */
bool commit_files_precedes(const struct commit_file *a, const struct commit_file *b);

/* True if the file is this run's current file, or its segment that awaits an outcome. A pass skips
 * both. */
bool commit_files_owns(const struct commit_files *f, const struct commit_file *file);

/* Publishes or removes a file that an earlier run has left. The outcome must be known. */
void commit_files_settle(
        struct commit_files *f, const struct commit_file *file, enum shuffle_outcome_code code);

/* Call this at the end of a pass. `earliest` is the epoch of this node's first segment that the
 * pass could not settle, or UINT64_MAX. */
void commit_files_end_pass(struct commit_files *f, uint64_t earliest);

/* --- steps --- */

/* Stores the next step, or returns false if there is none. */
bool commit_files_next(struct commit_files *f, struct commit_step *step);
