/* Verdicts on nodes: which are part of their cluster, and the metrics that alerts rely
 * on. */
#include "base/macros.h"
#include "node/core/node_internal.h"
#include "node/monitor/health/dead_members.h"
#include "tests/sim/node/requests.h"

TEST_SET(extended);

enum {
    LONG_MS = 40 * INTERVAL_MS,
    GRACE_MS = 60000,
    DETECTION_MS = 30000, /* enough for a death */
    WEEK_MS = 7 * 24 * 3600 * 1000,
};

static struct keyring rings[2]; /* with a key each */

/* Nodes 1 to `count` have key 0, the others key 1. All are seeds. */
static struct world *begin(size_t nodes, uint64_t count)
{
    struct world *w = story_open(nodes, NULL);

    for (uint8_t i = 0; i < 2; i++) {
        uint8_t secret[KEYRING_KEY_BYTES] = {i, 1};

        assert_int_equal(keyring_init(&rings[i], bytes_text("weft"), NULL), 0);
        assert_int_equal(keyring_add(&rings[i], secret, NULL), 0);
    }
    for (uint64_t node = 1; node <= nodes; node++) {
        struct world_node *n = world_node_at(w, node);

        n->settings.keys = &rings[node <= count ? 0 : 1];
        n->settings.checkpoint.has_disk = true;
        n->seeds_count = nodes == 1 ? 0 : nodes;
    }
    story_start(w, 1, nodes);
    world_run(w, LONG_MS);
    return w;
}

static void end(struct world *w)
{
    story_end(w);
    keyring_close(&rings[0]);
    keyring_close(&rings[1]);
}

/* Starts a node that was held, and waits for its verdict. */
static void join(struct world *w, uint64_t node, const struct keyring *keys)
{
    world_node_at(w, node)->settings.keys = keys;
    world_restart(w, node, false);
    world_run(w, LONG_MS);
}

/* --- peers that refuse a node --- */

TEST(node_that_lacks_the_key_is_unhealthy)
{
    struct world *w = begin(3, 2);
    struct shuffle_wire_result result;
    char key[KEYRING_KEY_TEXT_BYTES];
    char json[200];

    expect_health(w, 1, true, "active with 2 live members");
    expect_health(w, 2, true, "active with 2 live members");
    expect_health(w, 3, false, "active alone: other nodes use cluster key ");
    keyring_key_text(rings[0].keys[0].secret, key);
    (void)snprintf(json, sizeof(json), "{\"cmd\":\"keys_add\",\"key\":\"%s\"}", key);
    (void)ask(w, 3, json, &result);
    world_run(w, LONG_MS);
    expect_health(w, 3, true, "active with 3 live members");
    end(w);
}

TEST(several_nodes_outside_are_all_unhealthy)
{
    struct world *w = begin(5, 3);

    expect_health(w, 1, true, "active with 3 live members");
    expect_health(w, 4, false, "outside the cluster: other nodes use cluster key ");
    expect_health(w, 5, false, "outside the cluster: other nodes use cluster key ");
    end(w);
}

TEST(node_without_any_key_is_unhealthy)
{
    struct world *w = begin(3, 2);

    world_apply(w, 3, WORLD_KILL);
    join(w, 3, NULL);
    expect_health(w, 1, true, "active with 2 live members");
    expect_health(w, 3, false, "active alone: other nodes use cluster key ");
    end(w);
}

TEST(node_of_another_cluster_with_the_same_key_is_unhealthy)
{
    struct world *w = begin(3, 2);

    world_apply(w, 3, WORLD_KILL);
    world_set_cluster(w, 3, "loom");
    join(w, 3, &rings[0]);
    expect_health(w, 1, true, "active with 2 live members");
    expect_health(w, 3, false, "is not a member of cluster");
    assert_true(logged(3, "set cluster.name") > 0);
    end(w);
}

/* Only addresses that the node writes to may refuse it. */
TEST(strangers_make_no_node_unhealthy)
{
    struct world *w = begin(1, 1);
    struct world_node *n = world_node_at(w, 1);
    uint8_t answer[GOSSIP_ENVELOPE_BYTES] = "WF\1";

    for (uint8_t i = 1; i < 100; i++) {
        struct addr from = addr_ipv4(10, 9, 9, i, 7741);

        answer[3] = i;
        node_datagram(&n->core, world_clock_ms(n), &from, bytes_of(answer, sizeof(answer)));
        world_settle(w, n);
    }
    expect_health(w, 1, true, "active alone: no other node is live");
    end(w);
}

