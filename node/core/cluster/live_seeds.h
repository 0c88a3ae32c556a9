/* Finds the entries of `cluster.seed` that are live members, of which the cluster's first commit
 * needs more than half (agreement/commit/policy/quorum.h).
 *
 * An entry is live if it leads to this node, or if a live member advertises one of its addresses.
 * Entries that lead to the same member count as one. A seed may also advertise another address than
 * the one in the list, as it does behind NAT. An entry that has answered, but at which no member is
 * known, therefore stands for one of the live members that no other entry leads to. */
#pragma once

#include "node/core/state/state.h"

/* Tells the commit core which seeds are live, as long as it needs to know. */
void node_report_live_seeds(struct node *n);
