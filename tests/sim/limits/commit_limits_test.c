/* More exactly-once stages, sinks and sources arrive at once than the tables of the commit
 * protocol hold. */
#include "shuffle/sources_sinks/workers.h"
#include "tests/sim/commits/commits.h"
#include "tests/sim/limits/limits.h"

TEST_SET(extended);

enum {
    NODES = 3,
    EXTRA = 14, /* arrivals beyond a limit */
    STAGES = COMMIT_STAGES_MAX + EXTRA,
};

static const char no_room[] = "256 exactly-once stages";

static struct world *begin_with(struct recvs *all, size_t nodes)
{
    const struct world_options options = with_disks(nodes, 1);
    struct world *w = world_open(&options);

    recvs_open(all, w);
    assert_true(world_within(w, world_agrees, 0, 10000));
    world_run(w, 2000); /* new nodes wait before they take part in epochs */
    return w;
}

static struct world *begin(struct recvs *all)
{
    return begin_with(all, NODES);
}

static void end(struct recvs *all)
{
    world_free(all->w);
    recvs_close(all);
}

/* Starts a sink for each of `count` stages, alternating between nodes 2 and 3. */
static void start_sinks(struct world *w, size_t first, size_t count)
{
    for (size_t i = first; i < first + count; i++) {
        (void)world_recv(w, 2 + i % 2, long_name(i).text);
    }
}

static void kill_sinks(struct recvs *all, size_t first, size_t count)
{
    for (size_t i = first; i < first + count; i++) {
        world_recv_kill(all->w, all->items[i]);
    }
}

/* With `records` 0, the source sends a record every two seconds until it is told to end. */
static size_t start_source(struct world *w, uint64_t node, const char *stage, uint64_t records)
{
    return world_checked_source(w, &(struct world_source_options){.node = node,
                                           .stage = stage,
                                           .sinks = 1,
                                           .records = records,
                                           .pace_us = records == 0 ? 2000000 : 0,
                                           .keys = 2});
}

/* Starts a source on node 1 for each of `count` stages, and returns the first program. */
static size_t start_sources(struct world *w, size_t first, size_t count, uint64_t records)
{
    size_t program = world_programs(w);

    for (size_t i = first; i < first + count; i++) {
        (void)start_source(w, 1, long_name(i).text, records);
    }
    return program;
}

static void expect_commit(struct world *w, const char *stage)
{
    expect_exit(w, start_source(w, 1, stage, 3), WORLD_DONE, 30000);
}

static uint64_t latest_epoch(struct world *w)
{
    return commit_head(&world_node(w, 1)->commit);
}

/* Returns the epoch that placed the stage, or 0 if the node has no placement for it. */
static uint64_t placed_in(struct world *w, uint64_t node, const char *stage)
{
    const struct commit_placement *placement =
            commit_find_placement(&world_node(w, node)->commit, bytes_text(stage));

    return placement == NULL ? 0 : placement->sinks.epoch;
}

TEST(stages_beyond_the_limit_wait_with_a_message_until_there_is_room)
{
    struct recvs all;
    struct world *w = begin(&all);
    size_t sources;
    size_t stopped = 0;
    uint64_t epoch;

    start_sinks(w, 0, STAGES);
    sources = start_sources(w, 0, STAGES, 3);
    expect_count(w, sources, STAGES, WORLD_DONE, COMMIT_STAGES_MAX);
    world_run(w, 1000);
    epoch = latest_epoch(w);
    world_run(w, 2000);
    assert_int_equal(latest_epoch(w), epoch);
    for (size_t i = 0; i < STAGES; i++) {
        bool waits = world_program(w, sources + i)->state == WORLD_WAITING;

        assert_int_equal(reports_wait(w, 1, long_name(i).text, no_room), waits);
        assert_int_equal(reports_wait(w, 2 + i % 2, long_name(i).text, no_room), waits);
    }
    for (size_t i = STAGES - 1; stopped < EXTRA; i--) {
        if (world_program(w, sources + i)->state == WORLD_DONE) {
            kill_sinks(&all, i, 1);
            stopped++;
        }
    }
    expect_count(w, sources, STAGES, WORLD_DONE, STAGES);
    end(&all);
}

