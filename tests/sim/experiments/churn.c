/* Churn, simultaneous restarts, clock steps, many dead members, and duplicate ids. */
#include <stdio.h>

#include "tests/sim/experiments/experiment.h"

enum {
    MINUTE_MS = 60000,
    DEAD_PER_NODE = 60,
};

/* Room for all processes of all nodes. */
static void many_lives(struct node_options *o)
{
    o->gossip.members_max = 4096;
}

/* --- churn --------------------------------------------------------------------- */

/* One node in five is replaced each minute, while others write keys. */
static void run_churn(struct trial *t)
{
    struct world *w = trial_settled(
            t, &(struct world_options){.node_template = harness_settings(500, many_lives)});
    size_t nodes = trial_row(t)->nodes;
    uint64_t gap_ms = MINUTE_MS / (nodes / 5);
    uint64_t end_ms = world_now_ms(w) + trial_row(t)->ms;
    size_t probes = 0;

    while (world_now_ms(w) < end_ms) {
        uint64_t node = trial_any_node(t);

        world_apply(w, node, WORLD_KILL);
        world_run(w, prng_below(trial_chance(t), gap_ms));
        world_restart(w, node, prng_below(trial_chance(t), 2) == 0);
        world_run(w, gap_ms - prng_below(trial_chance(t), gap_ms));
        world_probe(w, trial_any_node(t));
        probes++;
    }
    world_run(w, 60 * world_interval_ms(w));
    for (size_t i = 0; i < probes; i++) {
        if (world_probe_took_ms(w, i) != UINT64_MAX) {
            trial_measure(t, trial_intervals(w, world_probe_took_ms(w, i)));
        }
    }
    (void)trial_claim(t, world_false_deaths(w) == 0, "%zu were found dead that were alive",
            world_false_deaths(w));
    trial_end(t, w);
}

static const struct experiment_row rows_of_churn[] = {
        {"20 % a minute", 10, 0, 10 * MINUTE_MS, 0, 3, false},
        {"20 % a minute", 50, 0, 5 * MINUTE_MS, 0, 1, true},
        {"20 % a minute", 20, 0.3, 5 * MINUTE_MS, 0, 2, false},
};

/* --- all at once ------------------------------------------------------------------ */

/* All nodes lose power and restart. */
static void run_mass_restart(struct trial *t)
{
    struct world *w = trial_settled(t, &(struct world_options){.has_disk = true});
    size_t nodes = trial_row(t)->nodes;
    uint64_t start_ms;

    for (uint64_t node = 1; node <= nodes; node++) {
        world_apply(w, node, WORLD_LOSE);
    }
    world_run(w, 5000);
    start_ms = world_now_ms(w);
    for (uint64_t node = 1; node <= nodes; node++) {
        world_restart(w, node, true);
    }
    if (trial_within(t, w, world_agrees, 0, SETTLING_MS,
                "all nodes agree on the members after the restart")) {
        trial_measure(t, trial_intervals(w, world_now_ms(w) - start_ms));
    }
    trial_end(t, w);
}

static const struct experiment_row rows_of_restarts[] = {
        {NULL, 3, 0, 0, 14, 4, false},
        {NULL, 30, 0, 0, 14, 3, false},
        {NULL, 100, 0, 0, 14, 1, false},
        {NULL, 30, 0.3, 0, 24, 3, false},
};

/* --- clocks ------------------------------------------------------------------------- */

/* A stepped wall clock causes no false death. After a step back, a restart still gives a
 * newer generation. */
static void run_clocks(struct trial *t)
{
    struct world *w = trial_settled(t, &(struct world_options){.has_disk = true});
    int64_t step_ms = (int64_t)trial_row(t)->ms;

    world_step_clock(w, 1, step_ms);
    world_step_clock(w, 2, -step_ms);
    world_run(w, MINUTE_MS);
    (void)trial_claim(t, world_false_deaths(w) == 0 && world_agrees(w, 0),
            "a clock that jumped was taken for a death");
    for (uint64_t node = 1; node <= 2; node++) {
        world_apply(w, node, WORLD_KILL);
        world_restart(w, node, true);
        (void)trial_within(
                t, w, world_agrees, 0, SETTLING_MS, "the new life under the other clock counts");
        world_set(w, node, "clock", "jumped");
        (void)trial_within(
                t, w, world_converged, 0, SETTLING_MS, "what the new life writes arrives");
    }
    trial_end(t, w);
}

static const struct experiment_row rows_of_clocks[] = {
        {"an hour, both ways", 5, 0, 60 * MINUTE_MS, 0, 4, false},
        {"a year, both ways", 5, 0, (uint64_t)365 * 24 * 60 * MINUTE_MS, 0, 4, false},
};

/* --- identities --------------------------------------------------------------- */

/* The last node starts with the id of the first, and must exit. Answers to its previous
 * process are no longer on their way: it would take one for the answer to its own Syn,
 * announce itself, and end the streams of the first node. */
