/* Reports the progress of changes to the cluster keys: who ordered a change, which node is
 * delaying it, and whether the keys could be stored.
 *
 * A node that cannot store its keys publishes the reason in `weft:keys-obstacle`, and retries
 * every second. */
#pragma once

#include "node/core/cluster/cluster_keys.h"

enum {
    NODE_OBSTACLE_BYTES = 400,
};

/* Reports that the cluster keys could not be stored, and schedules a retry. */
void node_note_keys_write_failed(struct node *n, const char *why);

/* Reports that the cluster keys were stored, which ends any retries. */
void node_note_keys_written(struct node *n);

/* Records that a local program has given or repeated this order. */
void node_note_key_order(struct node *n, const struct node_key_order *order);

/* Writes a sentence that explains why the member has not carried out an order. */
void node_key_obstacle(
        const struct node *n, const struct gossip_member *m, char text[static NODE_OBSTACLE_BYTES]);

/* Runs at each tick. Retries a failed write of the cluster keys, and logs rotations and blocked
 * orders. */
void node_check_keys(struct node *n);

/* Switches to the cluster key that the other nodes use, if none of them has this node's primary
 * key. */
void node_adopt_primary_key(struct node *n);

/* Reads the fingerprint of one of the member's cluster keys; index 0 is its primary key. Returns
 * false if the member has no key at that index. */
bool node_key_at(const struct gossip_member *m, size_t index, uint64_t *key);
