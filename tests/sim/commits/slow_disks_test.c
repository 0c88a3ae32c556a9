/* Commits continue on disks that need seconds for a sync. Node 3 has the source of orders, and node
 * 2 has its sink. */
#include "node/monitor/health/health.h"
#include "shuffle/data_path/sink_state.h"
#include "tests/sim/commits/cluster.h"

TEST_SET(extended);

enum {
    ALIGN_MS = 8000,
    SINK = 2,
    SOURCE = 3,
    SYNC_MS = 5000,
    /* The time for one commit if each of its syncs is slow. */
    SLOW_COMMIT_MS = 40 * SYNC_MS,
    STEP_MS = 250,
};

static const char orders[] = "orders";
static const char events[] = "events";

#define FIXTURE_TEST(name) TEST_WITH(name, cluster_set_up, cluster_tear_down)

static void start_nodes(struct cluster *c, uint32_t nodes)
{
    c->settings = commits_settings(nodes, ALIGN_MS);
    cluster_open(c, (struct world_options){.nodes = nodes, .seed = 1, .store_us = 10000});
}

static struct world_recv *start_stage(struct cluster *c, const char *stage, uint64_t sink_node)
{
    struct world_recv *sink = world_recv(c->w, sink_node, stage);

    (void)world_checked_source(c->w,
            &(struct world_source_options){
                    .node = SOURCE, .stage = stage, .sinks = 1, .pace_us = 500000, .keys = 20});
    return sink;
}

static void expect_commits(struct cluster *c, const char *stage, size_t count, uint64_t gap_ms)
{
    for (size_t i = 0; i < count; i++) {
        struct progress progress = progress_of(c->w, stage);
        uint64_t before = progress.records;

        while (progress.records == before) {
            world_run(c->w, STEP_MS);
            if (progress_update(&progress) > gap_ms) {
                progress_print(&progress);
                fail_msg("commit %zu of %s is late", i + 1, stage);
            }
        }
    }
}

static void begin(struct cluster *c, uint32_t nodes)
{
    start_nodes(c, nodes);
    c->workers[0] = start_stage(c, orders, SINK);
    expect_commits(c, orders, 2, 15000);
}

static void slow_all_nodes(struct cluster *c)
{
    for (uint64_t id = 1; id <= c->w->options.nodes; id++) {
        world_slow_disk(c->w, id, SYNC_MS);
    }
}

static bool is_leader(struct world *w, uint64_t node)
{
    return leader_at(w, SOURCE) == node;
}

static void assert_healthy_but(struct cluster *c, uint64_t node, const char *remark)
{
    struct error reason;

    assert_true(node_is_healthy(world_node(c->w, node), &reason));
    if (strstr(reason.text, remark) == NULL) {
        fail_msg("node %" PRIu64 " says: %s", node, reason.text);
    }
}

/* --- the disks of nodes --- */

FIXTURE_TEST(slow_leader_hands_over_until_its_disk_has_recovered)
{
    struct cluster *c = *state;

    begin(c, 3);
    world_slow_disk(c->w, 1, 1200);
    assert_true(world_within(c->w, is_leader, 2, 10000));
    world_run(c->w, 4000);
    expect_commits(c, orders, 5, PROGRESS_GAP_MS);
    assert_healthy_but(c, SOURCE, "the disk of node 1 is slow");
    world_slow_disk(c->w, 1, 0);
    assert_false(world_within(c->w, is_leader, 1, 25000));
    assert_true(world_within(c->w, is_leader, 1, 15000));
    expect_commits(c, orders, 2, 5000);
}

/* Five voters could shrink to three if an election ignored the slow ones. */
FIXTURE_TEST(slow_voters_keep_their_votes_and_do_not_delay_an_election)
{
    struct cluster *c = *state;

    begin(c, 5);
    world_slow_disk(c->w, 5, SYNC_MS);
    world_run(c->w, 30000);
    assert_int_equal(commit_at(c->w, SOURCE)->decided.roster.voters_count, 5);
    world_slow_disk(c->w, 1, 1200);
    expect_commits(c, orders, 15, 9000);
    assert_int_equal(commit_at(c->w, SOURCE)->decided.roster.voters_count, 5);
}

FIXTURE_TEST(sink_on_a_node_with_a_slow_disk_is_not_declared_lost)
{
    struct cluster *c = *state;
    size_t program;

    begin(c, 3);
    program = c->workers[0]->sink->number;
    world_slow_disk(c->w, 1, SYNC_MS);
    world_slow_disk(c->w, SINK, SYNC_MS);
    expect_commits(c, orders, 4, SLOW_COMMIT_MS);
    assert_true(is_leader(c->w, SOURCE));
    assert_false(world_has_ended(world_program(c->w, program)));
}

FIXTURE_TEST(cluster_commits_when_all_disks_become_slow)
{
    struct cluster *c = *state;

    begin(c, 3);
    slow_all_nodes(c);
    c->workers[0]->sync_us = SYNC_MS * 1000;
    expect_commits(c, orders, 4, SLOW_COMMIT_MS);
    assert_true(is_leader(c->w, 1));
    assert_healthy_but(c, 1, "the disks of nodes 1, 2, 3 are slow");
}

