/* Small clusters of whole nodes in virtual time, after chitchat's own tests. */
#include "tests/cmocka.h"
#include "tests/repeat.h"
#include "tests/sim/harness.h"
#include "tests/unit/gossip/calls.h"

TEST_SET(extended);

static struct world *cluster(
        size_t nodes, uint64_t interval_ms, uint64_t seed, void (*tune)(struct node_options *))
{
    struct world *w = world_open(&(struct world_options){.nodes = nodes,
            .seed = seed,
            .seeds = 1,
            .link = {.delay_us = 1000, .jitter_us = 4000},
            .node_template = harness_settings(interval_ms, tune)});

    world_observe(w);
    return w;
}

static struct world *settled(
        size_t nodes, uint64_t interval_ms, uint64_t seed, void (*tune)(struct node_options *))
{
    struct world *w = cluster(nodes, interval_ms, seed, tune);

    assert_true(world_within(w, world_agrees, 0, 60000));
    return w;
}

static void lose(struct world *w, double loss)
{
    const struct world_link link = {.delay_us = 1000, .jitter_us = 4000, .loss = loss};

    world_set_links(w, &link);
}

static struct gossip *gossip_of(struct world *w, uint64_t node)
{
    return &world_node(w, node)->gossip;
}

static void replace(struct world *w, uint64_t node)
{
    world_apply(w, node, WORLD_KILL);
    world_restart(w, node, false);
}

static void assert_sees(
        struct world *w, uint64_t node, uint64_t owner, const char *key, const char *value)
{
    const char *seen = world_get(w, node, owner, key);

    assert_non_null(seen);
    assert_string_equal(seen, value);
}

static void grace_10s(struct node_options *options)
{
    options->gossip.dead_grace_ms = 10000;
}

static void tombstones_1s(struct node_options *options)
{
    options->gossip.tombstone_grace_ms = 1000;
}

static void tombstones_5s(struct node_options *options)
{
    options->gossip.tombstone_grace_ms = 5000;
}

TEST(five_nodes_see_each_other)
{
    struct world *w = cluster(5, 500, 77, NULL);

    assert_true(world_within(w, world_agrees, 0, 5000));
    world_free(w);
}

TEST(node_that_leaves_and_returns_is_live_again)
{
    struct world *w = settled(6, 500, 78, NULL);

    world_apply(w, 6, WORLD_LOSE);
    assert_true(world_within(w, world_agrees_down, 6, 10000));
    /* With the same identity, it is live only after its heartbeat exceeds the
     * old one. */
    world_restart_same(w, 6);
    assert_true(world_within(w, world_agrees_up, 6, 60000));
    world_apply(w, 6, WORLD_LOSE);
    assert_true(world_within(w, world_agrees_down, 6, 60000));
    world_restart(w, 6, false);
    assert_true(world_within(w, world_agrees_up, 6, 5000));
    world_free(w);
}

TEST(new_node_gets_the_keys_of_a_dead_one)
{
    struct world *w = cluster(3, 500, 79, NULL);

    world_hold(w, 3);
    world_set_seed(w, 3, 2);
    assert_true(world_within(w, world_agrees, 0, 10000));
    world_set(w, 1, "key", "last words");
    world_run(w, 2000);
    world_apply(w, 1, WORLD_LOSE);
    assert_true(world_within(w, world_agrees_down, 1, 10000));
    world_restart(w, 3, false);
    assert_true(world_within(w, world_agrees_up, 3, 10000));
    world_run(w, 2000);
    assert_sees(w, 3, 1, "key", "last words");
    assert_false(world_is_live(w, 3, 1));
    assert_int_equal(gossip_test_dead_count(gossip_of(w, 3)), 1);
    world_free(w);
}

TEST(dead_node_is_removed_after_the_grace_period)
{
    struct world *w = settled(6, 500, 80, grace_10s);

    world_apply(w, 4, WORLD_LOSE);
    assert_true(world_within(w, world_agrees_down, 4, 10000));
    for (uint64_t i = 1; i <= 6; i++) {
        assert_true(i == 4 || world_knows(w, i, 4));
    }
    assert_true(world_within(w, world_agrees_removed, 4, 10000 + 5000));
    world_run(w, 30000);
    assert_true(world_agrees_removed(w, 4));
    assert_int_equal(world_readded(w), 0);
    world_free(w);
}

