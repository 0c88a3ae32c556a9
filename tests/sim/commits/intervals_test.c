/* Commit intervals: each stage commits at the pace that its sinks ask for.
 *
 *   node 1   leads
 *   node 2   the sinks
 *   node 3   the sources, and a second sink in some tests */
#include "shuffle/data_path/outstream.h"
#include "shuffle/data_path/source_state.h"
#include "shuffle/exactly_once/commit_cut.h"
#include "shuffle/sources_sinks/source.h"
#include "tests/sim/commits/cluster.h"

TEST_SET(extended);

enum {
    NODES = 3,
    SINKS = 2,
    SOURCES = 3,
    ALIGN_MS = 4000,
    SETTLE_MS = 4000,
    MINUTE_MS = 60000,
    MEMORY_BYTES = 17 << 20, /* the least memory_budget */
};

static int open_cluster(void **context, size_t memory_bytes, uint32_t store_us)
{
    struct cluster *c = xcalloc(1, sizeof(*c));

    c->settings = commits_settings(NODES, ALIGN_MS);
    commits_limit_memory(&c->settings, memory_bytes);
    cluster_open(c, (struct world_options){.nodes = NODES, .seed = 1, .store_us = store_us});
    *context = c;
    return 0;
}

static int set_up(void **context)
{
    return open_cluster(context, MEMORY_BYTES, 1000);
}

static int set_up_with_room(void **context)
{
    return open_cluster(context, 256 << 20, 1000);
}

static int set_up_with_slow_disks(void **context)
{
    return open_cluster(context, MEMORY_BYTES, 40000);
}

#define FIXTURE_TEST(name) TEST_WITH(name, set_up, cluster_tear_down)

static struct world_recv *start_sink(
        struct cluster *c, uint64_t node, const char *stage, uint32_t interval_ms)
{
    struct world_recv *r = world_recv_add(c->w, stage, 0, 0);

    r->interval_ms = interval_ms;
    world_recv_start(c->w, r, node);
    return r;
}

/* Starts a source of 100 records a second. */
static size_t start_source(struct cluster *c, const char *stage)
{
    return world_checked_source(c->w,
            &(struct world_source_options){
                    .node = SOURCES, .stage = stage, .sinks = 1, .pace_us = 10000, .keys = 20});
}

static size_t count_files(const struct world_recv *r)
{
    size_t count = 0;

    for (size_t i = 0; i < r->directory.now.count; i++) {
        count += r->directory.now.items[i].name[0] != '.' ? 1 : 0;
    }
    return count;
}

static size_t count_new_files(struct cluster *c, const struct world_recv *r, uint64_t ms)
{
    size_t before = count_files(r);

    world_run(c->w, ms);
    return count_files(r) - before;
}

FIXTURE_TEST(stages_keep_their_intervals_next_to_a_fast_one)
{
    struct cluster *c = *state;
    const struct world_recv *fast = start_sink(c, SINKS, "fast", 1);
    const struct world_recv *usual = start_sink(c, SINKS, "usual", 0);
    const struct world_recv *slow = start_sink(c, SINKS, "slow", 4000);
    size_t before[3];

    (void)start_source(c, "fast");
    (void)start_source(c, "usual");
    (void)start_source(c, "slow");
    world_run(c->w, SETTLE_MS);
    before[0] = count_files(fast);
    before[1] = count_files(usual);
    before[2] = count_files(slow);
    for (int step = 0; step < 90; step++) {
        world_run(c->w, 100);
        for (uint64_t node = 1; node <= NODES; node++) {
            assert_int_equal(world_node(c->w, node)->commit.waiting.count, 0);
            assert_int_equal(world_node(c->w, node)->streams.waits.count, 0);
        }
    }
    assert_in_range(count_files(fast) - before[0], 200, 910);
    assert_in_range(count_files(usual) - before[1], 8, 9);
    assert_in_range(count_files(slow) - before[2], 2, 3);
}

