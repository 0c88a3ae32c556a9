/* Detects other members that use this node's id.
 *
 * Such a member is either an earlier generation of this node or a duplicate. This file only
 * decides which it is; node_rejoin.c acts on the result. */
#pragma once

#include "node/core/state/state.h"

/* Returns true if no other member has, or may turn out to have, a claim on this node's id. */
bool node_id_is_uncontested(const struct node *n);

/* The claim that another member has on this node's id, from weakest to strongest. */
enum node_claim {
    NODE_CLAIM_NONE, /* There is no such member, or it is an older generation of this node. */
    NODE_CLAIM_GENERATION, /* An earlier run of this node had a higher generation. */
    NODE_CLAIM_UNDECIDED, /* It is too early to tell whether the member is live. */
    NODE_CLAIM_LIVE, /* Another live node uses the same id. */
};

/* Returns the strongest claim that another member has on this node's id. Unless that is
 * NODE_CLAIM_NONE, sets `*claimant` to the highest generation with that claim. */
enum node_claim node_find_claim(const struct node *n, const struct gossip_member **claimant);