/* A node whose seed does not answer becomes active alone after ten seconds. */
TEST(single_node_finds_a_second_one)
{
    struct world *w = cluster(2, 500, 82, NULL);

    world_hold(w, 2);
    world_run(w, 11000);
    assert_int_equal(gossip_of(w, 1)->members.count, 1);
    assert_true(world_agrees(w, 0));
    world_restart(w, 2, false);
    assert_true(world_within(w, world_agrees, 0, 5000));
    assert_int_equal(gossip_live_count(gossip_of(w, 1)), 1);
    world_free(w);
}

TEST(two_nodes_exchange_keys_within_two_intervals)
{
    struct world *w = settled(2, 500, 91, NULL);

    world_set(w, 1, "a", "1");
    world_set(w, 2, "b", "2");
    world_run_intervals(w, 2);
    assert_sees(w, 2, 1, "a", "1");
    assert_sees(w, 1, 2, "b", "2");
    assert_int_equal(gossip_of(w, 1)->counters.resets, 0);
    world_free(w);
}

TEST(ttl_expires_on_every_node)
{
    struct world *w = settled(2, 100, 92, tombstones_1s);

    (void)world_call(w, 1,
            "{\"cmd\":\"kv_set\",\"key\":\"key\",\"value\":\"v\","
            "\"ttl\":true}");
    world_run(w, 400);
    assert_sees(w, 1, 1, "key", "v");
    assert_sees(w, 2, 1, "key", "v");
    world_run(w, 2600);
    assert_null(world_get(w, 1, 1, "key"));
    assert_null(world_get(w, 2, 1, "key"));
    world_free(w);
}

TEST(partition_stops_replication)
{
    struct world *w = settled(2, 100, 93, NULL);

    world_isolate(w, 2);
    world_set(w, 1, "key", "v");
    world_run(w, 5000);
    assert_null(world_get(w, 2, 1, "key"));
    world_free(w);
}

TEST(collected_deletion_reaches_a_node_that_missed_it)
{
    struct world *w = settled(2, 100, 94, tombstones_1s);
    const struct kv_state *kv = &gossip_of(w, 1)->self->state;
    uint64_t deleted_version;

    world_set(w, 1, "gone", "v");
    world_set(w, 1, "kept", "v");
    world_run(w, 500);
    assert_sees(w, 2, 1, "gone", "v");
    world_isolate(w, 2);
    world_delete(w, 1, "gone");
    deleted_version = kv->max_version;
    world_run(w, 3000);
    assert_int_equal(kv->last_gc_version, deleted_version);
    assert_sees(w, 2, 1, "gone", "v");
    assert_int_equal(gossip_of(w, 2)->counters.resets, 0);
    world_rejoin(w, 2);
    world_run(w, 500);
    assert_null(world_get(w, 2, 1, "gone"));
    assert_sees(w, 2, 1, "kept", "v");
    assert_int_equal(gossip_of(w, 2)->counters.resets, 1);
    world_free(w);
}

static void join(struct world *w, uint64_t a, uint64_t b)
{
    world_set_cut(w, a, b, false);
    world_set_cut(w, b, a, false);
}

TEST(deleted_key_disappears_through_a_third_node)
{
    struct world *w = cluster(4, 100, 95, tombstones_1s);

    world_hold(w, 4);
    assert_true(world_within(w, world_agrees, 0, 10000));
    world_set(w, 1, "gone", "v");
    world_set(w, 1, "kept", "v");
    world_run(w, 1000);
    world_isolate(w, 3);
    world_delete(w, 1, "gone");
    world_run(w, 3000);
    assert_null(world_get(w, 2, 1, "gone"));

    /* The new node knows only the isolated one. */
    world_isolate(w, 4);
    join(w, 3, 4);
    world_set_seed(w, 4, 3);
    world_restart(w, 4, false);
    world_run(w, 2000);
    assert_sees(w, 4, 1, "gone", "v");

    join(w, 3, 1);
    join(w, 3, 2);
    world_run(w, 2000);
    assert_null(world_get(w, 3, 1, "gone"));
    assert_null(world_get(w, 4, 1, "gone"));
    assert_sees(w, 4, 1, "kept", "v");
    world_free(w);
}

enum {
    KEYS = 200,
};

/* On each of twenty nodes. */
static void write_keys(struct world *w)
{
    char key[16];

    for (uint64_t node = 1; node <= 20; node++) {
        for (int i = 0; i < KEYS; i++) {
            snprintf(key, sizeof(key), "key-%03d", i);
            world_set(w, node, key, "some value");
        }
    }
}

static void delete_keys(struct world *w)
{
    char key[16];

    for (uint64_t node = 1; node <= 20; node++) {
        for (int i = 0; i < KEYS; i++) {
            snprintf(key, sizeof(key), "key-%03d", i);
            world_delete(w, node, key);
        }
    }
}

