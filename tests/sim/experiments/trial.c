#include "tests/sim/experiments/trial.h"

#include <stdarg.h>
#include <stdio.h>

#include "base/hash.h"

enum {
    FLOW_NODES_MAX = 100, /* larger clusters have no streams */
    ASK_AGAIN_MS = 3000,
    CALLS_MAX = 4, /* requests for a checkpoint at the end */
    PROOF_RECORDS = 200,
};

struct trial {
    const struct experiment *experiment;
    const struct experiment_row *row;
    const struct trial_options *options;
    struct prng chance;
    uint64_t worlds; /* made so far */
    FILE *report;
};

const struct experiment_row *trial_row(const struct trial *t)
{
    return t->row;
}

struct prng *trial_chance(struct trial *t)
{
    return &t->chance;
}

/* Each world of a trial has its own seed. */
static uint64_t next_seed(struct trial *t)
{
    uint64_t parts[] = {t->options->seed, t->worlds++};

    return t->worlds == 1 ? t->options->seed : hash_xxh3(bytes_of(parts, sizeof(parts)));
}

/* A link without any element gets the default one. */
static bool is_unset(const struct world_link *link)
{
    return link->delay_us == 0 && link->jitter_us == 0 && link->loss == 0.0 && link->doubled == 0.0;
}

void trial_often(struct node_options *o)
{
    o->checkpoint.interval_ms = 10000;
}

struct world *trial_world(struct trial *t, const struct world_options *options)
{
    struct world_options o = options != NULL ? *options : (struct world_options){.nodes = 0};
    struct world *w;

    if (o.nodes == 0) {
        o.nodes = t->row->nodes;
    }
    if (o.seed == 0) {
        o.seed = next_seed(t);
    }
    if (is_unset(&o.link)) {
        o.link = (struct world_link){
                .loss = t->row->loss, .doubled = 0.02, .delay_us = 1000, .jitter_us = 29000};
    }
    if (o.node_template == NULL) {
        o.node_template = harness_settings(500, trial_often);
    }
    o.traces = t->options->traces;
    o.only = t->options->only != NULL ? harness_only(t->options->only) : NULL;
    w = world_open(&o);
    if (t->worlds == 1 && t->options->until_ms > 0) {
        world_end_at(w, t->options->until_ms);
    }
    return w;
}

/* --- what runs meanwhile ------------------------------------------------------ */

/* Starts streams, so that the checks of records and checkpoints apply to all
 * experiments. */
static void let_flow(struct world *w, uint64_t nodes)
{
    static const char stage[] = "meanwhile";

    if (nodes < 2 || nodes > FLOW_NODES_MAX) {
        return;
    }
    (void)world_sink(w, &(struct world_sink_options){.node = nodes, .stage = stage});
    (void)world_sink(w, &(struct world_sink_options){.node = nodes / 2 + 1, .stage = stage});
    (void)world_source(w, &(struct world_source_options){
                                  .node = 1, .stage = stage, .sinks = 1, .pace_us = 100000});
}

static uint64_t first_up(struct world *w, uint64_t node, uint64_t last)
{
    while (node != last && world_node(w, node) == NULL) {
        node += node < last ? 1 : UINT64_MAX;
    }
    return node;
}

/* A connection may still be in back-off after the fault. Then the checkpoint fails at
 * once, and is requested again later. */
static bool commits(struct trial *t, struct world *w, uint64_t at)
{
    for (size_t i = 0; i < CALLS_MAX; i++) {
        size_t call = world_barrier(w, at);

        (void)world_within(w, world_program_has_ended, call, SETTLING_MS);
        if (world_program(w, call)->state == WORLD_DONE) {
            return true;
        }
        world_run(w, ASK_AGAIN_MS);
    }
    return trial_claim(t, false, "no checkpoint is committed after the healing");
}

/* After the healing, a source must succeed and a checkpoint must be committed. */
static void prove_flow(struct trial *t, struct world *w)
{
    uint64_t nodes = t->row->nodes;
    uint64_t from = first_up(w, nodes, 1);
    uint64_t to = first_up(w, 1, nodes);
    size_t source;

    if (nodes > FLOW_NODES_MAX) {
        return;
    }
    (void)world_sink(w, &(struct world_sink_options){.node = to, .stage = "after", .sources = 1});
    source = world_source(w, &(struct world_source_options){.node = from,
                                     .stage = "after",
                                     .sinks = 1,
                                     .records = PROOF_RECORDS,
                                     .pace_us = 1000});
    (void)commits(t, w, to);
    if (trial_within(t, w, world_program_has_ended, source, SETTLING_MS,
                "a source ends after the healing")) {
        (void)trial_claim(t, world_program(w, source)->state == WORLD_DONE,
                "a source failed after the healing: %s", world_program(w, source)->text);
    }
}

/* --- beginnings and ends -------------------------------------------------------- */

struct world *trial_settled(struct trial *t, const struct world_options *options)
{
    struct world *w = trial_world(t, options);

    (void)trial_within(t, w, world_agrees, 0, SETTLING_MS, "all nodes agree on the members");
    let_flow(w, t->row->nodes);
    world_run_intervals(w, 20);
    return w;
}

uint64_t trial_any_node(struct trial *t)
{
    return 1 + prng_below(&t->chance, t->row->nodes);
}

void trial_heal(struct trial *t, struct world *w)
{
    world_heal(w);
    (void)trial_within(
            t, w, world_agrees, 0, SETTLING_MS, "all nodes agree on the members after the healing");
    (void)trial_within(t, w, world_converged, 0, SETTLING_MS,
            "all nodes have the same keys after the healing");
    prove_flow(t, w);
    world_check_end(w);
}

void trial_end(struct trial *t, struct world *w)
{
    trial_heal(t, w);
    world_free(w);
}

/* Flushed at once: the process may abort. */
static void report(struct trial *t, char kind, const char *format, va_list args)
{
    (void)fputc(kind, t->report);
    (void)fputc(' ', t->report);
    (void)vfprintf(t->report, format, args);
    (void)fputc('\n', t->report);
    (void)fflush(t->report);
}

static void say(struct trial *t, char kind, const char *format, ...)
        __attribute__((format(printf, 3, 4)));

static void say(struct trial *t, char kind, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    report(t, kind, format, args);
    va_end(args);
}

void trial_measure(struct trial *t, double value)
{
    say(t, '=', "%.17g", value);
}

void trial_count(struct trial *t, size_t event, uint64_t count)
{
    assert(event < t->experiment->events_count && event < EXPERIMENT_EVENTS_MAX);
    say(t, '#', "%zu %" PRIu64, event, count);
}

bool trial_claim(struct trial *t, bool is_so, const char *format, ...)
{
    va_list args;

    if (!is_so) {
        va_start(args, format);
        report(t, '!', format, args);
        va_end(args);
    }
    return is_so;
}

bool trial_within(struct trial *t, struct world *w, world_condition *claim, uint64_t about,
        uint64_t ms, const char *what)
{
    return trial_claim(t, world_within(w, claim, about, ms), "not within %.1f s: %s",
            (double)ms / 1000.0, what);
}

double trial_intervals(const struct world *w, uint64_t ms)
{
    return (double)ms / (double)world_interval_ms(w);
}

void trial_run(const struct experiment *experiment, const struct experiment_row *row,
        const struct trial_options *options, FILE *report)
{
    struct trial t = {.experiment = experiment, .row = row, .options = options, .report = report};

    prng_init(&t.chance, ~options->seed);
    experiment->run(&t);
    (void)fputs(".\n", report);
    (void)fflush(report);
}
