/* Tells the operator about faults that stop commits, and about changes of the voters. */
#pragma once

#include "node/core/state/state.h"

/* Returns the fault that an operator has to repair, or COMMIT_TROUBLE_NONE. Describes the fault in
 * `why`, which may be NULL. */
enum commit_trouble node_find_trouble(const struct node *n, struct error *why);

/* Logs changes of the voters, a fault that has lasted for some seconds, and its end. */
void node_log_commit_changes(struct node *n);
