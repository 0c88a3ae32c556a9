/* The client's side of a job that lists its sources (shuffle/wire/job_names.h).
 *
 * The sink's directory remembers the latest frame SOURCES, and each ATTACH brings those states
 * along. They may be the only record of an end, because a cluster's stored state lacks the names
 * that it evicted before it had an archive. The cluster's entry for a name takes precedence.
 *
 * Rule: a directory without any commit accepts the end of a source only if that file lists the
 * name. Any other end belongs to a job whose records went elsewhere. */
#pragma once

#include "clients/c/exactly_once/files/sink_dir_posix.h"
#include "shuffle/wire/job_names.h"

/* The caller sets all fields except the last. The pointers are borrowed. */
struct job_list {
    const char *names; /* The user's list, which must be valid, or NULL if there is none. */
    struct sink_dir *dir;
    bool is_reported; /* The node has sent SOURCES at least once. */
};

/* Returns the listed names, with the states that the open directory remembers. */
void job_list_recall(const struct job_list *list, struct shuffle_job_names *names);

/* Handles the text of a frame SOURCES. Returns ERR_DENIED if it breaks the rule above. */
int job_list_update(struct job_list *list, struct bytes text, struct error *err);

/* Removes the directory's file at the end of a job, unless another program's run needs it. A
 * directory without any commit keeps the names, so that the job can be run again. */
void job_list_forget(struct sink_dir *dir);
