/* Decides how often the host names of the seeds are resolved.
 *
 * A seed that is recreated may get a new address. Unless it has seeds of its own, it stays alone
 * until the other nodes have resolved its name again. */
#pragma once

#include "node/core/state/state.h"

enum {
    NODE_LOOKUP_SEARCHING_MS = 5000,
    NODE_LOOKUP_SETTLED_MS = 30000,
};

/* Returns the time between two lookups of a name. It is short while this node is alone, or another
 * node is dead or has left. The call visits every member. */
uint64_t node_lookup_period_ms(const struct node *n);
