/* The keys of an encrypted cluster, and changing them while it runs.
 *
 * Each node publishes what it holds in `weft:keys`: the fingerprints, the primary key
 * first, and the word "fixed" if it has no data_dir to store another key. An order to
 * add, use or remove a key goes from one node to all others in a CONTROL message, on
 * encrypted connections only. A node publishes the result after it was stored. Orders
 * can be repeated, and are, until all nodes have carried them out. */
#pragma once

#include "node/core/state/state.h"

int node_keys_init(struct node *n, struct error *err);
void node_keys_close(struct node *n);
void node_publish_keys(struct node *n);

enum node_key_relation {
    NODE_KEY_MISSING,
    NODE_KEY_HELD, /* to decrypt */
    NODE_KEY_USED, /* to encrypt, too */
};

enum node_key_relation node_key_relation(const struct gossip_member *m, uint64_t key);

/* True for one of the keys that were removed last, since the start. */
bool node_has_removed_key(const struct node *n, uint64_t key);

/* The key to encrypt with for this member; 0 if there is none. */
uint64_t node_common_key(const struct node *n, const struct gossip_member *m);

/* The next node that has keys: this one, or a live member; NULL at the end. `*next`
 * starts at 0. */
const struct gossip_member *node_next_key_holder(const struct node *n, size_t *next);

enum node_key_verb {
    NODE_KEY_ADD,
    NODE_KEY_USE,
    NODE_KEY_REMOVE,
};

struct node_key_order {
    enum node_key_verb verb;
    uint64_t key; /* its fingerprint */
    uint8_t secret[KEYRING_KEY_BYTES]; /* to add; the caller wipes it */
};

/* `key` is the key to add, or a fingerprint. */
int node_key_order_read(
        struct node_key_order *order, enum node_key_verb verb, struct bytes key, struct error *err);

/* Changes the keys of all nodes. Repeat it until node_key_is_done for each. */
int node_order_keys(struct node *n, const struct node_key_order *order, struct error *err);
bool node_key_is_done(const struct gossip_member *m, enum node_key_verb verb, uint64_t key);

/* An order of another node. */
void node_take_key_order(
        struct node *n, const struct shuffle_pool_action *action, struct bytes text);
