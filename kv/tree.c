#include "kv/tree.h"

#include <assert.h>

static int compare_keys(const struct kv_tree_node *a, const struct kv_tree_node *b)
{
    return bytes_compare(a->key, b->key);
}

RB_GENERATE_INTERNAL(kv_tree, kv_tree_node, links, compare_keys, __attribute__((unused)) static)

struct kv_tree_node *kv_tree_find(struct kv_tree tree, struct bytes key)
{
    return RB_FIND(kv_tree, &tree, &(struct kv_tree_node){.key = key});
}

struct kv_tree_node *kv_tree_lower_bound(struct kv_tree tree, struct bytes key)
{
    return RB_NFIND(kv_tree, &tree, &(struct kv_tree_node){.key = key});
}

struct kv_tree_node *kv_tree_next(const struct kv_tree_node *node)
{
    return RB_NEXT(kv_tree, NULL, (struct kv_tree_node *)node);
}

void kv_tree_insert(struct kv_tree *tree, struct kv_tree_node *node)
{
    const struct kv_tree_node *duplicate = RB_INSERT(kv_tree, tree, node);

    assert(duplicate == NULL);
}

void kv_tree_remove(struct kv_tree *tree, struct kv_tree_node *node)
{
    (void)RB_REMOVE(kv_tree, tree, node);
}
