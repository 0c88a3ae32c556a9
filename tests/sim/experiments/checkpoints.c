/* Checkpoints (P8, P9, P13): how long they take, and that they succeed again after
 * faults. The simulator itself checks that a committed checkpoint is a cut with one
 * outcome. */
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "tests/sim/experiments/experiment.h"

enum {
    ALIGN_MS = 8000, /* the default */
    STEPS = 60, /* effects of a leader during one checkpoint */
};

static const char stage[] = "words";

/* A local network. */
static const struct world_link near = {.delay_us = 200, .jitter_us = 300};

static struct world *cluster(struct trial *t, void (*tune)(struct node_options *o))
{
    struct world_link link = near;
    struct world_options o = {.has_disk = true,
            .store_us = 3000,
            .node_template = harness_settings(500, tune != NULL ? tune : trial_often)};

    link.loss = trial_row(t)->loss;
    o.link = link;
    return trial_settled(t, &o);
}

/* A source at each odd node, a sink at each even one. */
static void let_flow(struct world *w, uint64_t nodes)
{
    for (uint64_t node = 2; node <= nodes; node += 2) {
        (void)world_sink(w, &(struct world_sink_options){.node = node, .stage = stage});
    }
    world_run(w, 2000);
    for (uint64_t node = 1; node <= nodes; node += 2) {
        (void)world_source(w, &(struct world_source_options){
                                      .node = node, .stage = stage, .sinks = 1, .pace_us = 1000});
    }
    world_run(w, 1000);
}

static bool is_committed(const struct world_program *call)
{
    return call->state == WORLD_DONE && strstr(call->text, "\"outcome\":\"committed\"") != NULL;
}

/* The duration that the node reports. */
static double duration_ms(const struct world_program *call)
{
    static const char before[] = "\"duration_us\":";
    const char *at = strstr(call->text, before);

    return at == NULL ? 0.0 : (double)strtoull(at + sizeof(before) - 1, NULL, 10) / 1000.0;
}

/* Requests checkpoints until one is committed. */
static bool commits_within(struct world *w, uint64_t at, uint64_t ms)
{
    uint64_t end_ms = world_now_ms(w) + ms;

    while (world_now_ms(w) < end_ms) {
        size_t call = world_barrier(w, at);

        (void)world_within(w, world_program_has_ended, call, end_ms - world_now_ms(w));
        if (is_committed(world_program(w, call))) {
            return true;
        }
        world_run(w, 20);
    }
    return false;
}

/* --- progress --------------------------------------------------------------------- */

static void run_progress(struct trial *t)
{
    struct world *w = cluster(t, NULL);

    let_flow(w, trial_row(t)->nodes);
    for (size_t i = 0; i < 20; i++) {
        size_t call = world_barrier(w, trial_any_node(t));

        (void)trial_within(
                t, w, world_program_has_ended, call, ALIGN_MS + 2000, "a checkpoint ends");
        (void)trial_claim(t, is_committed(world_program(w, call)), "it was not committed: %s",
                world_program(w, call)->text);
        trial_measure(t, duration_ms(world_program(w, call)));
        world_run(w, prng_below(trial_chance(t), 1000));
    }
    trial_end(t, w);
}

static const struct experiment_row rows_of_progress[] = {
        {NULL, 3, 0, 0, ALIGN_MS + 2000, 4, false},
        {NULL, 10, 0, 0, ALIGN_MS + 2000, 3, false},
        {NULL, 30, 0, 0, ALIGN_MS + 2000, 2, false},
        {NULL, 100, 0, 0, ALIGN_MS + 2000, 1, true},
        {NULL, 10, 0.3, 0, ALIGN_MS + 2000, 3, false},
};

/* --- failover ------------------------------------------------------------------------- */

/* Kills the nodes one after the other, the leader included. */
static void run_failover(struct trial *t)
{
    struct world *w = cluster(t, NULL);
    uint64_t nodes = trial_row(t)->nodes;

    let_flow(w, nodes);
    (void)commits_within(w, 1, ALIGN_MS);
    for (uint64_t victim = 1; victim <= nodes && victim <= 4; victim++) {
        uint64_t start_ms = world_now_ms(w);

        world_apply(w, victim, prng_below(trial_chance(t), 2) == 0 ? WORLD_KILL : WORLD_LOSE);
        if (trial_claim(t, commits_within(w, victim % nodes + 1, 60000),
                    "no checkpoint is committed after the death of node %d", (int)victim)) {
            trial_measure(t, (double)(world_now_ms(w) - start_ms));
        }
        world_restart(w, victim, true);
        (void)trial_within(t, w, world_agrees, 0, SETTLING_MS, "the killed node is back");
    }
    trial_end(t, w);
}

