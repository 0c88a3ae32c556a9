/* The states of sources in the answer to `pipeline`, and their effect on the state of a stage. */
#include "tests/sim/monitor/golden.h"

#include "node/monitor/programs/sink_reports.h"
#include "node/monitor/programs/source_reports_json.h"
#include "tests/sim/commits/commits.h"

TEST_SET(sanitized);

#define ORDERS "{\"cmd\":\"pipeline\",\"stage\":\"orders\"}"
#define METRICS "{\"cmd\":\"metrics\"}"
#define FAILING "\"state\":\"failing\""
#define CRASHED "\"state\":\"crashed\""
#define STOPPED "\"state\":\"stopped\""
#define RUNNING "\"state\":\"running\""
#define NO_CAUSE "\"cause\":null"

enum {
    SETTLE_MS = 15000, /* This is longer than any wait that would count as a stall. */
    DEAD_GRACE_MS = 60000,
};

struct cluster {
    struct node_options settings;
    struct world *w;
    struct recvs all;
    struct world_recv *sink;
};

/* The last node has the only sink. */
static struct world *begin_cluster(struct cluster *c, uint32_t nodes)
{
    *c = (struct cluster){.settings = commits_settings(nodes, 4000)};
    c->settings.gossip.dead_grace_ms = DEAD_GRACE_MS;
    c->w = story_open_with((struct world_options){.nodes = nodes,
            .seed = 1,
            .link = {.delay_us = 200},
            .has_disk = true,
            .node_template = &c->settings});
    recvs_open(&c->all, c->w);
    assert_true(world_within(c->w, world_agrees, 0, 10000));
    c->sink = world_recv(c->w, nodes, "orders");
    return c->w;
}

static void report(struct world *w, uint64_t node, const char *name, const char *state, size_t run)
{
    char json[256];

    (void)snprintf(json, sizeof(json),
            "{\"cmd\":\"source_status\",\"stage\":\"orders\",\"name\":\"%s\",\"state\":\"%s\","
            "\"run\":\"%zu\",\"error\":\"line 2 is truncated\"}",
            name, state, run);
    expect_answer(w, node, json, 0, "state");
}

/* Starts a source that reports nothing. */
static size_t start_silent_source(struct world *w, uint64_t node)
{
    size_t source = world_source(w, &(struct world_source_options){.node = node,
                                            .stage = "orders",
                                            .name = "shop",
                                            .sinks = 1,
                                            .pace_us = 20000,
                                            .keys = 10});

    world_recv_check_source(w, source);
    world_run(w, 4000);
    return source;
}

static size_t start_source(struct world *w, uint64_t node)
{
    size_t source = start_silent_source(w, node);

    report(w, node, "shop", "running", source);
    world_run(w, 2000);
    return source;
}

static void expect_stage(struct world *w, uint64_t node, const char *source, const char *stage)
{
    assert_contains(expect_answer(w, node, ORDERS, 0, source), stage);
}

static void restart_each_node(struct world *w, uint64_t nodes)
{
    for (uint64_t node = 1; node <= nodes; node++) {
        world_apply(w, node, WORLD_STOP);
        world_run(w, 5000);
        world_restart(w, node, true);
        world_run(w, 5000);
    }
}

/* --- crashes --- */

TEST(killed_source_is_a_fault_until_it_returns_on_another_node)
{
    struct cluster c;
    struct world *w = begin_cluster(&c, 3);
    size_t source = start_source(w, 1);

    expect_stage(w, 2, RUNNING, "\"state\":\"ok\"");
    world_kill_program(w, source);
    world_run(w, SETTLE_MS);
    expect_stage(w, 2, CRASHED, FAILING);
    expect_stage(w, 1, "\"error\":null,\"sources\":0,", "the source shop on node 1");
    expect_stage(w, 3, "has crashed before the end", "run: weft forget source orders shop\"");
    (void)start_source(w, 2);
    expect_stage(w, 1, RUNNING, NO_CAUSE);
    golden_end(c.w);
    recvs_close(&c.all);
}

