/* Reachability check: detects that other nodes cannot reach this node at its advertised address.
 *
 * Every node sends Syns to live members with the same fanout, so a node normally receives about as
 * many Syns as it receives replies to its own Syns. If a node receives replies but no Syns, its
 * peers consider it live but are sending to an address that does not reach it. The check ignores
 * Syns that were sent to any other address of this node, such as an address in a seed list. The
 * sender marks those Syns as misaddressed (gossip/wire/message.h).
 *
 * This node is considered unreachable if it receives replies in GOSSIP_UNREACHABLE_ROUNDS rounds
 * without receiving a single Syn. With two nodes and 30% packet loss, the chance of a false alarm
 * is about one in 10^15. At least GOSSIP_UNREACHABLE_MS must also have passed, because peers may
 * use longer intervals.
 *
 * The check also records the addresses from which replies have recently come. The node uses those
 * addresses to work out which address of its own to advertise instead.
 *
 * Packet loss is estimated from the fraction of Syns that get a reply. In a quiet cluster each Syn
 * gets exactly one reply, regardless of the number of members.
 *
 * Pure arithmetic. Times are monotonic milliseconds. */
#pragma once

#include "base/addr.h"

enum {
    GOSSIP_UNREACHABLE_ROUNDS = 20,
    GOSSIP_UNREACHABLE_MS = 10000,
    GOSSIP_REACH_PEERS = 16, /* The number of recent responders that are remembered. */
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
    /* The number of recent Syns sent to live members. Halved periodically, as is `answered`. */
    unsigned sent;
    unsigned answered; /* How many of the Syns in `sent` got a reply. */
    struct gossip_reach_peer peers[GOSSIP_REACH_PEERS];
};

/* Restarts the check. Call this when the node announces itself or changes its address, and when a
 * Syn has arrived at the advertised address. */
void gossip_reach_start(struct gossip_reach *r, uint64_t now_ms);

/* Records a Syn sent to a live member, for the estimate of packet loss. */
void gossip_reach_syn_sent(struct gossip_reach *r);

/* Records that a peer has replied to one of this node's Syns. */
void gossip_reach_reply_received(struct gossip_reach *r, uint64_t now_ms, const struct addr *from);

/* Records that the peer at `from` has responded to this node, for gossip_reach_peers. */
void gossip_reach_record_peer(struct gossip_reach *r, uint64_t now_ms, const struct addr *from);

/* Call this at the start of each round. */
void gossip_reach_begin_round(struct gossip_reach *r);

/* True if replies arrive, but Syns have been absent for longer than packet loss can explain. */
bool gossip_reach_is_unreachable(const struct gossip_reach *r, uint64_t now_ms);

/* True if more than a tenth of the recent Syns got no reply. */
bool gossip_reach_is_lossy(const struct gossip_reach *r);

/* Fills `addrs` with the peers that have answered since `since_ms`, and returns their count. */
size_t gossip_reach_peers(const struct gossip_reach *r, uint64_t since_ms,
        struct addr addrs[static GOSSIP_REACH_PEERS]);
