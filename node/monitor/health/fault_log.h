/* Tells the operator about faults that stop commits, changes of the voters, and stalled stages. */
#pragma once

#include "node/core/state/state.h"

/* Returns the fault that an operator has to repair, or COMMIT_TROUBLE_NONE. Describes the fault in
 * `why`, which may be NULL. */
enum commit_trouble node_find_trouble(const struct node *n, struct error *why);

/* Logs changes of the voters, a fault that has lasted for some seconds, and its end. */
void node_log_commit_changes(struct node *n);

/* Logs the new losses of peers, at most every ten seconds for each until the node has left. */
void node_log_losses(struct node *n);

/* Logs a warning when a stage has been stalled for ten seconds, and a notice when the stall ends.
 * Also calls node_log_losses once a second. */
void node_check_waits(struct node *n);