TEST(killed_source_is_logged_even_if_it_returns_at_once_but_a_stopped_one_is_not)
{
    struct cluster c;
    struct world *w = begin_cluster(&c, 2);
    size_t source = start_source(w, 1);

    world_kill_program(w, source);
    report(w, 1, "shop", "stopped", source);
    world_run(w, SETTLE_MS);
    source = start_source(w, 1);
    assert_int_equal(logged(1, "crashed"), 0);
    world_kill_program(w, source);
    world_run(w, SETTLE_MS);
    assert_int_equal(logged(1, "the source shop of stage orders on this node has crashed"), 1);
    world_kill_program(w, start_source(w, 1));
    (void)start_source(w, 1);
    world_run(w, 60000);
    assert_int_equal(logged(1, "has crashed 1 more time,"), 1);
    assert_int_equal(logged(1, "crashed") + logged(2, "crashed"), 2);
    golden_end(c.w);
    recvs_close(&c.all);
}

TEST(crash_outlasts_the_restart_of_a_single_node_until_the_source_is_forgotten)
{
    struct cluster c;
    struct world *w = begin_cluster(&c, 1);
    size_t forget;

    (void)start_source(w, 1);
    for (int i = 0; i < 2; i++) {
        world_apply(w, 1, WORLD_KILL);
        world_restart(w, 1, true);
        world_run(w, SETTLE_MS);
        expect_stage(w, 1, CRASHED, FAILING);
    }
    forget = call(w, 1, "{\"cmd\":\"forget_source\",\"stage\":\"orders\",\"name\":\"shop\"}");
    world_run(w, 5000);
    expect_reply(w, forget, 0, "shop");
    assert_null(strstr(expect_answer(w, 1, "{\"cmd\":\"pipeline\"}", 0, "stages"), FAILING));
    golden_end(c.w);
    recvs_close(&c.all);
}

TEST(source_that_died_with_its_node_is_a_fault_after_gossip_has_removed_the_node)
{
    struct cluster c;
    struct world *w = begin_cluster(&c, 3);

    (void)start_source(w, 1);
    world_apply(w, 1, WORLD_LOSE);
    world_run(w, 2 * SETTLE_MS);
    expect_stage(w, 2, CRASHED, "which is dead, has crashed");
    world_run(w, 2 * DEAD_GRACE_MS);
    expect_stage(w, 3, CRASHED, FAILING);
    (void)start_source(w, 2);
    expect_stage(w, 3, RUNNING, NO_CAUSE);
    golden_end(c.w);
    recvs_close(&c.all);
}

TEST(source_that_is_stopped_after_its_node_was_paused_is_no_fault)
{
    struct cluster c;
    struct world *w = begin_cluster(&c, 3);
    size_t source = start_source(w, 1);

    world_apply(w, 1, WORLD_PAUSE);
    world_run(w, 2 * SETTLE_MS);
    world_apply(w, 1, WORLD_RESUME);
    report(w, 1, "shop", "stopped", source);
    world_kill_program(w, source);
    world_run(w, SETTLE_MS);
    expect_stage(w, 2, STOPPED, NO_CAUSE);
    golden_end(c.w);
    recvs_close(&c.all);
}

/* --- healthy states --- */

TEST(stopped_source_is_no_fault_before_or_after_a_rolling_restart)
{
    struct cluster c;
    struct world *w = begin_cluster(&c, 3);
    size_t source = start_source(w, 1);

    report(w, 1, "shop", "stopped", source);
    world_kill_program(w, source);
    world_run(w, SETTLE_MS);
    expect_stage(w, 2, STOPPED, "\"state\":\"idle\"," NO_CAUSE);
    restart_each_node(w, 3);
    (void)world_recv(w, 3, "orders");
    world_run(w, SETTLE_MS);
    expect_stage(w, 2, STOPPED, NO_CAUSE);
    golden_end(c.w);
    recvs_close(&c.all);
}

TEST(source_that_reports_nothing_never_appears_to_have_crashed)
{
    struct cluster c;
    struct world *w = begin_cluster(&c, 3);

    world_kill_program(w, start_source(w, 1));
    world_kill_program(w, start_silent_source(w, 1));
    world_run(w, SETTLE_MS);
    expect_stage(w, 2, STOPPED, NO_CAUSE);
    golden_end(c.w);
    recvs_close(&c.all);
}

TEST(source_that_reaches_its_end_is_no_fault)
{
    struct cluster c;
    struct world *w = begin_cluster(&c, 3);

    world_end_source(w, start_source(w, 1));
    world_run(w, SETTLE_MS);
    expect_stage(w, 2, "\"state\":\"ended\"", NO_CAUSE);
    golden_end(c.w);
    recvs_close(&c.all);
}

