/* Peer selection: the targets of one gossip round.
 *
 * - Up to `fanout` random live members; any known ones if none is live.
 * - One dead member, with a probability that rises with the share of dead ones.
 *   So the halves of a healed partition find each other.
 * - One seed: always if no member is live, later with a low probability. So
 *   separate clusters that share a seed merge.
 *
 * The selection counts distinct addresses, not members: all generations of a
 * restarted node at one address are one target. */
#pragma once

#include "base/addr.h"
#include "base/prng.h"

enum {
    GOSSIP_FANOUT_MAX = 16,
    GOSSIP_TARGETS_MAX = GOSSIP_FANOUT_MAX + 2, /* The fanout, plus one dead member and one seed. */
};

struct gossip_addr_set {
    struct addr *addrs; /* No duplicates. gossip_targets_pick reorders them. */
    size_t count;
};

/* The candidates, without this node. */
struct gossip_targets {
    struct gossip_addr_set live;
    struct gossip_addr_set dead;
    struct gossip_addr_set known; /* live, dead, and not checked yet */
};

/* Allocates room for `members_max` addresses in each set. Returns 0, or ERR_FULL if memory runs
 * out. */
int gossip_targets_init(struct gossip_targets *t, size_t members_max);
void gossip_targets_close(struct gossip_targets *t);

bool gossip_addrs_contain(const struct addr *addrs, size_t count, const struct addr *addr);

/* Chooses up to `fanout` + 2 targets, in the order of sending, and returns their number. An address
 * may appear twice, once as a dead member and once as a seed. */
size_t gossip_targets_pick(struct gossip_targets *t, const struct addr *seeds, size_t seed_count,
        size_t fanout, struct prng *chance, struct addr targets[static GOSSIP_TARGETS_MAX]);
