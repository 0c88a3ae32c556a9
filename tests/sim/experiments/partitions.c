/* Partitions heal without intervention (P4). */
#include <stdio.h>

#include "tests/sim/experiments/experiment.h"

enum {
    SECOND_MS = 1000,
    MINUTE_MS = 60 * SECOND_MS,
    HOUR_MS = 60 * MINUTE_MS,
    LEISURE_MS = 5 * MINUTE_MS, /* a generous limit, for measurements */
};

/* Measures from the healing until all nodes agree on members and keys. */
static void measure_healing(struct trial *t, struct world *w)
{
    uint64_t start_ms;

    world_set(w, 1, "side", "first");
    world_set(w, trial_row(t)->nodes, "side", "last");
    world_heal(w);
    start_ms = world_now_ms(w);
    if (trial_within(t, w, world_agrees, 0, LEISURE_MS, "one cluster again") &&
            trial_within(t, w, world_converged, 0, LEISURE_MS, "the same keys again")) {
        trial_measure(t, trial_intervals(w, world_now_ms(w) - start_ms));
    }
    trial_end(t, w);
}

/* --- reachability ----------------------------------------------------------- */

/* Node n is in part n mod `parts`. */
static void cut_into(struct world *w, uint64_t nodes, uint64_t parts)
{
    for (uint64_t a = 1; a <= nodes; a++) {
        for (uint64_t b = 1; b <= nodes; b++) {
            if (a % parts != b % parts) {
                world_set_cut(w, a, b, true);
            }
        }
    }
}

static void run_parts(struct trial *t, uint64_t parts)
{
    struct world *w = trial_settled(t, NULL);

    cut_into(w, trial_row(t)->nodes, parts);
    world_run(w, trial_row(t)->ms);
    measure_healing(t, w);
}

static void run_halves(struct trial *t)
{
    run_parts(t, 2);
}

static void run_thirds(struct trial *t)
{
    run_parts(t, 3);
}

static void run_one_alone(struct trial *t)
{
    struct world *w = trial_settled(t, NULL);

    world_isolate(w, trial_row(t)->nodes);
    world_run(w, trial_row(t)->ms);
    measure_healing(t, w);
}

/* Two halves that are connected through the first node only. Gossip passes through it,
 * so no node is declared dead. */
static void run_bridge(struct trial *t)
{
    struct world *w = trial_settled(t, NULL);

    cut_into(w, trial_row(t)->nodes, 2);
    for (uint64_t node = 2; node <= trial_row(t)->nodes; node++) {
        world_set_cut(w, 1, node, false);
        world_set_cut(w, node, 1, false);
    }
    world_run(w, trial_row(t)->ms);
    (void)trial_claim(t, world_agrees(w, 0), "a node is missing on the other side of the bridge");
    measure_healing(t, w);
}

/* The last node receives from all others, but they receive nothing from it. */
static void run_one_way(struct trial *t)
{
    struct world *w = trial_settled(t, NULL);
    uint64_t last = trial_row(t)->nodes;

    for (uint64_t node = 1; node < last; node++) {
        world_set_cut(w, last, node, true);
    }
    world_run(w, trial_row(t)->ms);
    (void)trial_claim(
            t, world_agrees_down(w, last), "a node counts as live that no other receives from");
    measure_healing(t, w);
}

/* A link that fails every few seconds. */
static void run_flipping(struct trial *t)
{
    struct world *w = trial_settled(t, NULL);
    uint64_t end_ms = world_now_ms(w) + trial_row(t)->ms;

    while (world_now_ms(w) < end_ms) {
        cut_into(w, trial_row(t)->nodes, 2);
        world_run(w, 1000 + prng_below(trial_chance(t), 9000));
        world_heal(w);
        world_run(w, 1000 + prng_below(trial_chance(t), 9000));
    }
    cut_into(w, trial_row(t)->nodes, 2);
    world_run(w, 30 * SECOND_MS);
    measure_healing(t, w);
}

/* 10 intervals and 2 s, at 500 ms. */
#define HEALED 14.0
/* For removed members: each node tries one old address every 30 s. */
#define FOUND (HEALED + 60.0)

