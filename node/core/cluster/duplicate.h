/* Detects other members that use this node's id.
 *
 * Such a member is either an earlier generation of this node or a duplicate. This file only
 * decides which it is; node_rejoin.c acts on the result. */
#pragma once

#include "node/core/state/state.h"

/* Returns true if no other member uses this node's id, or may turn out to use it. */
bool node_id_is_uncontested(const struct node *n);

/* The conflicts with another member over this node's id, from the mildest to the worst. */
enum node_conflict {
    NODE_CONFLICT_NONE, /* There is no such member, or it is an older generation of this node. */
    NODE_CONFLICT_GENERATION, /* An earlier run of this node had a higher generation. */
    NODE_CONFLICT_UNDECIDED, /* It is too early to tell whether the member is live. */
    NODE_CONFLICT_LIVE, /* Another live node uses the same id. */
};

/* Returns the worst conflict with another member over this node's id. Unless that is
 * NODE_CONFLICT_NONE, sets `*rival` to the highest generation with that conflict. */
enum node_conflict node_find_conflict(const struct node *n, const struct gossip_member **rival);
