/* Faults and identities of simulated nodes. */
#include <inttypes.h>

#include "tests/sim/expect.h"

TEST_SET(sanitized);

enum {
    HOUR_MS = 3600 * 1000,
};

static const struct world_link quick = {.delay_us = 200, .jitter_us = 300};

static struct world *unsettled(size_t nodes, uint64_t seed)
{
    return world_open(&(struct world_options){.nodes = nodes, .seed = seed, .link = quick});
}

static struct world *cluster(size_t nodes, uint64_t seed)
{
    struct world *w = unsettled(nodes, seed);

    assert_true(world_within(w, world_agrees, 0, 30000));
    return w;
}

/* --- coming and going --------------------------------------------------------- */

TEST(a_held_node_starts_with_restart)
{
    struct world *w = unsettled(3, 1);

    world_hold(w, 3);
    assert_true(world_within(w, world_agrees, 0, 30000));
    assert_true(world_is_down(w, 3));
    assert_false(world_knows(w, 1, 3));
    world_restart(w, 3, true);
    assert_true(world_within(w, world_agrees, 0, 30000));
    assert_true(world_is_live(w, 1, 3));
    world_free(w);
}

TEST(a_restart_is_another_generation)
{
    struct world *w = cluster(3, 2);
    uint64_t generation = world_generation(w, 2);

    world_apply(w, 2, WORLD_KILL);
    world_restart(w, 2, true);
    assert_true(world_generation(w, 2) > generation);
    assert_true(world_within(w, world_agrees, 0, 30000));
    world_free(w);
}

/* It sends a record every ten seconds, and must not wait for the next. */
TEST(a_slow_source_fails_at_once_when_its_node_dies)
{
    struct world *w = cluster(2, 5);
    size_t source;

    (void)world_sink(w, &(struct world_sink_options){.node = 2, .stage = "words"});
    world_run(w, 2000);
    source = world_source(w, &(struct world_source_options){
                                     .node = 1, .stage = "words", .sinks = 1, .pace_us = 10000000});
    world_run(w, 2000);
    assert_true(world_is_running(w, source));
    world_apply(w, 1, WORLD_KILL);
    world_run(w, 10);
    assert_int_equal(world_program(w, source)->state, WORLD_FAILED);
    world_free(w);
}

TEST(a_restart_with_the_same_generation_has_no_keys)
{
    struct world *w = cluster(3, 3);
    uint64_t generation = world_generation(w, 2);

    world_set(w, 2, "job", "words");
    world_run(w, 3000);
    world_apply(w, 2, WORLD_KILL);
    world_restart_same(w, 2);
    assert_int_equal(world_generation(w, 2), generation);
    assert_null(world_get(w, 2, 2, "job"));
    /* The others have newer versions, so it rejoins with another generation. */
    world_run(w, 5000);
    assert_true(world_generation(w, 2) > generation);
    assert_true(world_within(w, world_agrees, 0, 30000));
    assert_null(world_get(w, 1, 2, "job"));
    world_free(w);
}

/* --- standing still ------------------------------------------------------------- */

TEST(pausing_all_nodes_causes_no_false_death)
{
    struct world *w = cluster(5, 4);

    world_pause_all(w);
    assert_true(world_is_paused(w, 1) && world_is_paused(w, 5));
    world_run(w, 60000);
    world_resume_all(w);
    assert_false(world_is_paused(w, 1));
    world_run(w, 10000);
    assert_int_equal(world_false_deaths(w), 0);
    assert_true(world_late_reports(w, 1) > 0);
    assert_true(world_agrees(w, 0));
    world_free(w);
}

static uint64_t clock_of(struct world *w, uint64_t node)
{
    return world_node(w, node)->now_ms;
}

TEST(the_clock_of_a_paused_node_runs_and_of_a_frozen_node_stops)
{
    struct world *w = cluster(4, 5);
    uint64_t paused_ms = clock_of(w, 2);
    uint64_t frozen_ms = clock_of(w, 3);

    world_apply(w, 2, WORLD_PAUSE);
    world_apply(w, 3, WORLD_FREEZE);
    assert_true(world_is_paused(w, 3));
    world_run(w, 20000);
    world_apply(w, 3, WORLD_RESUME); /* a frozen node needs world_thaw */
    assert_true(world_is_paused(w, 3));
    world_apply(w, 2, WORLD_RESUME);
    world_apply(w, 3, WORLD_THAW);
    world_run(w, 1000);
    assert_in_range(clock_of(w, 2) - paused_ms, 20500, 22000);
    assert_in_range(clock_of(w, 3) - frozen_ms, 500, 2000);
    assert_int_equal(world_late_reports(w, 2), 1);
    assert_int_equal(world_late_reports(w, 3), 0); /* its clock was stopped, so it cannot know */
    assert_true(world_within(w, world_agrees, 0, 30000));
    world_free(w);
}

