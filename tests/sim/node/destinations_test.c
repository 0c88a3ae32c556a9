/* A stage with PostgreSQL workers admits only workers of the same tables. */
#include "tests/sim/node/requests.h"

#include "node/admission/destinations.h"
#include "shuffle/report.h"

TEST_SET(sanitized);

#define REPORT(fields)                                                                             \
    "{\"cmd\":\"status\",\"key\":\"s\",\"kind\":\"postgres\",\"directory\":\"db\"," fields "}"

enum {
    SETTLE_MS = 3000,
    LONG_MS = 20 * 60000, /* Gossip removes a dead node within this time. */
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

TEST(destination_holds_while_a_worker_is_detached_and_after_its_node_is_lost)
{
    struct world *w = begin_with_disks(3, NULL);

    call(w, 1, REPORT("\"destination\":7,\"error\":\"down\",\"error_ms\":0"));
    world_run(w, 120000);
    expect_waiting(w, start_worker(w, 3, 6));
    world_apply(w, 1, WORLD_LOSE);
    world_run(w, 20000);
    world_apply(w, 2, WORLD_KILL);
    world_restart(w, 2, false);
    start_worker(w, 2, 0);
    world_run(w, LONG_MS);
    assert_int_equal(logged(2, "detaching a sink"), 0);
    assert_int_equal(count_sinks(w, 2) + count_sinks(w, 3), 0);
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
    world_run(w, LONG_MS);
    assert_int_equal(count_sinks(w, 1), 0);
    expect_answer(w, 1, "{\"cmd\":\"pipeline\"}", 0, "run: weft forget stage s");
    expect_answer(w, 1, "{\"cmd\":\"pipeline\"}", 0, "\"state\":\"stalled\"");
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

static void stop_normally(struct world *w, uint64_t node, size_t worker)
{
    world_kill_program(w, worker);
    world_run(w, 100);
    call(w, node, REPORT("\"destination\":7,\"batches\":0,\"is_final\":true"));
    world_run(w, SETTLE_MS);
}

TEST(destination_is_released_when_its_last_worker_and_its_last_source_have_gone)
{
    struct world *w = begin_with_disks(3, NULL);
    size_t first = start_worker(w, 1, 7);
    size_t second = start_worker(w, 2, 7);
    size_t source =
            world_source(w, &(struct world_source_options){.node = 3, .stage = "s", .sinks = 9});

    stop_normally(w, 1, first);
    stop_normally(w, 2, second);
    assert_int_equal(logged(1, "no longer belongs"), 0);
    world_kill_program(w, source);
    world_run(w, SETTLE_MS);
    assert_int_equal(logged(1, "no longer belongs to its PostgreSQL tables (generation 1)"), 1);
    start_worker(w, 3, 0);
    assert_int_equal(count_sinks(w, 3), 1);
    story_end(w);
}

static bool expects_workers_after_restart(struct world *w)
{
    world_apply(w, 1, WORLD_KILL);
    world_restart(w, 1, true);
    world_run(w, SETTLE_MS);
    return node_find_destination(world_node(w, 1), bytes_text("s")) != NULL;
}

TEST(released_destination_expects_its_workers_across_restarts_until_another_sink_starts)
{
    struct world *w = begin_with_disks(1, NULL);

    stop_normally(w, 1, start_worker(w, 1, 7));
    assert_int_equal(logged(1, "no longer belongs"), 1);
    assert_true(expects_workers_after_restart(w));
    start_worker(w, 1, 0);
    assert_int_equal(count_sinks(w, 1), 1);
    assert_false(expects_workers_after_restart(w));
    story_end(w);
}

TEST(destination_is_kept_for_a_waiting_sink_even_if_its_node_restarts)
{
    struct world *w = begin_with_disks(3, NULL);
    size_t worker = start_worker(w, 1, 7);

    start_worker(w, 2, 0);
    stop_normally(w, 1, worker);
    world_apply(w, 2, WORLD_KILL);
    world_restart(w, 2, true);
    world_run(w, LONG_MS);
    expect_waiting(w, start_worker(w, 2, 0));
    story_end(w);
}

TEST(destination_is_kept_if_a_worker_has_left_records)
{
    struct world *w = begin_with_disks(1, NULL);

    world_kill_program(w, start_worker(w, 1, 7));
    world_run(w, 100);
    call(w, 1, REPORT("\"destination\":7,\"batches\":1,\"is_final\":true"));
    world_run(w, LONG_MS);
    expect_waiting(w, start_worker(w, 1, 0));
    story_end(w);
}

static size_t start_at(struct world *w, uint64_t node, uint64_t tables, uint64_t location)
{
    return start(
            w, (struct world_sink_options){
                       .node = node, .commits = true, .destination = tables, .location = location});
}

TEST(destination_is_replaced_at_its_location_once_its_workers_have_gone)
{
    struct world *w = begin_with_disks(3, NULL);
    size_t worker = start_at(w, 1, 7, 100);

    expect_waiting(w, start_at(w, 2, 8, 100));
    expect_waiting(w, start_at(w, 3, 6, 101));
    world_kill_program(w, worker);
    world_run(w, SETTLE_MS);
    assert_int_equal(count_sinks(w, 2), 1);
    assert_int_equal(count_sinks(w, 3), 0);
    assert_int_equal(logged(3, "now belongs to new PostgreSQL tables (generation 1)"), 1);
    story_end(w);
}

TEST(destination_is_not_changed_by_a_node_that_is_cut_off)
{
    struct world *w = begin_with_disks(3, NULL);
    size_t worker = start_at(w, 1, 7, 100);

    world_apply(w, 2, WORLD_LOSE);
    world_apply(w, 3, WORLD_LOSE);
    stop_normally(w, 1, worker);
    start_at(w, 1, 8, 100);
    world_run(w, LONG_MS);
    assert_int_equal(logged(1, "PostgreSQL tables (generation"), 0);
    assert_int_equal(count_sinks(w, 1), 0);
    story_end(w);
}

TEST(destination_stays_moved_when_a_node_returns_with_a_former_worker)
{
    struct world *w = begin_with_disks(3, NULL);

    start_worker(w, 2, 6);
    world_apply(w, 2, WORLD_KILL);
    world_run(w, 20000);
    forget(w, 0, "\"s\"");
    world_kill_program(w, start_worker(w, 1, 7));
    world_restart(w, 2, true);
    world_run(w, SETTLE_MS);
    expect_waiting(w, start_worker(w, 2, 6));
    start_worker(w, 3, 7);
    assert_int_equal(count_sinks(w, 3), 1);
    story_end(w);
}

TEST(destination_follows_its_workers_and_keeps_out_new_tables_at_the_former_location)
{
    for (uint64_t location = 99; location <= 101; location += 2) {
        struct world *w = begin_with_disks(3, NULL);
        size_t worker;

        world_kill_program(w, start_at(w, 1, 7, 100));
        worker = start_at(w, 2, 7, location);
        expect_waiting(w, start_at(w, 3, 8, 100));
        world_kill_program(w, worker);
        world_apply(w, 1, WORLD_KILL);
        world_restart(w, 1, true);
        world_run(w, SETTLE_MS);
        expect_waiting(w, start_at(w, 1, 8, 100));
        assert_int_equal(count_sinks(w, 3), 0);
        start_at(w, 2, 9, location);
        assert_int_equal(count_sinks(w, 2), 1);
        story_end(w);
    }
}

TEST(destination_keeps_its_location_while_any_worker_uses_it)
{
    struct world *w = begin_with_disks(3, NULL);
    size_t first = start_at(w, 1, 7, 100);

    start_at(w, 1, 7, 101);
    start_at(w, 2, 7, 102);
    start_at(w, 3, 7, 103);
    assert_int_equal(logged(1, "has followed"), 0);
    world_kill_program(w, first);
    world_run(w, 10 * SETTLE_MS);
    assert_int_equal(logged(1, "has followed"), 1);
    story_end(w);
}

static void restart_all(struct world *w)
{
    for (uint64_t node = 1; node <= 3; node++) {
        world_apply(w, node, WORLD_KILL);
    }
    for (uint64_t node = 1; node <= 3; node++) {
        world_restart(w, node, true);
    }
    world_run(w, 5 * SETTLE_MS);
}

TEST(contested_destination_is_never_unused_until_it_is_forgotten)
{
    for (uint64_t rival_tables = 0; rival_tables <= 6; rival_tables += 6) {
        struct world *w = begin_with_disks(3, NULL);

        start_at(w, 1, 5, 100);
        world_kill_program(w, start_at(w, 2, rival_tables, rival_tables == 0 ? 0 : 200));
        world_run(w, SETTLE_MS);
        restart_all(w);
        world_kill_program(w, start_at(w, 1, 7, 100)); /* The contest survives a replacement, */
        stop_normally(w, 1, start_at(w, 1, 7, 101)); /* and it survives a move. */
        world_run(w, 3 * SETTLE_MS);
        assert_int_equal(logged(1, "no longer belongs"), 0);
        expect_answer(w, 1, "{\"cmd\":\"pipeline\"}", 0, "\"state\":\"idle\"");
        forget(w, 0, "\"s\"");
        stop_normally(w, 1, start_at(w, 1, 7, 101));
        assert_int_equal(logged(1, "no longer belongs"), 2);
        story_end(w);
    }
}

TEST(destination_is_not_contested_by_new_tables_at_its_location)
{
    struct world *w = begin_with_disks(2, NULL);
    size_t worker = start_at(w, 1, 7, 100);

    world_kill_program(w, start_at(w, 2, 8, 100));
    stop_normally(w, 1, worker);
    assert_int_equal(logged(1, "no longer belongs"), 1);
    story_end(w);
}