TEST(stage_in_use_keeps_its_placement_while_others_come_and_go)
{
    struct recvs all;
    struct world *w = begin(&all);
    size_t source;
    uint64_t epoch;

    (void)world_recv(w, 2, "orders");
    source = start_source(w, 1, "orders", 0);
    world_run(w, 2000);
    epoch = placed_in(w, 1, "orders");
    assert_int_not_equal(epoch, 0);
    for (size_t first = 0; first < 300; first += 100) {
        start_sinks(w, first, 100);
        expect_commit(w, long_name(first + 99).text);
        kill_sinks(&all, 1 + first, 100);
    }
    world_apply(w, 3, WORLD_KILL);
    world_restart(w, 3, true);
    world_end_source(w, source);
    expect_exit(w, source, WORLD_DONE, 30000);
    for (uint64_t node = 1; node <= NODES; node++) {
        assert_int_equal(placed_in(w, node, "orders"), epoch);
    }
    end(&all);
}

/* Each hung sink blocks its stage, and a cut can leave out only 256 stages. */
TEST(more_hung_sinks_than_a_record_lists_do_not_stop_another_stage)
{
    struct recvs all;
    struct world *w = begin(&all);

    (void)world_recv(w, 1, "orders");
    expect_commit(w, "orders");
    start_sinks(w, 0, STAGES);
    world_run(w, 2000);
    for (size_t i = 1; i <= STAGES; i++) {
        world_recv_hang(w, all.items[i], true);
    }
    expect_commit(w, "orders");
    expect_commit(w, "orders");
    end(&all);
}

TEST(more_sinks_on_failing_disks_than_a_record_lists_do_not_stop_another_stage)
{
    struct recvs all;
    struct world *w = begin_with(&all, 5); /* so that a majority of the disks works */

    (void)world_recv(w, 1, "orders");
    expect_commit(w, "orders");
    start_sinks(w, 0, STAGES);
    world_run(w, 2000);
    world_fail_disk(w, 2, true);
    world_fail_disk(w, 3, true);
    for (int i = 0; i < 3; i++) {
        expect_commit(w, "orders");
    }
    end(&all);
}

/* The sources of a stage without sinks wait for new ones, unless other stages need the room. */
TEST(sources_without_sinks_fail_only_if_their_stage_is_evicted)
{
    struct recvs all;
    struct world *w = begin(&all);
    const size_t waiting = COMMIT_STAGES_MAX - 1;
    size_t failed = 0;
    size_t sources;

    start_sinks(w, 0, COMMIT_STAGES_MAX);
    sources = start_sources(w, 0, waiting, 0);
    expect_count(w, sources, waiting, WORLD_RUNNING, waiting);
    kill_sinks(&all, 0, COMMIT_STAGES_MAX);
    world_run(w, 2000);

    /* The one stage without a source is evicted first, although it is not the oldest. */
    (void)world_recv(w, 2, "orders");
    expect_commit(w, "orders");
    assert_int_equal(count_in_state(w, sources, waiting, WORLD_RUNNING), waiting);

    start_sinks(w, COMMIT_STAGES_MAX, EXTRA);
    expect_count(w, sources, waiting, WORLD_FAILED, EXTRA);
    for (size_t i = sources; i < sources + waiting; i++) {
        assert_true(world_program(w, i)->state == WORLD_RUNNING || says(w, i, no_room));
    }
    expect_commit(w, long_name(STAGES - 1).text);

    /* As the message advises, a failed source starts again after its sink. */
    while (world_program(w, sources + failed)->state != WORLD_FAILED) {
        failed++;
    }
    start_sinks(w, failed, 1);
    expect_commit(w, long_name(failed).text);
    end(&all);
}

