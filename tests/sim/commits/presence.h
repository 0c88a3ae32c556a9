/* Watches idle nodes step aside from cuts and return (commit/acceptor/presence.h). It
 * checks that such a node has no exactly-once stream, and counts the circumstances of each
 * change. */
#pragma once

#include "tests/sim/commits/agreement.h"

enum presence_event {
    PRESENCE_STEPPED_ASIDE,
    PRESENCE_RETURNED,
    /* A node was aside or returning while one of these happened. */
    PRESENCE_ELECTION,
    PRESENCE_NEW_VOTERS,
    /* A node stepped aside or asked to return while a link between running nodes was cut. */
    PRESENCE_SPLIT,
    PRESENCE_EVENTS,
};

struct presence {
    uint64_t counts[PRESENCE_EVENTS];
    /* What was last seen of each node. */
    struct presence_node {
        uint64_t life;
        uint64_t number;
        bool is_present;
        uint64_t round;
        struct commit_roster roster;
    } nodes[AGREEMENT_NODES_MAX + 1];
};

/* Call after each call into the core of a node. */
void presence_check_node(struct presence *p, struct world *w, const struct world_node *n);
