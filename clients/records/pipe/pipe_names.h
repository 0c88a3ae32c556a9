/* What the names in a pipe's directory mean. These functions perform no I/O.
 *
 * A stage's name may begin with a dot, and may end like an epoch, so a pattern cannot classify the
 * names that contain it. */
#pragma once

#include "base/bytes.h"

/* True if an entry of DIR/in is a batch of a stage other than `stage`. */
bool pipe_names_is_foreign_batch(struct bytes stage, const char *name);

/* True if an entry of DIR/failed counts as input that was set aside. Hidden files, such as those of
 * an editor, do not count unless they are named after the stage. */
bool pipe_names_is_set_aside(struct bytes stage, const char *name);

/* --- what a directory has yet to pass on (outdated_posix.h) --- */

#define PIPE_UNCHECKED ".unchecked-"
#define PIPE_NO_EPOCH UINT64_MAX

enum pipe_place {
    PIPE_TOP, /* DIR itself */
    PIPE_IN,
    PIPE_OUT,
};

/* The lowest epoch of each kind of pending work, or PIPE_NO_EPOCH. */
struct pipe_backlog {
    uint64_t input; /* a batch, which may still await its outcome, or DIR/.unchecked-EPOCH */
    uint64_t output; /* an output that the sender has not taken */
    uint64_t taken; /* an output that may be partly or completely committed */
};

#define PIPE_BACKLOG_EMPTY ((struct pipe_backlog){PIPE_NO_EPOCH, PIPE_NO_EPOCH, PIPE_NO_EPOCH})

void pipe_names_add_to_backlog(
        struct pipe_backlog *backlog, struct bytes stage, enum pipe_place place, const char *name);

/* Returns the lowest epoch whose output would be sent from its beginning. A taken output resumes
 * instead, provided that the cluster still knows committed records under the source's name. */
uint64_t pipe_names_first_unsent(const struct pipe_backlog *backlog, bool is_name_known);

/* Returns the epoch of a taken file of DIR/out. Release 0.4 left it out of the name, in which case
 * the result is PIPE_NO_EPOCH. */
uint64_t pipe_names_taken_epoch(const char *name);
