/* A node that has just joined opens streams before all others know it, while
 * checkpoints run continuously. */
#include "tests/repeat.h"
#include "tests/sim/words.h"

enum {
    SEEDS = 1,
    CALLS = 60,
    STRIDE_MS = 100,
};

static struct world *cluster(uint64_t seed)
{
    struct world *w = world_open(&(struct world_options){.nodes = 4,
            .seed = seed,
            .link = {.delay_us = 200, .jitter_us = 300, .loss = 0.3},
            .node_template = harness_settings(500, align_soon)});

    assert_true(world_within(w, world_agrees, 0, 60000));
    return w;
}

static bool is_active(struct world *w, uint64_t id)
{
    return world_node(w, id)->state == NODE_ACTIVE;
}

/* Its source begins while some do not know it yet; it is fed all the while. */
static void a_seed(uint64_t seed)
{
    struct world *w = cluster(seed);
    size_t before;
    size_t source;

    printf("seed %llu\n", (unsigned long long)seed);
    for (uint64_t id = 2; id <= 3; id++) {
        (void)sink_at(w, id);
    }
    world_apply(w, 4, WORLD_KILL);
    world_run(w, 10000);
    world_restart(w, 4, false);
    assert_true(world_within(w, is_active, 4, 30000));
    source = source_at(w, 4, 2, 500);
    before = world_commits(w);
    for (int i = 0; i < CALLS; i++) {
        (void)world_barrier(w, 1);
        world_run(w, STRIDE_MS);
    }
    assert_true(world_is_running(w, source));
    assert_true(world_commits(w) > before + CALLS / 2);
    world_end_source(w, source);
    expect_exit(w, source, WORLD_DONE, 20000);
    world_check_end(w);
    world_free(w);
}

TEST(a_joining_node_loses_no_stream_to_checkpoints)
{
    for (uint64_t seed = 1; seed <= repeated(SEEDS); seed++) {
        a_seed(seed);
    }
}
