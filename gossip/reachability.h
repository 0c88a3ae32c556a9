/* Reachability check: detects that other nodes cannot reach this node at its advertised address.
 *
 * Every node sends Syns to live members with the same fanout, so a node normally receives about as
 * many Syns as replies. If a node receives replies but no Syns, its peers consider it live but are
 * sending to an address that does not reach it. Syns that reach this node through any other
 * address, such as an address from a seed list, do not count; the sender marks them as misaddressed
 * (gossip/wire/message.h).
 *
 * This node is considered unreachable after GOSSIP_UNREACHABLE_ROUNDS rounds that brought a reply
 * but no Syn. With two nodes and 30% packet loss, the chance of a false alarm is about one in
 * 10^15. At least GOSSIP_UNREACHABLE_MS must also have passed, because peers may use longer
 * intervals.
 *
 * The source addresses of recent replies are recorded. Unlike the addresses that peers advertise,
 * they are known to work, so they help to find a usable address for this node.
 *
 * The fraction of Syns that get a reply estimates packet loss. In a quiet cluster each Syn gets
 * exactly one reply, regardless of the number of members.
 *
 * Pure arithmetic. Times are monotonic milliseconds. */
#pragma once

#include "base/addr.h"

enum {
    GOSSIP_UNREACHABLE_ROUNDS = 20,
    GOSSIP_UNREACHABLE_MS = 10000,
    GOSSIP_REACH_PEERS = 16, /* How many peers are recorded. A new peer replaces the oldest. */
    GOSSIP_REACH_SYNS = 64, /* Packet loss is estimated from about this many recent Syns. */
};

struct gossip_reach_peer {
    struct addr addr;
    uint64_t answered_ms; /* The time of the peer's latest reply, or 0 if this slot is unused. */
};

struct gossip_reach {
    uint64_t since_ms; /* When the latest Syn arrived, or when the check was started. */
    unsigned rounds; /* The number of rounds since `since_ms` in which a reply arrived. */
    bool is_answered; /* True if a reply has arrived in the current round. */
    /* Syns sent to live members. `sent` and `answered` are halved when `sent` reaches 2 *
     * GOSSIP_REACH_SYNS. */
    unsigned sent;
    unsigned answered; /* How many of the Syns in `sent` got a reply. */
    struct gossip_reach_peer peers[GOSSIP_REACH_PEERS];
};

/* Restarts the check. Call this when the node announces itself or changes its address. */
void gossip_reach_start(struct gossip_reach *r, uint64_t now_ms);

/* Records that a Syn has arrived at the advertised address. */
void gossip_reach_syn_received(struct gossip_reach *r, uint64_t now_ms);

/* Records that a Syn was sent to a live member. */
void gossip_reach_syn_sent(struct gossip_reach *r);

/* Records that a peer has replied to one of this node's Syns. */
void gossip_reach_reply_received(struct gossip_reach *r, uint64_t now_ms, const struct addr *from);

/* Records the address of a peer that has evidently received a datagram from this node. */
void gossip_reach_record_peer(struct gossip_reach *r, uint64_t now_ms, const struct addr *from);

/* Call this at the start of each round. */
void gossip_reach_begin_round(struct gossip_reach *r);

/* True if replies have kept arriving without any Syn for long enough to rule out packet loss. */
bool gossip_reach_is_unreachable(const struct gossip_reach *r, uint64_t now_ms);

/* True if more than a tenth of the recent Syns got no reply. */
bool gossip_reach_is_lossy(const struct gossip_reach *r);

/* Writes the addresses of peers that have answered since `since_ms`, and returns their
 * number. */
size_t gossip_reach_peers(const struct gossip_reach *r, uint64_t since_ms,
        struct addr addrs[static GOSSIP_REACH_PEERS]);
