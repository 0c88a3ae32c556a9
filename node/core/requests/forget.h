/* The requests of `weft forget`, and the effects of removing a source name.
 *
 * Forgetting changes the decided state. The client therefore waits while the node repeats the
 * request to the leader, until it is committed or refused. The exception is a member without a data
 * directory, which cannot be a voter, and which any node therefore dismisses at once. Only a forced
 * recovery can be the first commit of a cluster. */
#pragma once

#include "node/core/requests/answer.h"

node_handler node_forget_source;
node_handler node_forget_voters;
node_handler node_forget_partitions; /* Forgets one partition, or a whole stage. */

/* Repeats the waiting requests to forget something when that is due. */
void node_repeat_forgetting(struct node *n);

/* Logs the removal, and tells the streams and the waiting clients. */
void node_on_source_name_removed(
        struct node *n, const struct shuffle_name *name, enum commit_removal removal);