static void assert_entries(struct world *w, size_t of_each)
{
    for (uint64_t node = 1; node <= 20; node++) {
        struct gossip *g = gossip_of(w, node);

        for (size_t i = 0; i < g->members.count; i++) {
            assert_int_equal(kv_state_count_newer(&g->members.list[i]->state, 0), of_each);
        }
    }
}

/* Tombstones are collected too; only each node's initial keys are left. */
TEST(thousands_of_keys_are_written_and_deleted_everywhere)
{
    struct world *w = settled(20, 500, 96, tombstones_5s);
    size_t before = kv_state_count_newer(&gossip_of(w, 1)->self->state, 0);

    write_keys(w);
    assert_true(world_within(w, world_converged, 0, 10000));
    assert_entries(w, before + KEYS);
    delete_keys(w);
    world_run(w, 10000);
    assert_entries(w, before);
    world_free(w);
}

TEST(new_nodes_do_not_restore_removed_members)
{
    struct world *w = cluster(12, 100, 97, grace_10s);

    for (uint64_t i = 6; i <= 12; i++) {
        world_hold(w, i);
    }
    assert_true(world_within(w, world_agrees, 0, 10000));
    world_isolate(w, 5);
    world_run(w, 12500);
    assert_true(world_agrees_removed(w, 5));
    for (uint64_t i = 6; i <= 12; i++) {
        world_restart(w, i, false);
        world_run(w, 1000);
        assert_true(world_agrees_removed(w, 5));
    }
    world_run(w, 10000);
    assert_true(world_agrees_removed(w, 5));
    assert_int_equal(world_readded(w), 0);
    /* Its seed is node 1, which gets a Syn each round while no member is
     * live. */
    world_rejoin(w, 5);
    assert_true(world_within(w, world_agrees_up, 5, 1000));
    world_free(w);
}

TEST(five_nodes_with_one_seed_form_a_cluster)
{
    struct world *w = cluster(5, 500, 99, NULL);

    world_run(w, 5000);
    assert_true(world_agrees(w, 0));
    for (uint64_t i = 1; i <= 5; i++) {
        assert_int_equal(gossip_live_count(gossip_of(w, i)), 4);
        assert_int_equal(gossip_test_dead_count(gossip_of(w, i)), 0);
    }
    world_set(w, 4, "key", "v");
    world_run(w, 2000);
    for (uint64_t i = 1; i <= 5; i++) {
        assert_sees(w, i, 4, "key", "v");
    }
    world_free(w);
}

TEST(new_generation_appears_beside_the_old_one)
{
    struct world *w = settled(4, 500, 100, grace_10s);

    world_run(w, 5000);
    replace(w, 3);
    assert_true(world_within(w, world_agrees_up, 3, 5000));
    world_run(w, 5000);
    for (uint64_t i = 1; i <= 4; i++) {
        if (i != 3) {
            struct gossip *g = gossip_of(w, i);

            assert_int_equal(g->members.count, 5);
            assert_int_equal(gossip_live_count(g), 3);
            assert_int_equal(gossip_test_dead_count(g), 1);
            assert_int_equal(
                    gossip_members_newest(&g->members, bytes_text("node-3"))->id.generation,
                    world_generation(w, 3));
        }
    }
    world_run(w, 15000);
    for (uint64_t i = 1; i <= 4; i++) {
        assert_int_equal(gossip_of(w, i)->members.count, 4);
    }
    world_free(w);
}

/* Bytes that each node sends in five seconds without changes. */
static void assert_bounded_traffic(struct world *w, size_t nodes, double kilobytes_max)
{
    struct world_traffic before = world_traffic(w, 0);
    struct world_traffic after;
    double seconds = 5.0 * (double)nodes;
    double kilobytes;
    double packets;

    world_run(w, 5000);
    after = world_traffic(w, 0);
    kilobytes = (double)(after.bytes - before.bytes) / 1000.0 / seconds;
    packets = (double)(after.packets - before.packets) / seconds;
    printf("%zu nodes: %.1f kB/s and %.1f messages/s each\n", nodes, kilobytes, packets);
    assert_true(kilobytes < kilobytes_max);
    assert_true(packets < 50);
}

static void assert_stop_is_found(struct world *w, uint64_t node, uint64_t within_ms)
{
    uint64_t start_ms = world_now_ms(w);

    world_apply(w, node, WORLD_LOSE);
    assert_true(world_within(w, world_agrees_down, node, within_ms));
    printf("a stop is found after %d ms\n", (int)(world_now_ms(w) - start_ms));
}

