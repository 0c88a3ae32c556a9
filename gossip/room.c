#include "gossip/room.h"

#include "gossip/gossip.h"

void gossip_room_note_full(struct gossip *g, enum gossip_limit limit)
{
    g->full_until_ms[limit] = g->members.now_ms + GOSSIP_FULL_INTERVALS * g->options.interval_ms;
}

bool gossip_room_is_full(const struct gossip *g, enum gossip_limit limit)
{
    return g->members.now_ms < g->full_until_ms[limit];
}

bool gossip_room_is_short(const struct gossip *g)
{
    return gossip_room_is_full(g, GOSSIP_LIMIT_MEMBERS) ||
           gossip_room_is_full(g, GOSSIP_LIMIT_REMOTE);
}

/* An evicted old generation may still be marked live, in which case it is declared dead first. */
static void remove_member(struct gossip *g, struct gossip_member *m)
{
    if (m->is_live) {
        gossip_failure_detector_declare_dead(&g->members, m);
    }
    gossip_suspects_remove(g, m);
    gossip_removed_put(&g->removed, &m->id, m->heartbeat,
            !gossip_versions_record(&g->versions, &m->id.addr)->has_been_seed);
    if (addr_is_target(&m->id.addr)) {
        gossip_versions_member_removed(&g->versions, m);
    }
    gossip_members_remove(&g->members, m);
    gossip_members_clear_cache(&g->members);
}

static bool is_former_run(
        const struct gossip *g, const struct gossip_member *m, const struct gossip_id *present)
{
    uint64_t heard_ms = m->phi.has_heartbeat ? m->phi.last_heartbeat_ms : m->added_ms;

    return !m->is_self && gossip_id_precedes(&m->id, present) &&
           g->members.now_ms - heard_ms >= GOSSIP_FORMER_INTERVALS * g->options.interval_ms;
}

bool gossip_room_replace(struct gossip *g, const struct gossip_id *id)
{
    size_t index = gossip_members_index(&g->members, id);

    if (index == 0 || !is_former_run(g, g->members.list[index - 1], id)) {
        return false;
    }
    remove_member(g, g->members.list[index - 1]);
    return true;
}

static bool has_expired(const struct gossip *g, const struct gossip_member *m, bool is_table_full)
{
    uint64_t unconfirmed_ms = GOSSIP_UNCONFIRMED_INTERVALS * g->options.interval_ms;
    bool is_unconfirmed =
            !m->phi.has_heartbeat && g->members.now_ms - m->added_ms >= unconfirmed_ms;

    return m->is_dead && ((is_table_full && is_unconfirmed) ||
                                 g->members.now_ms - m->dead_since_ms >= g->members.dead_grace_ms);
}

void gossip_room_evict(struct gossip *g)
{
    bool is_table_full = gossip_members_is_full(&g->members);
    bool is_short = gossip_room_is_short(g);
    const struct gossip_member *newest = NULL;

    gossip_members_clear_cache(&g->members);
    for (size_t i = g->members.count; i-- > 0;) {
        struct gossip_member *m = g->members.list[i];

        if (is_short && (newest == NULL || !bytes_equal(newest->id.node_id, m->id.node_id))) {
            newest = gossip_members_newest(&g->members, m->id.node_id);
        }
        if (has_expired(g, m, is_table_full) || (is_short && is_former_run(g, m, &newest->id))) {
            remove_member(g, m);
        }
    }
}
