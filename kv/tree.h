/* Search tree of keys in byte order: the red-black tree of libbsd's <sys/tree.h>.
 *
 * Every operation takes logarithmic time, whichever keys a remote peer chooses. Nodes are embedded
 * in their owners, so the tree does not allocate. A zeroed struct kv_tree is empty. */
#pragma once

#include <bsd/sys/tree.h>

#include "base/bytes.h"

struct kv_tree_node {
    RB_ENTRY(kv_tree_node) links;
    /* The key's bytes are borrowed, and must not change while the node is in the tree. */
    struct bytes key;
};

RB_HEAD(kv_tree, kv_tree_node);

/* Returns the node with exactly this key, or NULL. */
struct kv_tree_node *kv_tree_find(struct kv_tree tree, struct bytes key);

/* Returns the node with the smallest key >= `key`, or NULL. */
struct kv_tree_node *kv_tree_lower_bound(struct kv_tree tree, struct bytes key);

/* Returns the successor of a node that is in a tree, or NULL. */
struct kv_tree_node *kv_tree_next(const struct kv_tree_node *node);

/* Inserts a node. Its key must not be in the tree yet. */
void kv_tree_insert(struct kv_tree *tree, struct kv_tree_node *node);

/* Removes a node, which must be in the tree. */
void kv_tree_remove(struct kv_tree *tree, struct kv_tree_node *node);
