/* Random faults of nodes and their links, each of which ends some time later. Half of
 * them hit the leader.
 *
 *   struct trouble t = trouble_of(w, keeps_data);
 *
 *   while (...) {
 *       trouble_begin(&t);
 *       world_run(w, ...);
 *       trouble_end_some(&t);
 *   } */
#pragma once

#include "base/prng.h"
#include "tests/sim/harness.h"

struct trouble {
    struct world *w;
    struct prng *chance;
    uint64_t nodes;
    bool keeps_data; /* restarted nodes have their data_dir, else some do */
    uint64_t resume_ms[WORLD_SMALL_NODES + 1]; /* 0: not decided */
    uint64_t restart_ms[WORLD_SMALL_NODES + 1];
    uint64_t rejoin_ms[WORLD_SMALL_NODES + 1];
    uint64_t mend_ms[WORLD_SMALL_NODES + 1]; /* of its disk */
    /* Nodes that are not part of the cluster for now. Only trouble_restart_all starts them. */
    bool is_away[WORLD_SMALL_NODES + 1];
};

static inline struct trouble trouble_of(struct world *w, bool keeps_data)
{
    assert(w->options.nodes <= WORLD_SMALL_NODES);
    return (struct trouble){.w = w,
            .chance = world_rng(w),
            .nodes = w->options.nodes - w->options.diskless_nodes,
            .keeps_data = keeps_data};
}

/* True if the node is running without a data_dir, in a world whose nodes normally have one. */
static inline bool trouble_lacks_disk(struct world *w, uint64_t id)
{
    const struct node *n = world_node(w, id);

    return n != NULL && w->options.has_disk && !n->options.checkpoint.has_disk;
}

static inline uint64_t trouble_any_node(struct trouble *t)
{
    return 1 + prng_below(t->chance, t->nodes);
}

static inline uint64_t trouble_victim(struct trouble *t)
{
    if (prng_below(t->chance, 2) == 0) {
        for (uint64_t id = 1; id <= t->nodes; id++) {
            if (world_node(t->w, id) != NULL) {
                return id;
            }
        }
    }
    return trouble_any_node(t);
}

/* Short and long times; after some the node was declared dead. */
static inline uint64_t trouble_some_ms(struct trouble *t)
{
    static const uint64_t most_ms[] = {20, 300, 3000, 12000};

    return 1 + prng_below(t->chance, most_ms[prng_below(t->chance, 4)]);
}

/* --- faults --- */

/* Within its next actions. */
static inline void trouble_strike(struct trouble *t, uint64_t id)
{
    static const enum world_strike strikes[] = {WORLD_STRIKE_PAUSE, WORLD_STRIKE_PAUSE,
            WORLD_STRIKE_KILL, WORLD_STRIKE_LOSE, WORLD_STRIKE_CUT};
    enum world_strike strike = strikes[prng_below(t->chance, 5)];

    world_strike(t->w, id, strike, prng_below(t->chance, 60));
}

static inline void trouble_cut(struct trouble *t, uint64_t id)
{
    uint64_t other = trouble_any_node(t);

    switch (prng_below(t->chance, 6)) {
    case 0:
        world_isolate(t->w, id);
        break;
    case 1:
        world_partition(t->w, id);
        break;
    case 2:
        world_isolate_tcp(t->w, id);
        break;
    case 3:
        world_set_tcp_cut(t->w, id, other, true);
        break;
    default:
        if (other != id) {
            world_set_cut(t->w, id, other, true);
        }
        break;
    }
}

static inline struct world_link trouble_any_link(struct trouble *t)
{
    struct prng *chance = t->chance;
    struct world_link link = {
            .delay_us = 50 + prng_below(chance, 500), .jitter_us = prng_below(chance, 1000)};

    if (prng_below(chance, 3) == 0) {
        link.loss = (double)prng_below(chance, 30) / 100.0;
        link.doubled = (double)prng_below(chance, 30) / 100.0;
        link.refused = (double)prng_below(chance, 10) / 100.0;
    }
    if (prng_below(chance, 4) == 0) {
        link.jitter_us = prng_below(chance, 100000);
    }
    if (prng_below(chance, 4) == 0) {
        link.bytes_per_s = 20000 + prng_below(chance, 200000);
    }
    return link;
}

static inline void trouble_slow(struct trouble *t, uint64_t id)
{
    struct world_link link = trouble_any_link(t);

    for (uint64_t other = 1; other <= t->nodes; other++) {
        world_set_link(t->w, id, other, &link);
    }
}

/* Its writes fail, or never end. */
static inline void trouble_break_disk(struct trouble *t, uint64_t id)
{
    if (prng_below(t->chance, 2) == 0) {
        world_fail_disk(t->w, id, true);
    } else {
        world_hang_disk(t->w, id, true);
    }
}

