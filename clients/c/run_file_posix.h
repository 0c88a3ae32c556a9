/* Remembers where a run of a committing sink has begun, for the program that continues it.
 *
 * A run ends when its sources have ended. If its program is killed before, the next one with the
 * same directory continues the run: sources with names that have ended since then count. An
 * empty file says so with its name:
 *
 *     .STAGE-EPOCH-NODE.RUN.since     EPOCH: the latest that was decided before; RUN is random
 *
 * In an output directory, this marker is among the unfinished files (sink_dir_posix.h).
 *
 * Batches may still wait when the sources have ended. Then the file's size is enum run_end, and
 * the next program attaches no sink, also if the sources had no names.
 *
 * It is locked while its program lives: several programs of a node may share the directory, and
 * each has a file of its own. A node of version 0.2 does not count ended sources, and its
 * programs have no file.
 *
 * Functions return 0, or ERR_IO with a message that names the file and the cause. */
#pragma once

#include "clients/c/files/commit_files_posix.h"
#include "clients/c/lifecycle/outcome.h"
#include "clients/protocol/client_posix.h"

enum {
    /* a node that joins knows it after a few gossip intervals */
    RUN_LATEST_MS = 10000,
};

#define RUN_FILE_SUFFIX COMMIT_MARKER_SUFFIX

/* The start of a command's message. Takes the directory, and is followed by the file's path. */
#define RUN_FILE_CONTINUES                                                                         \
    "resuming an unfinished job in %s; to start a new job instead, stop this "                     \
    "command and delete "

enum run_end {
    RUN_OPEN,
    RUN_ENDED, /* its sources have, and all records are in files */
    RUN_ENDED_WITH_LOSS, /* of a source */
};

#define RUN_FILE_LOSS "an earlier run of this job lost a source, so the output is incomplete"

struct run_file {
    struct sink_dir *dir; /* borrowed */
    struct commit_file file; /* its `checkpoint` is RUN */
    struct sink_file marker; /* closed until a run has begun */
    bool is_continued; /* the file is that of an earlier program */
    enum run_end end; /* as an earlier program has noted it */
    bool is_counting; /* the node counts ended sources */
    /* epoch that the node must know before a new run; 0 = none yet */
    uint64_t next;
    uint64_t deadline_ms; /* for that */
};

/* `dir` tracks the marker from now on. Closing `dir` leaves the marker for the next program. */
void run_file_init(struct run_file *r, struct sink_dir *dir);

/* For a program that begins no run: moves the markers that an earlier release left for `node`
 * into the subdirectory of an output directory. */
int run_file_migrate(struct run_file *r, uint64_t node, struct error *err);

/* Begins a run, or continues that of a program which has ended: of any node if the directory
 * belongs to one program (`is_sole`). `node` has answered on the connection `client`.
 * Called before each attach: a run that has begun goes on.
 *
 * 1 if the node may lack the latest epochs, as one that has just joined: the caller tries again
 * soon. After RUN_LATEST_MS the sink attaches without a file, and the node does not count. */
int run_file_begin(struct run_file *r, bool is_sole, struct client *client,
        const struct outcome_node *node, struct error *err);

/* For weft_sink_attach_shared. */
uint64_t run_file_epoch(const struct run_file *r);

/* The sources have ended, and all records are in files: notes that in the file. */
int run_file_complete(struct run_file *r, enum run_end end, struct error *err);

/* The program is done with the records too: removes the file. */
int run_file_end(struct run_file *r, struct error *err);