/* chitchat's performance tests: an interval and a prior of 300 ms. Steady
 * traffic stays below a bound, and a stopped node is detected within ten
 * seconds. */
TEST(large_clusters_detect_death_quickly)
{
    static const struct {
        size_t nodes;
        double kilobytes;
    } ROWS[] = {{10, 15}, {20, 25}, {40, 50}, {100, 120}};

    /* This one takes as long as all other tests of this file. */
    for (size_t i = 0; i < (repeat_is_long() ? 4 : 3); i++) {
        struct world *w = settled(ROWS[i].nodes, 300, 1110 + i, NULL);

        assert_bounded_traffic(w, ROWS[i].nodes, ROWS[i].kilobytes);
        assert_stop_is_found(w, 8, 10000);
        if (ROWS[i].nodes == 100) {
            lose(w, 0.5);
            world_run(w, 5000);
            assert_stop_is_found(w, 9, 15000);
        }
        world_free(w);
    }
}

TEST(half_of_datagrams_lost_declares_no_node_dead)
{
    struct world *w = settled(10, 300, 112, NULL);

    world_run(w, 5000);
    lose(w, 0.5);
    world_run(w, 30000);
    assert_int_equal(world_false_deaths(w), 0);
    world_free(w);
}

/* --- Weft's own tests
 * ------------------------------------------------------ */

/* A node that some members cannot receive from stays live through the
 * others. */
TEST(one_way_link_in_a_cluster_declares_no_node_dead)
{
    struct world *w = settled(4, 500, 500, NULL);

    world_run(w, 10000);
    world_set_cut(w, 2, 3, true);
    world_run(w, 60000);
    assert_true(world_agrees(w, 0));
    assert_int_equal(world_false_deaths(w), 0);
    world_set(w, 2, "key", "v");
    world_run(w, 3000);
    assert_sees(w, 3, 2, "key", "v");
    world_free(w);
}

/* Only the node that receives nothing declares the other dead. */
TEST(one_way_link_between_two_nodes_is_detected_by_one)
{
    struct world *w = settled(2, 500, 501, NULL);

    world_run(w, 10000);
    world_set_cut(w, 2, 1, true);
    world_run(w, 6000);
    assert_false(world_is_live(w, 1, 2));
    assert_true(world_is_live(w, 2, 1));
    world_heal(w);
    assert_true(world_within(w, world_agrees, 0, 7000));
    world_free(w);
}

/* Injects one random fault. */
static void inject_random_fault(struct world *w, uint64_t nodes)
{
    struct prng *chance = world_rng(w);
    uint64_t node = 1 + prng_below(chance, nodes);
    uint64_t other = 1 + prng_below(chance, nodes);
    char key[16];

    snprintf(key, sizeof(key), "key-%d", (int)prng_below(chance, 20));
    switch (prng_below(chance, 8)) {
    case 0:
        replace(w, node);
        return;
    case 1:
        world_isolate(w, node);
        return;
    case 2:
        world_set_cut(w, node, other, true);
        return;
    case 3:
        world_partition(w, node - 1);
        return;
    case 4:
        lose(w, (double)prng_below(chance, 60) / 100.0);
        return;
    case 5:
        world_heal(w);
        return;
    case 6:
        if (world_get(w, node, node, key) != NULL) {
            world_delete(w, node, key);
        }
        return;
    default:
        world_set(w, node, key, "v");
        return;
    }
}

static void short_graces(struct node_options *options)
{
    options->gossip.dead_grace_ms = 20000;
    options->gossip.tombstone_grace_ms = 3000;
}

/* After any sequence of faults the healed cluster agrees on members and
 * keys. */
TEST(cluster_converges_after_random_faults)
{
    for (uint64_t seed = 0; seed < repeated(1); seed++) {
        struct world *w = world_open(&(struct world_options){.nodes = 8,
                .seed = 600 + seed,
                .seeds = 1,
                .link = {.doubled = 0.1, .delay_us = 1000, .jitter_us = 149000},
                .node_template = harness_settings(200, short_graces)});

        world_run(w, 2000);
        for (int i = 0; i < 80; i++) {
            inject_random_fault(w, 8);
            world_run(w, 1 + prng_below(world_rng(w), 2000));
        }
        world_heal(w);
        assert_true(world_within(w, world_agrees, 0, 60000));
        assert_true(world_within(w, world_converged, 0, 10000));
        world_check_end(w);
        world_free(w);
    }
}