TEST(a_frozen_node_receives_nothing_until_it_is_thawed)
{
    struct world *w = cluster(2, 6);
    size_t source;

    (void)world_sink(w, &(struct world_sink_options){.node = 2, .stage = "words", .sources = 1});
    source = world_source(
            w, &(struct world_source_options){
                       .node = 1, .stage = "words", .sinks = 1, .records = 5000, .pace_us = 200});
    assert_true(world_within(w, world_is_running, source, 5000));
    world_apply(w, 2, WORLD_FREEZE);
    world_run(w, 2000);
    world_apply(w, 2, WORLD_THAW);
    expect_exit(w, source, WORLD_DONE, 20000);
    world_free(w);
}

/* --- identities ----------------------------------------------------------------- */

TEST(a_stepped_wall_clock_changes_the_next_generation)
{
    struct world *w = cluster(3, 7);
    uint64_t generation = world_generation(w, 2);

    world_step_clock(w, 2, HOUR_MS);
    world_run(w, 5000);
    assert_true(world_agrees(w, 0)); /* nothing else uses the wall clock */
    world_apply(w, 2, WORLD_KILL);
    world_restart(w, 2, false);
    assert_in_range(world_generation(w, 2) - generation, HOUR_MS, HOUR_MS + 60000);
    assert_true(world_within(w, world_agrees, 0, 30000));
    /* The wall clock steps back: the node raises its generation above its previous one. */
    generation = world_generation(w, 2);
    world_step_clock(w, 2, -HOUR_MS);
    world_apply(w, 2, WORLD_KILL);
    world_restart(w, 2, false);
    assert_true(world_generation(w, 2) < generation);
    world_run(w, 10000);
    assert_true(world_generation(w, 2) > generation);
    assert_true(world_within(w, world_agrees, 0, 30000));
    world_free(w);
}

TEST(the_second_node_with_an_id_exits)
{
    struct world *w = unsettled(4, 8);

    world_hold(w, 4);
    assert_true(world_within(w, world_agrees, 0, 30000));
    world_set_id(w, 4, 2);
    world_restart(w, 4, false);
    assert_true(world_within(w, world_is_down, 4, 10000));
    assert_false(world_is_down(w, 2));
    assert_true(world_within(w, world_agrees, 0, 60000));
    world_free(w);
}

/* --- where ------------------------------------------------------------------------- */

TEST(a_node_can_restart_at_another_address)
{
    const struct addr expected = addr_ipv4(10, 0, 0, 5, 7741);
    struct world *w = cluster(3, 9);

    world_apply(w, 2, WORLD_KILL);
    world_move(w, 2, 5);
    world_restart(w, 2, true);
    assert_true(world_within(w, world_agrees, 0, 30000));
    assert_true(addr_equal(&node_member(world_node(w, 1), 2)->id.addr, &expected));
    world_free(w);
}

TEST(an_unnoticed_move_is_survived_after_moving_back)
{
    struct world *w = cluster(3, 10);

    world_move(w, 2, 5);
    world_run(w, 30000);
    /* Replies reach the new address, but the advertised one leads nowhere. */
    assert_true(gossip_live_count(&world_node(w, 2)->gossip) == 2);
    assert_true(gossip_is_unreachable(&world_node(w, 2)->gossip));
    world_move(w, 2, 2);
    assert_true(world_within(w, world_agrees, 0, 30000));
    world_run(w, 3000);
    assert_false(gossip_is_unreachable(&world_node(w, 2)->gossip));
    world_free(w);
}

TEST(a_noticed_move_raises_the_generation)
{
    const struct addr expected = addr_ipv4(10, 0, 0, 6, 7741);
    struct world *w = cluster(3, 11);
    uint64_t generation = world_generation(w, 3);

    world_move_noticed(w, 3, 6);
    world_run(w, 1500);
    assert_true(world_generation(w, 3) > generation);
    assert_true(world_within(w, world_agrees, 0, 30000));
    assert_true(addr_equal(&node_member(world_node(w, 1), 3)->id.addr, &expected));
    world_free(w);
}

