/* Random faults in whole clusters under load.
 *
 * Each seed is a cluster of 2 to 7 nodes with up to 3 sources and sinks and a
 * random network. For 20 s checkpoints are requested while nodes are killed, paused
 * between two actions, cut off, stopped and restarted, connections are lost, and
 * programs start, pause and end. Then all faults end, and a checkpoint must commit
 * on all nodes. sim/check.c asserts the invariants meanwhile. */
#include "base/prng.h"
#include "tests/cmocka.h"
#include "tests/repeat.h"
#include "tests/sim/trouble.h"

TEST_SET(extended);

enum {
    SEEDS = 4,
    TROUBLE_MS = 20000,
    STAGES = 2,
    PROGRAMS_MAX = 3, /* of each role and stage, at one time */
};

static const char *const stages[STAGES] = {"words", "lines"};

struct run {
    struct world *w;
    struct prng *chance;
    uint64_t nodes;
    uint64_t align_timeout_ms;
    uint64_t stages; /* in use */
    uint64_t sinks; /* running sinks of a stage */
    uint64_t sources;
    struct trouble trouble;
};

static uint64_t below(struct run *r, uint64_t bound)
{
    return prng_below(r->chance, bound);
}

static uint64_t any_node(struct run *r)
{
    return 1 + below(r, r->nodes);
}

/* --- programs --------------------------------------------------------------- */

static size_t count_running(const struct run *r, enum world_role role, const char *stage)
{
    size_t count = 0;

    for (size_t i = 0; i < world_programs(r->w); i++) {
        const struct world_program *p = world_program(r->w, i);

        count += p->role == role && p->state < WORLD_DONE && p->stage[0] == stage[0] ? 1 : 0;
    }
    return count;
}

static void start_sink(struct run *r, const char *stage)
{
    uint64_t node = any_node(r);

    if (world_node(r->w, node) == NULL || count_running(r, WORLD_SINK, stage) >= r->sinks) {
        return;
    }
    (void)world_sink(r->w, &(struct world_sink_options){.node = node,
                                   .stage = stage,
                                   .sources = below(r, 4) == 0 ? 1 : 0,
                                   .pace_us = below(r, 3) * 200,
                                   .window_bytes = (size_t)2048 << below(r, 6)});
}

static void start_source(struct run *r, const char *stage)
{
    uint64_t node = any_node(r);

    if (world_node(r->w, node) == NULL || count_running(r, WORLD_SOURCE, stage) >= r->sources) {
        return;
    }
    (void)world_source(r->w, &(struct world_source_options){.node = node,
                                     .stage = stage,
                                     .sinks = 1 + (uint32_t)(below(r, 4) == 0),
                                     .records = below(r, 4) == 0 ? 1 + below(r, 4000) : 0,
                                     .pace_us = 500 + below(r, 4000),
                                     .record_bytes = (size_t)(16 << below(r, 6))});
}

/* Replaces programs that have ended. */
static void start_programs(struct run *r)
{
    for (uint64_t i = 0; i < r->stages; i++) {
        start_sink(r, stages[i]);
        start_source(r, stages[i]);
    }
}

/* `exists` is false if it has ended already. */
static size_t any_program(struct run *r, bool *exists)
{
    size_t count = world_programs(r->w);
    size_t program = count == 0 ? 0 : (size_t)below(r, count);

    *exists = count > 0 && world_program(r->w, program)->state < WORLD_DONE &&
              world_program(r->w, program)->role != WORLD_CALLER;
    return program;
}

static void trouble_a_program(struct run *r)
{
    bool exists;
    size_t program = any_program(r, &exists);

    if (!exists) {
        return;
    }
    switch (below(r, 4)) {
    case 0:
        world_kill_program(r->w, program);
        break;
    case 1:
        world_end_source(r->w, program);
        break;
    default:
        world_hang_program(r->w, program, below(r, 2) == 0);
        break;
    }
}

/* --- faults ---------------------------------------------------------------------- */

static void ask(struct run *r, uint64_t id)
{
    if (world_node(r->w, id) != NULL) {
        (void)world_barrier(r->w, id);
    }
}

static void make_trouble(struct run *r)
{
    switch (below(r, 4)) {
    case 0:
        trouble_a_program(r);
        break;
    case 1:
        ask(r, any_node(r));
        break;
    default:
        trouble_begin(&r->trouble);
        ask(r, any_node(r));
        break;
    }
}

/* In some clusters faults hardly ever overlap. */
static void run_trouble(struct run *r)
{
    uint64_t end_ms = world_now_ms(r->w) + TROUBLE_MS;
    uint64_t pace_ms = 50 + below(r, below(r, 2) == 0 ? 400 : 4000);

    while (world_now_ms(r->w) < end_ms) {
        start_programs(r);
        make_trouble(r);
        world_run(r->w, 1 + below(r, pace_ms));
        trouble_end_some(&r->trouble);
    }
}

/* --- the end ------------------------------------------------------------------------ */

