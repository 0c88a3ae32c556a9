/* Sessions: a node across changes of its address (node.h).
 *
 * An address is part of a member's identity, so a node that moves is a new member for
 * gossip, with a higher generation and the same keys. `weft:session` says which
 * generations belong together. */
#pragma once

#include "node/core/state/state.h"

void node_publish_session(struct node *n);

bool node_member_speaks_weft(const struct gossip_member *m);

/* The generation whose keys describe the node: the newest one, or the one before a
 * change of address until the copy of the newest one's keys is complete. */
const struct gossip_member *node_session_keys(
        const struct node *n, const struct gossip_member *newest);

/* The generation with which the member's session began; its own, if it publishes none.
 * While the copy of its keys is incomplete, the session that the streams know, or 0. */
uint64_t node_session_of(const struct node *n, const struct gossip_member *m);

/* True if any generation of the newest one's session is live: after a change of address
 * the former one stays live until the new one is. */
bool node_session_is_live(const struct node *n, const struct gossip_member *newest);

/* True if all live Weft nodes publish their sessions. */
bool node_all_know_sessions(const struct node *n);
