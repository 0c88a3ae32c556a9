#include "node/core/cluster/duplicate.h"

enum {
    UNANSWERED_INTERVALS = 2, /* then the node advertises itself */
    SILENT_INTERVALS = 5, /* a live member is never silent for this long */
    NEW_INTERVALS = 2, /* in which the heartbeat of a live member rises */
};

/* A generation is a start time in milliseconds. One beyond the year 10,889 is
 * invented; after it no higher one would be left. */
static const uint64_t GENERATION_MAX = UINT64_C(1) << 48;

/* Soon after our start, late messages may still raise the heartbeat of our previous
 * generation. If only the identity of a member is known, any datagram may have named
 * it: that does not concern an active node.
 *
 * An earlier generation at our own address never makes a joining node exit, because its last
 * heartbeats can arrive at any time. If it is a duplicate after all, the active node reports it. */
static enum node_claim claim_of(const struct node *n, const struct gossip_member *m)
{
    const struct gossip_id *self = &n->gossip.self->id;
    uint64_t interval_ms = n->options.gossip.interval_ms;
    uint64_t judged_ms = n->gossip.started_ms + SILENT_INTERVALS * interval_ms;
    bool is_above = m->id.generation > self->generation && m->id.generation <= GENERATION_MAX;
    bool is_predecessor = !is_above && addr_equal(&m->id.addr, &self->addr);
    uint64_t decided_ms = m->phi.has_heartbeat
                                  ? m->phi.last_heartbeat_ms + SILENT_INTERVALS * interval_ms
                                  : m->added_ms + NEW_INTERVALS * interval_ms;

    if (m->is_live && m->phi.last_heartbeat_ms >= judged_ms) {
        return is_predecessor && n->state == NODE_JOINING ? NODE_CLAIM_NONE : NODE_CLAIM_LIVE;
    }
    if (is_predecessor) {
        return NODE_CLAIM_NONE;
    }
    if (n->now_ms < decided_ms) {
        return NODE_CLAIM_UNDECIDED;
    }
    return is_above && (n->state == NODE_JOINING || !gossip_member_is_unconfirmed(m))
                   ? NODE_CLAIM_GENERATION
                   : NODE_CLAIM_NONE;
}

enum node_claim node_find_claim(const struct node *n, const struct gossip_member **claimant)
{
    const struct gossip_member *self = n->gossip.self;
    enum node_claim strongest = NODE_CLAIM_NONE;

    for (size_t i = n->gossip.members.count; i-- > 0;) {
        const struct gossip_member *m = n->gossip.members.list[i];

        if (m != self && bytes_equal(m->id.node_id, self->id.node_id) &&
                claim_of(n, m) > strongest) {
            strongest = claim_of(n, m);
            *claimant = m;
        }
    }
    return strongest;
}

const struct gossip_member *node_duplicate(const struct node *n)
{
    const struct gossip_member *claimant;

    return node_find_claim(n, &claimant) == NODE_CLAIM_LIVE ? claimant : NULL;
}

bool node_id_is_uncontested(const struct node *n)
{
    const struct gossip_member *claimant;

    return node_find_claim(n, &claimant) == NODE_CLAIM_NONE;
}

bool node_may_announce(const struct node *n)
{
    uint64_t age_ms = n->now_ms - n->life.started_ms;

    if (!n->options.has_seeds) {
        return true; /* no node to ask */
    }
    return n->gossip.counters.exchanges > 0
                   ? node_id_is_uncontested(n)
                   : age_ms >= UNANSWERED_INTERVALS * n->options.gossip.interval_ms;
}
