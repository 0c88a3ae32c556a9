/* The adaptor of lifecycle/lifecycle.h: performs the steps that `recv` and batches have in common,
 * on a real directory and the node's socket.
 *
 * The caller performs the remaining steps, which involve its own way of connecting, waiting and
 * reporting. Functions that return int return 0, or a negative code with a message. */
#pragma once

#include "clients/c/files/commit_files_posix.h"
#include "clients/c/lifecycle/lifecycle.h"
#include "clients/c/run_file_posix.h"
#include "clients/c/status_posix.h"
#include "clients/c/weft.h"

struct committer {
    struct lifecycle lifecycle;
    const char *socket; /* The node's socket; borrowed, or NULL for the default path. */
    struct commit_directory *own_files; /* The files that the sink is writing; borrowed. */
    struct commit_directory earlier_files; /* Settles the files of earlier runs, one at a time. */
    struct run_file run;
    struct status_reporter *reporter; /* borrowed */
    uint64_t committed_records; /* The records of the current attachment that were committed. */
    /* The latest mark, and the records that its commit adds. A sink that detaches before the
     * outcome arrives counts these records when it settles their file. */
    uint64_t marked_cut_id;
    uint64_t marked_records;
    /* A message that names the last file which a pass could not settle, and the reason. Valid only
     * while `lifecycle.settle.left` is set. */
    struct error left;
};

/* `own_files` must already be bound to its directory, which must be opened before the first
 * step. The committer counts records for the reporter, and starts it when a partition is granted. */
void committer_init(struct committer *c, struct lifecycle_options options, const char *socket,
        struct commit_directory *own_files, struct status_reporter *reporter);

/* Completes LIFECYCLE_ASK_NODE with the node's answer. Returns false, and leaves the step
 * unchanged, if the answer does not contain the node's id, which is part of every file name. */
bool committer_accept_node(struct committer *c, const struct client_answer *answer);

/* Performs the steps of the history check, if they are next. The result is the following step. */
int committer_check_history(struct committer *c, struct error *err);

/* Performs LIFECYCLE_BEGIN_RUN. `client` is the connection on which the node has answered. */
int committer_begin_run(struct committer *c, struct client *client, struct error *err);

/* Performs a pass over the files of earlier runs, if one is due. */
int committer_settle(struct committer *c, struct error *err);

/* Performs LIFECYCLE_CHECK_PARTITION for the `epoch` of the event WEFT_NUMBER. The caller must
 * disconnect the sink after an error, or if the step is not LIFECYCLE_ATTACH again. */
int committer_check_partition(struct committer *c, uint64_t epoch, struct error *err);

/* Applies a mark or an outcome to the sink's own files, and ignores other events. */
int committer_on_event(struct committer *c, const struct weft_event *event, struct error *err);

/* Reports a full disk, even if the sink has not reported anything yet. */
void committer_report_full_disk(struct committer *c);

/* Leaves the directory and its unfinished run to another worker. */
void committer_give_up_directory(struct committer *c);

/* Call this when the sink stops. If it never obtained its partition, this removes its markers from
 * an otherwise unused directory, so that a corrected command can use the directory. */
void committer_abandon_claim(struct committer *c);
