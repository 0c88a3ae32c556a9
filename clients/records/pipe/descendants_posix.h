/* Process tree signalling: sends a signal to all descendants of this process, which it finds in
 * /proc.
 *
 * Unlike a signal to a process group, this reaches processes that have created a group or a
 * session of their own. A process that is forked during the search may be missed, so a caller that
 * must reach all of them repeats the call until it has no children.
 *
 * Allocates no memory, and is therefore safe to call after a fork in a program with threads. */
#pragma once

#include <stdbool.h>

/* Returns false, and sends nothing, if /proc is missing or belongs to another PID namespace. */
bool descendants_signal(int number);
