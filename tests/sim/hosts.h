/* Extends the simulated network by hosts with two addresses, and by host names.
 *
 * Each node's host has a name, which resolves to the node's present address, and does not exist
 * while the node has none. A process resolves its seeds when it starts. After world_serve_names, it
 * repeats the lookups as often as its core asks for, like node/daemon/seeds_uv.h. */
#pragma once

#include "node/core/cluster/lookups.h"
#include "tests/sim/harness.h"

enum {
    HOSTS_REVIEW_US = 1000000, /* How often a process chooses the period of its lookups. */
};

/* Gives the host a second address, from which all its datagrams leave. The node still advertises
 * its first address, as it does with a floating address or behind a port forwarder. */
static inline void world_answer_from(struct world *w, uint64_t node, uint64_t address)
{
    struct world_node *n = world_node_at(w, node);

    assert(address > 0 && address <= 2 * w->options.nodes && w->at[address] == 0);
    w->at[n->source_address] = 0;
    w->at[address] = node;
    n->source_address = address;
}

/* Removes the host of a node that is down. Its name no longer exists, and its address is free. */
static inline void world_remove_host(struct world *w, uint64_t node)
{
    struct world_node *n = world_node_at(w, node);

    assert(!n->is_up);
    w->at[n->address] = 0;
    n->address = 0;
}

static inline void hosts_resolve_seeds(struct world *w, struct world_node *n)
{
    struct addr addrs[GOSSIP_SEEDS_MAX];
    size_t names = 0;
    size_t count = 0;

    for (uint64_t i = n->first_seed; i <= w->options.nodes && names < n->seeds_count; i++) {
        if (i == n->number) {
            continue;
        }
        names++;
        if (w->nodes[i]->address != 0) {
            addrs[count++] = world_gossip_addr(w->nodes[i]->address);
        }
    }
    world_set_clock(w, n);
    node_set_has_seeds(&n->core, names > 0, count < names);
    node_seeds(&n->core, addrs, count);
    world_settle(w, n);
}

/* The event's `about` is the number of reviews since the node's latest lookup. */
static inline void hosts_on_review(struct world *w, const struct world_event *event)
{
    struct world_node *n = w->nodes[event->node];
    size_t reviews = event->about + 1;
    struct world_event *next;

    if (n->is_up && !n->is_paused &&
            reviews * HOSTS_REVIEW_US >= 1000 * node_lookup_period_ms(&n->core)) {
        hosts_resolve_seeds(w, n);
        reviews = 0;
    }
    next = world_at(w, w->now_us + HOSTS_REVIEW_US, hosts_on_review);
    next->node = n->number;
    next->about = reviews;
}

static inline void world_serve_names(struct world *w)
{
    for (uint64_t node = 1; node <= w->options.nodes; node++) {
        world_at(w, w->now_us + world_random(w, HOSTS_REVIEW_US), hosts_on_review)->node = node;
    }
}
