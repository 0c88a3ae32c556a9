/* Peer selection: chooses the addresses to which a gossip round sends its Syns.
 *
 * - Up to `fanout` live members are chosen at random. If no member is live, any known member may be
 *   chosen.
 * - One dead member is added, with a probability that rises with the share of dead members. This
 *   lets the two sides of a healed partition find each other.
 * - One seed is added if no member is live, and otherwise with a low probability. This lets
 *   separate clusters merge if they share a seed.
 *
 * The selection works on addresses rather than members, so a node that has restarted at the same
 * address is a single target. */
#pragma once

#include "base/addr.h"
#include "base/prng.h"

enum {
    GOSSIP_FANOUT_MAX = 16,
    GOSSIP_TARGETS_MAX = GOSSIP_FANOUT_MAX + 2, /* The fanout, plus one dead member and one seed. */
};

struct gossip_addr_set {
    struct addr *addrs; /* Distinct addresses, which gossip_targets_pick reorders. */
    size_t count;
};

/* The addresses from which the targets are chosen. This node's own address is not included. */
struct gossip_targets {
    struct gossip_addr_set live;
    struct gossip_addr_set dead;
    /* All addresses: live, dead, and not yet checked by the failure detector. */
    struct gossip_addr_set known;
};

/* Allocates room for `members_max` addresses in each set. */
void gossip_targets_init(struct gossip_targets *t, size_t members_max);
void gossip_targets_close(struct gossip_targets *t);

bool gossip_addrs_contain(const struct addr *addrs, size_t count, const struct addr *addr);

/* Fills `targets` with up to `fanout` + 2 addresses, and returns their number. An address may
 * appear twice, once as a dead member and once as a seed. */
size_t gossip_targets_pick(struct gossip_targets *t, const struct addr *seeds, size_t seed_count,
        size_t fanout, struct prng *prng, struct addr targets[static GOSSIP_TARGETS_MAX]);
