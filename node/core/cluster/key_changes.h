/* Reports changes of the cluster's keys: who has ordered them, which node holds them up,
 * and a disk that does not take them.
 *
 * A node that cannot store its keys publishes the reason in `weft:keys-obstacle`, and
 * tries again every second. */
#pragma once

#include "node/core/cluster/keys.h"

enum {
    NODE_OBSTACLE_BYTES = 400,
};

/* The keys could not be stored, or were. */
void node_keys_failed(struct node *n, const char *why);
void node_keys_recovered(struct node *n);

/* A program has given or repeated this order. */
void node_key_ordered(struct node *n, const struct node_key_order *order);

/* A sentence about why a node has not carried out an order. */
void node_key_obstacle(
        const struct node *n, const struct gossip_member *m, char text[static NODE_OBSTACLE_BYTES]);

/* At each tick: stores the keys again if that has failed, and logs what is due. */
void node_check_keys(struct node *n);

/* Changes to the key of the others if none of them has the one that this node encrypts with. */
void node_follow_keys(struct node *n);

/* The member's key with this index, 0 being the one that it encrypts with. False: it has fewer. */
bool node_key_at(const struct gossip_member *m, size_t index, uint64_t *key);