TEST(standby_is_listed_and_does_not_stall_its_stage)
{
    struct cluster c;
    struct world *w = begin_cluster(&c, 3);
    size_t first = start_source(w, 1);

    (void)start_silent_source(w, 2);
    world_run(w, SETTLE_MS);
    expect_stage(w, 3, "\"state\":\"standby\"", "\"state\":\"ok\"," NO_CAUSE);
    world_kill_program(w, first);
    world_run(w, SETTLE_MS);
    expect_stage(w, 3, "\"source_rows\":[{\"name\":\"shop\",\"node\":\"2\"", NO_CAUSE);
    golden_end(c.w);
    recvs_close(&c.all);
}

TEST(source_that_is_stopped_after_its_sink_does_not_stall_its_stage)
{
    struct cluster c;
    struct world *w = begin_cluster(&c, 3);
    size_t source = world_source(w, &(struct world_source_options){.node = 1,
                                            .stage = "orders",
                                            .name = "shop",
                                            .sinks = 1,
                                            .pace_us = 1000000000});

    world_recv_check_source(w, source);
    world_run(w, 5000);
    world_recv_kill(w, c.sink);
    world_run(w, 1000);
    world_kill_program(w, source);
    world_run(w, SETTLE_MS);
    expect_stage(w, 2, STOPPED, "\"state\":\"idle\"," NO_CAUSE);
    assert_null(world_node(w, 1)->streams.sources);
    golden_end(c.w);
    recvs_close(&c.all);
}

TEST(uncommitted_records_of_a_named_source_are_not_counted_as_lost)
{
    struct cluster c;
    struct world *w = begin_cluster(&c, 3);
    size_t first = start_source(w, 1);

    world_isolate(w, 1);
    (void)start_silent_source(w, 2);
    world_run(w, 2 * SETTLE_MS);
    world_heal(w);
    assert_true(world_within(w, world_program_has_ended, first, 4 * SETTLE_MS));
    assert_int_equal(world_program(w, first)->state, WORLD_FAILED);
    expect_answer(w, 1, METRICS, 0, "lost_records_total{stage=\"orders\"} 0\n");
    golden_end(c.w);
    recvs_close(&c.all);
}

/* --- errors --- */

TEST(error_of_a_named_source_lasts_until_it_commits_again)
{
    struct cluster c;
    struct world *w = begin_cluster(&c, 3);
    size_t source = start_source(w, 1);

    report(w, 1, "shop", "failed", source);
    world_kill_program(w, source);
    world_run(w, 2 * NODE_REPORT_EXPIRY_MS);
    expect_stage(w, 2, CRASHED ",\"error\":\"line 2 is truncated\",\"error_ms\":120",
            "has stopped after an error: line 2 is truncated; start it again");
    assert_contains(expect_answer(w, 1, METRICS, 0, "weft_stage_failing{stage=\"orders\"} 1\n"),
            "weft_stage_failures_total{stage=\"orders\"} 1\n");
    (void)start_source(w, 1);
    expect_stage(w, 2, RUNNING ",\"error\":null", NO_CAUSE);
    expect_answer(w, 1, METRICS, 0, "weft_stage_failing{stage=\"orders\"} 0\n");
    golden_end(c.w);
    recvs_close(&c.all);
}

TEST(late_report_of_a_former_holder_does_not_affect_its_successor)
{
    struct cluster c;
    struct world *w = begin_cluster(&c, 3);
    size_t first = start_source(w, 1);
    size_t second;

    world_kill_program(w, first);
    second = start_source(w, 1);
    report(w, 1, "shop", "failed", first);
    report(w, 1, "shop", "stopped", first);
    expect_stage(w, 2, RUNNING, NO_CAUSE);
    world_kill_program(w, second);
    expect_stage(w, 2, CRASHED, FAILING);
    golden_end(c.w);
    recvs_close(&c.all);
}

TEST(error_of_a_source_without_a_name_expires)
{
    struct cluster c;
    struct world *w = begin_cluster(&c, 3);

    report(w, 1, "", "failed", 0);
    expect_stage(w, 2, "\"source_rows\":[]", FAILING ",\"cause\":\"a source on node 1");
    world_run(w, NODE_REPORT_EXPIRY_MS);
    expect_stage(w, 2, "\"error\":null", NO_CAUSE);
    expect_answer(w, 1, "{\"cmd\":\"source_status\",\"stage\":\"orders\"}", 2, "must be running");
    expect_answer(w, 1, "{\"cmd\":\"source_status\",\"state\":\"failed\"}", 2, "must be 1 to 64");
    golden_end(c.w);
    recvs_close(&c.all);
}