/* It has no seed, and has declared the others dead or removed them. */
TEST(a_node_that_moves_after_an_outage_rejoins)
{
    static const uint64_t outages_ms[] = {15000, HOUR_MS};

    for (size_t i = 0; i < 2; i++) {
        struct world *w = unsettled(3, 16 + i);

        print_message("cut off for %" PRIu64 " ms\n", outages_ms[i]);
        for (uint64_t node = 1; node <= 3; node++) {
            world_set_seed(w, node, 1);
        }
        assert_true(world_within(w, world_agrees, 0, 30000));
        world_isolate(w, 1);
        world_run(w, outages_ms[i]);
        world_move_noticed(w, 1, 5);
        world_run(w, 2000);
        world_rejoin(w, 1);
        assert_true(world_within(w, world_agrees, 0, 30000));
        world_free(w);
    }
}

/* Node 4 of the other cluster gets the address of the dead node 3. */
TEST(clusters_stay_separate_when_an_address_is_reused)
{
    struct world *w = unsettled(5, 12);

    for (uint64_t node = 4; node <= 5; node++) {
        world_set_cluster(w, node, "other");
        world_set_seed(w, node, 5);
    }
    world_run(w, 15000);
    assert_true(world_is_live(w, 1, 3) && world_is_live(w, 4, 5));
    assert_false(world_knows(w, 1, 4) || world_knows(w, 4, 1));
    world_apply(w, 3, WORLD_LOSE);
    world_move_noticed(w, 4, 3);
    world_run(w, 60000);
    assert_false(world_knows(w, 1, 4) || world_knows(w, 4, 1));
    assert_true(world_is_live(w, 1, 2) && world_is_live(w, 4, 5));
    assert_true(world_node(w, 4)->gossip.counters.refused[GOSSIP_REFUSED_FOREIGN_CLUSTER] > 0);
    world_free(w);
}

TEST(a_node_with_an_own_seed_uses_no_other)
{
    struct world *w = unsettled(3, 13);

    world_set_seed(w, 1, 1);
    world_set_seed(w, 2, 1);
    world_set_seed(w, 3, 3); /* none */
    world_run(w, 20000);
    assert_true(world_is_live(w, 1, 2));
    assert_false(world_knows(w, 1, 3) || world_knows(w, 3, 1));
    world_set_seed(w, 3, 2);
    assert_true(world_within(w, world_agrees, 0, 30000));
    world_free(w);
}

TEST(a_node_without_v1_drops_v1_datagrams)
{
    struct world *w = unsettled(3, 14);

    world_set_protocol(w, 1, GOSSIP_PROTOCOL_V1, true);
    world_set_protocol(w, 2, GOSSIP_PROTOCOL_V0, false);
    world_set_protocol(w, 3, GOSSIP_PROTOCOL_V0, true);
    world_run(w, 10000);
    assert_true(world_dropped_v1(w, 1, 2) > 0);
    assert_int_equal(world_dropped_v1(w, 3, 2), 0);
    assert_int_equal(world_dropped_v1(w, 1, 3), 0);
    world_free(w);
}

TEST(a_hung_disk_delays_checkpoints_until_it_is_released)
{
    struct world *w = agreed(
            &(struct world_options){.nodes = 2, .seed = 15, .link = quick, .has_disk = true});
    size_t call;

    world_hang_disk(w, 1, true);
    call = world_barrier(w, 2);
    world_run(w, 3000);
    assert_false(world_program_has_ended(w, call));
    world_hang_disk(w, 1, false);
    assert_true(world_within(w, world_program_has_ended, call, 30000));
    world_free(w);
}

/* --- sizes -------------------------------------------------------------------------- */

TEST(node_260_has_address_10_0_1_4)
{
    const struct addr expected = addr_ipv4(10, 0, 1, 4, 7741);
    struct world *w = unsettled(260, 16);

    for (uint64_t node = 21; node < 260; node++) {
        world_hold(w, node); /* twenty, and the last */
    }
    assert_true(world_within(w, world_agrees, 0, 30000));
    assert_true(addr_equal(&node_member(world_node(w, 1), 260)->id.addr, &expected));
    world_free(w);
}
