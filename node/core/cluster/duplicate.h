#pragma once

#include "node/core/state/state.h"

/* A live member with this node's id, or NULL. */
const struct gossip_member *node_duplicate(const struct node *n);

/* True if no member with this id may still do so. */
bool node_has_own_id(const struct node *n);

/* True if the node may advertise itself: a member has answered and no duplicate is
 * known, or none has answered in time. */
bool node_may_announce(const struct node *n);

enum node_claim {
    NODE_CLAIM_NONE, /* an earlier generation of this node */
    NODE_CLAIM_GENERATION, /* the same with a higher number */
    NODE_CLAIM_UNDECIDED, /* may still turn out to be live */
    NODE_CLAIM_LIVE, /* a duplicate */
};

/* The strongest claim, and its member; of several generations the highest. */
enum node_claim node_find_claim(const struct node *n, const struct gossip_member **claimant);