/* Node 1 starts again, without seeds and with these keys. */
static void return_alone(struct world *w, const struct keyring *keys)
{
    world_apply(w, 1, WORLD_KILL);
    world_node_at(w, 1)->seeds_count = 0;
    join(w, 1, keys);
}

TEST(first_node_that_lacks_the_new_key_is_unhealthy)
{
    for (int has_key = 0; has_key <= 1; has_key++) {
        struct world *w = begin(3, 1);

        return_alone(w, has_key ? &rings[0] : NULL);
        expect_health(w, 1, false, "active alone: other nodes use cluster key ");
        assert_true(logged(1, "other nodes use cluster key ") > 0);
        expect_health(w, 2, true, "active with 2 live members");
        world_run(w, 5 * 60 * 1000);
        expect_health(w, 1, false, "active alone: other nodes use cluster key ");
        world_apply(w, 2, WORLD_KILL);
        world_apply(w, 3, WORLD_KILL);
        world_run(w, 2 * LONG_MS + INTERVAL_MS);
        expect_health(w, 1, true, "active alone: no other node is live");
        end(w);
    }
}

TEST(first_node_stays_healthy_when_a_stranger_comes_later)
{
    struct world *w = begin(2, 1);

    world_apply(w, 2, WORLD_KILL);
    return_alone(w, &rings[0]);
    world_run(w, 2 * 60 * 1000);
    join(w, 2, &rings[1]);
    expect_health(w, 1, true,
            "active alone: no other node is live; other nodes use cluster "
            "key ");
    expect_health(w, 2, false, "active alone: other nodes use cluster key ");
    assert_true(logged(1, "only if that key is the right one") > 0);
    end(w);
}

/* --- nodes that are alone --- */

TEST(node_that_has_lost_all_others_names_them)
{
    struct world *w = begin(3, 3);

    world_apply(w, 2, WORLD_KILL);
    world_apply(w, 3, WORLD_KILL);
    world_run(w, LONG_MS);
    expect_health(w, 1, true, "active alone: lost contact with node 2 (loom), node 3 (loom)");
    assert_true(logged(1, "active alone: lost contact with") > 0);
    world_run(w, 20 * 60 * 1000); /* gossip has removed them */
    expect_health(w, 1, true, "node 2 (loom)");
    expect_health(w, 1, true, "node 3 (loom)");
    end(w);
}

TEST(nodes_that_have_left_are_not_lost)
{
    struct world *w = begin(2, 2);

    world_apply(w, 2, WORLD_STOP);
    world_run(w, LONG_MS);
    expect_health(w, 1, true, "active alone: no other node is live");
    end(w);
}

TEST(restarted_node_counts_once)
{
    struct world *w = begin(3, 3);

    world_apply(w, 3, WORLD_KILL);
    world_restart(w, 3, false);
    world_run(w, 5 * INTERVAL_MS);
    assert_int_equal(gossip_live_count(&world_node(w, 1)->gossip), 3);
    expect_health(w, 1, true, "active with 3 live members");
    end(w);
}

/* --- addresses at which a node cannot be reached --- */

/* A node advertises an address without a node. */
static struct world *advertise_wrongly(uint64_t node)
{
    struct world *w = story_open(4, NULL);
    struct world_node *n = world_node_at(w, node);

    for (uint64_t i = 1; i <= 3; i++) {
        n = world_node_at(w, i);
        n->address = i == node ? 7 : i;
        world_restart(w, i, false);
        if (i == node) {
            harness_set_address(w, n, i);
        }
    }
    world_run(w, LONG_MS);
    return w;
}

TEST(node_at_a_wrong_address_is_unhealthy)
{
    struct world *w = advertise_wrongly(2);

    expect_health(w, 1, true, "active with 3 live members");
    expect_health(w, 2, false,
            "other nodes cannot reach this node at its advertised address "
            "10.0.0.7:7741");
    expect_health(w, 3, true, "active with 3 live members");
    assert_true(logged(2, "set gossip.advertise") > 0);
    story_end(w);
}

/* The others reach it, but only as their seed. */
TEST(seed_that_advertises_a_wrong_address_is_unhealthy)
{
    struct world *w = advertise_wrongly(1);

    expect_health(w, 1, false,
            "other nodes cannot reach this node at its advertised address "
            "10.0.0.7:7741");
    expect_health(w, 2, true, "active with 3 live members");
    story_end(w);
}

