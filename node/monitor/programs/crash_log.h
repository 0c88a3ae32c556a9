/* The log's warnings about crashed programs, with a rate limit.
 *
 * A program is identified by its description, such as "the peer of stage events on this node". Its
 * first crash is logged at once. Its further crashes are added up, and logged once a minute and
 * when the node stops. While a launcher's program is running, a warning waits a second for the
 * launcher's report, which adds the exit code or shows that the end was planned.
 *
 * NODE_CRASH_LOG_MAX programs are followed at a time, and all others share one entry. The log never
 * affects the state of a stage. */
#pragma once

#include "node/core/state/state.h"

enum {
    NODE_CRASH_LOG_MAX = 32,
};

/* Appends, for example, " with signal 9" to a text, or nothing if both numbers are 0. */
void node_describe_ending(uint64_t exit_code, uint64_t signal, struct error *text);

/* Adds `count` crashes. `ending` describes the latest one, as in " with signal 9", and may be
 * empty. With a count of 0, only the ending is replaced. */
void node_crash_log_add(struct node *n, const char *program, uint64_t count, const char *ending);

/* Takes back the program's latest crash, unless it has been logged already. */
void node_crash_log_withdraw(struct node *n, const char *program);

/* Logs the warnings that are due. Call this at least once a second. */
void node_crash_log_write(struct node *n);
