/* Remembers which job has set aside each dead letter of a pipe, so that a retry fails too.
 *
 * A job that lists its sources receives no records when it is run again, because those sources have
 * finished. Its output still lacks the records in DIR/failed. The marker DIR/.failed-lists/NAME
 * therefore contains the list of the job that has set DIR/failed/NAME aside. It is durable before
 * that file appears, and has no meaning once the operator has removed the file.
 *
 * Every job needs new names, so a list that shares any name with a marker is taken for a retry.
 *
 * This is a core. `d` is the pipe's directory, `file` is a path such as "failed/NAME", and `list`
 * is a valid list of names. Functions that return int return the result of an operation of `d`. */
#pragma once

#include "base/files/directory.h"

#define PIPE_FAILED "failed"
#define PIPE_FAILED_LISTS ".failed-lists"

/* Durably assigns `file` to `list`, unless the file already has a valid marker. */
int failed_lists_assign(struct directory *d, const char *file, const char *list);

/* True if a file remains that was set aside by a job with one of the names in `list`. The result is
 * also true if an error prevents ruling that out. */
bool failed_lists_has_file(struct directory *d, const char *list);

/* Durably removes the markers whose files do not exist. */
int failed_lists_prune(struct directory *d);
