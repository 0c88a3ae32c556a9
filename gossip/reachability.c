#include "gossip/reachability.h"

enum {
    /* After this many Syns, `sent` and `answered` are halved so that old losses fade. */
    DECAY_AT_SYNS = 2 * GOSSIP_REACH_SYNS,
    /* The network counts as lossy if fewer than this percentage of the Syns get a reply. */
    ANSWERED_MIN_PERCENT = 90,
};

void gossip_reach_start(struct gossip_reach *r, uint64_t now_ms)
{
    r->since_ms = now_ms;
    r->rounds = 0;
    r->is_answered = false;
}

void gossip_reach_syn_sent(struct gossip_reach *r)
{
    r->sent++;
    if (r->sent == DECAY_AT_SYNS) {
        r->sent /= 2;
        r->answered /= 2;
    }
}

bool gossip_reach_is_lossy(const struct gossip_reach *r)
{
    return 100 * r->answered < ANSWERED_MIN_PERCENT * r->sent;
}

void gossip_reach_reply_received(struct gossip_reach *r, uint64_t now_ms, const struct addr *from)
{
    r->is_answered = true;
    r->answered += r->answered < r->sent ? 1 : 0;
    gossip_reach_record_peer(r, now_ms, from);
}

void gossip_reach_record_peer(struct gossip_reach *r, uint64_t now_ms, const struct addr *from)
{
    struct gossip_reach_peer *row = &r->peers[0];

    for (size_t i = 0; i < GOSSIP_REACH_PEERS; i++) {
        struct gossip_reach_peer *peer = &r->peers[i];

        if (addr_equal(&peer->addr, from)) {
            row = peer;
            break;
        }
        row = peer->answered_ms < row->answered_ms ? peer : row;
    }
    *row = (struct gossip_reach_peer){.addr = *from, .answered_ms = now_ms};
}

void gossip_reach_begin_round(struct gossip_reach *r)
{
    r->rounds += r->is_answered ? 1 : 0;
    r->is_answered = false;
}

bool gossip_reach_is_unreachable(const struct gossip_reach *r, uint64_t now_ms)
{
    return r->rounds >= GOSSIP_UNREACHABLE_ROUNDS && now_ms - r->since_ms >= GOSSIP_UNREACHABLE_MS;
}

size_t gossip_reach_peers(const struct gossip_reach *r, uint64_t since_ms,
        struct addr addrs[static GOSSIP_REACH_PEERS])
{
    size_t count = 0;

    for (size_t i = 0; i < GOSSIP_REACH_PEERS; i++) {
        if (r->peers[i].answered_ms != 0 && r->peers[i].answered_ms >= since_ms) {
            addrs[count++] = r->peers[i].addr;
        }
    }
    return count;
}
