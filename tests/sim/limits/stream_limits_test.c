/* More at-most-once stages and programs arrive at once than the tables of placements and
 * checkpoints hold. */
#include "tests/sim/limits/limits.h"

TEST_SET(extended);

enum {
    STAGES = CONTROL_STAGES_MAX + 14,
};

static struct world *begin(size_t nodes)
{
    const struct world_options options = with_disks(nodes, 1);

    return agreed(&options);
}

/* Starts a sink for each stage, and returns the first program. */
static size_t start_sinks(struct world *w, uint64_t node, size_t stages)
{
    size_t first = world_programs(w);

    for (size_t i = 0; i < stages; i++) {
        (void)world_sink(w, &(struct world_sink_options){.node = node, .stage = long_name(i).text});
    }
    return first;
}

/* Starts a source for each stage, and returns the first program. With `records` 0, each sends
 * a record every five seconds until it is told to end. */
static size_t start_sources(struct world *w, uint64_t node, uint32_t sinks, uint64_t records)
{
    size_t first = world_programs(w);

    for (size_t i = 0; i < STAGES; i++) {
        (void)world_source(w, &(struct world_source_options){.node = node,
                                      .stage = long_name(i).text,
                                      .sinks = sinks,
                                      .records = records,
                                      .pace_us = records == 0 ? 5000000 : 0});
    }
    return first;
}

static void end_sources(struct world *w, size_t first)
{
    for (size_t i = first; i < first + STAGES; i++) {
        world_end_source(w, i);
    }
    expect_count(w, first, STAGES, WORLD_DONE, STAGES);
}

/* A condition for world_within: all sources of node 1 are placed on that many sinks. */
static bool sources_have_sinks(struct world *w, uint64_t sinks)
{
    const struct shuffle_source *s = world_node(w, 1)->streams.sources;

    while (s != NULL && s->placement.sinks_count == sinks) {
        s = s->next;
    }
    return s == NULL;
}

/* The leader is paused, so that no request is answered before all have arrived. */
TEST(more_stages_ask_for_a_placement_than_the_leader_lists_at_once)
{
    struct world *w = begin(3);
    size_t first;

    (void)start_sinks(w, 3, STAGES);
    world_run(w, 2000);
    world_apply(w, 1, WORLD_PAUSE);
    first = start_sources(w, 2, 1, 3);
    (void)start_sources(w, 3, 1, 3);
    world_run(w, 50);
    world_apply(w, 1, WORLD_RESUME);
    expect_count(w, first, 2 * STAGES, WORLD_DONE, 2 * STAGES);
    world_free(w);
}

TEST(more_stages_get_new_sinks_than_a_checkpoint_lists)
{
    struct world *w = begin(3);
    size_t first;

    (void)start_sinks(w, 2, STAGES);
    first = start_sources(w, 1, 1, 0);
    expect_count(w, first, STAGES, WORLD_RUNNING, STAGES);
    (void)start_sinks(w, 3, STAGES);
    assert_true(world_within(w, sources_have_sinks, 2, 10000));
    end_sources(w, first);
    world_free(w);
}

static void stop_node_with_many_sinks(uint64_t stopping, uint64_t staying)
{
    struct world *w = begin(3);
    size_t first;

    (void)start_sinks(w, stopping, STAGES);
    (void)start_sinks(w, staying, STAGES);
    first = start_sources(w, 3, 2, 0);
    expect_count(w, first, STAGES, WORLD_RUNNING, STAGES);
    world_apply(w, stopping, WORLD_STOP);
    assert_true(world_within(w, world_agrees_down, stopping, 30000));
    end_sources(w, first);
    world_free(w);
}

TEST(stopping_member_hands_over_more_stages_than_a_checkpoint_lists)
{
    stop_node_with_many_sinks(2, 1);
}

TEST(stopping_leader_hands_over_more_stages_than_a_checkpoint_lists)
{
    stop_node_with_many_sinks(1, 2);
}

TEST(all_sinks_of_a_full_node_are_published_and_further_ones_are_refused)
{
    struct world *w = begin(2);
    const size_t count = LOCAL_LONG_LIVED_MAX + 4;
    size_t first = start_sinks(w, 2, count);

    expect_count(w, first, count, WORLD_FAILED, 4);
    world_run(w, 3000);
    for (size_t i = first; i < first + count; i++) {
        assert_true(world_program(w, i)->state != WORLD_FAILED ||
                    says(w, i, "1,024 attached programs"));
    }
    assert_int_equal(shuffle_members_find(&world_node(w, 1)->streams.members, 2)->facts.sinks_count,
            LOCAL_LONG_LIVED_MAX);
    world_free(w);
}
