/* Search tree of keys in byte order: a treap (Seidel and Aragon, 1989).
 *
 * The nodes form a binary search tree by key, and a heap by random priority. The expected depth is
 * logarithmic for any order of insertion, so a remote peer cannot choose keys that make the tree
 * slow. Nodes are embedded in their owners; the tree does not allocate. A tree is represented by a
 * pointer to its root, which is NULL if the tree is empty. */
#pragma once

#include "base/bytes.h"

struct kv_tree_node {
    struct kv_tree_node *left;
    struct kv_tree_node *right;
    uint64_t priority; /* A random number that the caller sets before insertion. */
    /* The key's bytes are borrowed, and must not change while the node is in the tree. */
    struct bytes key;
};

/* Returns the node with exactly this key, or NULL. */
struct kv_tree_node *kv_tree_find(struct kv_tree_node *root, struct bytes key);

/* Returns the node with the smallest key >= `key`, or NULL. */
struct kv_tree_node *kv_tree_lower_bound(struct kv_tree_node *root, struct bytes key);

/* Returns the node with the smallest key > `key`, or NULL. */
struct kv_tree_node *kv_tree_upper_bound(struct kv_tree_node *root, struct bytes key);

/* Inserts a node. Its key must not be in the tree yet. */
void kv_tree_insert(struct kv_tree_node **root, struct kv_tree_node *node);

/* Removes a node, which must be in the tree. */
void kv_tree_remove(struct kv_tree_node **root, struct kv_tree_node *node);
