#include "node/core/cluster/joining.h"

#include "base/macros.h"
#include "node/core/cluster/duplicate.h"
#include "node/core/cluster/member_view.h"

enum {
    UNANSWERED_INTERVALS = 2, /* The node advertises itself if no seed answers for this long. */
    SETTLE_INTERVALS = 3, /* The wait for commits, in addition to NODE_LISTEN_INTERVALS. */
};

/* Returns true if the member is not expected to answer. Members with this node's id are left to
 * the check for duplicates. */
static bool is_former(const struct node *n, const struct gossip_member *m)
{
    return bytes_equal(m->id.node_id, n->gossip.self->id.node_id) || node_member_has_left(m) ||
           gossip_member_is_superseded(&n->gossip.members, m);
}

/* Returns true if the address belongs to this node, or belonged to a former member. */
static bool needs_no_answer(const struct node *n, const struct addr *seed)
{
    const struct gossip_member *m = gossip_versions_member(&n->gossip.versions, seed);

    return addr_equal(seed, &n->gossip.self->id.addr) || (m != NULL && is_former(n, m));
}

static bool holds_for_all_seeds(
        const struct node *n, bool (*holds)(const struct gossip *, const struct addr *))
{
    bool any = false;

    for (size_t i = 0; i < n->gossip.seed_count; i++) {
        const struct addr *seed = &n->gossip.seeds[i];

        if (holds(&n->gossip, seed)) {
            any = true;
        } else if (!needs_no_answer(n, seed)) {
            return false;
        }
    }
    return any && !n->options.has_unresolved_seeds;
}

/* Passive nodes do not mention themselves, so seeds that start together give empty answers. Such an
 * answer proves nothing if it may have come from this node itself, through a load balancer. */
bool node_may_announce(const struct node *n)
{
    uint64_t age_ms = n->now_ms - n->life.started_ms;

    if (!n->options.has_seeds) {
        return true; /* There is no other node to ask. */
    }
    if (n->gossip.counters.exchanges > 0) {
        return node_id_is_uncontested(n);
    }
    return age_ms >= UNANSWERED_INTERVALS * n->options.gossip.interval_ms ||
           (!n->gossip.receiving.was_own_name_wanted &&
                   holds_for_all_seeds(n, gossip_early_has_answered) && node_id_is_uncontested(n));
}

/* Returns the number of nodes including this one, or 0 if any member has yet to confirm. */
static size_t count_confirmed_nodes(const struct node *n)
{
    size_t count = 1;

    for (size_t i = 0; i < n->gossip.members.count; i++) {
        const struct gossip_member *m = n->gossip.members.list[i];

        if (is_former(n, m)) {
            continue;
        }
        if (!m->is_live || !gossip_early_has_confirmed(&n->gossip, &m->id.addr)) {
            return 0;
        }
        count++;
    }
    return count;
}

static bool are_all_voters_live(const struct node *n)
{
    for (size_t i = 0; i < n->commit.decided.roster.voters_count; i++) {
        const struct gossip_member *m = node_member(n, n->commit.decided.roster.voters[i].id);

        if (m == NULL || !gossip_member_is_live(m)) {
            return false;
        }
    }
    return true;
}

bool node_has_met_cluster(const struct node *n)
{
    size_t count =
            holds_for_all_seeds(n, gossip_early_has_confirmed) ? count_confirmed_nodes(n) : 0;

    return count > 1 && count >= n->options.checkpoint.expect && are_all_voters_live(n);
}

/* Without `checkpoint.expect`, the nodes of a new cluster cannot tell that all have started. */
static bool may_commit_at_once(const struct node *n)
{
    const struct node_options *o = &n->options;

    if (o->has_seeds && !n->life.has_met_cluster) {
        return false;
    }
    return (o->is_cluster_new && (!o->has_seeds || o->checkpoint.expect > 0)) ||
           commit_knows_history(&n->commit);
}

uint64_t node_settled_ms(const struct node *n)
{
    uint64_t interval_ms = n->options.gossip.interval_ms;
    uint64_t listened_ms = n->life.started_ms + NODE_LISTEN_INTERVALS * interval_ms;

    if (may_commit_at_once(n)) {
        return n->life.active_ms;
    }
    return MAX(n->life.active_ms, listened_ms) + SETTLE_INTERVALS * interval_ms;
}
