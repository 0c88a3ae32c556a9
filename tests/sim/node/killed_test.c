/* Fast detection of killed processes (gossip/suspects.h): their ports are closed at once.
 * Whatever else refuses connections, no node that runs is declared dead. */
#include "tests/cmocka.h"
#include "tests/repeat.h"
#include "tests/sim/harness.h"

TEST_SET(extended);

enum {
    INTERVAL_MS = 500,
    SOON_MS = 2 * INTERVAL_MS,
    LATE_MS = 6 * INTERVAL_MS, /* the failure detector takes longer */
    NODES_MAX = 8,
};

static struct world *settled(size_t nodes, uint64_t seed)
{
    struct world *w = world_open(&(struct world_options){.nodes = nodes,
            .seed = seed,
            .link = {.delay_us = 500, .jitter_us = 500},
            .node_template = harness_settings(INTERVAL_MS, NULL)});

    world_observe(w);
    assert_true(world_within(w, world_agrees, 0, 20000));
    return w;
}

/* All nodes have connections to each other. */
static struct world *connected(size_t nodes, uint64_t seed)
{
    struct world *w = settled(nodes, seed);
    size_t barrier = world_barrier(w, 1);

    assert_true(world_within(w, world_program_has_ended, barrier, 10000));
    world_run_intervals(w, 10);
    return w;
}

static void expect_no_deaths(struct world *w)
{
    assert_true(world_agrees(w, 0));
    assert_int_equal(world_false_deaths(w), 0);
    for (uint64_t node = 1; node <= w->options.nodes; node++) {
        assert_false(world_was_declared_dead(w, node));
    }
}

/* What a firewall lets through between two nodes, in one direction. */
static void set_firewall(
        struct world *w, uint64_t from, uint64_t to, bool refuses, bool drops_gossip)
{
    struct world_link link = *world_link_of(w, from, to);

    link.refused = refuses ? 1 : 0;
    link.loss = drops_gossip ? 1 : 0;
    world_set_link(w, from, to, &link);
}

/* It resets the connections between the nodes, and refuses new ones. */
static void refuse(struct world *w, uint64_t a, uint64_t b, bool drops_gossip)
{
    set_firewall(w, a, b, true, drops_gossip);
    set_firewall(w, b, a, true, drops_gossip);
    world_break(w, a, b);
}

static void allow(struct world *w, uint64_t a, uint64_t b)
{
    set_firewall(w, a, b, false, false);
    set_firewall(w, b, a, false, false);
}

/* --- deaths --------------------------------------------------------------------- */

static void kill_one(size_t nodes, uint64_t victim)
{
    struct world *w = connected(nodes, nodes);

    world_apply(w, victim, WORLD_KILL);
    assert_true(world_within(w, world_agrees_down, victim, SOON_MS));
    assert_int_equal(world_false_deaths(w), 0);
    world_free(w);
}

TEST(killed_leader_is_dead_within_two_intervals)
{
    kill_one(2, 1);
    kill_one(3, 1);
    kill_one(8, 1);
}

TEST(killed_follower_is_dead_within_two_intervals)
{
    kill_one(2, 2);
    kill_one(3, 3);
}

TEST(nodes_without_a_connection_detect_the_death_as_well)
{
    struct world *w = settled(8, 1);
    size_t without = 0;

    (void)world_sink(w, &(struct world_sink_options){.node = 8, .stage = "words", .sources = 1});
    (void)world_source(w, &(struct world_source_options){.node = 1, .stage = "words", .sinks = 1});
    world_run_intervals(w, 10);
    assert_int_not_equal(shuffle_pool_link_to(&world_node(w, 1)->pool, 8), 0);
    for (uint64_t node = 2; node < 8; node++) {
        const struct shuffle_pool *pool = &world_node(w, node)->pool;

        without +=
                shuffle_pool_link_to(pool, 8) == 0 && shuffle_pool_link_from(pool, 8) == 0 ? 1 : 0;
    }
    assert_true(without > 0);
    world_apply(w, 8, WORLD_KILL);
    assert_true(world_within(w, world_agrees_down, 8, 2 * SOON_MS));
    world_free(w);
}

