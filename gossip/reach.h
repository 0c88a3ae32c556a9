/* Reachability: whether other nodes reach this one at the address that it advertises.
 *
 * Each node sends Syns to live members, and the fanout is the same everywhere, so a
 * node receives about as many Syns as it gets answers to its own. One that gets
 * answers, but no Syn, is live for the others at an address where it cannot be reached.
 * Syns to other addresses, such as that of a seed, do not count; the sender marks them
 * (gossip/wire/message.h).
 *
 * The verdict needs GOSSIP_UNREACHED_ROUNDS rounds with an answer since the latest Syn.
 * With two nodes and a loss of 30 %, no Syn arrives in so many of them once in 10^15
 * cases. It also needs GOSSIP_UNREACHED_MS, since others may have longer intervals.
 *
 * The sources of the latest answers are kept. They are where the peers really are, while
 * those that are told may be wrong too, and they show which address of this node works.
 *
 * The share of Syns that are answered shows how much the network loses. In a quiet cluster
 * each has one answer, whatever the number of members.
 *
 * Pure arithmetic. Times are monotonic milliseconds. */
#pragma once

#include "base/addr.h"

enum {
    GOSSIP_UNREACHED_ROUNDS = 20,
    GOSSIP_UNREACHED_MS = 10000,
    GOSSIP_REACH_PEERS = 16, /* then the oldest is replaced */
    GOSSIP_REACH_SYNS = 64, /* the latest, by which a loss is judged */
};

struct gossip_reach_peer {
    struct addr addr;
    uint64_t answered_ms; /* latest answer; 0 = an unused row */
};

struct gossip_reach {
    uint64_t since_ms; /* the latest Syn, or the start */
    unsigned rounds; /* with an answer, since then */
    bool is_answered; /* in the present round */
    unsigned sent; /* Syns to live members; halved at 2 * GOSSIP_REACH_SYNS */
    unsigned answered; /* of these */
    struct gossip_reach_peer peers[GOSSIP_REACH_PEERS];
};

/* This node is advertised, or has another address. */
void gossip_reach_start(struct gossip_reach *r, uint64_t now_ms);

/* A Syn has arrived at the advertised address. */
void gossip_reach_syn(struct gossip_reach *r, uint64_t now_ms);

/* A Syn is sent to a live member. */
void gossip_reach_sent(struct gossip_reach *r);

/* A peer has answered a Syn of this node. */
void gossip_reach_answer(struct gossip_reach *r, uint64_t now_ms, const struct addr *from);

/* A peer has got a datagram of this node. */
void gossip_reach_peer(struct gossip_reach *r, uint64_t now_ms, const struct addr *from);

/* A round begins. */
void gossip_reach_round(struct gossip_reach *r);

bool gossip_reach_is_lost(const struct gossip_reach *r, uint64_t now_ms);

/* True if a tenth of the latest Syns have no answer. */
bool gossip_reach_is_lossy(const struct gossip_reach *r);

/* Writes the addresses of peers that have answered since `since_ms`, and returns their
 * number. */
size_t gossip_reach_peers(const struct gossip_reach *r, uint64_t since_ms,
        struct addr addrs[static GOSSIP_REACH_PEERS]);