static const struct experiment_row rows_of_halves[] = {
        {"30 s", 2, 0, 30 * SECOND_MS, HEALED, 6, false},
        {"30 s", 10, 0, 30 * SECOND_MS, HEALED, 6, false},
        {"3 min", 10, 0, 3 * MINUTE_MS, HEALED, 4, false},
        {"10 min", 50, 0, 10 * MINUTE_MS, HEALED, 1, true},
        {"1 h", 10, 0, HOUR_MS, FOUND, 2, false},
        {"24 h", 4, 0, 24 * HOUR_MS, FOUND, 1, true},
};

static const struct experiment_row rows_of_parts[] = {
        {"30 s", 9, 0, 30 * SECOND_MS, HEALED, 6, false},
        {"5 min", 30, 0, 5 * MINUTE_MS, HEALED, 2, false},
};

/* --- seeds that lead nowhere ------------------------------------------------------- */

static void forget_quickly(struct node_options *o)
{
    o->gossip.dead_grace_ms = 20000;
}

/* There is no seed, and both sides have removed each other. Only the stored addresses of
 * removed members connect them again. A former seed's address is not stored, so each node
 * starts with a single seed. */
static void run_forgotten(struct trial *t)
{
    struct world_options options = {
            .seeds = 1, .node_template = harness_settings(500, forget_quickly)};
    struct world *w = trial_settled(t, &options);
    uint64_t nodes = trial_row(t)->nodes;

    for (uint64_t node = 1; node <= nodes; node++) {
        world_set_seed(w, node, node);
    }
    cut_into(w, nodes, 2);
    world_run(w, trial_row(t)->ms);
    (void)trial_claim(t, !world_knows(w, 1, 2) && !world_knows(w, 2, 1),
            "the halves have not forgotten each other: nothing is tried");
    measure_healing(t, w);
}

static const struct experiment_row rows_of_the_forgotten[] = {
        {"no seeds, all forgotten", 4, 0, 2 * MINUTE_MS, FOUND, 6, false},
        {"no seeds, all forgotten", 10, 0, 2 * MINUTE_MS, FOUND, 4, false},
};

const struct experiment partition_experiments[] = {
        {.name = "halves",
                .promise = "P4",
                .claim = "two halves are one cluster again in 10 intervals and "
                         "2 s; 30 s later if they had removed each other",
                .unit = "intervals",
                .share = 1.0,
                .run = run_halves,
                EXPERIMENT_ROWS(rows_of_halves)},
        {.name = "thirds",
                .promise = "P4",
                .claim = "so are three parts",
                .unit = "intervals",
                .share = 1.0,
                .run = run_thirds,
                EXPERIMENT_ROWS(rows_of_parts)},
        {.name = "one-alone",
                .promise = "P4",
                .claim = "so is one of many",
                .unit = "intervals",
                .share = 1.0,
                .run = run_one_alone,
                EXPERIMENT_ROWS(rows_of_parts)},
        {.name = "bridge",
                .promise = "P4",
                .claim = "one node that reaches both sides connects them",
                .unit = "intervals",
                .share = 1.0,
                .run = run_bridge,
                EXPERIMENT_ROWS(rows_of_parts)},
        {.name = "one-way",
                .promise = "P4",
                .claim = "a node that can only receive is declared dead, and "
                         "returns as quickly",
                .unit = "intervals",
                .share = 1.0,
                .run = run_one_way,
                EXPERIMENT_ROWS(rows_of_parts)},
        {.name = "flip-flop",
                .promise = "P4",
                .claim = "a flapping link has no lasting effect",
                .unit = "intervals",
                .share = 1.0,
                .run = run_flipping,
                EXPERIMENT_ROWS(rows_of_parts)},
        {.name = "forgotten",
                .promise = "P4",
                .claim = "without a seed, stored addresses connect the halves",
                .unit = "intervals",
                .share = 1.0,
                .run = run_forgotten,
                EXPERIMENT_ROWS(rows_of_the_forgotten)},
        {.name = NULL},
};
