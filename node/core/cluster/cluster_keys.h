/* The cluster keys, and key rotation while the cluster runs.
 *
 * Each node publishes the fingerprints of its keys in `weft:keys`, with the primary key first.
 * It appends the word "fixed" if it has no data directory in which to store another key.
 *
 * One node sends an order to add, use or remove a key to all others, in a CONTROL message and
 * only over encrypted connections. A node publishes the result after it has stored it. Orders
 * are idempotent, and are repeated until all nodes have carried them out. A member without any key
 * cannot receive an order, so it is reported but not awaited.
 *
 * The log reports who ordered a change, and which node is delaying it. A node that cannot store its
 * keys publishes the reason in `weft:keys-obstacle`, and retries every second. */
#pragma once

#include "node/core/state/state.h"

int node_keys_init(struct node *n, struct error *err);
void node_keys_close(struct node *n);
void node_publish_keys(struct node *n);

/* What a member does with a particular cluster key. */
enum node_key_relation {
    NODE_KEY_MISSING,
    NODE_KEY_HELD, /* The member can decrypt with the key. */
    NODE_KEY_USED, /* The member also encrypts with it, as its primary key. */
};

enum node_key_relation node_key_relation(const struct gossip_member *m, uint64_t key);

/* Reads the fingerprint of one of the member's cluster keys; index 0 is its primary key. Returns
 * false if the member has no key at that index. */
bool node_key_at(const struct gossip_member *m, size_t index, uint64_t *key);

/* Returns true if `key` is among the last KEYRING_MAX cluster keys that this process has
 * removed. */
bool node_has_removed_key(const struct node *n, uint64_t key);

/* Returns the fingerprint of the first of this node's cluster keys that the member also has, or
 * 0. */
uint64_t node_common_key(const struct node *n, const struct gossip_member *m);

bool node_member_has_keys(const struct gossip_member *m);

/* Iterates over the nodes that have cluster keys, among this node and the live members. Start
 * with `*next` at 0. Returns NULL at the end. */
const struct gossip_member *node_next_key_holder(const struct node *n, size_t *next);

struct node_key_order {
    enum request_command verb; /* REQUEST_KEYS_ADD, REQUEST_KEYS_USE or REQUEST_KEYS_REMOVE. */
    uint64_t key; /* The fingerprint of the cluster key. */
    uint8_t secret[KEYRING_KEY_BYTES]; /* The key itself, if it is added. The caller wipes it. */
};

/* Parses an order. `key` is the text of a key to add, and otherwise a fingerprint. */
int node_key_order_read(struct node_key_order *order, enum request_command verb, struct bytes key,
        struct error *err);

/* Carries out an order, and sends it to all other nodes. The caller repeats the order until
 * node_key_order_is_done is true for every node. */
int node_order_keys(struct node *n, const struct node_key_order *order, struct error *err);
bool node_key_order_is_done(const struct gossip_member *m, enum request_command verb, uint64_t key);

/* Carries out an order that another node has sent. */
void node_receive_key_order(
        struct node *n, const struct shuffle_pool_action *action, struct bytes text);

/* --- the progress of changes --- */

enum {
    NODE_OBSTACLE_BYTES = 400,
};

/* Publishes the cluster keys once they are stored. If `why` is not NULL, the write has failed, and
 * is retried. */
void node_note_keys_stored(struct node *n, const char *why);

/* Writes a sentence that explains why the member has not carried out an order. */
void node_key_obstacle(
        const struct node *n, const struct gossip_member *m, char text[static NODE_OBSTACLE_BYTES]);

/* Runs at each tick. Retries a failed write of the cluster keys, and logs rotations and blocked
 * orders. */
void node_check_keys(struct node *n);
