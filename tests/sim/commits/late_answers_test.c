/* A node waits longer for a member whose answers are late. That must not slow down the detection of
 * other faults, nor a shutdown. The experiment `delayed-commits` covers the delays themselves. */
#include "commit/state/links.h"
#include "commit/state/participants.h"
#include "shuffle/link/internal.h"
#include "tests/sim/commits/cluster.h"

TEST_SET(extended);

enum {
    NODES = 4,
    LEADER = 1,
    SOURCE_NODE = 2,
    SINK_NODE = 3,
    LATE_NODE = 4,
    VOTER = 3, /* The last node of a cluster that consists of three voters. */
    LIMIT_MS = 60000,
};

static size_t start_source(struct world *w, uint64_t node, const char *stage)
{
    return world_checked_source(
            w, &(struct world_source_options){.node = node, .stage = stage, .pace_us = 100000});
}

/* The late node has a stage of its own. Returns the source of the other nodes' stage. */
static size_t begin(struct cluster *c)
{
    size_t source;

    c->settings = commits_settings(NODES, 8000);
    c->settings.streams.peer_timeout_ms = c->settings.pool.peer_timeout_ms = 30000;
    cluster_open(c, (struct world_options){.nodes = NODES, .seed = 1});
    (void)world_recv(c->w, SINK_NODE, "orders");
    (void)world_recv(c->w, LATE_NODE, "clicks");
    source = start_source(c->w, SOURCE_NODE, "orders");
    (void)start_source(c->w, LATE_NODE, "clicks");
    world_run(c->w, 5000);
    return source;
}

static uint64_t timeout_ms(struct world *w, uint64_t member)
{
    return commit_links_timeout_ms(commit_at(w, LEADER), member);
}

static void make_late(struct world *w, uint64_t round_trip_ms)
{
    const struct world_link slow = {.delay_us = round_trip_ms * 1000 / 2};

    for (uint64_t node = 1; node < LATE_NODE; node++) {
        world_set_link(w, node, LATE_NODE, &slow);
        world_set_link(w, LATE_NODE, node, &slow);
    }
    world_run(w, 30000);
    assert_true(timeout_ms(w, LATE_NODE) > round_trip_ms);
    assert_false(commit_participants_is_silent(commit_at(w, LEADER), LATE_NODE));
}

static bool is_silent(struct world *w, uint64_t member)
{
    return commit_participants_is_silent(commit_at(w, LEADER), member);
}

/* The next cut begins within a second, and the member then has another second to answer. */
static void expect_quick_detection(struct world *w, uint64_t member)
{
    world_apply(w, member, WORLD_PAUSE);
    assert_true(world_within(w, is_silent, member, 2200));
}

TEST_WITH(second_freeze_is_detected_as_quickly_as_the_first, cluster_set_up, cluster_tear_down)
{
    struct cluster *c = *state;

    (void)begin(c);
    expect_quick_detection(c->w, SINK_NODE);
    world_run(c->w, 1000);
    world_apply(c->w, SINK_NODE, WORLD_RESUME);
    world_run(c->w, 100);
    assert_true(timeout_ms(c->w, SINK_NODE) > SHUFFLE_ANSWER_MIN_MS);
    world_run(c->w, 4900);
    expect_quick_detection(c->w, SINK_NODE);
}

static uint64_t latest_ping_ms(struct world *w, uint64_t member)
{
    const struct shuffle_pool *pool = &world_node(w, LEADER)->pool;

    return shuffle_link_find(pool, shuffle_pool_link_to(pool, member))->asked_ms;
}

static bool has_just_sent_ping(struct world *w, uint64_t member)
{
    return latest_ping_ms(w, member) + 20 > world_node(w, LEADER)->now_ms;
}

TEST_WITH(pause_of_the_leader_does_not_count_as_a_delay, cluster_set_up, cluster_tear_down)
{
    struct cluster *c = *state;

    (void)begin(c);
    world_set_links(c->w, &(struct world_link){.delay_us = 20000});
    assert_true(world_within(c->w, has_just_sent_ping, SINK_NODE, LIMIT_MS));
    world_apply(c->w, LEADER, WORLD_PAUSE);
    world_run(c->w, 800);
    world_apply(c->w, LEADER, WORLD_RESUME);
    world_run(c->w, 10);
    for (uint64_t member = SOURCE_NODE; member <= NODES; member++) {
        assert_int_equal(timeout_ms(c->w, member), SHUFFLE_ANSWER_MIN_MS);
    }
}

