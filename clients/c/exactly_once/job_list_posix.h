/* The client's side of a job that lists its sources (shuffle/wire/job_names.h).
 *
 * The cluster evicts its oldest finished names, so the sink's directory remembers the latest frame
 * SOURCES, and each ATTACH brings those states along. The file is only a cache. If it is lost, the
 * job may wait for a name that has been evicted. The cluster's entry for a name always takes precedence. */
#pragma once

#include "clients/c/exactly_once/files/sink_dir_posix.h"
#include "shuffle/wire/job_names.h"

/* The caller sets all fields except the last. The pointers are borrowed. */
struct job_list {
    const char *names; /* The user's list, which must be valid, or NULL if there is none. */
    struct sink_dir *dir;
    /* Receives a warning about the names that had finished before the sink started. It is called
     * at most once, on the sink's thread, and may be NULL. */
    void (*warn)(void *context, const char *message);
    void *context;
    bool is_reported; /* The node has sent SOURCES at least once. */
};

/* Returns the listed names, with the states that the open directory remembers. */
void job_list_recall(const struct job_list *list, struct shuffle_job_names *names);

/* Handles the text of a frame SOURCES. */
void job_list_update(struct job_list *list, struct bytes text);

/* Removes the directory's file at the end of a job, unless another program's run needs it. */
void job_list_forget(const struct sink_dir *dir);
