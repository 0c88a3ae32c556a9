/* Records (P6, P11). The simulator checks that each is acknowledged, reported as lost,
 * or on its way. */
#include <inttypes.h>

#include "shuffle/link/info.h"
#include "tests/sim/experiments/experiment.h"

enum {
    ENDING_MS = 60000, /* for a source to end */
    RECORD_BYTES = 64,
    PACE_US = 200,
};

static const char stage[] = "words";

/* The first nodes have sinks, the others sources. */
struct flow {
    struct world *w;
    uint64_t nodes;
    uint64_t sinks;
};

static void start_sink(struct flow *f, uint64_t node)
{
    (void)world_sink(f->w, &(struct world_sink_options){.node = node, .stage = stage});
}

/* `records`: 0 for a source that end_sources ends. */
static void start_source(struct flow *f, uint64_t node, uint64_t records)
{
    (void)world_source(f->w, &(struct world_source_options){.node = node,
                                     .stage = stage,
                                     .sinks = 1,
                                     .records = records,
                                     .pace_us = PACE_US,
                                     .record_bytes = RECORD_BYTES});
}

static struct flow flow_of(struct trial *t, const struct world_options *o)
{
    struct flow f = {.w = trial_settled(t, o),
            .nodes = trial_row(t)->nodes,
            .sinks = trial_row(t)->nodes / 2};

    for (uint64_t node = 1; node <= f.sinks; node++) {
        start_sink(&f, node);
    }
    world_run(f.w, 2000);
    for (uint64_t node = f.sinks + 1; node <= f.nodes; node++) {
        start_source(&f, node, 0);
    }
    world_run(f.w, 1000);
    return f;
}

/* Each source ends, with success or with the number of lost records. */
static void end_sources(struct trial *t, struct flow *f)
{
    world_heal(f->w);
    for (size_t i = 0; i < world_programs(f->w); i++) {
        const struct world_program *p = world_program(f->w, i);

        if (p->role == WORLD_SOURCE && p->state == WORLD_RUNNING) {
            world_end_source(f->w, i);
            (void)trial_within(t, f->w, world_program_has_ended, i, ENDING_MS, "a source ends");
        }
    }
}

static void end_flow(struct trial *t, struct flow *f)
{
    end_sources(t, f);
    trial_end(t, f->w);
}

/* --- connections that break ------------------------------------------------------ */

/* Connections of all nodes that replaced a broken one. */
static uint64_t reopened(const struct flow *f)
{
    uint64_t count = 0;
    struct shuffle_info peer;

    for (uint64_t node = 1; node <= f->nodes; node++) {
        const struct node *n = world_node(f->w, node);

        for (size_t i = 0; shuffle_info_at(&n->pool, i, &peer); i++) {
            count += peer.reconnects;
        }
    }
    return count;
}

static void claim_all_delivered(struct trial *t, const struct flow *f)
{
    for (size_t i = 0; i < world_programs(f->w); i++) {
        const struct world_program *p = world_program(f->w, i);

        if (p->role == WORLD_SOURCE) {
            (void)trial_claim(t, p->state == WORLD_DONE && p->sent > 0 && p->taken == p->sent,
                    "a source failed after %" PRIu64 " records, %" PRIu64
                    " of them acknowledged: %s",
                    p->sent, p->taken, p->text);
        }
    }
}

/* Sources write all the time, and another begins before each reset. */
static void run_breaks(struct trial *t)
{
    enum {
        RECORDS = 5000 /* of a second */
    };
    struct flow f = flow_of(t, NULL);
    uint64_t end_ms = world_now_ms(f.w) + trial_row(t)->ms;

    while (world_now_ms(f.w) < end_ms) {
        uint64_t sink = 1 + prng_below(trial_chance(t), f.sinks);
        uint64_t source = f.sinks + 1 + prng_below(trial_chance(t), f.nodes - f.sinks);

        start_source(&f, source, RECORDS);
        world_run(f.w, prng_below(trial_chance(t), 1500));
        world_break(f.w, source, sink);
        world_run(f.w, prng_below(trial_chance(t), 4500));
    }
    end_sources(t, &f);
    (void)trial_claim(t, reopened(&f) > 0, "no connection was opened again");
    claim_all_delivered(t, &f);
    trial_end(t, f.w);
}

static const struct experiment_row rows_of_breaks[] = {
        {"resets for a minute", 2, 0, 60000, 0, 4, false},
        {"resets for a minute", 6, 0, 60000, 0, 4, false},
};

/* --- nodes that die ----------------------------------------------------------------- */