TEST_WITH(late_node_does_not_extend_the_wait_for_others, cluster_set_up, cluster_tear_down)
{
    struct cluster *c = *state;

    (void)begin(c);
    make_late(c->w, 600);
    assert_int_equal(timeout_ms(c->w, SINK_NODE), SHUFFLE_ANSWER_MIN_MS);
    expect_quick_detection(c->w, SINK_NODE);
}

TEST_WITH(other_stage_keeps_committing_beside_a_late_node, cluster_set_up, cluster_tear_down)
{
    struct cluster *c = *state;
    size_t source = begin(c);

    make_late(c->w, 3000);
    world_end_source(c->w, source);
    expect_exit(c->w, source, WORLD_DONE, 10000);
}

TEST_WITH(stopping_node_loses_nothing_beside_a_late_node, cluster_set_up, cluster_tear_down)
{
    struct cluster *c = *state;
    size_t source = begin(c);

    make_late(c->w, 3500);
    world_end_source(c->w, source);
    world_apply(c->w, SOURCE_NODE, WORLD_STOP);
    expect_exit(c->w, source, WORLD_DONE, SHUFFLE_DRAIN_MS);
}

TEST_WITH(idle_cluster_measures_nothing, cluster_set_up, cluster_tear_down)
{
    struct cluster *c = *state;
    struct world_recv *sink;
    uint64_t ping_ms;

    c->settings = commits_settings(NODES, 8000);
    cluster_open(c, (struct world_options){.nodes = NODES, .seed = 1});
    sink = world_recv(c->w, SINK_NODE, "orders");
    assert_true(world_within(c->w, commits_have_begun, 0, LIMIT_MS));
    world_recv_kill(c->w, sink);
    world_run(c->w, 60000);
    ping_ms = latest_ping_ms(c->w, SINK_NODE);
    world_run(c->w, 20000);
    assert_int_equal(latest_ping_ms(c->w, SINK_NODE), ping_ms);
}

/* All nodes vote, and the first two run a service. The largest minority is two seconds away. */
static struct world *begin_with_late_voters(struct cluster *c, uint32_t nodes)
{
    const struct world_link slow = {.delay_us = 1000000};

    c->settings = commits_settings(nodes, 8000);
    c->settings.streams.peer_timeout_ms = c->settings.pool.peer_timeout_ms = 30000;
    cluster_open(c, (struct world_options){.nodes = nodes, .seed = 1});
    c->all.paced_stage = bytes_text("orders");
    c->all.interval_ms = 20;
    (void)world_recv(c->w, SOURCE_NODE, "orders");
    (void)start_source(c->w, LEADER, "orders");
    world_run(c->w, 5000);
    for (uint64_t late = nodes / 2 + 2; late <= nodes; late++) {
        for (uint64_t node = 1; node < late; node++) {
            world_set_link(c->w, node, late, &slow);
            world_set_link(c->w, late, node, &slow);
        }
    }
    world_run(c->w, 30000);
    assert_int_equal(commit_at(c->w, LEADER)->decided.roster.voters_count, nodes);
    assert_true(timeout_ms(c->w, nodes) > 2000);
    return c->w;
}

static uint64_t count_epochs(struct world *w, uint64_t ms)
{
    uint64_t before = commit_head(commit_at(w, LEADER));

    world_run(w, ms);
    return commit_head(commit_at(w, LEADER)) - before;
}

/* Waiting for the late voters would allow only ten epochs. */
TEST_WITH(late_voters_without_programs_are_not_awaited, cluster_set_up, cluster_tear_down)
{
    for (uint32_t nodes = 3; nodes <= 5; nodes += 2) {
        assert_true(count_epochs(begin_with_late_voters(*state, nodes), 20000) > 25);
        cluster_close(*state);
    }
}

static void expect_patience(struct world *w, uint64_t member)
{
    for (int i = 0; i < 200; i++) {
        world_run(w, 100);
        assert_false(is_silent(w, member));
    }
}

TEST_WITH(late_voter_is_awaited_once_it_has_a_source, cluster_set_up, cluster_tear_down)
{
    struct world *w = begin_with_late_voters(*state, VOTER);
    size_t source;

    assert_true(world_within(w, is_silent, VOTER, LIMIT_MS));
    source = start_source(w, VOTER, "orders");
    world_run(w, 15000);
    expect_patience(w, VOTER);
    world_end_source(w, source);
    expect_exit(w, source, WORLD_DONE, LIMIT_MS);
}