/* Returns the percentage of the time in which a busy stage has a cut without an outcome. */
static uint64_t measure_committing(struct cluster *c)
{
    uint64_t busy_ms = 0;

    (void)start_sink(c, SINKS, "fast", 7);
    (void)world_checked_source(c->w,
            &(struct world_source_options){
                    .node = SOURCES, .stage = "fast", .sinks = 1, .pace_us = 500, .keys = 20});
    world_run(c->w, SETTLE_MS);
    for (int ms = 0; ms < 1000; ms++) {
        world_run(c->w, 1);
        busy_ms +=
                shuffle_cut_is_undecided(&world_node(c->w, SOURCES)->streams.commit->cut) ? 1 : 0;
    }
    return busy_ms / 10;
}

FIXTURE_TEST(quick_commits_leave_time_for_the_workers)
{
    assert_in_range(measure_committing(*state), 30, 60);
}

TEST_WITH(long_commits_follow_without_a_pause, set_up_with_slow_disks, cluster_tear_down)
{
    assert_in_range(measure_committing(*state), 95, 100);
}

FIXTURE_TEST(stall_of_a_sink_is_not_followed_by_another)
{
    struct cluster *c = *state;
    struct world_recv *r = start_sink(c, SINKS, "fast", 7);

    (void)start_sink(c, SINKS, "idle", 0);
    (void)start_source(c, "fast");
    for (int stall = 0; stall < 2; stall++) {
        world_run(c->w, SETTLE_MS);
        world_recv_hang(c->w, r, true);
        world_run(c->w, 3000);
        world_recv_hang(c->w, r, false);
        world_run(c->w, 1600);
        assert_true(count_new_files(c, r, 500) > 10);
    }
}

FIXTURE_TEST(idle_stage_causes_no_epochs)
{
    struct cluster *c = *state;
    const struct world_recv *r = start_sink(c, SINKS, "fast", 1);
    size_t source = start_source(c, "fast");
    uint64_t epoch;

    world_run(c->w, SETTLE_MS);
    world_hang_program(c->w, source, true);
    world_run(c->w, 500);
    epoch = epoch_at(c->w, 1);
    world_run(c->w, SETTLE_MS);
    assert_int_equal(epoch_at(c->w, 1), epoch);
    world_hang_program(c->w, source, false);
    assert_true(count_new_files(c, r, 100) > 0);
}

FIXTURE_TEST(longest_interval_of_the_sinks_applies)
{
    struct cluster *c = *state;
    const struct world_recv *eager = start_sink(c, SINKS, "orders", 1);
    struct world_recv *patient = start_sink(c, SOURCES, "orders", 3000);

    (void)start_source(c, "orders");
    world_run(c->w, SETTLE_MS);
    assert_in_range(count_new_files(c, eager, 9000), 2, 3);
    world_recv_kill(c->w, patient);
    world_run(c->w, 2000);
    assert_true(count_new_files(c, eager, 1000) > 20);
}

FIXTURE_TEST(end_of_a_source_does_not_wait_for_the_interval)
{
    struct cluster *c = *state;
    const struct world_recv *slow = start_sink(c, SINKS, "slow", MINUTE_MS);
    size_t source = start_source(c, "slow");

    (void)start_sink(c, SINKS, "fast", 100);
    (void)start_source(c, "fast");
    world_run(c->w, SETTLE_MS);
    assert_int_equal(count_new_files(c, slow, 15000), 0);
    world_end_source(c->w, source);
    assert_int_equal(count_new_files(c, slow, 200), 1);
}

/* Freezes a sink next to one that commits every minute, and expects its keys to move in time. */
static void expect_takeover(struct cluster *c, struct world_recv *frozen, uint64_t other_node)
{
    const struct world_recv *other = start_sink(c, other_node, "slow", MINUTE_MS);
    const struct shuffle_source *source;
    uint64_t sent;

    world_run(c->w, SETTLE_MS);
    (void)start_source(c, "slow");
    world_run(c->w, SETTLE_MS);
    assert_int_equal(count_new_files(c, other, SETTLE_MS), 0);
    source = world_node(c->w, SOURCES)->streams.sources;
    world_recv_hang(c->w, frozen, true);
    world_run(c->w, 500);
    sent = source->input.records;
    world_run(c->w, ALIGN_MS + 1500);
    assert_true(shuffle_source_confirmed_records(source) >= sent);
}