/* 12 intervals for the detection, and 2 s. */
static const struct experiment_row rows_of_failover[] = {
        {NULL, 3, 0, 0, 8000, 4, false},
        {NULL, 10, 0, 0, 8000, 3, false},
};

/* --- a leader that stands still between any two of its actions -------------------------- */

static void run_paused_leader(struct trial *t)
{
    struct world *w = cluster(t, NULL);
    uint64_t nodes = trial_row(t)->nodes;

    let_flow(w, nodes);
    for (uint64_t steps = 0; steps < STEPS; steps += 3) {
        uint64_t more = prng_below(trial_chance(t), 3);

        (void)world_barrier(w, 2);
        world_strike(w, 1, WORLD_STRIKE_PAUSE, steps + more);
        world_run(w, trial_row(t)->ms);
        world_strike(w, 1, WORLD_STRIKE_NONE, 0);
        world_apply(w, 1, WORLD_RESUME);
        (void)trial_within(
                t, w, world_agrees, 0, SETTLING_MS, "the leader that stood still is back");
        (void)trial_claim(t, commits_within(w, 2, 2 * ALIGN_MS + 4000),
                "no checkpoint is committed after the leader stood still");
    }
    trial_end(t, w);
}

static const struct experiment_row rows_of_a_paused_leader[] = {
        {"2 s", 3, 0, 2000, 0, 3, false},
        {"10 s", 3, 0, 10000, 0, 3, false},
        {"20 s", 5, 0, 20000, 0, 2, true},
};

/* --- two sides -------------------------------------------------------------------------------- */

static void expect_five(struct node_options *o)
{
    o->checkpoint.expect = 5;
}

/* Only the larger side commits; the nodes of the smaller side learn the outcome. */
static void run_two_sides(struct trial *t)
{
    struct world *w = cluster(t, expect_five);
    size_t before;

    let_flow(w, 5);
    (void)trial_claim(t, commits_within(w, 1, ALIGN_MS), "no checkpoint is committed");
    world_partition(w, 2);
    world_run(w, trial_row(t)->ms);
    before = world_commits(w);
    (void)trial_claim(t, !commits_within(w, 1, 20000), "two of five have committed a checkpoint");
    (void)trial_claim(
            t, world_commits(w) == before, "two of five nodes have committed a checkpoint");
    (void)trial_claim(t, commits_within(w, 4, 20000), "three of five cannot commit a checkpoint");
    world_heal(w);
    (void)trial_within(t, w, world_agrees, 0, SETTLING_MS, "one cluster again");
    (void)trial_claim(
            t, commits_within(w, 1, 2 * ALIGN_MS), "no checkpoint is committed after the healing");
    trial_end(t, w);
}

static const struct experiment_row rows_of_two_sides[] = {
        {"2 and 3, expect = 5", 5, 0, 10000, 0, 4, false},
        {"at once", 5, 0, 1, 0, 4, false},
};

const struct experiment checkpoint_experiments[] = {
        {.name = "progress",
                .promise = "P9",
                .claim = "a checkpoint ends within align_timeout and 2 s",
                .unit = "ms",
                .share = 1.0,
                .run = run_progress,
                EXPERIMENT_ROWS(rows_of_progress)},
        {.name = "failover",
                .promise = "P13",
                .claim = "after a kill -9 of any node the next checkpoint "
                         "commits within detection and 2 s",
                .unit = "ms",
                .share = 1.0,
                .run = run_failover,
                EXPERIMENT_ROWS(rows_of_failover)},
        {.name = "paused-leader",
                .promise = "P8",
                .claim = "a leader may be paused between any two actions",
                .run = run_paused_leader,
                EXPERIMENT_ROWS(rows_of_a_paused_leader)},
        {.name = "two-sides",
                .promise = "P8",
                .claim = "with `expect`, half or less of the cluster commits "
                         "nothing",
                .run = run_two_sides,
                EXPERIMENT_ROWS(rows_of_two_sides)},
        {.name = NULL},
};
