/* Tells the operator which disks are slow. A slow disk delays commits but does not stop them, so it
 * does not make a node unhealthy. */
#pragma once

#include "node/core/state/state.h"

enum {
    NODE_SLOW_DISKS_BYTES = 192,
};

/* Writes a clause that names the live nodes whose data_dir is on a slow disk. Returns the first of
 * these nodes, or 0 if there is none. */
uint64_t node_describe_slow_disks(const struct node *n, char text[static NODE_SLOW_DISKS_BYTES]);

/* Appends that clause, and one about a slow local sink, to the reason of a healthy node. `reason`
 * may be NULL. */
void node_mention_slow_disks(const struct node *n, struct error *reason);
