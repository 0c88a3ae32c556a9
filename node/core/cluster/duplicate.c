#include "node/core/cluster/duplicate.h"

enum {
    UNANSWERED_INTERVALS = 2, /* The node advertises itself if no seed answers for this long. */
    SILENT_INTERVALS = 5, /* A live member is never silent for this many gossip intervals. */
    NEW_INTERVALS = 2, /* A live member's heartbeat rises within this many gossip intervals. */
};

/* A generation is a start time in milliseconds, so a value beyond the year 10,889 must be bogus.
 * Such a value is ignored, because exceeding it could exhaust the range of generations. */
static const uint64_t GENERATION_MAX = UINT64_C(1) << 48;

/* Classifies a member that has this node's id. Shortly after the node starts, delayed messages may
 * still raise the heartbeat of its previous generation, so early heartbeats do not prove a
 * duplicate. An active node ignores unconfirmed members, because any datagram can mention a
 * member.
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
        return true; /* There is no other node to ask. */
    }
    return n->gossip.counters.exchanges > 0
                   ? node_id_is_uncontested(n)
                   : age_ms >= UNANSWERED_INTERVALS * n->options.gossip.interval_ms;
}
