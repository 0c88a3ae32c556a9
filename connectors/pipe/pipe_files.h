/* The crash-safe steps by which a pipe replaces batches of input with the result of one run.
 *
 *   output-TOKEN ──commit──► done-EPOCH ───────────── remove the ──► out/EPOCH
 *        │                                            batches up
 *        └─────────commit──► failed-EPOCH-RECORDS ─── to EPOCH ────► failed/STAGE-EPOCH
 *
 * A run leaves the synced file output-TOKEN (fence.h). It contains the program's output, or a copy
 * of the input if that is set aside as a dead letter. The first rename is the commit point. Before
 * it, the batches are still the input of the next run. After it, the pipe removes the batches, and
 * only then publishes the file. Each step is durable before the next one begins, and after a crash
 * the next pipe completes the steps before it runs the program. So each record is processed or set
 * aside exactly once. A spool sends the files of DIR/out. Weft never removes a file of DIR/failed.
 *
 * After the last batch, the run marker in DIR/in (run_file_posix.h) becomes DIR/ended. That file is
 * removed when all output has been committed. Until then, a restarted pipe only sends the output.
 * The empty file DIR/incomplete exists from the time a job sets input aside until that job ends.
 * A retry of the job creates it again if that input is still in DIR/failed.
 *
 * This is a core, which reaches its files only through `directory`. One thread at a time may use
 * it. Functions return 0, or a negative code with a message, unless they say otherwise. */
#pragma once

#include "connectors/pipe/fence.h"

#define PIPE_IN "in"
#define PIPE_OUT "out"
#define PIPE_FAILED "failed"
#define PIPE_FAILED_LISTS ".failed-lists"
#define PIPE_ENDED "ended"
#define PIPE_INCOMPLETE "incomplete"

enum {
    PIPE_NAME_BYTES = 16 + DIRECTORY_NAME_BYTES, /* The size of a path relative to DIR. */
    PIPE_EPOCH_DIGITS = 20, /* The length of an epoch in a name, except in DIR/failed. */
};

/* The caller sets all fields. The pointers are borrowed. */
struct pipe_files {
    struct directory directory; /* It must be guarded by the fence. */
    const struct fence *fence;
    const char *stage; /* The stage of the input. */
    bool has_job; /* The input will end. */
    const char *list; /* The names of the job's sources, or NULL if it does not list them. */
    /* Durably removes the batches up to `epoch`, in which the batch reader keeps state of its own. */
    int (*remove_batches)(void *context, uint64_t epoch, struct error *err);
    /* Reports that `records` records have been set aside in the file `name`. */
    void (*on_set_aside)(void *context, const char *name, uint64_t records);
    void *context;
};

/* --- runs --- */

/* Returns ERR_INVALID if DIR/in has batches of another stage, which would never be processed. */
int pipe_files_check_stage(struct pipe_files *p, struct error *err);

/* Completes the steps of a pipe that crashed after the commit point of a run, and takes over the
 * files of DIR/out. */
int pipe_files_recover(struct pipe_files *p, struct error *err);

/* These two functions complete the run on the batches up to `epoch`. The run's file contains the
 * program's output in the first case, and its input in the second. `records` is the number of
 * records in that input. */
int pipe_files_commit_output(struct pipe_files *p, uint64_t epoch, struct error *err);
int pipe_files_set_aside(struct pipe_files *p, uint64_t epoch, uint64_t records, struct error *err);

/* --- input that was set aside --- */

struct pipe_usage {
    uint64_t files;
    uint64_t bytes;
};

struct pipe_usage pipe_files_measure_failed(struct pipe_files *p);

struct pipe_failed {
    struct directory *directory;
    const char *stage;
    struct pipe_failed_file {
        char path[PIPE_NAME_BYTES]; /* It is relative to DIR. */
        struct file_status status;
    } * files; /* The caller frees this array. */
    size_t count;
};

/* Lists the files of DIR/failed that hold input of `stage`. It takes no struct pipe_files, so that
 * another thread can call it with its own `d`. */
struct pipe_failed pipe_files_list_failed(struct directory *d, const char *stage);

/* Creates DIR/failed if it is missing. */
int pipe_files_prepare_failed(struct pipe_files *p, struct error *err);

/* Records whether the next file in DIR/failed needs the note `name` (dead_letters_posix.h). A note
 * stays for as long as an earlier file may need it, and becomes durable with the commit point. */
int pipe_files_update_note(
        struct pipe_files *p, const char *name, bool is_needed, struct error *err);

/* --- jobs --- */

/* What an earlier pipe has left of its job. */
struct pipe_job {
    bool is_unfinished; /* The directory has a run marker or DIR/ended. */
    bool has_ended; /* The input has ended. */
    uint64_t end; /* How it has ended, as an enum run_end. */
};

int pipe_files_find_job(struct pipe_files *p, struct pipe_job *job, struct error *err);

/* Records the end of the input. All runs must be complete. */
int pipe_files_end_input(struct pipe_files *p, struct error *err);

/* Durably records that the job's output lacks records, which fails the jobs downstream. */
int pipe_files_mark_incomplete(struct pipe_files *p, struct error *err);
bool pipe_files_is_incomplete(struct pipe_files *p);

/* True if DIR/failed holds input that this job has set aside, in this or an earlier attempt. It is
 * always false for a job without a list, whose attempts cannot be told from new jobs. It is also
 * true if an error prevents ruling that out. */
bool pipe_files_has_failed_input(struct pipe_files *p);

/* Removes DIR/ended, so that the job receives further input. */
int pipe_files_reopen_input(struct pipe_files *p, struct error *err);

/* Also removes DIR/incomplete, so that the next pipe with this directory starts a new job. */
int pipe_files_finish_job(struct pipe_files *p, struct error *err);
