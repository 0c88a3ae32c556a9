/* Connections of the leader are lost repeatedly while checkpoints run and sinks
 * come. The leader has no streams, and streams of other nodes must not fail. */
#include "base/prng.h"
#include "tests/repeat.h"
#include "tests/sim/words.h"

TEST_SET(extended);

enum {
    SEEDS = 1,
    NODES = 5,
    EVENTS = 120,
    SOURCES_MAX = 30,
};

static void tune(struct node_options *o)
{
    align_soon(o);
    o->checkpoint.patience = 0; /* unreachable members are not suspended */
}

struct run {
    struct world *w;
    struct prng chance;
    size_t sources[SOURCES_MAX];
    size_t sources_count;
};

static uint64_t any_but_the_leader(struct run *r)
{
    return 2 + prng_below(&r->chance, NODES - 1);
}

static void start_source(struct run *r)
{
    if (r->sources_count < SOURCES_MAX) {
        r->sources[r->sources_count++] =
                world_source(r->w, &(struct world_source_options){.node = any_but_the_leader(r),
                                           .stage = "words",
                                           .sinks = 1,
                                           .records = 200 + prng_below(&r->chance, 3000),
                                           .pace_us = 500 + prng_below(&r->chance, 2000)});
    }
}

static void happen(struct run *r)
{
    switch (prng_below(&r->chance, 10)) {
    case 0:
    case 1:
        world_break(r->w, 1, any_but_the_leader(r));
        break;
    case 2:
        start_source(r);
        break;
    case 3:
        (void)world_sink(r->w,
                &(struct world_sink_options){.node = any_but_the_leader(r), .stage = "words"});
        break;
    default:
        (void)world_barrier(r->w, 1 + prng_below(&r->chance, NODES));
        break;
    }
    world_run(r->w, 1 + prng_below(&r->chance, 100));
}

static void a_seed(uint64_t seed)
{
    struct run r = {.w = world_open(&(struct world_options){.nodes = NODES,
                            .seed = seed,
                            .link = {.delay_us = 3000, .jitter_us = 1000},
                            .node_template = harness_settings(500, tune)})};

    printf("seed %llu\n", (unsigned long long)seed);
    prng_init(&r.chance, seed);
    assert_true(world_within(r.w, world_agrees, 0, 30000));
    (void)sink_at(r.w, 2);
    world_run(r.w, 2000);
    for (int i = 0; i < EVENTS; i++) {
        happen(&r);
    }
    for (size_t i = 0; i < r.sources_count; i++) {
        assert_true(world_within(r.w, world_program_has_ended, r.sources[i], 30000));
        if (world_program(r.w, r.sources[i])->state != WORLD_DONE) {
            fail_msg("%s", world_program(r.w, r.sources[i])->text);
        }
    }
    world_check_end(r.w);
    world_free(r.w);
}

TEST(lost_connections_of_the_leader_fail_no_stream)
{
    for (uint64_t seed = 1; seed <= repeated(SEEDS); seed++) {
        a_seed(seed);
    }
}

/* Node 3 works, and its connection from the leader is new. */
TEST(one_lost_connection_suspends_no_member)
{
    struct world *w =
            agreed(&(struct world_options){.nodes = 3, .seed = 1, .link = {.delay_us = 200}});
    size_t source;

    (void)sink_at(w, 2);
    source = source_at(w, 3, 1, 100);
    assert_true(world_within(w, world_is_running, source, 5000));
    (void)world_barrier(w, 1);
    world_run(w, 500);
    world_break(w, 1, 3);
    for (int i = 0; i < 3; i++) {
        world_run(w, 5);
        (void)world_barrier(w, 1);
    }
    world_run(w, 1000);
    world_end_source(w, source);
    expect_exit(w, source, WORLD_DONE, 10000);
    world_free(w);
}
