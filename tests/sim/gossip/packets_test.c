/* Gossip over networks that drop IP fragments: no datagram between Weft nodes is larger
 * than GOSSIP_SMALL_BYTES. */
#include "tests/cmocka.h"
#include "tests/repeat.h"
#include "tests/sim/harness.h"

TEST_SET(extended);

enum {
    PACKET_BYTES = 1472, /* the UDP payload of a packet with an MTU of 1,500 */
    INTERVAL_MS = 500,
};

static struct world *open_network(size_t nodes, size_t datagram_max_bytes)
{
    return world_open(&(struct world_options){.nodes = nodes,
            .seed = nodes,
            .seeds = 1,
            .link = {.delay_us = 500, .jitter_us = 500, .datagram_max_bytes = datagram_max_bytes}});
}

/* The values do not compress. */
static void set_values(struct world *w, uint64_t node, size_t count, size_t bytes)
{
    struct world_node *n = world_node_at(w, node);
    char *value = malloc(bytes);
    char key[32];

    assert_non_null(value);
    for (size_t i = 0; i < count; i++) {
        for (size_t k = 0; k < bytes; k++) {
            value[k] = (char)('!' + prng_below(world_rng(w), 90));
        }
        (void)snprintf(key, sizeof(key), "%zu of %zu", i, bytes);
        assert_int_equal(
                gossip_kv_publish(&n->core.gossip, bytes_text(key), bytes_of(value, bytes), NULL),
                0);
    }
    world_settle(w, n);
    free(value);
}

TEST(clusters_form_with_small_datagrams)
{
    const size_t sizes[] = {3, 30, 200};

    for (size_t i = 0; i < (repeat_is_long() ? 3 : 2); i++) {
        struct world *w = open_network(sizes[i], GOSSIP_SMALL_BYTES);

        assert_true(world_within(w, world_agrees, 0, 16 * INTERVAL_MS));
        world_set(w, 2, "colour", "madder");
        assert_true(world_within(w, world_converged, 0, 6 * INTERVAL_MS));
        world_free(w);
    }
}

TEST(state_of_one_mebibyte_is_replicated)
{
    struct world *w = open_network(3, GOSSIP_SMALL_BYTES);

    assert_true(world_within(w, world_agrees, 0, 16 * INTERVAL_MS));
    set_values(w, 2, 3, 60000);
    set_values(w, 2, 117, 7000);
    assert_true(world_within(w, world_converged, 0, 8 * INTERVAL_MS));
    world_free(w);
}

TEST(large_values_arrive_despite_loss_and_reordering)
{
    struct world *w = open_network(5, PACKET_BYTES);
    struct world_link link = *world_link_of(w, 1, 2);

    assert_true(world_within(w, world_agrees, 0, 16 * INTERVAL_MS));
    link.jitter_us = 20000;
    world_set_links(w, &link);
    set_values(w, 2, 400, 500);
    assert_true(world_within(w, world_converged, 0, 8 * INTERVAL_MS));
    link.loss = 0.1;
    world_set_links(w, &link);
    set_values(w, 2, 1, 60000);
    assert_true(world_within(w, world_converged, 0, 20 * INTERVAL_MS));
    world_free(w);
}

/* Nodes 1 to 6 are chitchat or an earlier release of Weft. */
TEST(old_nodes_read_whole_datagrams)
{
    struct world *w = open_network(12, PACKET_BYTES);

    for (uint64_t node = 1; node <= 6; node++) {
        world_hold(w, node);
        world_set_plain(w, node, true);
        world_restart(w, node, false);
    }
    assert_true(world_within(w, world_agrees, 0, 16 * INTERVAL_MS));
    world_set(w, 1, "from-old", "1");
    world_set(w, 12, "from-new", "1");
    assert_true(world_within(w, world_converged, 0, 6 * INTERVAL_MS));
    world_free(w);
}

/* Node 1 is chitchat, and node 3 gets the keys of node 2 only through it. */
TEST(chitchat_gets_keys_beyond_ascii_with_a_prefix)
{
    static const char key[] = "\xc3\xbc"
                              "ber";
    static const char prefixed[] = "weft:key:\xc3\xbc"
                                   "ber";
    struct world *w = open_network(3, PACKET_BYTES);

    world_hold(w, 1);
    world_set_plain(w, 1, true);
    world_restart(w, 1, false);
    world_delete(w, 1, "weft:protocol");
    world_set_cut(w, 2, 3, true);
    world_set_cut(w, 3, 2, true);
    world_run(w, 16 * INTERVAL_MS);
    world_set(w, 2, key, "x");
    world_set(w, 2, "behind", "y");
    world_run(w, 8 * INTERVAL_MS);
    assert_null(world_get(w, 1, 2, key));
    assert_string_equal(world_get(w, 1, 2, prefixed), "x");
    assert_string_equal(world_get(w, 1, 2, "behind"), "y");
    assert_string_equal(world_get(w, 3, 2, key), "x");
    assert_null(world_get(w, 3, 2, prefixed));
    assert_string_equal(world_get(w, 3, 2, "behind"), "y");
    world_free(w);
}

/* Returns what all nodes have sent, including encryption and the headers of UDP and IPv4. */
static uint64_t wire_bytes(struct world *w, size_t nodes)
{
    uint64_t bytes = 0;

    for (uint64_t node = 1; node <= nodes; node++) {
        const struct gossip_counters *c = &world_node(w, node)->gossip.counters;

        bytes += c->sent_bytes + c->sent_packets * (GOSSIP_ENVELOPE_BYTES + 8 + 20);
    }
    return bytes;
}

TEST(idle_node_among_a_hundred_aged_nodes_sends_about_10_kb_a_second)
{
    const size_t nodes = 100;
    const uint64_t seconds = 3;
    struct world *w = world_open(&(struct world_options){.nodes = nodes,
            .seed = 1,
            .seeds = 1,
            .is_aged = true,
            .link = {.delay_us = 500, .jitter_us = 500}});
    uint64_t before;
    uint64_t bytes_per_s;

    world_run_intervals(w, 24);
    assert_true(world_within(w, world_agrees, 0, INTERVAL_MS));
    before = wire_bytes(w, nodes);
    world_run(w, seconds * 1000);
    bytes_per_s = (wire_bytes(w, nodes) - before) / nodes / seconds;
    print_message("an idle node sends %.1f kB/s\n", (double)bytes_per_s / 1000.0);
    assert_in_range(bytes_per_s, 1000, 10200);
    world_free(w);
}
