#include "node/core/cluster/leaving.h"

#include <assert.h>

#include "base/deadline.h"
#include "node/core/cluster/member_view.h"

enum {
    LEFT_ROUNDS = 3,
};

/* A member that has left too may have exited, so it is awaited only while early rounds last. */
static bool is_awaited(const struct gossip *g, const struct gossip_member *m)
{
    if (m->is_self || !m->is_beating || gossip_early_has_witnessed(g, &m->id.addr)) {
        return false;
    }
    return !node_member_has_left(m) || g->early.next_round_ms != DEADLINE_NEVER;
}

static bool has_informed_members(const struct gossip *g)
{
    for (size_t i = 0; i < g->members.count; i++) {
        if (is_awaited(g, g->members.list[i])) {
            return false;
        }
    }
    return true;
}

static bool has_output_for_programs(const struct local *l)
{
    for (uint32_t i = 0; i < l->clients_count; i++) {
        if (l->clients[i].role != LOCAL_FREE && l->clients[i].out.queued_bytes > 0) {
            return true;
        }
    }
    return false;
}

static bool has_unstored_changes(const struct node *n)
{
    return n->values.writing != 0 || n->values.retry_ms != 0 || !commit_is_durable(&n->commit) ||
           n->commit.disk.deferred_ms != DEADLINE_NEVER;
}

bool node_may_exit(const struct node *n)
{
    assert(n->state == NODE_LEFT);
    if (n->pool.links_count > 0) {
        return false;
    }
    if (n->gossip.counters.rounds >= n->life.left_round + LEFT_ROUNDS) {
        return true;
    }
    return has_informed_members(&n->gossip) && !has_output_for_programs(&n->local) &&
           !has_unstored_changes(n);
}
