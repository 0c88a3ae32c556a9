/* Connects the groups (shuffle/group/groups.h) to gossip. */
#include "node/core/node_internal.h"

#include <stdlib.h>

#include "base/xmalloc.h"
#include "node/core/cluster/member_view.h"
#include "node/core/state/output.h"

void node_publish_group(struct node *n, struct bytes group, struct bytes value)
{
    char key[NODE_STAGE_KEY_BYTES];
    struct error err;

    (void)node_stage_key(NODE_GROUP_PREFIX, group, key);
    if (value.size == 0) {
        node_unpublish(n, key);
    } else if (gossip_kv_publish(&n->gossip, bytes_text(key), value, &err) != 0) {
        shuffle_groups_on_publish_failed(&n->groups, group);
    }
}

static void review_group(struct node *n, struct shuffle_group *g)
{
    const struct shuffle_members *members = &n->streams.members;
    struct shuffle_group_entry *entries = xcalloc(members->count + 1, sizeof(*entries));
    char key[NODE_STAGE_KEY_BYTES];
    size_t count = 0;

    (void)node_stage_key(NODE_GROUP_PREFIX, bytes_text(g->name), key);
    for (size_t i = 0; i < members->count; i++) {
        const struct shuffle_member *node = &members->items[i].facts;

        if (node->live && node->active) {
            entries[count++] =
                    (struct shuffle_group_entry){node->id, node_value_of(n, node->id, key)};
        }
    }
    shuffle_forming_review(&n->groups, g, entries, count);
    free(entries);
}

void node_review_groups(struct node *n)
{
    for (struct shuffle_group *g = n->groups.first; g != NULL; g = g->next) {
        if (g->state <= SHUFFLE_GROUP_FORMING) {
            n->streams.now_ms = n->now_ms;
            review_group(n, g);
        }
    }
}
