#include "node/core/cluster/lookups.h"

#include "node/core/cluster/member_view.h"

static bool misses_member(const struct node *n)
{
    const struct gossip_member *m;
    size_t next = 0;

    while ((m = node_next_member(n, &next)) != NULL) {
        if (!m->is_self && (m->is_dead || node_member_has_left(m))) {
            return true;
        }
    }
    return false;
}

uint64_t node_lookup_period_ms(const struct node *n)
{
    if (node_is_alone(n) || misses_member(n)) {
        return NODE_LOOKUP_SEARCHING_MS;
    }
    return NODE_LOOKUP_SETTLED_MS;
}