TEST(node_at_a_wrong_shuffle_address_is_unhealthy)
{
    struct world *w = story_open(3, NULL);
    struct world_node *n = world_node_at(w, 2);
    struct addr nowhere = addr_ipv4(10, 9, 0, 2, 7742);
    struct addr right = world_shuffle_addr(2);

    story_start(w, 1, 3);
    node_listening(&n->core, world_clock_ms(n), &nowhere);
    world_settle(w, n);
    world_run(w, 15000);
    expect_health(w, 2, true, "active with 3 live members");
    world_run(w, 10000);
    expect_health(w, 2, false,
            "other nodes cannot connect to this node at its advertised address "
            "10.9.0.2:7742");
    expect_health(w, 1, true, "active with 3 live members");
    node_listening(&n->core, world_clock_ms(n), &right);
    world_settle(w, n);
    world_run(w, LONG_MS);
    expect_health(w, 2, true, "active with 3 live members");
    story_end(w);
}

/* Node 2 of 3. */
static void close_port(struct world *w, bool is_closed)
{
    world_set_tcp_cut(w, 1, 2, is_closed);
    world_set_tcp_cut(w, 3, 2, is_closed);
}

TEST(node_whose_port_closes_later_is_unhealthy)
{
    struct world *w = story_begin(3, NULL);

    world_run(w, 60 * 1000);
    expect_health(w, 2, true, "active with 3 live members");
    close_port(w, true);
    world_run(w, 40 * 1000);
    expect_health(w, 2, false,
            "other nodes cannot connect to this node at its advertised address "
            "10.0.0.2:7742");
    expect_health(w, 1, true, "active with 3 live members");
    expect_health(w, 3, true, "active with 3 live members");
    close_port(w, false);
    world_run(w, 60 * 1000);
    expect_health(w, 2, true, "active with 3 live members");
    story_end(w);
}

TEST(questions_for_connections_take_few_of_them)
{
    struct world *w = story_begin(8, NULL);

    world_run(w, 10 * 60 * 1000);
    for (uint64_t node = 1; node <= 8; node++) {
        assert_in_range(world_node(w, node)->pool.links_count, 1, 6);
    }
    story_end(w);
}

/* --- metrics --- */

static bool shows_dead(struct world *w)
{
    return exports(w, 1,
            "weft_member_state{cluster=\"weft\",id=\"3\",name=\"loom\",state="
            "\"dead\"} 1\n");
}

static void forget_soon(struct node_options *options)
{
    options->gossip.dead_grace_ms = GRACE_MS;
}

/* Node 3 has died, and gossip has removed it. */
static struct world *lose_third(void)
{
    struct world *w = story_begin(3, forget_soon);

    world_apply(w, 3, WORLD_KILL);
    world_run(w, DETECTION_MS);
    assert_true(shows_dead(w));
    world_run(w, 2 * GRACE_MS);
    assert_null(node_member(world_node(w, 1), 3));
    return w;
}

TEST(dead_member_is_listed_until_it_returns)
{
    struct world *w = lose_third();

    assert_true(shows_dead(w));
    assert_true(exports(w, 1, "weft_members{state=\"dead\"} 1\n"));
    world_restart(w, 3, false);
    world_run(w, 10 * INTERVAL_MS);
    assert_false(exports(w, 1, "state=\"dead\"} 1\n"));
    world_apply(w, 3, WORLD_STOP);
    world_run(w, DETECTION_MS + 2 * GRACE_MS);
    assert_null(node_member(world_node(w, 1), 3));
    assert_false(exports(w, 1, "state=\"dead\"} 1\n"));
    story_end(w);
}

/* Nodes 1 to 4 of 6 are running. All simulated nodes have the same name. */
static struct world *begin_with_spare_nodes(void)
{
    struct world *w = story_open(6, forget_soon);

    story_start(w, 1, 4);
    world_run(w, 20 * INTERVAL_MS);
    return w;
}

TEST(new_node_with_the_same_name_replaces_a_dead_member)
{
    /* The replacement starts before the death is detected, after that, or after the removal. */
    const uint64_t delays_ms[] = {3 * INTERVAL_MS, DETECTION_MS, DETECTION_MS + 2 * GRACE_MS};

    for (size_t i = 0; i < COUNT_OF(delays_ms); i++) {
        struct world *w = begin_with_spare_nodes();

        world_apply(w, 3, WORLD_LOSE);
        world_run(w, delays_ms[i]);
        story_start(w, 5, 5);
        world_run(w, DETECTION_MS);
        assert_false(exports(w, 1, "weft_member_state{"));
        assert_false(exports(w, 5, "weft_member_state{"));
        world_run(w, 2 * GRACE_MS);
        assert_false(exports(w, 1, "weft_member_state{"));
        story_end(w);
    }
}

