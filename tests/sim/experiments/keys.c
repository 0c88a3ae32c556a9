/* Keys: a write arrives at all nodes (P1), and no version decreases (P5). */
#include <stdio.h>

#include "tests/sim/experiments/experiment.h"

enum {
    PROBES = 40, /* of one trial */
};

/* --- convergence ------------------------------------------------------------- */

/* Reduces the memory per member for a thousand nodes. */
static void be_many(struct node_options *o)
{
    o->gossip.phi.window = 16;
    o->gossip.protocol = GOSSIP_PROTOCOL_V0;
}

/* Writes at random nodes, a few in each interval. */
static void run_convergence(struct trial *t)
{
    struct world *w = trial_settled(
            t, &(struct world_options){.node_template = harness_settings(500,
                                               trial_row(t)->nodes > 500 ? be_many : trial_often)});
    uint64_t interval_ms = world_interval_ms(w);

    for (size_t i = 0; i < PROBES; i++) {
        world_run(w, prng_below(trial_chance(t), interval_ms));
        world_probe(w, trial_any_node(t));
    }
    world_run(w, 20 * interval_ms);
    for (size_t i = 0; i < PROBES; i++) {
        uint64_t took_ms = world_probe_took_ms(w, i);

        if (trial_claim(t, took_ms != UINT64_MAX,
                    "a write has not arrived everywhere in 20 intervals")) {
            trial_measure(t, trial_intervals(w, took_ms));
        }
    }
    trial_end(t, w);
}

static const struct experiment_row rows_of_convergence[] = {
        {NULL, 3, 0, 0, 3, 8, false},
        {NULL, 10, 0, 0, 3, 6, false},
        {NULL, 30, 0, 0, 3, 4, false},
        {NULL, 100, 0, 0, 3, 2, false},
        {NULL, 1000, 0, 0, 0, 1, true},
        {NULL, 3, 0.3, 0, 8, 8, false},
        {NULL, 10, 0.3, 0, 8, 6, false},
        {NULL, 30, 0.3, 0, 8, 4, false},
        {NULL, 100, 0.3, 0, 8, 2, false},
        {NULL, 1000, 0.3, 0, 0, 1, true},
};

/* --- monotonicity ------------------------------------------------------------ */

/* A random write, deletion, cut, restart or healing. */
static void disturb(struct trial *t, struct world *w)
{
    struct prng *chance = trial_chance(t);
    uint64_t node = 1 + prng_below(chance, trial_row(t)->nodes);
    char key[16];

    (void)snprintf(key, sizeof(key), "key-%d", (int)prng_below(chance, 6));
    switch (prng_below(chance, 8)) {
    case 0:
        world_isolate(w, node);
        return;
    case 1:
        world_rejoin(w, node);
        return;
    case 2:
        world_apply(w, node, WORLD_KILL);
        world_restart(w, node, false);
        return;
    case 3:
        if (world_get(w, node, node, key) != NULL) {
            world_delete(w, node, key);
        }
        return;
    default:
        world_set(w, node, key, prng_below(chance, 2) == 0 ? "heads" : "tails");
        return;
    }
}

/* Datagrams are lost, delayed, duplicated and reordered. The simulator checks that no
 * version decreases and no deletion is undone. */
static void run_disorder(struct trial *t)
{
    const struct world_options o = {.node_template = harness_settings(200, trial_often),
            .link = {.loss = trial_row(t)->loss,
                    .doubled = 0.3,
                    .delay_us = 1000,
                    .jitter_us = 1500000}};
    struct world *w = trial_world(t, &o);

    world_run(w, 2 * world_interval_ms(w)); /* until all nodes have started */
    for (size_t i = 0; i < 200; i++) {
        disturb(t, w);
        world_run(w, prng_below(trial_chance(t), 700));
    }
    trial_end(t, w);
}

static const struct experiment_row rows_of_disorder[] = {
        {NULL, 4, 0.2, 0, 0, 6, false},
        {NULL, 8, 0.2, 0, 0, 6, false},
        {NULL, 20, 0.1, 0, 0, 2, false},
};

const struct experiment key_experiments[] = {
        {.name = "convergence",
                .promise = "P1",
                .claim = "a write reaches all nodes within 3 intervals (99 of "
                         "100), within 8 with 30 % loss",
                .unit = "intervals",
                .share = 0.99,
                .run = run_convergence,
                EXPERIMENT_ROWS(rows_of_convergence)},
        {.name = "disorder",
                .promise = "P5",
                .claim = "no key goes back to an older version, and no deletion "
                         "returns",
                .run = run_disorder,
                EXPERIMENT_ROWS(rows_of_disorder)},
        {.name = NULL},
};
