/* A node that lacks processor time is named in place of the network or its disk. */
#include "node/monitor/health/health.h"
#include "node/monitor/stages/gather.h"
#include "tests/sim/monitor/golden.h"

TEST_SET(extended);

#define STARVED "node 3 (loom) " NODE_STARVED_TEXT

enum {
    STEP_MS = 100
};

/* Runs for ten seconds, in which node 3 measures that it has waited for this share of the time. */
static void run_with_pressure(struct world *w, uint64_t percent)
{
    for (int i = 0; i < 10000 / STEP_MS; i++) {
        world_node(w, 3)->loop.pressure_us += percent * STEP_MS * 10;
        world_run(w, STEP_MS);
    }
}

static void expect_cause(struct world *w, const char *named, const char *omitted)
{
    size_t program = call(w, 1, "{\"cmd\":\"pipeline\"}");

    world_run(w, NODE_GATHER_MS + 100);
    assert_null(strstr(expect_reply(w, program, 0, named), omitted));
}

static struct world *begin_flow(bool commits)
{
    struct world *w = begin_with_disks(3, NULL);

    world_sink(w, &(struct world_sink_options){.node = 3, .stage = "bulk", .commits = commits});
    world_source(w, &(struct world_source_options){
                            .node = 2, .stage = "bulk", .sinks = 1, .record_bytes = 16000});
    return w;
}

static void expect_blame_to_follow_the_pressure(struct world *w, const char *usual_cause)
{
    run_with_pressure(w, 40);
    expect_cause(w, usual_cause, NODE_STARVED_TEXT);
    run_with_pressure(w, 90);
    expect_cause(w, STARVED, usual_cause);
    run_with_pressure(w, 0);
    expect_cause(w, usual_cause, NODE_STARVED_TEXT);
    golden_end(w);
}

TEST(starved_node_is_named_instead_of_a_full_connection)
{
    struct world *w = begin_flow(false);

    world_set_link(w, 2, 3, &(struct world_link){.delay_us = 500, .bytes_per_s = 30000});
    expect_blame_to_follow_the_pressure(w, "is full");
}

TEST(starved_node_is_named_instead_of_its_slow_disk)
{
    struct world *w = begin_flow(true);

    world_set_link(w, 2, 3, &(struct world_link){.delay_us = 500, .bytes_per_s = 2000000});
    world_slow_disk(w, 3, 1000);
    expect_blame_to_follow_the_pressure(w, "the disk of node 3 is slow");
}

TEST(pressure_alone_is_no_fault)
{
    struct world *w = begin_with_disks(3, NULL);

    world_sink(w, &(struct world_sink_options){.node = 3, .stage = "quiet"});
    run_with_pressure(w, 90);
    expect_answer(w, 3, "{\"cmd\":\"health\"}", 0, "this node " NODE_STARVED_TEXT);
    assert_true(exports(w, 3, "weft_processor_pressure_seconds_total 9"));
    expect_cause(w, "\"state\":\"idle\"", NODE_STARVED_TEXT);
    golden_end(w);
}