static void run_lost(struct trial *t)
{
    struct flow f = flow_of(t, NULL);
    uint64_t end_ms = world_now_ms(f.w) + trial_row(t)->ms;

    while (world_now_ms(f.w) < end_ms) {
        uint64_t node = trial_any_node(t);

        world_apply(f.w, node, prng_below(trial_chance(t), 2) == 0 ? WORLD_KILL : WORLD_LOSE);
        world_run(f.w, prng_below(trial_chance(t), 10000));
        world_restart(f.w, node, false);
        world_run(f.w, 4000 + prng_below(trial_chance(t), 4000));
        if (node <= f.sinks) {
            start_sink(&f, node);
        } else {
            start_source(&f, node, 0);
        }
    }
    end_flow(t, &f);
}

static const struct experiment_row rows_of_the_lost[] = {
        {"a death each 10 s", 4, 0, 120000, 0, 4, false},
        {"a death each 10 s", 10, 0, 120000, 0, 2, false},
        {"a death each 10 s", 6, 0.3, 120000, 0, 2, false},
};

/* --- a sink that is slow ---------------------------------------------------------------- */

/* One of two stages has a slow sink. The source of the other stage must not wait for it. */
static void run_slow(struct trial *t)
{
    enum {
        RECORDS = 20000,
        LINE_US = 10
    };
    struct world *w = trial_settled(t, NULL);
    size_t quick;
    uint64_t start_ms;

    (void)world_sink(
            w, &(struct world_sink_options){.node = 2, .stage = "slow", .pace_us = 100000});
    (void)world_sink(w, &(struct world_sink_options){.node = 2, .stage = "quick"});
    world_run(w, 2000);
    (void)world_source(w, &(struct world_source_options){
                                  .node = 1, .stage = "slow", .sinks = 1, .record_bytes = 1024});
    world_run(w, 2000);
    start_ms = world_now_ms(w);
    quick = world_source(w, &(struct world_source_options){.node = 1,
                                    .stage = "quick",
                                    .sinks = 1,
                                    .records = RECORDS,
                                    .pace_us = LINE_US,
                                    .record_bytes = RECORD_BYTES});
    if (trial_within(t, w, world_program_has_ended, quick, ENDING_MS,
                "the source of the other stage is done")) {
        (void)trial_claim(t, world_program(w, quick)->state == WORLD_DONE,
                "the source of the other stage failed: %s", world_program(w, quick)->text);
        trial_measure(t, (double)(world_now_ms(w) - start_ms));
    }
    trial_end(t, w);
}

/* 20,000 records of 10 us each, and some round trips. */
static const struct experiment_row rows_of_the_slow[] = {
        {"10 records a second", 2, 0, 0, 2000, 4, false},
};

/* --- SIGTERM -------------------------------------------------------------------------------- */

static void often(struct node_options *o)
{
    o->checkpoint.interval_ms = 1000;
}

/* A node with a sink leaves under load, and its keys move. The simulator checks that no
 * acknowledged record is missing. */
static void run_leaving(struct trial *t)
{
    struct flow f =
            flow_of(t, &(struct world_options){.node_template = harness_settings(500, often)});
    uint64_t leaver = f.sinks;
    uint64_t start_ms = world_now_ms(f.w);

    world_apply(f.w, leaver, WORLD_STOP);
    if (trial_within(t, f.w, world_is_down, leaver, ENDING_MS,
                "the node that was done to leave has gone")) {
        trial_measure(t, (double)(world_now_ms(f.w) - start_ms));
    }
    world_run(f.w, 5000);
    for (size_t i = 0; i < world_programs(f.w); i++) {
        const struct world_program *p = world_program(f.w, i);

        (void)trial_claim(t, p->role != WORLD_SOURCE || p->state == WORLD_RUNNING,
                "a source ended with its sink's node: %s", p->text);
    }
    world_restart(f.w, leaver, false);
    end_flow(t, &f);
}

static const struct experiment_row rows_of_leaving[] = {
        {"one of the sinks' nodes", 4, 0, 0, 8500, 6, false},
        {"one of the sinks' nodes", 10, 0, 0, 8500, 3, false},
};

const struct experiment record_experiments[] = {
        {.name = "resets",
                .promise = "P6",
                .claim = "a connection that breaks loses no record and ends "
                         "no source",
                .run = run_breaks,
                EXPERIMENT_ROWS(rows_of_breaks)},
        {.name = "deaths",
                .promise = "P6",
                .claim = "when a node dies, each other source is notified of "
                         "its losses",
                .run = run_lost,
                EXPERIMENT_ROWS(rows_of_the_lost)},
        {.name = "slow-sink",
                .promise = "P6",
                .claim = "a slow sink does not delay other stages",
                .unit = "ms",
                .share = 1.0,
                .run = run_slow,
                EXPERIMENT_ROWS(rows_of_the_slow)},
        {.name = "leave",
                .promise = "P11",
                .claim = "a node drains within 8 s of SIGTERM, and no source "
                         "fails for it",
                .unit = "ms",
                .share = 1.0,
                .run = run_leaving,
                EXPERIMENT_ROWS(rows_of_leaving)},
        {.name = NULL},
};
