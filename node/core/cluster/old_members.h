/* Reports the members that are refused because their release is too old.
 *
 * Such a member still gossips, because gossip is open to any chitchat node. The other cores never
 * learn of it (node_update_member), and the pool closes its connections.
 *
 * A node that joins a cluster of old members would work apart from them, and so split the cluster.
 * It therefore exits instead of becoming active. It does not exit if an active member already
 * refuses them, because one forgotten machine would then prevent every restart. */
#pragma once

#include "node/core/state/state.h"

/* Returns true if a running member is too old, and describes the first such member. */
bool node_find_old_member(const struct node *n, struct error *reason);

/* Returns true if a joining node must exit, and gives the reason. */
bool node_would_split_old_cluster(const struct node *n, struct error *reason);

/* Logs a warning about an old member, unless it has done so recently. */
void node_log_old_member(struct node *n);
