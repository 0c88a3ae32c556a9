/* A stopping node keeps draining while last records cross a slow link, and for no other reason
 * (shuffle/data_path/network.h). */
#include <stdlib.h>

#include "base/macros.h"
#include "node/core/cluster/member_view.h"
#include "node/monitor/answers/report_json.h"
#include "tests/sim/expect.h"
#include "tests/sim/peers/pair.h"
#include "tests/sim/stories.h"

TEST_SET(extended);

#define EXTENSION "still draining, because records are crossing a slow link"

enum {
    SOURCE_NODE = 1,
    SINK_NODE = 2,
    SLOW_BYTES_PER_S = 200000, /* A default window needs ten seconds at this rate. */
    FAST_BYTES_PER_S = 30000000,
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
    size_t record_bytes;
    uint64_t source_pace_us;
    uint64_t sink_pace_us;
    void (*tune)(struct node_options *options);
};

static const struct flow_options ENDLESS = {
        .bytes_per_s = SLOW_BYTES_PER_S, .record_bytes = RECORD_BYTES};

static void set_rate(struct world *w, uint64_t bytes_per_s)
{
    world_set_link(w, SOURCE_NODE, SINK_NODE,
            &(struct world_link){.delay_us = 500, .bytes_per_s = bytes_per_s});
}

static size_t start_source(struct world *w, const char *stage, struct flow_options o)
{
    return world_source(w, &(struct world_source_options){.node = SOURCE_NODE,
                                   .stage = stage,
                                   .sinks = 1,
                                   .record_bytes = o.record_bytes,
                                   .pace_us = o.source_pace_us});
}

/* The link is fast at first, so that the window grows to its default size. */
static struct flow start_flow(struct flow_options o)
{
    struct flow f = {.w = story_begin(2, o.tune)};

    set_rate(f.w, FAST_BYTES_PER_S);
    f.sink = world_sink(f.w,
            &(struct world_sink_options){
                    .node = SINK_NODE, .stage = "rows", .sources = 1, .pace_us = o.sink_pace_us});
    f.source = start_source(f.w, "rows", o);
    world_run(f.w, 300);
    set_rate(f.w, o.bytes_per_s);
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

static void expect_long_drain(struct flow f, uint64_t node)
{
    world_apply(f.w, node, WORLD_STOP);
    assert_false(world_within(f.w, world_is_down, node, USUAL_STOP_MS));
    assert_true(world_within(f.w, world_is_down, node, LONGEST_STOP_MS - USUAL_STOP_MS));
    assert_int_equal(logged(node, EXTENSION), 1);
}

static const struct shuffle_source *source_of(struct world *w)
{
    return world_node(w, SOURCE_NODE)->streams.sources;
}

TEST(stream_that_is_ending_delivers_every_record)
{
    static const size_t sizes[] = {100, RECORD_BYTES, 2000000};

    for (uint64_t node = SOURCE_NODE; node <= SINK_NODE; node++) {
        for (size_t i = 0; i < COUNT_OF(sizes); i++) {
            struct flow f = start_flow((struct flow_options){
                    .bytes_per_s = SLOW_BYTES_PER_S, .record_bytes = sizes[i]});

            world_end_source(f.w, f.source);
            expect_long_drain(f, node);
            expect_exit(f.w, f.source, WORLD_DONE, 1000);
            assert_int_equal(world_program(f.w, f.sink)->taken, world_program(f.w, f.source)->sent);
            story_end(f.w);
        }
    }
}

/* The window stays small, so most records are still in the sender's library at the signal. */
TEST(peer_delivers_every_record_that_it_has_sent)
{
    for (uint64_t node = SENDER; node <= RECEIVER; node++) {
        struct pair *p = pair_open((struct world_options){.seed = 1}, RECORD_BYTES);
        int ms = 0;

        set_rate(p->w, SLOW_BYTES_PER_S / 2);
        for (int i = 0; i < 3000; i++) {
            pair_step(p, 16);
        }
        world_apply(p->w, node, WORLD_STOP);
        for (; p->received < p->sent; ms++) {
            assert_true(ms < LONGEST_STOP_MS);
            library_tend(p->sender);
            pair_step(p, 0);
        }
        assert_true(ms > USUAL_STOP_MS);
        pair_close(p);
    }
}

TEST(endless_stream_delivers_only_what_was_accepted_before_the_signal)
{
    for (uint64_t node = SOURCE_NODE; node <= SINK_NODE; node++) {
        struct flow f = start_flow(ENDLESS);
        const struct shuffle_source *s = source_of(f.w);
        uint64_t accepted = node == SOURCE_NODE ? s->input.records : s->streams[0]->sent_records;
        uint64_t began_us = f.w->now_us;

        expect_long_drain(f, node);
        assert_true(f.w->now_us - began_us < 17000000);
        assert_true(world_program(f.w, f.sink)->taken >= accepted);
        expect_exit(f.w, f.source, WORLD_FAILED, 1000);
        story_end(f.w);
    }
}

/* The quiet source never uses up the credit that it had before the signal. */
TEST(endless_streams_whose_windows_cross_in_time_do_not_extend_a_stop)
{
    for (uint64_t node = SOURCE_NODE; node <= SINK_NODE; node++) {
        struct flow f = start_flow(
                (struct flow_options){.bytes_per_s = 2500000, .record_bytes = RECORD_BYTES});

        (void)start_source(f.w, "rows", (struct flow_options){.source_pace_us = 300000});
        world_run(f.w, 300);
        assert_true(shuffle_streams_condition(&world_node(f.w, SINK_NODE)->streams, SOURCE_NODE)
                            .is_input_slow);
        expect_usual_stop(f, node);
    }
}

TEST(endless_stage_ends_at_the_usual_time_while_another_drains)
{
    for (uint64_t node = SOURCE_NODE; node <= SINK_NODE; node++) {
        struct flow f = start_flow(ENDLESS);
        size_t other;

        (void)world_sink(f.w, &(struct world_sink_options){.node = SINK_NODE, .stage = "logs"});
        other = start_source(f.w, "logs", (struct flow_options){.source_pace_us = 1000});
        world_run(f.w, 3000);
        world_end_source(f.w, f.source);
        world_apply(f.w, node, WORLD_STOP);
        world_run(f.w, SHUFFLE_DRAIN_MS - 500);
        assert_true(world_is_running(f.w, other));
        expect_exit(f.w, other, WORLD_FAILED, 2500);
        assert_true(world_is_running(f.w, f.source));
        expect_exit(f.w, f.source, WORLD_DONE, LONGEST_STOP_MS);
        story_end(f.w);
    }
}

TEST(last_records_delay_a_stop_no_longer_than_the_timeout)
{
    for (uint64_t node = SOURCE_NODE; node <= SINK_NODE; node++) {
        struct flow f = start_flow((struct flow_options){
                .bytes_per_s = SLOW_BYTES_PER_S / 4, .record_bytes = RECORD_BYTES});

        world_end_source(f.w, f.source);
        expect_long_drain(f, node);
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

TEST(node_that_is_killed_during_a_long_drain_has_left)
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

    o.bytes_per_s = FAST_BYTES_PER_S;
    expect_usual_stop(start_flow(o), SOURCE_NODE);
    expect_usual_stop(start_flow(o), SINK_NODE);
}
