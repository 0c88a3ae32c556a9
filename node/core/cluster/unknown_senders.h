/* Logs unknown senders, which send gossip or connect without being nodes of this cluster. Each
 * sender is logged at most once a minute, and at most NODE_UNKNOWN_SENDERS_MAX senders are logged
 * per minute. Further refusals are only counted. */
#pragma once

#include "node/core/state/state.h"

/* Logs a datagram that was dropped before it could be decrypted. */
void node_refuse_gossip(
        struct node *n, const struct addr *from, enum gossip_envelope_drop drop, uint64_t key);

/* Logs a connection that the pool has refused (SHUFFLE_POOL_REFUSED). */
void node_refuse_connection(struct node *n, const struct shuffle_pool_action *action);
