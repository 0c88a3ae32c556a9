/* Decides when a joining node has heard enough from the cluster.
 *
 * A node must not act on a partial view of the members. It could miss another node with its id,
 * distribute keys among only some of the sinks, or start a second commit history. Waiting for a few
 * gossip intervals makes that unlikely. The wait is unnecessary if the node has *met the cluster*,
 * which means that it knows of nobody who is missing:
 *
 * - Every name of a seed has been resolved.
 * - Every seed and every member has confirmed that it is in sync with this node
 * (gossip/early_rounds.h).
 *   Exceptions are members that have left, and the former addresses of nodes that have moved.
 * - At least `checkpoint.expect` nodes are live, and so are all voters that this node has stored.
 *
 * A peer confirms only if it considers this node live and has told it about all other members. Of
 * two nodes that join at the same time and have a peer in common, at least one therefore knows of
 * the other. In particular, two nodes with the same id cannot both become active in this way.
 *
 * Seeds that have just restarted may know nobody but each other, although other members are still
 * running. Only `checkpoint.expect` can reveal that. Without it, a node therefore confirms nothing
 * until it has itself listened for NODE_LISTEN_INTERVALS. That wait lets the members of an earlier
 * run find the node's address again, so it is skipped if the system has chosen the port. Such a
 * node belongs to no other cluster than that of its seeds, and confirms as soon as they have.
 *
 * None of this proves that a cluster is new. An empty node may be a replacement for the only seed,
 * or `checkpoint.expect` may be too low, and the nodes that hold the commit history need a few
 * gossip rounds to find it. A second history would commit finished sources again. A node that knows
 * of no history therefore always listens for six intervals before it may found one, unless the
 * operator has set `cluster.new`. */
#pragma once

#include "node/core/state/state.h"

enum {
    /* A node that has not met the cluster listens for this many gossip intervals. */
    NODE_LISTEN_INTERVALS = 3,
};

/* Returns true if the node may advertise itself. That is the case if it has no seeds, or if no
 * member has answered in time. Otherwise no other member may use its id, and either a member must
 * have answered, or all seeds must have answered that they know no member yet. */
bool node_may_announce(const struct node *n);

/* Returns true if the node may confirm other nodes without having listened. */
bool node_may_confirm_at_once(const struct node *n);

/* Returns true if the node has met the cluster, as defined above. A node that rejoins has a view of
 * the members from before its fault, so it always waits. */
bool node_has_met_cluster(const struct node *n);

/* Returns the time from which an active node may lead commits, and start its exactly-once sources.
 * The time can become earlier when the node hears of a history. */
uint64_t node_settled_ms(const struct node *n);

/* Returns true, and gives the reason, if a joining node must exit instead of becoming active. It
 * would work apart from members that are too old, and so split their cluster. It does not exit if
 * an active member already refuses them, because one forgotten machine would then prevent every
 * restart. */
bool node_would_split_old_cluster(const struct node *n, struct error *reason);

/* Tells the commit core which entries of `cluster.seed` are live members, as long as it needs to
 * know. On loopback, the first commit needs more than half of them unless `checkpoint.expect` is
 * set (commit/policy/quorum.h).
 *
 * An entry is live if it leads to this node, or if a live member advertises one of its addresses.
 * Entries that lead to the same member count as one. A seed may also advertise another address than
 * the one in the list, as it does behind NAT. An entry that has answered, but at which no member is
 * known, therefore stands for one of the live members that no other entry leads to. */
void node_report_live_seeds(struct node *n);
