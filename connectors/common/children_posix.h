/* Tools for commands that supervise other processes. None of them allocates memory or uses a
 * stream, so they are safe in a child that was forked from a process with threads. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <sys/types.h>

/* `child` is the caller's own child from which `process` descends, or `process` itself. */
typedef void children_visitor(void *context, pid_t process, pid_t child);

/* Visits each descendant of this process that /proc lists. Unlike a signal to a process group, this
 * reaches processes that have created a group or a session of their own. A process that is forked
 * during the search may be missed, so repeat the search until none is left.
 *
 * Returns false, and visits nothing, if /proc is missing or belongs to another PID namespace. */
bool children_visit_descendants(children_visitor *visit, void *context);

/* Closes all descriptors of this process except those in `kept`. */
void children_close_files(const int *kept, size_t count);

/* Overwrites the name and the command line that ps and pkill see. `command` lists the last
 * arguments of this process, and ends with NULL. All arguments are unusable afterwards. */
void children_change_title(const char *title, char *const *command);