TEST(committing_sinks_beyond_the_limit_of_a_node_are_refused)
{
    struct recvs all;
    struct world *w = begin(&all);
    size_t running = 0;

    for (size_t i = 0; i < STAGES; i++) {
        (void)world_recv(w, 2, long_name(i).text);
    }
    world_run(w, 2000);
    for (size_t i = 0; i < STAGES; i++) {
        running += all.items[i]->is_running ? 1 : 0;
    }
    assert_int_equal(running, SHUFFLE_COMMIT_SINKS_MAX);
    for (size_t i = 0; i < world_programs(w); i++) {
        assert_true(
                world_program(w, i)->state != WORLD_FAILED || says(w, i, "256 exactly-once sinks"));
    }
    assert_int_equal(world_node(w, 1)->commit.decided.placements_count, running);

    /* The workers of a stage count as one sink, so a stage that has one may get more. */
    for (size_t i = 1; i <= EXTRA; i++) {
        (void)world_recv_beside(w, 2, long_name(0).text, i);
    }
    expect_commit(w, long_name(0).text);
    for (size_t i = STAGES; i < STAGES + EXTRA; i++) {
        assert_true(all.items[i]->is_running);
    }
    end(&all);
}

TEST(workers_beyond_the_limit_of_a_stage_are_refused)
{
    struct recvs all;
    struct world *w = begin(&all);
    size_t running = 0;

    for (size_t i = 0; i < SHUFFLE_WORKERS_MAX + EXTRA; i++) {
        (void)world_recv_beside(w, 2, "orders", i);
    }
    expect_commit(w, "orders");
    for (size_t i = 0; i < all.count; i++) {
        running += all.items[i]->is_running ? 1 : 0;
    }
    assert_int_equal(running, SHUFFLE_WORKERS_MAX);
    for (size_t i = 0; i < world_programs(w); i++) {
        assert_true(
                world_program(w, i)->state != WORLD_FAILED || says(w, i, "256 sinks of orders"));
    }
    end(&all);
}

/* A node finishes the commit of at most 256 sources whose programs have died. The sinks drop
 * the uncommitted records of the others. */
TEST(stage_survives_more_dying_sources_than_a_node_takes_over)
{
    struct recvs all;
    struct world *w = begin(&all);
    size_t first;

    (void)world_recv(w, 2, "orders");
    expect_commit(w, "orders");
    first = world_programs(w);
    for (size_t i = 0; i < 256 + EXTRA; i++) {
        (void)start_source(w, 1, "orders", 0);
    }
    expect_count(w, first, 256 + EXTRA, WORLD_RUNNING, 256 + EXTRA);
    world_run(w, 50);
    for (size_t i = 0; i < 256 + EXTRA; i++) {
        world_kill_program(w, first + i);
    }
    expect_commit(w, "orders");
    world_run(w, 2000);
    assert_null(world_node(w, 1)->streams.sources);
    recvs_check_end(&all);
    end(&all);
}

/* Two nodes with a sink of every stage stop answering, but still gossip. */
TEST(more_sinks_are_lost_at_once_than_there_are_stages)
{
    struct recvs all;
    struct world *w = begin_with(&all, 5);
    const size_t stages = COMMIT_STAGES_MAX / 2 + EXTRA;
    const struct commit *leader;

    for (size_t i = 0; i < 3 * stages; i++) {
        (void)world_recv(w, 3 + i % 3, long_name(i / 3).text);
    }
    world_run(w, 3000);
    world_isolate_tcp(w, 4);
    world_isolate_tcp(w, 5);
    (void)world_recv(w, 2, "orders");
    expect_commit(w, "orders");
    world_run(w, 15000);
    leader = &world_node(w, 1)->commit;
    for (size_t i = 0; i < leader->decided.placements_count; i++) {
        assert_int_equal(shuffle_wire_sinks_count(&leader->decided.placements[i].sinks), 1);
    }
    end(&all);
}

/* Each hung sink is late once, and so takes an entry in the leader's table of slow stages. */
TEST(slow_stage_commits_beside_many_hung_ones)
{
    struct recvs all;
    struct world *w = begin(&all);
    struct world_recv *slow = world_recv(w, 1, "orders");

    start_sinks(w, 0, 20);
    (void)world_recv(w, 1, "quick");
    world_run(w, 2000);
    for (size_t i = 1; i <= 20; i++) {
        world_recv_hang(w, all.items[i], true);
    }
    expect_commit(w, "orders");
    slow->mark_us = 1000000;
    expect_commit(w, "orders");
    end(&all);
}