TEST(node_that_runs_only_for_moments_detects_the_death)
{
    struct world *w = connected(3, 1);

    world_apply(w, 2, WORLD_KILL);
    for (int i = 0; i < 20; i++) {
        world_apply(w, 1, WORLD_PAUSE);
        world_run(w, 1200);
        world_apply(w, 1, WORLD_RESUME);
        world_run(w, 20);
    }
    assert_false(world_is_live(w, 1, 2));
    assert_true(world_is_live(w, 1, 3));
    world_free(w);
}

TEST(lost_host_is_left_to_the_failure_detector)
{
    struct world *w = connected(3, 1);

    world_apply(w, 1, WORLD_LOSE);
    world_run(w, LATE_MS);
    assert_true(world_is_live(w, 2, 1));
    assert_true(world_within(w, world_agrees_down, 1, 12 * INTERVAL_MS));
    world_free(w);
}

/* Earlier releases do not publish that their port is open while they run. */
TEST(killed_node_of_an_earlier_release_is_left_to_the_detector)
{
    struct world *w = connected(3, 1);

    world_delete(w, 1, "weft:port");
    world_run_intervals(w, 5);
    world_apply(w, 1, WORLD_KILL);
    world_run(w, LATE_MS);
    assert_true(world_is_live(w, 2, 1));
    assert_true(world_within(w, world_agrees_down, 1, 12 * INTERVAL_MS));
    world_free(w);
}

/* --- nodes that run --------------------------------------------------------------- */

TEST(restarted_node_is_not_declared_dead)
{
    for (uint64_t ms = 0; ms <= 1000; ms += 50) {
        struct world *w = connected(3, 1 + ms);

        world_apply(w, 1, WORLD_KILL);
        world_run(w, ms);
        world_restart(w, 1, true);
        assert_true(world_within(w, world_agrees, 0, 5000));
        world_run_intervals(w, 12);
        expect_no_deaths(w);
        world_free(w);
    }
}

/* The system of such a node drops the packets that open connections. */
TEST(node_with_a_full_backlog_is_not_declared_dead)
{
    struct world *w = connected(3, 1);

    world_isolate_tcp(w, 2);
    world_break(w, 1, 2);
    world_run_intervals(w, 20);
    expect_no_deaths(w);
    world_free(w);
}

TEST(node_that_closed_only_its_port_is_not_declared_dead)
{
    struct world *w = connected(4, 1);

    for (uint64_t other = 1; other <= 4; other++) {
        if (other != 2) {
            refuse(w, other, 2, false);
        }
    }
    world_run_intervals(w, 40);
    expect_no_deaths(w);
    world_free(w);
}

/* A firewall rejects everything between two nodes, with resets and ICMP. The third node
 * reaches both. */
TEST(node_behind_a_rejecting_firewall_is_not_declared_dead)
{
    struct world *w = connected(3, 1);

    refuse(w, 1, 2, true);
    world_run_intervals(w, 40);
    expect_no_deaths(w);
    world_free(w);
}

/* A proxy without a backend rejects everything for node 2, whose own packets take
 * another way. It hears no question, so its heartbeats are an interval apart, and jitter. */
static void reject_by_proxy(uint64_t seed)
{
    struct world *w = connected(3, seed);

    for (uint64_t other = 1; other <= 3; other += 2) {
        world_set_link(w, 2, other, &(struct world_link){.delay_us = 500, .jitter_us = 80000});
        set_firewall(w, other, 2, true, true);
        world_break(w, other, 2);
    }
    world_run_intervals(w, 6);
    for (uint64_t other = 1; other <= 3; other += 2) {
        allow(w, other, 2);
    }
    world_run_intervals(w, 12);
    expect_no_deaths(w);
    world_free(w);
}

TEST(node_behind_a_rejecting_proxy_is_not_declared_dead)
{
    for (struct seeds s = seeds_from(1, 20); seeds_next(&s);) {
        reject_by_proxy(s.seed);
    }
}

/* Its system still accepts connections. */
TEST(paused_node_is_not_declared_dead)
{
    struct world *w = connected(3, 1);

    world_apply(w, 1, WORLD_PAUSE);
    world_break(w, 1, 2);
    world_break(w, 1, 3);
    world_run_intervals(w, 5);
    world_apply(w, 1, WORLD_RESUME);
    world_run_intervals(w, 12);
    expect_no_deaths(w);
    world_free(w);
}

