#include "node/core/cluster/gone.h"

#include <stdio.h>
#include <string.h>

#include "node/core/cluster/member_view.h"

enum {
    REMEMBERED_MS = 7 * 24 * 3600 * 1000,
};

static void drop(struct node *n, uint64_t id)
{
    for (size_t i = 0; i < n->gone.count; i++) {
        if (n->gone.members[i].id == id) {
            n->gone.count--;
            memmove(&n->gone.members[i], &n->gone.members[i + 1],
                    (n->gone.count - i) * sizeof(n->gone.members[0]));
            return;
        }
    }
}

void node_note_removed(struct node *n, const struct gossip_member *m)
{
    struct bytes name = node_member_value(m, "node:name");
    struct node_gone *gone;
    uint64_t id;

    if (!gossip_member_node_id(m, &id) || node_member(n, id) != NULL) {
        return; /* Another generation of the node is still known. */
    }
    drop(n, id);
    if (!m->was_declared_dead || bytes_equal_text(node_member_value(m, "node:state"), "left")) {
        return;
    }
    if (n->gone.count == NODE_GONE_MAX) {
        drop(n, n->gone.members[0].id);
    }
    gone = &n->gone.members[n->gone.count++];
    *gone = (struct node_gone){.id = id, .removed_ms = n->now_ms};
    if (name.size < sizeof(gone->name)) {
        (void)snprintf(
                gone->name, sizeof(gone->name), "%.*s", (int)name.size, (const char *)name.data);
    }
}

/* An unconfirmed member does not count as having returned, because any datagram can mention a
 * member. */
static bool is_still_missing(const struct node *n, const struct node_gone *gone)
{
    const struct gossip_member *m = node_member(n, gone->id);

    return n->now_ms - gone->removed_ms < REMEMBERED_MS &&
           (m == NULL || gossip_member_is_unconfirmed(m));
}

const struct node_gone *node_next_gone(const struct node *n, size_t *next)
{
    while (*next < n->gone.count) {
        const struct node_gone *gone = &n->gone.members[(*next)++];

        if (is_still_missing(n, gone)) {
            return gone;
        }
    }
    return NULL;
}