static void run_duplicate_ids(struct trial *t)
{
    struct world *w = trial_settled(t, NULL);
    uint64_t last = trial_row(t)->nodes;

    world_apply(w, last, WORLD_KILL);
    world_run_intervals(w, 1);
    world_set_id(w, last, 1);
    world_restart(w, last, false);
    if (trial_within(t, w, world_is_down, last, MINUTE_MS, "the node with a duplicate id exits")) {
        (void)trial_claim(
                t, world_node(w, 1) != NULL, "the first node with this id has exited, too");
    }
    world_set_id(w, last, last);
    world_restart(w, last, false);
    trial_end(t, w);
}

static const struct experiment_row rows_of_twins[] = {
        {NULL, 3, 0, 0, 0, 4, false},
        {NULL, 20, 0, 0, 0, 2, false},
};

/* Two clusters on one network. Nodes of one get addresses that members of the other
 * still contact. */
static void run_reused_addresses(struct trial *t)
{
    struct world *w = trial_world(t, NULL);
    uint64_t half = trial_row(t)->nodes / 2;

    for (uint64_t node = half + 1; node <= 2 * half; node++) {
        world_set_cluster(w, node, "other");
        world_set_seed(w, node, 2 * half);
    }
    world_run(w, MINUTE_MS);
    world_set(w, 1, "owner", "weft");
    world_set(w, 2 * half, "owner", "other");
    for (uint64_t node = 2; node <= half; node += 2) {
        world_apply(w, node, WORLD_KILL);
        world_apply(w, node + half, WORLD_KILL);
        world_move(w, node + half, node);
        world_restart(w, node + half, false);
    }
    world_run(w, 5 * MINUTE_MS);
    for (uint64_t a = 1; a <= half; a++) {
        for (uint64_t b = half + 1; b <= 2 * half; b++) {
            (void)trial_claim(t, !world_knows(w, a, b) && !world_knows(w, b, a),
                    "node %d and node %d of two clusters know each other", (int)a, (int)b);
        }
    }
    world_check_end(w);
    world_free(w);
}

static const struct experiment_row rows_of_addresses[] = {
        {NULL, 6, 0, 0, 0, 4, false},
        {NULL, 20, 0, 0, 0, 2, false},
};

/* --- the dead ----------------------------------------------------------------------------- */

/* 1,200 dead members in all digests: datagrams stay within their bound, and no live
 * member is evicted. */
static void run_many_dead(struct trial *t)
{
    struct world *w = trial_settled(
            t, &(struct world_options){.node_template = harness_settings(500, many_lives)});
    size_t nodes = trial_row(t)->nodes;

    for (size_t life = 0; life < DEAD_PER_NODE; life++) {
        for (uint64_t node = 1; node <= nodes; node++) {
            world_apply(w, node, WORLD_LOSE);
            world_restart(w, node, false);
            world_run(w, 2 * world_interval_ms(w) / nodes + 1);
        }
        world_run(w, 3 * world_interval_ms(w));
    }
    (void)trial_within(t, w, world_agrees, 0, SETTLING_MS, "all nodes agree on the live members");
    for (size_t i = 0; i < 20; i++) {
        world_probe(w, trial_any_node(t));
        world_run(w, 300);
    }
    world_run(w, 30 * world_interval_ms(w));
    for (size_t i = 0; i < 20; i++) {
        if (trial_claim(t, world_probe_took_ms(w, i) != UINT64_MAX,
                    "a write has not arrived everywhere in 30 intervals")) {
            trial_measure(t, trial_intervals(w, world_probe_took_ms(w, i)));
        }
    }
    trial_end(t, w);
}

static const struct experiment_row rows_of_the_dead[] = {
        {"1,200 dead", 20, 0, 0, 4, 1, true},
        {"1,200 dead", 20, 0.3, 0, 12, 1, true},
};

const struct experiment churn_experiments[] = {
        {.name = "churn",
                .promise = "P4",
                .claim = "where one node in five is replaced each minute, "
                         "writes arrive "
                         "and no live node is declared dead",
                .unit = "intervals",
                .share = 0.99,
                .run = run_churn,
                EXPERIMENT_ROWS(rows_of_churn)},
        {.name = "mass-restart",
                .promise = "P4",
                .claim = "nodes that start at the same time find each other",
                .unit = "intervals",
                .share = 0.99,
                .run = run_mass_restart,
                EXPERIMENT_ROWS(rows_of_restarts)},
        {.name = "clocks",
                .promise = "P3",
                .claim = "wall clocks may jump",
                .unit = "",
                .share = 0.99,
                .run = run_clocks,
                EXPERIMENT_ROWS(rows_of_clocks)},
        {.name = "twins",
                .promise = "P3",
                .claim = "of two nodes with one id, one ends",
                .unit = "",
                .share = 0.99,
                .run = run_duplicate_ids,
                EXPERIMENT_ROWS(rows_of_twins)},
        {.name = "addresses",
                .promise = "P12",
                .claim = "clusters that meet by reused addresses stay apart",
                .unit = "",
                .share = 0.99,
                .run = run_reused_addresses,
                EXPERIMENT_ROWS(rows_of_addresses)},
        {.name = "many-dead",
                .promise = "P1",
                .claim = "1,200 dead members do not evict live ones",
                .unit = "intervals",
                .share = 0.99,
                .run = run_many_dead,
                EXPERIMENT_ROWS(rows_of_the_dead)},
        {.name = NULL},
};