TEST_WITH(frozen_sink_is_replaced_before_its_interval_ends, set_up_with_room, cluster_tear_down)
{
    expect_takeover(*state, start_sink(*state, SINKS, "slow", MINUTE_MS), 1);
}

TEST_WITH(frozen_sink_is_replaced_despite_the_interval_of_another, set_up_with_room,
        cluster_tear_down)
{
    expect_takeover(*state, start_sink(*state, SINKS, "slow", 0), 1);
}

TEST_WITH(frozen_worker_is_replaced_by_another_on_its_node, set_up_with_room, cluster_tear_down)
{
    expect_takeover(*state, start_sink(*state, SINKS, "slow", MINUTE_MS), SINKS);
}

FIXTURE_TEST(lack_of_memory_does_not_wait_for_the_interval)
{
    struct cluster *c = *state;
    const struct world_recv *slow = start_sink(c, SINKS, "slow", MINUTE_MS);

    (void)world_source(c->w, &(struct world_source_options){.node = SOURCES,
                                     .stage = "slow",
                                     .sinks = 1,
                                     .record_bytes = 10000,
                                     .pace_us = 10000,
                                     .keys = 20});
    world_run(c->w, SETTLE_MS);
    assert_true(count_new_files(c, slow, SETTLE_MS) >= 2);
}

FIXTURE_TEST(frequent_commits_carry_one_frame_each_and_do_not_wait_for_it)
{
    struct cluster *c = *state;
    const struct world_recv *r = start_sink(c, SINKS, "fast", 5);
    const struct shuffle_outstream *out;
    size_t frames = 0;
    size_t files;

    (void)world_source(c->w,
            &(struct world_source_options){
                    .node = SOURCES, .stage = "fast", .sinks = 1, .pace_us = 1000, .keys = 20});
    world_run(c->w, SETTLE_MS);
    out = world_node(c->w, SOURCES)->streams.sources->streams[0];
    files = count_files(r);
    for (int ms = 0; ms < 1000; ms++) {
        uint64_t sent_records = out->sent_records;

        world_run(c->w, 1);
        frames += out->sent_records > sent_records ? 1 : 0;
    }
    files = count_files(r) - files;
    assert_true(files > 1000 / SHUFFLE_AWAIT_CUT_MS + 10);
    assert_in_range(frames, files - 1, files + 1);
}

TEST_WITH(large_records_of_a_long_interval_are_all_resent, set_up_with_room, cluster_tear_down)
{
    struct cluster *c = *state;
    struct world_recv *lost = start_sink(c, SINKS, "slow", MINUTE_MS);
    const struct shuffle_source *source;

    (void)world_source(c->w, &(struct world_source_options){.node = SOURCES,
                                     .stage = "slow",
                                     .sinks = 1,
                                     .record_bytes = 300 << 10,
                                     .pace_us = 2000000,
                                     .keys = 20});
    world_run(c->w, 2 * (uint64_t)SETTLE_MS);
    source = world_node(c->w, SOURCES)->streams.sources;
    assert_true(source->streams[0]->acked_records >= source->streams[0]->committed_records + 2);
    world_recv_kill(c->w, lost);
    (void)start_sink(c, 1, "slow", 0);
    world_run(c->w, SETTLE_MS);
    assert_int_equal(source->streams[0]->sink.node, 1);
    assert_int_equal(source->streams[0]->routed_records + source->streams[1]->routed_records,
            source->input.records);
}

FIXTURE_TEST(confirmed_source_ends_early_only_if_no_active_node_is_left)
{
    struct cluster *c = *state;
    size_t source;

    (void)start_sink(c, SINKS, "orders", 7);
    source = start_source(c, "orders");
    world_run(c->w, SETTLE_MS);
    world_hang_program(c->w, source, true);
    world_run(c->w, 500);
    world_apply(c->w, SOURCES, WORLD_STOP);
    world_run(c->w, 1000);
    assert_non_null(world_node(c->w, SOURCES)->streams.sources);
    world_apply(c->w, 1, WORLD_STOP);
    world_apply(c->w, SINKS, WORLD_STOP);
    world_run(c->w, 4000);
    assert_null(world_node(c->w, SOURCES));
}
