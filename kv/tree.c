#include "kv/tree.h"

#include <assert.h>

/* Returns the node with the smallest key >= `key` if `order` is 0, or > `key` if `order` is 1. */
static struct kv_tree_node *first_from(struct kv_tree_node *root, struct bytes key, int order)
{
    struct kv_tree_node *best = NULL;

    while (root != NULL) {
        if (bytes_compare(root->key, key) >= order) {
            best = root;
            root = root->left;
        } else {
            root = root->right;
        }
    }
    return best;
}

struct kv_tree_node *kv_tree_lower_bound(struct kv_tree_node *root, struct bytes key)
{
    return first_from(root, key, 0);
}

struct kv_tree_node *kv_tree_upper_bound(struct kv_tree_node *root, struct bytes key)
{
    return first_from(root, key, 1);
}

struct kv_tree_node *kv_tree_find(struct kv_tree_node *root, struct bytes key)
{
    struct kv_tree_node *node = kv_tree_lower_bound(root, key);

    return node != NULL && bytes_equal(node->key, key) ? node : NULL;
}

/* Splits a tree into the keys below `key` and those above. */
static void split(struct kv_tree_node *tree, struct bytes key, struct kv_tree_node **below,
        struct kv_tree_node **above)
{
    while (tree != NULL) {
        if (bytes_compare(tree->key, key) < 0) {
            *below = tree;
            below = &tree->right;
            tree = tree->right;
        } else {
            *above = tree;
            above = &tree->left;
            tree = tree->left;
        }
    }
    *below = NULL;
    *above = NULL;
}

/* Joins two trees. Every key in `below` must be smaller than every key in `above`. */
static void merge(
        struct kv_tree_node **root, struct kv_tree_node *below, struct kv_tree_node *above)
{
    while (below != NULL && above != NULL) {
        if (below->priority > above->priority) {
            *root = below;
            root = &below->right;
            below = below->right;
        } else {
            *root = above;
            root = &above->left;
            above = above->left;
        }
    }
    *root = below != NULL ? below : above;
}

void kv_tree_insert(struct kv_tree_node **root, struct kv_tree_node *node)
{
    while (*root != NULL && (*root)->priority >= node->priority) {
        int order = bytes_compare(node->key, (*root)->key);

        assert(order != 0);
        root = order < 0 ? &(*root)->left : &(*root)->right;
    }
    split(*root, node->key, &node->left, &node->right);
    *root = node;
}

void kv_tree_remove(struct kv_tree_node **root, struct kv_tree_node *node)
{
    while (*root != node) {
        assert(*root != NULL);
        root = bytes_compare(node->key, (*root)->key) < 0 ? &(*root)->left : &(*root)->right;
    }
    merge(root, node->left, node->right);
}
