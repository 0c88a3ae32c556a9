/* Partial and one-way splits of the network, and the condition under which stages must commit in
 * spite of them (docs/internals/commits.md). */
#pragma once

#include "tests/sim/commits/recv.h"
#include "tests/sim/trouble.h"

/* A set of nodes has the bit split_bit(node) for each of them. */
static inline uint32_t split_bit(uint64_t node)
{
    return UINT32_C(1) << node;
}

struct split {
    /* The set of nodes that receive nothing from each node. */
    uint32_t cut[WORLD_SMALL_NODES + 1];
    /* The cuts let datagrams pass. */
    bool is_tcp_only;
};

/* The sets of nodes on which a stage has programs. */
struct split_stage {
    uint32_t sources;
    uint32_t sinks;
};

/* Chooses a random split of two or more nodes, in which at least one link is cut. */
struct split split_choose(struct trouble *t);

/* Adds the split's cuts to the network. */
void split_apply(struct world *w, const struct split *s);

/* Returns the cuts that the network has now. A node that is down or paused is cut off from all
 * nodes, including itself. */
struct split split_of_network(struct world *w);

/* Returns true if some link works in only one direction. */
bool split_is_one_way(const struct world *w, const struct split *s);

/* Returns true if one node can exchange messages with a majority of the current voters and with all
 * nodes of these stages, and the sources of each stage can exchange messages with its sinks. */
bool split_allows_commits(
        struct world *w, const struct split *s, const struct split_stage *stages, size_t count);
