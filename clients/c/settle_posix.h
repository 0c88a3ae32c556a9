/* Settles the files that earlier runs of a committing sink have left unfinished.
 *
 * The node reports the outcome of each file's epoch. Then the file gets its final name, or
 * is removed. An epoch may be undecided until its stage has a sink again, so the caller
 * attaches its sink meanwhile, and calls settle_files from time to time. */
#pragma once

#include "clients/c/files/commit_files_posix.h"
#include "clients/c/weft.h"
#include "clients/protocol/client_posix.h"

enum {
    SETTLE_RETRY_MS = 500, /* between two passes */
    SETTLE_ANSWER_MS = 200, /* for an answer, while the sink waits */
};

struct settle {
    const char *socket; /* path; borrowed, or NULL for the default */
    struct commit_files *run; /* the sink's files, which may wait; borrowed */
    struct commit_directory directory; /* locks one file at a time */
    uint64_t due_ms; /* next pass; UINT64_MAX = it would find nothing to do */
    struct error left; /* a file that the last pass left, and why; or empty */

    /* One program reads all files, in the order of their epochs: a file waits for all earlier
     * ones, whatever their nodes. A file whose outcome is lost, or with an epoch that the
     * program has counted already, is an error. */
    bool is_sole;
    uint64_t counted;
};

/* `dir` is borrowed, and must be open before the first pass. */
void settle_init(
        struct settle *s, struct sink_dir *dir, const char *socket, struct commit_files *run);

/* Begins a run of the sink. `answer` is that to settle_request for epoch 0. False if it does
 * not name the node, whose id is a part of the files' names. */
bool settle_begin(struct settle *s, const struct client_answer *answer);

/* Handles a mark or an outcome of the sink, whose files are in `d`. */
int settle_event(struct settle *s, struct commit_directory *d, const struct weft_event *event,
        struct error *err);

/* Settles the files whose outcome is known, if a pass is due. Fails if a file cannot be
 * renamed or removed. */
int settle_files(struct settle *s, struct error *err);

/* True if a file is left for good: the node has decided its epoch so long ago that the
 * outcome is dropped from its log. */
bool settle_has_lost(const struct settle *s);

/* Requests the outcome of a checkpoint on a connection for requests; returns the same as
 * client_answer. */
int settle_request(struct client *client, const struct commit_file *file, uint64_t deadline_ms,
        struct client_answer *answer, struct error *err);

struct settle_answer {
    enum shuffle_outcome_code outcome;
    /* The outcome stays unknown, because the epoch is no longer in the node's log. */
    bool is_dropped;
};

/* Requests the outcome of the file's checkpoint on a new connection. Returns false, with an
 * unknown outcome, if the node does not answer in time. */
bool settle_ask(const char *socket, const struct commit_file *file, uint64_t timeout_ms,
        struct settle_answer *result);

/* True if the node that sent `answer` lets several programs share a committing sink. */
bool settle_can_share(const struct client_answer *answer);
