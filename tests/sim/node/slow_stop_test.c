/* A stopping node keeps draining while a slow link is the bottleneck, and for no other reason. */
#include <stdlib.h>

#include "base/macros.h"
#include "node/core/cluster/member_view.h"
#include "node/monitor/answers/report_json.h"
#include "tests/sim/expect.h"
#include "tests/sim/stories.h"

#define EXTENSION "still draining, because records are crossing a slow link"

enum {
    SOURCE_NODE = 1,
    SINK_NODE = 2,
    SLOW_BYTES_PER_S = 200000,
    RECORD_BYTES = 16000,
    USUAL_STOP_MS = 8000,
    LONGEST_STOP_MS = 30000,
    DOCKER_GRACE_MS = 10000,
};

struct flow {
    struct world *w;
    size_t source;
    size_t sink;
};

struct flow_options {
    uint64_t bytes_per_s;
    uint64_t records; /* If this is 0, the source never ends. */
    size_t record_bytes;
    uint64_t source_pace_us;
    uint64_t sink_pace_us;
    void (*tune)(struct node_options *options);
};

static const struct flow_options ENDLESS = {
        .bytes_per_s = SLOW_BYTES_PER_S, .record_bytes = RECORD_BYTES};

static struct flow start_flow(struct flow_options o)
{
    struct flow f = {.w = story_begin(2, o.tune)};

    world_set_link(f.w, SOURCE_NODE, SINK_NODE,
            &(struct world_link){.delay_us = 500, .bytes_per_s = o.bytes_per_s});
    f.sink = world_sink(f.w,
            &(struct world_sink_options){
                    .node = SINK_NODE, .stage = "rows", .sources = 1, .pace_us = o.sink_pace_us});
    f.source = world_source(f.w, &(struct world_source_options){.node = SOURCE_NODE,
                                         .stage = "rows",
                                         .sinks = 1,
                                         .records = o.records,
                                         .record_bytes = o.record_bytes,
                                         .pace_us = o.source_pace_us});
    world_run(f.w, 3000);
    assert_true(world_is_running(f.w, f.source));
    return f;
}

static void expect_usual_stop(struct flow f, uint64_t node)
{
    world_apply(f.w, node, WORLD_STOP);
    assert_true(world_within(f.w, world_is_down, node, USUAL_STOP_MS));
    assert_int_equal(logged(node, EXTENSION), 0);
    story_end(f.w);
}

static void expect_extended_stop(struct flow f, uint64_t node)
{
    world_apply(f.w, node, WORLD_STOP);
    assert_false(world_within(f.w, world_is_down, node, USUAL_STOP_MS));
    assert_true(world_within(f.w, world_is_down, node, LONGEST_STOP_MS - USUAL_STOP_MS));
    assert_int_equal(logged(node, EXTENSION), 1);
}

TEST(stop_on_a_slow_link_delivers_every_record)
{
    static const size_t sizes[] = {100, RECORD_BYTES, 2000000};

    for (uint64_t node = SOURCE_NODE; node <= SINK_NODE; node++) {
        for (size_t i = 0; i < COUNT_OF(sizes); i++) {
            uint64_t records = 20 * SLOW_BYTES_PER_S / sizes[i];
            struct flow f = start_flow((struct flow_options){
                    .bytes_per_s = SLOW_BYTES_PER_S, .records = records, .record_bytes = sizes[i]});

            expect_extended_stop(f, node);
            expect_exit(f.w, f.source, WORLD_DONE, 1000);
            assert_int_equal(world_program(f.w, f.sink)->taken, records);
            story_end(f.w);
        }
    }
}

TEST(endless_stream_delays_a_stop_no_longer_than_the_timeout)
{
    for (uint64_t node = SOURCE_NODE; node <= SINK_NODE; node++) {
        struct flow f = start_flow(ENDLESS);

        expect_extended_stop(f, node);
        expect_exit(f.w, f.source, WORLD_FAILED, 1000);
        story_end(f.w);
    }
}

