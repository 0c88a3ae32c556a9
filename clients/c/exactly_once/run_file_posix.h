/* Run markers, which let a restarted program resume the run of a committing sink.
 *
 * A run ends when its sources have ended. If its program is killed earlier, the next program with
 * the same directory resumes the run, and counts the named sources that have ended since the run
 * began. The marker is an empty file whose name records that beginning:
 *
 *     .STAGE-EPOCH-NODE.RUN.since
 *
 * EPOCH is the latest epoch that was decided before the run began, and RUN is a random number.
 * In an output directory, this marker is among the unfinished files (sink_dir_posix.h).
 *
 * Batches may still be unprocessed when the sources have ended. The marker's size is then set to a
 * value of enum run_end, and the next program attaches no sink, even if the sources had no names.
 * A program that lists its sources opens such a run again.
 *
 * A marker is locked while its program is running, because several programs of a node may share the
 * directory, each with its own marker.
 *
 * Functions return 0, or ERR_IO with a message that names the file and the cause. */
#pragma once

#include "api/client_posix.h"
#include "clients/c/exactly_once/files/commit_files_posix.h"
#include "clients/c/exactly_once/lifecycle/settle.h"

enum {
    /* How long a new run waits for the node to learn the latest epoch. A joining node needs a few
     * gossip intervals. */
    RUN_LATEST_MS = 10000,
};

/* The format of the message that a run is being resumed. Its argument is the directory. */
#define RUN_FILE_RESUMING "resuming an unfinished job in %s"

enum run_end {
    RUN_OPEN,
    RUN_ENDED, /* The sources have ended, and all records are in files. */
    RUN_ENDED_WITH_LOSS, /* Like RUN_ENDED, but a source was lost. */
};

#define RUN_FILE_LOSS "an earlier run of this job lost a source, so the output is incomplete"

struct run_file {
    struct sink_dir *dir; /* borrowed */
    struct commit_file file; /* Its `cut_id` holds RUN. */
    struct sink_file marker; /* closed until a run has begun */
    bool is_resumed; /* The marker was created by an earlier program. */
    enum run_end end; /* The state in which an earlier program left the run. */
    bool is_counting; /* The node has a data directory, and therefore counts ended sources. */
    /* The epoch that the node must know before a new run begins, or 0 if none is chosen yet. */
    uint64_t next;
    uint64_t deadline_ms; /* The end of the wait for `next`. */
};

/* `dir` tracks the marker from now on. Closing `dir` leaves the marker for the next program. */
void run_file_init(struct run_file *r, struct sink_dir *dir);

/* Begins a run, or resumes the run of a program that has exited. That program must have used the
 * same node, unless the directory belongs to a single program (`is_exclusive`). `node` has
 * answered on the connection `client`. Call this before each attach; a run that has already begun
 * is kept.
 *
 * Returns 1 if the node may lack the latest epochs, as after joining; the caller then tries again
 * soon. After RUN_LATEST_MS the sink attaches without a marker, and sources that ended earlier are
 * not counted. */
int run_file_begin(struct run_file *r, bool is_exclusive, struct client *client,
        const struct outcome_node *node, struct error *err);

/* Returns the epoch after which ended sources count for this run, or WEFT_NO_EPOCH. */
uint64_t run_file_epoch(const struct run_file *r);

/* Records in the marker that the sources have ended and all records are in files. */
int run_file_complete(struct run_file *r, enum run_end end, struct error *err);

/* Removes the marker, once the program has also processed all records. */
int run_file_end(struct run_file *r, struct error *err);
