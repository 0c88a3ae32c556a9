/* A stage with PostgreSQL workers admits only workers of the same tables. */
#include "tests/sim/node/requests.h"

#include "node/admission/destinations.h"
#include "shuffle/stream/report.h"

#define REPORT(fields)                                                                             \
    "{\"cmd\":\"status\",\"key\":\"s\",\"kind\":\"postgres\",\"directory\":\"db\"," fields "}"

enum {
    SETTLE_MS = 3000,
};

static size_t start(struct world *w, struct world_sink_options options)
{
    size_t program;

    options.stage = "s";
    program = story_program(w, world_sink(w, &options));
    world_run(w, SETTLE_MS);
    return program;
}

/* With `tables` 0, the program is an exactly-once sink with a directory. */
static size_t start_worker(struct world *w, uint64_t node, uint64_t tables)
{
    return start(
            w, (struct world_sink_options){.node = node, .commits = true, .destination = tables});
}

static uint64_t count_sinks(struct world *w, uint64_t node)
{
    struct shuffle_stage_info info = {.stage = NULL};

    return shuffle_streams_next_stage(&world_node(w, node)->streams, &info) ? info.sinks : 0;
}

static void expect_waiting(struct world *w, size_t program)
{
    expect_state(w, program, SHUFFLE_STATE_WAITING, "weft.postgres waiting s DATABASE");
    expect_silence(w, program);
}

static void forget(struct world *w, unsigned exit_code, const char *part)
{
    size_t program = call(w, 3, "{\"cmd\":\"forget_stage\",\"stage\":\"s\"}");

    world_run(w, 2 * SETTLE_MS);
    expect_reply(w, program, exit_code, part);
}

TEST(destination_keeps_every_other_sink_waiting_on_every_node)
{
    struct world *w = begin_with_disks(2, NULL);

    start_worker(w, 1, 7);
    for (uint64_t node = 1; node <= 2; node++) {
        expect_waiting(w, start_worker(w, node, 0));
        expect_waiting(w, start_worker(w, node, 6));
        expect_waiting(w, start(w, (struct world_sink_options){.node = node}));
        expect_waiting(w, start(w, (struct world_sink_options){
                                           .node = node, .commits = true, .partitions = 2}));
        start_worker(w, node, 7);
    }
    assert_int_equal(count_sinks(w, 1), 2);
    assert_int_equal(count_sinks(w, 2), 1);
    story_end(w);
}

TEST(destination_evicts_the_sinks_that_started_first)
{
    struct world *w = begin_with_disks(3, NULL);

    start(w, (struct world_sink_options){.node = 1});
    start_worker(w, 2, 0);
    start_worker(w, 1, 7);
    assert_int_equal(logged(1, "detaching a sink"), 1);
    assert_int_equal(count_sinks(w, 1), 1);
    assert_int_equal(count_sinks(w, 2), 0);
    story_end(w);
}

TEST(destination_leaves_a_stage_with_partitions_alone)
{
    struct world *w = begin_with_disks(1, NULL);

    start(w, (struct world_sink_options){.node = 1, .commits = true, .partitions = 2});
    world_run(w, SETTLE_MS);
    expect_state(w, start_worker(w, 1, 7), SHUFFLE_STATE_REFUSED, "has 2 partitions");
    assert_int_equal(count_sinks(w, 1), 1);
    story_end(w);
}

TEST(destination_holds_while_a_worker_is_detached_and_for_a_minute_after_its_node_is_lost)
{
    struct world *w = begin_with_disks(3, NULL);

    call(w, 1, REPORT("\"destination\":7,\"error\":\"down\",\"error_ms\":0"));
    world_run(w, 2 * NODE_DESTINATION_HOLD_MS);
    expect_waiting(w, start_worker(w, 3, 6));
    world_apply(w, 1, WORLD_LOSE);
    world_run(w, 20000);
    world_apply(w, 2, WORLD_KILL);
    world_restart(w, 2, false);
    start_worker(w, 2, 0);
    world_run(w, NODE_DESTINATION_HOLD_MS - 20000 - SETTLE_MS);
    assert_int_equal(logged(2, "detaching a sink"), 0);
    assert_int_equal(count_sinks(w, 2) + count_sinks(w, 3), 0);
    world_run(w, 30000);
    assert_int_equal(count_sinks(w, 2), 0);
    assert_int_equal(count_sinks(w, 3), 1);
    story_end(w);
}

TEST(destination_survives_a_restart_of_the_only_node)
{
    struct world *w = begin_with_disks(1, NULL);

    start_worker(w, 1, 7);
    world_apply(w, 1, WORLD_KILL);
    world_restart(w, 1, true);
    world_run(w, SETTLE_MS);
    expect_waiting(w, start_worker(w, 1, 0));
    expect_answer(w, 1, "{\"cmd\":\"pipeline\"}", 0, "\"backlog\":null");
    world_run(w, NODE_DESTINATION_HOLD_MS);
    assert_int_equal(count_sinks(w, 1), 1);
    story_end(w);
}

TEST(destination_is_forgotten_once_its_workers_have_stopped)
{
    struct world *w = begin_with_disks(3, NULL);
    size_t worker = call(w, 1, REPORT("\"destination\":7"));

    world_run(w, SETTLE_MS);
    start_worker(w, 2, 0);
    world_kill_program(w, start_worker(w, 2, 0));
    forget(w, 1, "stop them first");
    assert_int_equal(count_sinks(w, 2), 0);
    world_kill_program(w, worker);
    forget(w, 0, "\"s\"");
    assert_int_equal(count_sinks(w, 2), 1);
    story_end(w);
}

TEST(destination_is_one_after_two_nodes_have_chosen_at_the_same_time)
{
    struct world *w = begin_with_disks(2, NULL);

    world_sink(w, &(struct world_sink_options){
                          .node = 1, .stage = "s", .commits = true, .destination = 7});
    start_worker(w, 2, 6);
    assert_int_equal(count_sinks(w, 1) + count_sinks(w, 2), 1);
    story_end(w);
}

TEST(destination_without_an_id_admits_any_worker_but_no_other_sink)
{
    struct world *w = begin_with_disks(2, NULL);

    call(w, 1, REPORT("\"batches\":0"));
    world_run(w, SETTLE_MS);
    expect_waiting(w, start_worker(w, 2, 0));
    start_worker(w, 2, 7);
    assert_int_equal(count_sinks(w, 2), 1);
    expect_waiting(w, start_worker(w, 1, 6));
    story_end(w);
}