/* A node without a network finds all others refusing and silent. */
TEST(node_that_lost_its_network_declares_nobody_dead_early)
{
    struct world *w = connected(3, 1);

    refuse(w, 1, 2, true);
    refuse(w, 1, 3, true);
    world_run(w, LATE_MS);
    assert_true(world_is_live(w, 1, 2));
    assert_true(world_is_live(w, 1, 3));
    world_free(w);
}

/* Two nodes have nobody to ask. Rejecting everything looks like a death, until it ends. */
TEST(two_nodes_that_were_separated_find_each_other_live_again)
{
    struct world *w = connected(2, 1);

    refuse(w, 1, 2, true);
    assert_true(world_within(w, world_agrees_down, 2, SOON_MS));
    allow(w, 1, 2);
    assert_true(world_within(w, world_agrees, 0, 5 * INTERVAL_MS));
    world_free(w);
}

/* --- random runs -------------------------------------------------------------------- */

static uint64_t any_node(struct world *w)
{
    return 1 + prng_below(world_rng(w), w->options.nodes);
}

/* Everything between two nodes, or connections alone. No node is separated from more than
 * one other. */
static void refuse_some(struct world *w)
{
    uint64_t nodes = w->options.nodes;
    uint64_t shift = prng_below(world_rng(w), nodes);

    for (uint64_t i = 0; i + 1 < nodes; i += 2) {
        uint64_t a = 1 + (i + shift) % nodes;
        uint64_t b = 1 + (i + 1 + shift) % nodes;

        if (prng_below(world_rng(w), 2) == 0) {
            refuse(w, a, b, prng_below(world_rng(w), 2) == 0);
        }
    }
    for (size_t i = 0; i < nodes; i++) {
        uint64_t a = any_node(w);
        uint64_t b = any_node(w);

        if (a != b && world_link_of(w, a, b)->refused < 1) {
            refuse(w, a, b, false);
        }
    }
}

static void allow_all(struct world *w)
{
    for (uint64_t a = 1; a <= w->options.nodes; a++) {
        for (uint64_t b = a + 1; b <= w->options.nodes; b++) {
            allow(w, a, b);
        }
    }
}

static void pause_one(struct world *w)
{
    uint64_t node = any_node(w);

    world_apply(w, node, WORLD_PAUSE);
    for (uint64_t other = 1; other <= w->options.nodes; other++) {
        if (other != node && prng_below(world_rng(w), 2) == 0) {
            world_break(w, node, other);
        }
    }
    world_run(w, prng_below(world_rng(w), 5 * INTERVAL_MS));
    world_apply(w, node, WORLD_RESUME);
}

static void restart_one(struct world *w)
{
    uint64_t node = any_node(w);

    world_apply(w, node, WORLD_KILL);
    world_run(w, prng_below(world_rng(w), 1000));
    world_restart(w, node, prng_below(world_rng(w), 2) == 0);
    assert_true(world_within(w, world_agrees, 0, 10000));
}

static void run_random(uint64_t seed)
{
    struct world *w = connected(3 + seed % (NODES_MAX - 2), seed);
    uint64_t victim;

    for (size_t i = 0; i < 6; i++) {
        switch (prng_below(world_rng(w), 3)) {
        case 0:
            refuse_some(w);
            world_run(w, prng_below(world_rng(w), 10 * INTERVAL_MS));
            allow_all(w);
            break;
        case 1:
            pause_one(w);
            break;
        default:
            restart_one(w);
            break;
        }
        world_run(w, prng_below(world_rng(w), 6 * INTERVAL_MS));
        expect_no_deaths(w);
    }
    world_run_intervals(w, 12);
    expect_no_deaths(w);
    victim = any_node(w);
    world_apply(w, victim, WORLD_KILL);
    assert_true(world_within(w, world_agrees_down, victim, 12 * INTERVAL_MS));
    world_free(w);
}

TEST(random_refusals_cause_no_false_deaths)
{
    for (struct seeds s = seeds_from(1, abridged(5, 15)); seeds_next(&s);) {
        run_random(s.seed);
    }
}