/* Kills a node this long after it was asked to stop, and returns the number of the other node. */
static uint64_t kill_while_draining(struct flow f, uint64_t node, uint64_t grace_ms)
{
    uint64_t other = node == SOURCE_NODE ? SINK_NODE : SOURCE_NODE;

    world_apply(f.w, node, WORLD_STOP);
    assert_false(world_within(f.w, world_is_down, node, grace_ms));
    assert_int_equal(world_node(f.w, node)->state, NODE_DRAINING);
    world_apply(f.w, node, WORLD_KILL);
    world_run(f.w, 10000);
    assert_false(world_is_live(f.w, other, node));
    return other;
}

TEST(node_that_is_killed_during_an_extended_drain_has_left)
{
    for (uint64_t node = SOURCE_NODE; node <= SINK_NODE; node++) {
        struct flow f = start_flow(ENDLESS);
        uint64_t other = kill_while_draining(f, node, DOCKER_GRACE_MS);
        const struct node *survivor = world_node(f.w, other);
        char *member = report_member(survivor, node_member(survivor, node));

        assert_contains(member, "\"state\":\"left\"");
        free(member);
        assert_int_equal(node_dead_count(survivor), 0);
        assert_int_equal(logged(other, "has left before it finished draining"), 1);
        assert_int_equal(logged(other, "is dead"), 0);
        expect_exit(f.w, f.source, WORLD_FAILED, 5000);
        story_end(f.w);
    }
}

TEST(node_that_is_killed_early_in_its_drain_is_dead)
{
    struct flow f = start_flow(ENDLESS);
    uint64_t other = kill_while_draining(f, SINK_NODE, 3000);

    assert_int_equal(node_dead_count(world_node(f.w, other)), 1);
    assert_int_equal(logged(other, "is dead"), 1);
    story_end(f.w);
}

static void have_shortest_timeout(struct node_options *options)
{
    options->stop_timeout_ms = USUAL_STOP_MS;
}

TEST(shortest_timeout_allows_no_extension)
{
    struct flow_options o = ENDLESS;

    o.tune = have_shortest_timeout;
    expect_usual_stop(start_flow(o), SOURCE_NODE);
    expect_usual_stop(start_flow(o), SINK_NODE);
}

TEST(broken_link_does_not_extend_a_stop)
{
    for (uint64_t node = SOURCE_NODE; node <= SINK_NODE; node++) {
        struct flow f = start_flow(ENDLESS);

        world_set_tcp_cut(f.w, SOURCE_NODE, SINK_NODE, true);
        expect_usual_stop(f, node);
    }
}

/* The link is still full, because it has yet to fill the window. */
TEST(hung_sink_on_a_slow_link_does_not_extend_a_stop)
{
    for (uint64_t node = SOURCE_NODE; node <= SINK_NODE; node++) {
        struct flow f = start_flow(ENDLESS);

        world_run(f.w, 10000);
        world_hang_program(f.w, f.sink, true);
        expect_usual_stop(f, node);
    }
}

TEST(slow_program_does_not_extend_a_stop)
{
    struct flow_options slow_sink = ENDLESS;
    struct flow_options slow_source = ENDLESS;

    slow_sink.sink_pace_us = 300000;
    slow_source.source_pace_us = 300000;
    for (uint64_t node = SOURCE_NODE; node <= SINK_NODE; node++) {
        expect_usual_stop(start_flow(slow_sink), node);
        expect_usual_stop(start_flow(slow_source), node);
    }
}

TEST(endless_stream_on_a_fast_link_does_not_extend_a_stop)
{
    struct flow_options o = ENDLESS;

    o.bytes_per_s = 30000000;
    expect_usual_stop(start_flow(o), SOURCE_NODE);
    expect_usual_stop(start_flow(o), SINK_NODE);
}
