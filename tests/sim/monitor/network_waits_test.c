/* Waits for the network: a full connection is no fault, and a stuck connection is a stall. */
#include "node/monitor/stages/gather.h"
#include "tests/sim/monitor/golden.h"

TEST_SET(extended);

#define FULL "the connection between node 2 and node 3 is full"

static void slow_down(struct world *w, uint64_t bytes_per_s)
{
    world_set_link(w, 2, 3, &(struct world_link){.delay_us = 500, .bytes_per_s = bytes_per_s});
}

/* Starts an endless flow from node 2 to node 3, and returns its sink. */
static size_t start_flow(struct world *w, const char *stage, bool commits)
{
    size_t sink = world_sink(
            w, &(struct world_sink_options){.node = 3, .stage = stage, .commits = commits});

    world_source(w, &(struct world_source_options){
                            .node = 2, .stage = stage, .sinks = 1, .record_bytes = 16000});
    return sink;
}

static const char *expect_stages(struct world *w, const char *part)
{
    size_t program = call(w, 1, "{\"cmd\":\"pipeline\"}");

    world_run(w, NODE_GATHER_MS + 100);
    return expect_reply(w, program, 0, part);
}

static void expect_harmless_congestion(bool commits)
{
    struct world *w = begin_with_disks(3, NULL);

    slow_down(w, 30000);
    start_flow(w, "bulk", commits);
    world_run(w, 10000);
    for (int i = 0; i < 10; i++) {
        assert_contains(expect_stages(w, "is full"), "\"state\":\"ok\"");
        assert_false(exports(w, 2, "weft_commits_waiting{"));
    }
    assert_true(logged(2, "stage bulk is waiting for the network") > 0);
    for (uint64_t node = 1; node <= 3; node++) {
        assert_int_equal(logged(node, "for 10 s"), 0);
    }
    golden_end(w);
}

TEST(full_connection_does_not_stall_an_at_most_once_stage)
{
    expect_harmless_congestion(false);
}

TEST(full_connection_does_not_stall_an_exactly_once_stage)
{
    expect_harmless_congestion(true);
}

TEST(hung_sink_is_blamed_while_another_stage_fills_the_connection)
{
    struct world *w = begin_with_disks(3, NULL);
    size_t sink;

    slow_down(w, 500000);
    start_flow(w, "bulk", false);
    sink = start_flow(w, "hung", false);
    world_run(w, 3000);
    world_hang_program(w, sink, true);
    world_run(w, 40000);
    assert_contains(expect_stages(w, FULL), "stage hung on node 3, which is not reading");
    assert_int_equal(logged(2, "stage hung has been stalled"), 1);
    golden_end(w);
}

TEST(stuck_connection_stalls_a_stage_of_either_mode)
{
    for (int commits = 0; commits <= 1; commits++) {
        struct world *w = begin_with_disks(3, NULL);

        slow_down(w, 500000);
        start_flow(w, "bulk", commits);
        world_run(w, 5000);
        world_set_tcp_cut(w, 2, 3, true);
        world_run(w, SHUFFLE_ANSWER_MAX_MS + 7000);
        assert_contains(expect_stages(w, "a wrong MTU"), "\"state\":\"stalled\"");
        assert_int_equal(logged(2, "is not reading"), 0);
        golden_end(w);
    }
}

TEST(late_checkpoints_and_a_late_shutdown_name_the_full_connection)
{
    struct world *w = begin_with_disks(3, NULL);

    slow_down(w, 10000);
    start_flow(w, "bulk", false);
    world_run(w, 5000);
    for (int i = 0; i < 3; i++) {
        size_t program = call(w, 1, "{\"cmd\":\"barrier\"}");

        world_run(w, 10000);
        assert_contains(expect_reply(w, program, 1, "is full"), "\"missing\":[]");
    }
    assert_int_equal(logged(1, "is suspended"), 0);
    world_apply(w, 2, WORLD_STOP);
    world_run(w, 9000);
    assert_int_equal(logged(2, "draining ended while waiting for the network"), 1);
    golden_end(w);
}