/* A fault of a random node, unless it is down or paused. */
static inline void trouble_begin(struct trouble *t)
{
    uint64_t id = trouble_victim(t);
    uint64_t kind = prng_below(t->chance, 10);

    if (kind == 0) {
        trouble_cut(t, id);
    } else if (kind == 1) {
        trouble_slow(t, id);
    } else if (kind == 2) {
        world_break(t->w, id, trouble_any_node(t));
    } else if (world_node(t->w, id) == NULL || world_is_paused(t->w, id)) {
        return;
    } else if (kind == 3) {
        world_apply(t->w, id, prng_below(t->chance, 3) == 0 ? WORLD_LOSE : WORLD_KILL);
    } else if (kind == 4) {
        world_apply(t->w, id, WORLD_PAUSE);
    } else if (kind == 5) {
        world_apply(t->w, id, WORLD_STOP);
    } else if (kind == 6) {
        world_move_noticed(t->w, id, world_free_address(t->w));
    } else if (kind == 7) {
        trouble_break_disk(t, id);
    } else {
        trouble_strike(t, id);
    }
}

/* One fault of a node that is well, which is there for some time. */
static inline void trouble_hurt(struct trouble *t, uint64_t id)
{
    static const enum world_fault faults[] = {WORLD_KILL, WORLD_LOSE, WORLD_STOP, WORLD_PAUSE};
    uint64_t kind = prng_below(t->chance, 7);

    if (kind == 0) {
        world_isolate(t->w, id);
    } else if (kind == 1) {
        world_isolate_tcp(t->w, id);
    } else if (kind == 2) {
        trouble_break_disk(t, id);
    } else {
        world_apply(t->w, id, faults[kind - 3]);
    }
}

/* --- their ends --- */

/* True once a random time has passed since the first call. */
static inline bool trouble_is_over(struct trouble *t, uint64_t *end_ms)
{
    uint64_t now_ms = world_now_ms(t->w);

    if (*end_ms == 0) {
        *end_ms = now_ms + trouble_some_ms(t);
    } else if (now_ms >= *end_ms) {
        *end_ms = 0;
        return true;
    }
    return false;
}

static inline void trouble_end_some(struct trouble *t)
{
    for (uint64_t id = 1; id <= t->nodes; id++) {
        if (trouble_lacks_disk(t->w, id) && trouble_is_over(t, &t->restart_ms[id])) {
            world_apply(t->w, id, WORLD_KILL);
        }
        if (world_node(t->w, id) == NULL && !t->is_away[id] &&
                trouble_is_over(t, &t->restart_ms[id])) {
            world_restart(t->w, id, t->keeps_data || prng_below(t->chance, 3) != 0);
        }
        if (world_is_paused(t->w, id) && trouble_is_over(t, &t->resume_ms[id])) {
            world_apply(t->w, id, WORLD_RESUME);
        }
        if (world_is_cut(t->w, id) && trouble_is_over(t, &t->rejoin_ms[id])) {
            world_rejoin(t->w, id);
        }
        if (world_has_bad_disk(t->w, id) && trouble_is_over(t, &t->mend_ms[id])) {
            world_hang_disk(t->w, id, false);
            world_fail_disk(t->w, id, false);
            world_slow_disk(t->w, id, 0);
        }
    }
}

/* --- the end of all faults --- */

static inline void trouble_restart_all(struct trouble *t)
{
    for (uint64_t id = 1; id <= t->nodes; id++) {
        t->is_away[id] = false;
        if (trouble_lacks_disk(t->w, id)) {
            world_apply(t->w, id, WORLD_KILL);
        }
        if (world_node(t->w, id) == NULL) {
            world_restart(t->w, id, true);
        }
    }
}

/* A node that was told to stop ends, and is restarted. */
static inline bool trouble_is_settled(struct world *w, uint64_t unused)
{
    (void)unused;
    for (uint64_t id = 1; id <= w->options.nodes; id++) {
        const struct node *n = world_node(w, id);

        if (n == NULL || n->is_stopping) {
            return false;
        }
    }
    return world_agrees(w, 0);
}

/* Heals the world and restarts all nodes, until they agree on their members. */
static inline void trouble_end(struct trouble *t)
{
    uint64_t end_ms = world_now_ms(t->w) + 90000;

    world_heal(t->w);
    world_run(t->w, 100); /* in which signals arrive */
    trouble_restart_all(t);
    while (!world_within(t->w, trouble_is_settled, 0, 10000)) {
        if (world_now_ms(t->w) > end_ms) {
            world_fail(t->w, 0, "the nodes do not agree on their members");
        }
        trouble_restart_all(t);
    }
}
