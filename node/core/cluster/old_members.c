#include "node/core/cluster/old_members.h"

#include "base/text/format.h"
#include "node/core/cluster/member_view.h"

enum {
    VERSION_BYTES = 32,
    REFUSING_LEVEL = 14, /* Nodes of this protocol level refuse old members. */
};

bool node_find_old_member(const struct node *n, struct error *reason)
{
    for (size_t i = 0; i < n->gossip.members.count; i++) {
        const struct gossip_member *m = n->gossip.members.list[i];
        char version[VERSION_BYTES];
        char name[NODE_PEER_BYTES];
        uint64_t id;

        if (node_member_is_in_state(m, NODE_STATE_REFUSED) && gossip_member_node_id(m, &id) &&
                node_member(n, id) == m) {
            (void)error_set(reason, ERR_INVALID,
                    "%s runs Weft %s, which cannot work with Weft %s; upgrade it to 0.15 or later, "
                    "or stop it",
                    node_peer_text(n, id, name),
                    format_printable(
                            node_member_value(m, NODE_VERSION_KEY), version, sizeof(version)),
                    n->options.version);
            return true;
        }
    }
    return false;
}

static bool refuses_old_members(const struct gossip_member *m)
{
    uint64_t level;

    return node_member_is_in_state(m, "active") &&
           bytes_to_u64(node_member_value(m, NODE_LEVEL_KEY), &level) && level >= REFUSING_LEVEL;
}

bool node_would_split_old_cluster(const struct node *n, struct error *reason)
{
    const struct gossip_member *m;
    size_t next = 0;

    while ((m = node_next_live_member(n, &next)) != NULL) {
        if (refuses_old_members(m)) {
            return false;
        }
    }
    return node_find_old_member(n, reason);
}

void node_log_old_member(struct node *n)
{
    struct error reason;

    if (n->state == NODE_ACTIVE && node_find_old_member(n, &reason) &&
            node_may_log_again(n, &n->members.old_logged_ms)) {
        node_log(n, LOG_WARN, "%s", reason.text);
    }
}