TEST(new_node_replaces_one_member_and_a_restarted_node_replaces_none)
{
    struct world *w = begin_with_spare_nodes();

    world_apply(w, 4, WORLD_KILL);
    world_run(w, 10 * INTERVAL_MS);
    world_apply(w, 3, WORLD_KILL);
    world_run(w, DETECTION_MS);
    story_start(w, 5, 5);
    world_run(w, 10 * INTERVAL_MS);
    assert_false(exports(w, 1, "id=\"4\""));
    assert_true(shows_dead(w));
    world_apply(w, 2, WORLD_KILL);
    world_restart(w, 2, false);
    world_run(w, DETECTION_MS + 2 * GRACE_MS);
    assert_true(shows_dead(w));
    story_end(w);
}

TEST(forgotten_member_is_listed_again_only_if_it_dies_again)
{
    struct world *w = begin_with_disks(3, NULL);

    world_apply(w, 3, WORLD_KILL);
    world_run(w, DETECTION_MS);
    assert_true(shows_dead(w));
    (void)call(w, 2, "{\"cmd\":\"forget_node\",\"nodes\":[\"3\"]}");
    world_run(w, 10 * INTERVAL_MS);
    assert_false(exports(w, 1, "weft_member_state{"));
    assert_false(exports(w, 2, "weft_member_state{"));
    world_restart(w, 3, false);
    world_run(w, 10 * INTERVAL_MS);
    world_apply(w, 3, WORLD_KILL);
    world_run(w, DETECTION_MS);
    assert_true(shows_dead(w));
    story_end(w);
}

TEST(latest_dead_members_are_listed_for_a_week)
{
    struct world *w = lose_third();
    struct node *n = world_node(w, 1);
    uint64_t now_ms = n->now_ms;
    size_t next = 0;

    n->now_ms += WEEK_MS - 4 * GRACE_MS;
    assert_true(shows_dead(w));
    n->now_ms += 4 * GRACE_MS;
    assert_false(shows_dead(w));
    n->now_ms = now_ms;
    assert_int_equal(n->gone.count, 1);
    for (uint64_t id = 100; n->gone.count < NODE_GONE_MAX; id++) {
        n->gone.members[n->gone.count++] =
                (struct node_gone){.id = id, .removed_ms = now_ms, .cluster_size = SIZE_MAX};
    }
    world_apply(w, 2, WORLD_KILL);
    world_run(w, DETECTION_MS + 2 * GRACE_MS);
    assert_int_equal(n->gone.count, NODE_GONE_MAX);
    assert_int_equal(node_next_gone(n, &next)->id, 100);
    assert_int_equal(n->gone.members[NODE_GONE_MAX - 1].id, 2);
    story_end(w);
}

TEST(lost_records_of_a_known_stage_begin_at_0)
{
    static const char line[] = "weft_stage_lost_records_total{stage=\"words\"} 0\n";
    struct world *w = story_begin(2, NULL);

    assert_false(exports(w, 1, line));
    (void)attach_sink(w, 2, "words");
    world_run(w, 10 * INTERVAL_MS);
    assert_true(exports(w, 1, line));
    story_end(w);
}

TEST(aborted_checkpoints_count_until_a_committed_one)
{
    struct world *w = story_begin(3, NULL);

    world_apply(w, 3, WORLD_LOSE);
    (void)call(w, 1, "{\"cmd\":\"barrier\"}"); /* waits for the dead node */
    world_run(w, DETECTION_MS);
    assert_true(exports(w, 1, "weft_checkpoints_aborted_in_a_row 1\n"));
    assert_false(exports(w, 2, "\nweft_checkpoints_aborted_in_a_row "));
    (void)call(w, 1, "{\"cmd\":\"barrier\"}");
    world_run(w, DETECTION_MS);
    assert_true(exports(w, 1, "weft_checkpoints_aborted_in_a_row 0\n"));
    story_end(w);
}

TEST(health_is_a_metric)
{
    struct world *w = story_begin(1, NULL);

    assert_true(exports(w, 1, "weft_node_healthy 1\n"));
    assert_true(exports(w, 1, "weft_node_alone 1\n"));
    (void)attach_sink(w, 1, "s");
    (void)attach_source(w, 1, "s"); /* A running stream prolongs the stop. */
    world_run(w, INTERVAL_MS);
    world_apply(w, 1, WORLD_STOP);
    world_run(w, 10);
    assert_true(exports(w, 1, "weft_node_healthy 0\n"));
    story_end(w);
}
