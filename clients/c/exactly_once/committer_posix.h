/* The adaptor of lifecycle/lifecycle.h: runs the life cycle of a committing sink on the node's
 * socket, and performs the steps that concern a real directory.
 *
 * `weft recv` and batches/storage_sink_posix.h differ in how they connect, wait and write records,
 * so each supplies those steps in a struct committer_driver.
 * Functions that return int return 0, or a negative code with a message. */
#pragma once

#include "clients/c/exactly_once/files/commit_files_posix.h"
#include "clients/c/exactly_once/job_list_posix.h"
#include "clients/c/exactly_once/lifecycle/lifecycle.h"
#include "clients/c/exactly_once/run_file_posix.h"
#include "clients/c/exactly_once/status_posix.h"
#include "clients/c/weft.h"

struct committer {
    struct lifecycle lifecycle;
    const char *socket; /* The node's socket; borrowed, or NULL for the default path. */
    /* The driver sets these two. The committer calls only `wait`, `read_latest` and `settle`. If
     * either of the last two is NULL, it performs that step on the directory. */
    const struct weft_storage_functions *storage;
    void *storage_context;
    struct client connection; /* The connection of LIFECYCLE_ASK_NODE. */
    struct client request; /* The connection of a request for an outcome. */
    /* The files that the sink is writing; borrowed. NULL if its storage is a database. */
    struct commit_directory *own_files;
    struct commit_directory earlier_files; /* Settles the files of earlier runs, one at a time. */
    struct run_file run;
    struct job_list list;
    uint32_t number; /* The driver stores the number of a worker without a partition here. */
    struct status_reporter *reporter; /* borrowed */
    uint64_t committed_records; /* The records of the current attachment that were committed. */
    /* The latest mark, and the records that its commit adds. A sink that detaches before the
     * outcome arrives counts these records when it asks for that outcome. */
    uint64_t marked_cut_id;
    uint64_t marked_records;
    /* A message that names the last file which a pass could not settle, and the reason. Valid only
     * while `lifecycle.settle.left` is set. */
    struct error left;
};

/* `own_files` must already be bound to its directory, which must be opened before the first
 * step. `names` are the sources for which the sink's job waits, or NULL. The committer counts
 * records for the reporter, and starts it when a partition is granted. */
void committer_init(struct committer *c, struct lifecycle_options options, const char *socket,
        struct commit_directory *own_files, const char *names, struct status_reporter *reporter);

/* The steps that the caller of committer_run performs. Each function returns 0 to continue. Any
 * other value, also from the storage, stops the life cycle and is the result of committer_run. */
struct committer_driver {
    /* Performs LIFECYCLE_ASK_NODE on a new connection, which it opens in `connection`. */
    int (*ask_node)(void *context);
    /* Performs LIFECYCLE_BEGIN_RUN on the connection of `ask_node`. */
    int (*begin_run)(void *context);
    /* Performs LIFECYCLE_ATTACH, and returns when the sink is no longer attached. */
    int (*attach)(void *context);
};

/* Performs one step after another. Returns 0 at LIFECYCLE_ENDED, and an error at the other final
 * steps. */
int committer_run(struct committer *c, const struct committer_driver *driver, void *context,
        struct error *err);

/* --- for the driver's functions --- */

/* Waits for the answer to the latest request on `client`. Returns false if none has arrived. */
bool committer_await(
        struct committer *c, struct client *client, int timeout_ms, struct client_answer *answer);

/* Requests the outcome of the file's checkpoint on a new connection. Returns false, and sets
 * OUTCOME_PENDING, if the node does not answer in time. */
bool committer_ask(struct committer *c, const struct commit_file *file, int timeout_ms,
        enum outcome *outcome, struct outcome_node *node);

/* Completes LIFECYCLE_ASK_NODE with the node's answer. Returns false, and leaves the step
 * unchanged, if the answer does not contain the node's id, which is part of every file name. */
bool committer_accept_node(struct committer *c, const struct client_answer *answer);

/* Performs LIFECYCLE_BEGIN_RUN on the directory. */
int committer_begin_run(struct committer *c, struct error *err);

/* Performs a pass over the files of earlier runs, if one is due. */
int committer_settle(struct committer *c, struct error *err);

/* Performs LIFECYCLE_CHECK_PARTITION for the `epoch` of the event WEFT_NUMBER. The caller must
 * disconnect the sink after an error, or if the step is not LIFECYCLE_ATTACH again. */
int committer_check_partition(struct committer *c, uint64_t epoch, struct error *err);

/* Counts the committed records for the reporter. Call this for each event. */
void committer_count_records(struct committer *c, const struct weft_event *event);

/* Applies a mark or an outcome to the sink's own files, and ignores other events. */
int committer_on_event(struct committer *c, const struct weft_event *event, struct error *err);

/* Reports a full disk, even if the sink has not reported anything yet. */
void committer_report_full_disk(struct committer *c);

/* --- stopping --- */

/* Removes the run marker and the remembered sources, once all records have been processed. */
int committer_end_run(struct committer *c, struct error *err);

/* Leaves the directory and its unfinished run to another worker. */
void committer_give_up_directory(struct committer *c);

/* Call this when the sink stops. If it never obtained its partition, this removes its markers from
 * an otherwise unused directory, so that a corrected command can use the directory. */
void committer_release_directory(struct committer *c);

/* Does the same for the locked directory of a rejected sink without a partition. */
void committer_abandon_directory(struct committer *c);