FIXTURE_TEST(cluster_founds_its_history_on_slow_disks)
{
    struct cluster *c = *state;

    start_nodes(c, 3);
    slow_all_nodes(c);
    c->workers[0] = start_stage(c, orders, SINK);
    expect_commits(c, orders, 2, SLOW_COMMIT_MS);
    assert_int_equal(commit_at(c->w, SOURCE)->decided.roster.voters_count, 3);
}

/* --- the disks of sinks --- */

FIXTURE_TEST(sink_with_a_slow_disk_is_evicted_at_most_once)
{
    struct cluster *c = *state;
    size_t program;

    begin(c, 3);
    c->workers[0]->sync_us = SYNC_MS * 1000;
    world_run(c->w, 3 * SYNC_MS); /* The first slow mark gets the sink evicted. */
    program = c->workers[0]->sink->number;
    expect_commits(c, orders, 5, SLOW_COMMIT_MS);
    assert_false(world_has_ended(world_program(c->w, program)));
    assert_healthy_but(c, SINK, "the sink of stage orders is slow");
}

FIXTURE_TEST(slow_sink_is_never_evicted_if_the_disk_of_its_node_is_slow_too)
{
    struct cluster *c = *state;
    size_t program;

    begin(c, 3);
    slow_all_nodes(c);
    expect_commits(c, orders, 2, SLOW_COMMIT_MS);
    program = c->workers[0]->sink->number;
    c->workers[0]->sync_us = SYNC_MS * 1000;
    expect_commits(c, orders, 3, SLOW_COMMIT_MS);
    assert_false(world_has_ended(world_program(c->w, program)));
}

static bool is_writing_a_cut(struct world *w, uint64_t node)
{
    const struct shuffle_streams *streams = &world_node(w, node)->streams;

    return shuffle_stage_find(streams, bytes_text(orders))->sink->cut.echoes.count > 0;
}

/* The loss of the other partition's sink aborts the cut before the slow sink is late for it. */
FIXTURE_TEST(sink_that_was_slow_in_an_aborted_cut_is_not_evicted)
{
    struct cluster *c = *state;
    struct world_recv *other;
    size_t program;

    start_nodes(c, 3);
    other = world_recv_add(c->w, orders, 0, 2);
    c->workers[0] = world_recv_add(c->w, orders, 1, 2);
    world_recv_start(c->w, other, 1);
    world_recv_start(c->w, c->workers[0], SINK);
    (void)world_checked_source(c->w,
            &(struct world_source_options){
                    .node = SOURCE, .stage = orders, .sinks = 1, .pace_us = 50000, .keys = 20});
    expect_commits(c, orders, 3, 15000);
    world_run(c->w, STEP_MS);
    program = c->workers[0]->sink->number;
    c->workers[0]->sync_us = SYNC_MS * 1000;
    world_recv_hang(c->w, other, true);
    assert_true(world_within(c->w, is_writing_a_cut, SINK, 5000));
    world_run(c->w, STEP_MS);
    world_recv_kill(c->w, other);
    world_run(c->w, 4 * SYNC_MS);
    world_recv_hang(c->w, other, false);
    world_recv_start(c->w, other, 1);
    expect_commits(c, orders, 3, SLOW_COMMIT_MS);
    assert_false(world_has_ended(world_program(c->w, program)));
}

FIXTURE_TEST(two_stages_commit_when_both_sinks_are_slow)
{
    struct cluster *c = *state;
    struct world_recv *other;

    begin(c, 3);
    other = start_stage(c, events, 1);
    expect_commits(c, events, 1, 15000);
    other->sync_us = SYNC_MS * 1000;
    c->workers[0]->sync_us = SYNC_MS * 1000;
    expect_commits(c, orders, 3, SLOW_COMMIT_MS);
    expect_commits(c, events, 2, SLOW_COMMIT_MS);
}

static bool has_no_sink(struct world *w, uint64_t node)
{
    return shuffle_stage_find(&world_node(w, node)->streams, bytes_text(orders))->sink == NULL;
}

FIXTURE_TEST(slow_sink_that_freezes_is_evicted_after_a_minute)
{
    struct cluster *c = *state;

    begin(c, 3);
    c->workers[0]->sync_us = 1500 * 1000;
    expect_commits(c, orders, 3, SLOW_COMMIT_MS);
    world_recv_hang(c->w, c->workers[0], true);
    assert_false(world_within(c->w, has_no_sink, SINK, 50000));
    assert_true(world_within(c->w, has_no_sink, SINK, 15000));
}

FIXTURE_TEST(sink_that_has_recovered_is_evicted_early_again)
{
    struct cluster *c = *state;

    begin(c, 3);
    c->workers[0]->sync_us = 1500 * 1000;
    expect_commits(c, orders, 3, SLOW_COMMIT_MS);
    c->workers[0]->sync_us = 0;
    expect_commits(c, orders, 4, SLOW_COMMIT_MS);
    world_recv_hang(c->w, c->workers[0], true);
    assert_true(world_within(c->w, has_no_sink, SINK, ALIGN_MS + 2000));
}