/* Paused programs continue, and sources end. */
static void end_programs(struct run *r)
{
    for (size_t i = 0; i < world_programs(r->w); i++) {
        const struct world_program *p = world_program(r->w, i);

        if (p->role == WORLD_SOURCE) {
            world_set_pace(r->w, i, 0);
            world_end_source(r->w, i);
        } else if (p->role == WORLD_SINK) {
            world_set_pace(r->w, i, 0);
        }
    }
}

static bool knows_commit(const struct node *n, uint64_t epoch)
{
    const struct checkpoint_history *l = &n->checkpoint.history;

    for (size_t age = 0; age < l->count; age++) {
        const struct checkpoint_entry *e = checkpoint_history_at(l, age);

        if (e->epoch >= epoch && !e->is_running && e->outcome == SHUFFLE_OUTCOME_COMMITTED) {
            return true;
        }
    }
    return false;
}

static bool everybody_knows(struct run *r, uint64_t epoch)
{
    for (uint64_t id = 1; id <= r->nodes; id++) {
        if (!knows_commit(world_node(r->w, id), epoch)) {
            return false;
        }
    }
    return true;
}

/* From the caller's answer: an earlier, higher epoch may be unknown once all nodes
 * without a data_dir have restarted. */
static uint64_t epoch_of(const struct world_program *call)
{
    static const char before[] = "\"epoch\":\"";
    const char *at = strstr(call->text, before);

    return at == NULL ? UINT64_MAX : strtoull(at + sizeof(before) - 1, NULL, 10);
}

static void commit(struct run *r)
{
    uint64_t end_ms = world_now_ms(r->w) + 4 * r->align_timeout_ms + 20000;
    bool is_done = false;

    while (!is_done) {
        size_t call = world_barrier(r->w, any_node(r));

        assert_true(world_now_ms(r->w) < end_ms);
        assert_true(
                world_within(r->w, world_program_has_ended, call, 2 * r->align_timeout_ms + 5000));
        world_run(r->w, 1000);
        is_done = world_program(r->w, call)->state == WORLD_DONE &&
                  everybody_knows(r, epoch_of(world_program(r->w, call)));
    }
}

/* A source that still waits for sinks has sent nothing. */
static void all_sources_end(struct run *r)
{
    for (size_t i = 0; i < world_programs(r->w); i++) {
        const struct world_program *p = world_program(r->w, i);

        if (p->role == WORLD_SOURCE && p->state != WORLD_WAITING) {
            assert_true(world_within(r->w, world_program_has_ended, i, 30000));
        }
    }
}

/* --- a seed ---------------------------------------------------------------------------- */

static uint64_t tuned_align_timeout_ms; /* of the current seed */
static uint64_t tuned_interval_ms;
static uint32_t tuned_expect;

static void tune(struct node_options *o)
{
    o->checkpoint.align_timeout_ms = tuned_align_timeout_ms;
    o->checkpoint.interval_ms = tuned_interval_ms;
    o->checkpoint.expect = tuned_expect;
    o->streams.align_timeout_ms = tuned_align_timeout_ms;
    o->streams.window_bytes = 256 * 1024;
}

static void begin(struct run *r, uint64_t seed)
{
    struct prng chance;

    prng_init(&chance, seed ^ 0x5eed);
    r->nodes = 2 + prng_below(&chance, 6);
    r->align_timeout_ms = 1000 + prng_below(&chance, 4000);
    tuned_align_timeout_ms = r->align_timeout_ms;
    tuned_interval_ms = prng_below(&chance, 2) == 0 ? 0 : 200 + prng_below(&chance, 2000);
    tuned_expect = prng_below(&chance, 4) == 0 ? (uint32_t)r->nodes : 0;
    r->w = world_open(&(struct world_options){.nodes = r->nodes,
            .seed = seed,
            .link = {.delay_us = 200, .jitter_us = 300},
            .buffer_bytes = (size_t)4096 << prng_below(&chance, 6),
            .has_disk = prng_below(&chance, 2) == 0,
            .store_us = prng_below(&chance, 50000),
            .store_fails = prng_below(&chance, 4) == 0 ? 0.05 : 0.0,
            .node_template = harness_settings(500, tune)});
    r->chance = world_rng(r->w);
    r->trouble = trouble_of(r->w, false);
    r->stages = 1 + below(r, STAGES);
    r->sinks = below(r, PROGRAMS_MAX + 1);
    r->sources = below(r, PROGRAMS_MAX + 1);
}

static void run_seed(uint64_t seed)
{
    struct run r = {.w = NULL};

    begin(&r, seed);
    assert_true(world_within(r.w, world_agrees, 0, 30000));
    for (size_t i = 0; i < PROGRAMS_MAX; i++) {
        start_programs(&r);
    }
    world_run(r.w, 1000);
    run_trouble(&r);
    trouble_end(&r.trouble);
    end_programs(&r);
    commit(&r);
    all_sources_end(&r);
    world_check_end(r.w);
    world_free(r.w);
}

TEST(random_faults_break_no_checkpoint_invariant)
{
    struct seeds s = seeds_from(1, SEEDS);

    (void)unsetenv("WEFT_SEED"); /* each world reads it itself */
    while (seeds_next(&s)) {
        run_seed(s.seed);
    }
}
