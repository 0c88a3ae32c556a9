/* What urgent news costs in larger clusters, and how soon it has its effect. */
#include "base/macros.h"
#include "commit/state/participants.h"
#include "tests/sim/commits/cluster.h"

TEST_SET(extended);

enum {
    INTERVAL_MS = 500,
    SETTLE_MS = 10 * INTERVAL_MS,
    LEADER = 1,
    VOTER = 2,
    SINK = 7,
    SOURCE = 8,
    IDLE = 9,
};

#define FIXTURE_TEST(name) TEST_WITH(name, cluster_set_up, cluster_tear_down)

/* Starts all nodes at the same moment. */
static struct world *start_nodes(struct cluster *c, size_t nodes, uint64_t delay_us)
{
    c->settings = *harness_settings(INTERVAL_MS, NULL);
    c->settings.checkpoint.expect = (uint32_t)nodes;
    c->settings.is_cluster_new = true;
    cluster_create(c, (struct world_options){.nodes = nodes,
                              .seed = 1,
                              .seeds = 3,
                              .store_us = 1000,
                              .link = {.delay_us = delay_us, .jitter_us = 2 * delay_us}});
    for (uint64_t node = 1; node <= nodes; node++) {
        world_hold(c->w, node);
        world_restart(c->w, node, false);
    }
    return c->w;
}

static bool all_are_active(struct world *w, uint64_t nodes)
{
    for (uint64_t node = 1; node <= nodes; node++) {
        if (world_node(w, node) == NULL || node_active_count(world_node(w, node)) != nodes) {
            return false;
        }
    }
    return true;
}

static void start_sink(struct world *w, uint64_t node)
{
    struct world_recv *sink = world_recv_add(w, "s", 0, 0);

    sink->interval_ms = 7;
    world_recv_start(w, sink, node);
}

static size_t start_source(struct world *w, uint32_t sinks)
{
    const struct world_source_options options = {
            .node = SOURCE, .stage = "s", .sinks = sinks, .pace_us = 20000, .keys = 20};

    return world_checked_source(w, &options);
}

/* The longer delay stands for machines that are too busy to answer at once. */
FIXTURE_TEST(thirty_nodes_that_start_together_send_little)
{
    const uint64_t delays_us[] = {200, 20000};

    for (size_t i = 0; i < COUNT_OF(delays_us); i++) {
        struct world *w = start_nodes(*state, 30, delays_us[i]);
        uint64_t bytes = 0;

        assert_true(world_within(w, all_are_active, 30, 2 * INTERVAL_MS));
        world_run(w, 2 * INTERVAL_MS);
        for (uint64_t node = 1; node <= 30; node++) {
            bytes += world_node(w, node)->gossip.counters.sent_bytes;
        }
        assert_in_range(bytes / 30 / 1000, 1, 800);
        cluster_close(*state);
    }
}

FIXTURE_TEST(sinks_are_placed_without_a_regular_round)
{
    struct world *w = start_nodes(*state, 16, 200);
    size_t sources[2];

    world_run(w, SETTLE_MS);
    sources[0] = start_source(w, 3);
    sources[1] =
            world_source(w, &(struct world_source_options){
                                    .node = SOURCE, .stage = "p", .sinks = 3, .pace_us = 20000});
    world_run(w, INTERVAL_MS + 20);
    for (uint64_t node = 12; node <= 14; node++) {
        start_sink(w, node);
        (void)world_sink(w, &(struct world_sink_options){.node = node, .stage = "p"});
    }
    for (size_t i = 0; i < COUNT_OF(sources); i++) {
        assert_true(world_within(w, world_is_running, sources[i], 40));
    }
}

FIXTURE_TEST(new_sink_is_sent_to_the_leader_and_few_others_even_if_they_are_silent)
{
    struct world *w = start_nodes(*state, 16, 200);
    const struct gossip_early *early;
    size_t fewest = GOSSIP_EARLY_BURST_SYNS;

    world_run(w, 4 * SETTLE_MS);
    early = &world_node(w, SINK)->gossip.early;
    assert_int_equal(early->tokens, GOSSIP_EARLY_BURST_SYNS);
    for (uint64_t node = LEADER + 1; node <= 16; node++) {
        if (node != SINK) {
            world_apply(w, node, WORLD_PAUSE);
        }
    }
    start_sink(w, SINK);
    world_run(w, 20);
    assert_int_equal(
            shuffle_members_find(&world_node(w, LEADER)->streams.members, SINK)->facts.sinks_count,
            1);
    for (int ms = 0; ms < INTERVAL_MS; ms++) {
        fewest = MIN(fewest, early->tokens);
        world_run(w, 1);
    }
    assert_in_range(GOSSIP_EARLY_BURST_SYNS - fewest, 1, GOSSIP_EARLY_FEW * GOSSIP_EARLY_TRIES);
}

/* Returns the longest time without a new epoch at the source's node. */
static uint64_t longest_gap_ms(struct world *w, uint64_t ms)
{
    uint64_t longest_ms = 0;
    uint64_t gap_ms = 0;

    for (uint64_t passed_ms = 0; passed_ms < ms; passed_ms += 10) {
        uint64_t epoch = epoch_at(w, SOURCE);

        world_run(w, 10);
        gap_ms = epoch_at(w, SOURCE) == epoch ? gap_ms + 10 : 0;
        longest_ms = MAX(longest_ms, gap_ms);
    }
    return longest_ms;
}

FIXTURE_TEST(clean_stop_of_any_node_hardly_pauses_commits)
{
    const uint64_t stopped[] = {IDLE, VOTER, SINK, LEADER};
    struct world *w = start_nodes(*state, GOSSIP_EARLY_PEERS_MAX + 2, 200);

    start_sink(w, SINK);
    start_sink(w, SOURCE);
    world_run(w, SETTLE_MS);
    (void)start_source(w, 2);
    world_run(w, INTERVAL_MS);
    for (size_t i = 0; i < COUNT_OF(stopped); i++) {
        world_apply(w, stopped[i], WORLD_STOP);
        assert_in_range(longest_gap_ms(w, 2 * INTERVAL_MS), 0, 200);
    }
}

FIXTURE_TEST(node_that_closes_its_connection_as_leaving_has_left_until_it_restarts)
{
    struct world *w = start_nodes(*state, IDLE, 200);
    const struct world_link without_gossip = {.delay_us = 200, .loss = 1};

    start_sink(w, SINK);
    world_run(w, SETTLE_MS);
    (void)start_source(w, 1);
    world_run(w, INTERVAL_MS);
    world_apply(w, IDLE, WORLD_STOP);
    for (int ms = 0; !commit_roster_has_leaving(
                 &commit_at(w, LEADER)->decided.roster, IDLE, world_generation(w, IDLE));
            ms++) {
        assert_true(ms < INTERVAL_MS);
        world_run(w, 1);
    }
    world_set_links(w, &without_gossip);
    assert_in_range(longest_gap_ms(w, INTERVAL_MS), 0, 200);
    assert_int_equal(world_node(w, IDLE)->state, NODE_LEFT);
    assert_false(node_member_has_left(node_member(world_node(w, LEADER), IDLE)));
    assert_false(commit_participants_include_id(commit_at(w, LEADER), IDLE));

    world_end_faults(w);
    assert_true(world_within(w, world_is_down, IDLE, SETTLE_MS));
    world_restart(w, IDLE, true);
    world_run(w, SETTLE_MS);
    assert_true(commit_participants_include_id(commit_at(w, LEADER), IDLE));
}
