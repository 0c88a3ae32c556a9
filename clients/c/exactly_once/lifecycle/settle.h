/* Crash recovery of a committing sink: settles the files that earlier runs have left unfinished.
 *
 * To settle a file, the sink asks the node for the outcome of the file's epoch, and then gives
 * the file its final name or removes it. An epoch may stay undecided until its stage has a sink
 * again, so the sink attaches meanwhile and repeats the pass over the directory until no file is
 * left. One pass consists of these steps:
 *
 *     IDLE ──► LIST ──► LOCK ──► ASK ──► PUBLISH, REMOVE or LEAVE
 *      ▲       │ ▲                                 │
 *      └───────┘ └─────────── next file ───────────┘
 *
 * A file that was never marked is removed without a request. A file that another process has
 * locked is skipped, or left for the next pass if the files of this sink must wait for it.
 *
 * Sinks that share a directory may crash or freeze at any time, so each of them makes final passes
 * after the end of its input. These also wait for a file that another sink has locked, unless its
 * epoch was aborted. They ignore later epochs, because that sink may keep running.
 *
 * This module performs no I/O. The driver performs `step` on `file`, and reports the result with
 * the function that the step's comment names. Times are monotonic milliseconds. */
#pragma once

#include "clients/c/exactly_once/files/commit_files.h"

enum {
    SETTLE_RETRY_MS = 500, /* the time between two passes */
    /* The time between final passes that wait for another sink, which is usually about to publish
     * its file. */
    SETTLE_FINAL_RETRY_MS = 20,
};

/* --- the node's answer to the request "outcome" (docs/internals/requests.md) ---
 *
 * With an epoch and a checkpoint, a sink asks whether that checkpoint was committed. With epoch 0,
 * it only asks who the node is and how far the node's log reaches. */

enum outcome {
    /* The epoch is not decided yet, or the node did not answer. Asking again may help. */
    OUTCOME_PENDING,
    OUTCOME_COMMITTED,
    OUTCOME_ABORTED,
    /* The epoch was decided so long ago that it is no longer in the node's log. */
    OUTCOME_FORGOTTEN,
};

/* What every answer reports about the node itself. */
struct outcome_node {
    uint64_t id;
    /* False for a node without a data directory. */
    bool has_decided;
    /* The latest epoch that the node knows to be decided. Valid only if has_decided is set. */
    uint64_t decided;
    uint64_t history; /* The id of the cluster's history, or 0 if it has none yet. */
};

/* Reads the answer to a request about `epoch`. Malformed JSON yields OUTCOME_PENDING. */
enum outcome outcome_read(struct bytes json, uint64_t epoch);

/* Returns false if the answer does not contain the node's id. */
bool outcome_read_node(struct bytes json, struct outcome_node *node);

/* --- the state of the passes --- */

enum settle_step {
    /* No pass is running. Call settle_start at `due_ms`. */
    SETTLE_IDLE,
    /* Call settle_offer for each entry of the directory, and then settle_listed. */
    SETTLE_LIST,
    /* Try to lock the file, and call settle_locked. The lock is held until the next SETTLE_LIST
     * or SETTLE_IDLE. */
    SETTLE_LOCK,
    /* Request the outcome of the file's checkpoint, and call settle_answered. */
    SETTLE_ASK,
    /* Give the file its final name, and call settle_performed. */
    SETTLE_PUBLISH,
    /* Remove the file, and call settle_performed. */
    SETTLE_REMOVE,
    /* The file was committed and read, but a power failure has undone its final name. Advance the
     * directory's marker to it, and continue as for SETTLE_REMOVE. */
    SETTLE_REMOVE_READ,
    /* The file stays unfinished for the reason in `left`. Call settle_performed. */
    SETTLE_LEAVE,
};

/* The reason why a file stays unfinished. */
enum settle_left {
    SETTLE_LEFT_NONE,
    SETTLE_LEFT_BUSY, /* Another process has the file open. */
    SETTLE_LEFT_PENDING, /* The node does not know the outcome yet. */
    SETTLE_LEFT_FORGOTTEN, /* The outcome is too old to be in the node's log. */
};

struct settle {
    const char *path; /* The directory, for messages; borrowed. */
    struct bytes stage; /* borrowed */
    struct commit_files *own_files; /* The files that the sink is writing; borrowed. */
    /* One program reads all files in the order of their epochs, as with batches. A file then
     * waits for the earlier files of all nodes. It is an error if its outcome is forgotten, or if
     * it is committed with an epoch that the program may already have read. */
    bool is_single_reader;
    /* With `is_single_reader`, the program may have read the files up to this epoch. The driver
     * advances it. */
    uint64_t readable;

    enum settle_step step;
    struct commit_file file; /* The file that the pass is visiting. */
    enum sink_lock lock; /* The result of SETTLE_LOCK for `file`. */
    /* The time of the next pass, or UINT64_MAX if a pass would find nothing to do. */
    uint64_t due_ms;
    /* Why the latest pass left its last unsettled file, or SETTLE_LEFT_NONE. */
    enum settle_left left;

    /* The best candidate during SETTLE_LIST. Valid only if has_next is set. */
    struct commit_file next;
    bool has_next;
    /* The lowest epoch for which the sink's own files must wait, or UINT64_MAX. */
    uint64_t earliest;

    bool is_final; /* settle_request_final_pass has been called. */
    uint64_t highest_epoch; /* The highest epoch that any listing has contained. */
    /* Files of later epochs are ignored. It is UINT64_MAX until the first final listing. */
    uint64_t epoch_max;
};

void settle_init(struct settle *s, const char *path, struct bytes stage,
        struct commit_files *own_files, bool is_single_reader);

/* Makes a pass due at once, because the directory may contain new unfinished files. */
void settle_request_pass(struct settle *s);

/* Makes a pass due at the end of the input, for the files that other sinks have left. */
void settle_request_final_pass(struct settle *s, uint64_t now_ms);

/* True if a file stays unfinished for good, because the node has forgotten its outcome. */
bool settle_has_lost(const struct settle *s);

/* Returns the commit interval that the sink requests from its node. `wanted_ms` is the user's
 * interval, or 0 for the default of one second. While an earlier run's file is unsettled, every
 * commit adds a waiting file, and only COMMIT_WAITING_MAX may wait. The result is then at least one
 * second. */
uint32_t settle_interval_ms(const struct settle *s, uint32_t wanted_ms);

/* --- a pass --- */

/* Starts a pass if one is due. */
void settle_start(struct settle *s, uint64_t now_ms);

void settle_offer(struct settle *s, const char *name);
void settle_listed(struct settle *s);
void settle_locked(struct settle *s, enum sink_lock lock);

/* Reports the outcome of the file's epoch. Fails only with `is_single_reader`, if the program would
 * skip the file's records or read them twice. */
int settle_answered(struct settle *s, enum outcome outcome, struct error *err);

void settle_performed(struct settle *s, uint64_t now_ms);

/* Ends the pass early. The driver calls this after any error. */
void settle_stop(struct settle *s);

/* --- events of the attached sink --- */

/* The node has given the sink a number, so the sink inherits the files with that number. */
void settle_set_worker(struct settle *s, uint64_t worker);

/* Passes an outcome to commit_files_on_outcome, whose steps the driver performs next. With
 * `is_single_reader`, fails if the program may already have read the committed epoch. */
int settle_own_outcome(struct settle *s, uint64_t epoch, uint64_t cut_id,
        enum shuffle_outcome_code code, struct error *err);
