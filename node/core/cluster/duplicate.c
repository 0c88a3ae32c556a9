#include "node/core/cluster/duplicate.h"

#include "base/macros.h"
#include "node/core/cluster/member_view.h"

enum {
    SILENT_INTERVALS = 5, /* A live member is never silent for this many gossip intervals. */
    NEW_INTERVALS = 2, /* A live member's heartbeat rises within this many gossip intervals. */
    /* An earlier run from this node's data directory must ignore probes for this long, and for at
     * least half a gossip interval. */
    PROBED_MS = 300,
};

/* A generation is a start time in milliseconds, so a value beyond the year 10,889 must be bogus.
 * Such a value is ignored, because exceeding it could exhaust the range of generations. */
static const uint64_t GENERATION_MAX = UINT64_C(1) << 48;

/* Returns true if the member ran from this node's data directory, or from the disk of which this
 * node has a clone. That includes all generations before the latest one, provided that the latest
 * one had finished joining, and had thus found them to be gone. */
static bool is_earlier_run(const struct node *n, const struct gossip_member *m)
{
    uint64_t previous = n->options.previous_generation;

    for (size_t i = 0; m->id.generation < previous && i < n->gossip.members.count; i++) {
        const struct gossip_member *latest = n->gossip.members.list[i];

        if (latest->id.generation == previous && bytes_equal(latest->id.node_id, m->id.node_id)) {
            return latest->state.max_version > 0 && !node_member_is_in_state(latest, "joining");
        }
    }
    return previous != 0 && m->id.generation == previous;
}

/* The lock on the data directory shows that an earlier run has ended, unless the whole disk was
 * cloned. A short silence is enough to rule that out, because the member is probed many times, both
 * directly and through the other members (gossip/early_rounds.h, gossip/suspects.h). */
static bool has_ended(const struct node *n, const struct gossip_member *m)
{
    return gossip_early_silence_ms(&n->gossip, &m->id.addr) >=
                   MAX(PROBED_MS, n->options.gossip.interval_ms / 2) &&
           is_earlier_run(n, m);
}

/* Classifies a member that has this node's id. Shortly after the node starts, delayed messages may
 * still raise the heartbeat of its previous generation, so early heartbeats do not prove a
 * duplicate. An active node ignores unconfirmed members, because any datagram can mention a
 * member. A member that has left never becomes active again, so only its generation matters.
 *
 * An earlier generation at our own address never makes a joining node exit, because its last
 * heartbeats can arrive at any time. If it is a duplicate after all, the active node reports it. */
static enum node_conflict conflict_with(const struct node *n, const struct gossip_member *m)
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
        return is_predecessor && n->state == NODE_JOINING ? NODE_CONFLICT_NONE : NODE_CONFLICT_LIVE;
    }
    if (is_predecessor || has_ended(n, m) || (!is_above && gossip_member_has_left(m))) {
        return NODE_CONFLICT_NONE;
    }
    if (n->now_ms < decided_ms) {
        return NODE_CONFLICT_UNDECIDED;
    }
    return is_above && (n->state == NODE_JOINING || !gossip_member_is_unconfirmed(m))
                   ? NODE_CONFLICT_GENERATION
                   : NODE_CONFLICT_NONE;
}

enum node_conflict node_find_conflict(const struct node *n, const struct gossip_member **rival)
{
    const struct gossip_member *self = n->gossip.self;
    enum node_conflict strongest = NODE_CONFLICT_NONE;

    for (size_t i = n->gossip.members.count; i-- > 0;) {
        const struct gossip_member *m = n->gossip.members.list[i];

        if (m != self && bytes_equal(m->id.node_id, self->id.node_id) &&
                conflict_with(n, m) > strongest) {
            strongest = conflict_with(n, m);
            *rival = m;
        }
    }
    return strongest;
}

bool node_id_is_uncontested(const struct node *n)
{
    const struct gossip_member *rival;

    return node_find_conflict(n, &rival) == NODE_CONFLICT_NONE;
}
