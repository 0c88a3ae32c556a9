/* Sources and sinks of one stage start at random moments, in clusters whose nodes join,
 * stop and die, half of the time the leader.
 *
 * sim/check.c asserts after each step that no key has two owners. At the end
 * all sinks have a share. */
#include "tests/cmocka.h"
#include "tests/repeat.h"
#include "tests/sim/harness.h"

TEST_SET(extended);

enum {
    SEEDS = 40,
    NODES_MAX = 6,
    SOURCES_MAX = 4, /* at one time */
    TURNS = 60,
    SHARE_MS = 20000, /* also after aborted checkpoints */
};

static void settle_soon(struct node_options *o)
{
    o->checkpoint.align_timeout_ms = 3000;
    o->streams.align_timeout_ms = 3000;
}

static uint64_t below(struct world *w, uint64_t bound)
{
    return prng_below(world_rng(w), bound);
}

static bool is_active(struct world *w, uint64_t node)
{
    return world_node(w, node) != NULL && world_node(w, node)->state == NODE_ACTIVE;
}

static size_t count_sources(struct world *w)
{
    size_t count = 0;

    for (size_t i = 0; i < world_programs(w); i++) {
        count +=
                world_program(w, i)->role == WORLD_SOURCE && world_program(w, i)->state < WORLD_DONE
                        ? 1
                        : 0;
    }
    return count;
}

static void start_program(struct world *w, uint64_t node)
{
    if (below(w, 2) == 0 || count_sources(w) == SOURCES_MAX) {
        (void)world_sink(
                w, &(struct world_sink_options){
                           .node = node, .stage = "words", .sources = below(w, 4) == 0 ? 1 : 0});
    } else {
        (void)world_source(w, &(struct world_source_options){.node = node,
                                      .stage = "words",
                                      .sinks = 1,
                                      .records = below(w, 2) == 0 ? 1 + below(w, 50) : 0,
                                      .pace_us = 20000});
    }
}

static void end_program(struct world *w)
{
    size_t count = world_programs(w);
    size_t program = count == 0 ? 0 : (size_t)below(w, count);

    if (count == 0 || !world_is_running(w, program)) {
        return;
    }
    if (world_program(w, program)->role == WORLD_SOURCE) {
        world_end_source(w, program);
    } else {
        world_kill_program(w, program);
    }
}

/* The first node that is up leads. */
static uint64_t find_victim(struct world *w, uint64_t nodes)
{
    uint64_t node = 1;

    if (below(w, 2) == 0) {
        return 1 + below(w, nodes);
    }
    while (node < nodes && world_node(w, node) == NULL) {
        node++;
    }
    return node;
}

static void trouble_a_node(struct world *w, uint64_t nodes)
{
    static const enum world_fault faults[] = {WORLD_KILL, WORLD_LOSE, WORLD_STOP};
    uint64_t node = find_victim(w, nodes);

    if (world_node(w, node) == NULL) {
        world_restart(w, node, false);
    } else if (is_active(w, node)) {
        world_apply(w, node, faults[below(w, 3)]);
    }
}

/* Several programs may start in one instant. */
static void take_turn(struct world *w, uint64_t nodes)
{
    uint64_t starts = below(w, 4);

    for (uint64_t i = 0; i < starts; i++) {
        uint64_t node = 1 + below(w, nodes);

        if (is_active(w, node)) {
            start_program(w, node);
        }
    }
    if (below(w, 3) == 0) {
        end_program(w);
    }
    if (below(w, 12) == 0) {
        trouble_a_node(w, nodes);
    }
    world_run(w, below(w, 4) == 0 ? below(w, 3000) : below(w, 30));
}

static bool has_sink(struct world *w, uint64_t node)
{
    for (size_t i = 0; i < world_programs(w); i++) {
        if (world_program(w, i)->role == WORLD_SINK && world_program(w, i)->node == node &&
                world_is_running(w, i)) {
            return true;
        }
    }
    return false;
}

/* Every source sends to all nodes with sinks. */
static bool have_all_a_share(struct world *w, uint64_t unused)
{
    size_t sinks = 0;

    for (uint64_t node = 1; node <= w->options.nodes; node++) {
        sinks += has_sink(w, node) ? 1 : 0;
    }
    for (uint64_t node = 1; node <= w->options.nodes; node++) {
        const struct shuffle_source *s =
                world_node(w, node) == NULL ? NULL : world_node(w, node)->streams.sources;

        for (; s != NULL; s = s->next) {
            if (s->state == SHUFFLE_SOURCE_RUNNING && s->placement.sinks_count != sinks) {
                return false;
            }
        }
    }
    return true;
}

static void a_seed(uint64_t seed)
{
    struct world *w = world_open(&(struct world_options){.nodes = 2 + seed % (NODES_MAX - 1),
            .seed = seed,
            .link = {.delay_us = 200, .jitter_us = 800, .loss = 0.05},
            .node_template = harness_settings(500, settle_soon)});

    assert_true(world_within(w, world_agrees, 0, 60000));
    for (int i = 0; i < TURNS; i++) {
        take_turn(w, w->options.nodes);
    }
    assert_true(world_within(w, have_all_a_share, 0, SHARE_MS));
    world_free(w);
}

TEST(no_key_has_two_owners)
{
    for (struct seeds s = seeds_from(1, abridged(10, SEEDS)); seeds_next(&s);) {
        a_seed(s.seed);
    }
}
