/* How a node becomes active, meets others with its id, and leaves. */
#include "base/macros.h"
#include "gossip/wire/encode.h"
#include "tests/sim/stories.h"

enum {
    HOUR_MS = 3600 * 1000,
};

/* --- becoming active --- */

TEST(node_without_seeds_is_active_at_once)
{
    struct world *w = story_open(1, NULL);

    story_start(w, 1, 1);
    assert_int_equal(world_node(w, 1)->state, NODE_ACTIVE);
    story_end(w);
}

TEST(node_that_does_not_listen_is_not_active)
{
    struct node_options o = *harness_settings(INTERVAL_MS, NULL);
    struct addr addr = addr_ipv4(10, 0, 0, 1, 7742);
    struct node *n = calloc(1, sizeof(*n));
    struct node_action action;

    assert_non_null(n);
    o.id = 1;
    o.generation = 1000;
    o.name = "loom";
    o.cluster = "weft";
    o.version = "0";
    o.gossip_addr = addr_ipv4(10, 0, 0, 1, 7741);
    assert_int_equal(node_init(n, &o, 1000, NULL), 0);
    while (node_next(n, &action)) {
        assert_int_not_equal(action.type, NODE_READY);
    }
    assert_int_equal(n->state, NODE_JOINING);
    node_listening(n, 1000, &addr);
    while (node_next(n, &action)) {
    }
    assert_int_equal(n->state, NODE_ACTIVE);
    node_close(n);
    free(n);
}

TEST(without_an_answer_a_node_is_active_after_ten_seconds)
{
    struct world *w = story_open(2, NULL);

    story_start(w, 2, 2);
    world_run(w, 9990);
    assert_int_equal(world_node(w, 2)->state, NODE_JOINING);
    expect_health(w, 2, false, "");
    world_run(w, 20);
    assert_int_equal(world_node(w, 2)->state, NODE_ACTIVE);
    expect_health(w, 2, true, "active alone: no seed has answered yet");
    assert_int_equal(logged(2, "no seed has answered in 10 s; running alone"), 1);
    story_end(w);
}

/* The seed behaves like chitchat, so it never confirms that it is in sync. */
TEST(after_an_answer_a_node_is_active_in_three_intervals)
{
    struct world *w = story_open(2, NULL);

    world_set_plain(w, 1, true);
    story_start(w, 1, 2);
    world_run(w, 3 * INTERVAL_MS - 10);
    assert_int_equal(world_node(w, 2)->state, NODE_JOINING);
    world_run(w, 20);
    assert_int_equal(world_node(w, 2)->state, NODE_ACTIVE);
    assert_true(world_within(w, world_agrees, 0, 3 * INTERVAL_MS));
    story_end(w);
}

TEST(seed_of_another_cluster_is_logged_once)
{
    struct world *w = story_open(2, NULL);

    world_set_cluster(w, 2, "wfet");
    story_start(w, 1, 2);
    world_run(w, 20000);
    assert_int_equal(logged(2, "the seed 10.0.0.1:7741 is not a member of "
                               "cluster \"wfet\"; set cluster.name to the same "
                               "value on all nodes"),
            1);
    expect_health(w, 2, false,
            "active alone: the seed 10.0.0.1:7741 is not a member of cluster "
            "\"wfet\"");
    assert_int_equal(logged(1, "refused gossip from 10.0.0.2:7741: it is for another "
                               "cluster"),
            1);
    story_end(w);
}

/* --- earlier generations --- */

/* The last node has run with its clock an hour ahead, and lost its data. Returns that
 * generation. */
static uint64_t start_last_again(struct world *w, uint64_t node)
{
    uint64_t generation;

    story_start(w, 1, node - 1);
    world_step_clock(w, node, HOUR_MS);
    story_start(w, node, node);
    assert_true(world_within(w, world_agrees, 0, 10 * INTERVAL_MS));
    generation = world_generation(w, node);
    world_apply(w, node, WORLD_KILL);
    world_step_clock(w, node, -HOUR_MS);
    return generation;
}

/* The others answer at once, after it has begun to join, or when it is active alone. */
TEST(node_continues_above_its_earlier_generation)
{
    const uint64_t silence_ms[] = {0, 12 * INTERVAL_MS, 11000};

    for (size_t i = 0; i < 3; i++) {
        struct world *w = story_open(2, NULL);
        uint64_t before = start_last_again(w, 2);

        world_isolate(w, 1);
        world_restart(w, 2, false);
        world_run(w, silence_ms[i]);
        world_rejoin(w, 1);
        world_run(w, 12 * INTERVAL_MS);
        assert_int_equal(world_generation(w, 2), before + 1);
        assert_int_equal(world_node(w, 2)->state, NODE_ACTIVE);
        assert_int_equal(node_member(world_node(w, 1), 2)->id.generation, before + 1);
        assert_int_equal(logged(2, "rejoining the cluster"), i == 2);
        story_end(w);
    }
}

/* A key must not disappear after its program got a success. */
TEST(keys_written_while_joining_survive_a_new_generation)
{
    static const char *const calls[] = {"{\"cmd\":\"kv_set\",\"key\":\"a\",\"value\":\"1\"}",
            "{\"cmd\":\"kv_set\",\"key\":\"b\",\"value\":\"\"}",
            "{\"cmd\":\"kv_set\",\"key\":\"c\",\"value\":\"3\",\"ttl\":true}",
            "{\"cmd\":\"kv_set\",\"key\":\"d\",\"value\":\"4\"}",
            "{\"cmd\":\"kv_del\",\"key\":\"d\"}"};
    struct world *w = story_open(2, NULL);
    uint64_t before = start_last_again(w, 2);
    struct shuffle_wire_result result;
    const struct kv_state *kept;

    world_isolate(w, 1);
    world_restart(w, 2, false);
    for (size_t i = 0; i < COUNT_OF(calls); i++) {
        (void)ask(w, 2, calls[i], &result);
        assert_int_equal(result.exit, 0);
    }
    world_rejoin(w, 1);
    world_run(w, 12 * INTERVAL_MS);
    assert_int_equal(world_generation(w, 2), before + 1);
    assert_string_equal(world_get(w, 1, 2, "a"), "1");
    assert_string_equal(world_get(w, 1, 2, "b"), "");
    assert_string_equal(world_get(w, 1, 2, "c"), "3");
    assert_null(world_get(w, 1, 2, "d"));
    kept = &node_member(world_node(w, 1), 2)->state;
    assert_int_equal(kv_state_get(kept, bytes_text("c"))->status, KV_DELETE_AFTER_TTL);
    story_end(w);
}

/* Nodes 1 and 2 know different last heartbeats of node 3. */
TEST(old_heartbeats_do_not_make_a_generation_live)
{
    struct world *w = story_open(3, NULL);
    uint64_t before;

    world_set_seed(w, 3, 2);
    before = start_last_again(w, 3);
    world_restart(w, 3, false);
    world_isolate(w, 2);
    world_run(w, 2 * INTERVAL_MS);
    world_apply(w, 3, WORLD_KILL);
    world_rejoin(w, 2);
    world_isolate(w, 1);
    world_restart(w, 3, false);
    world_run(w, 10);
    world_rejoin(w, 1);
    world_run(w, 12 * INTERVAL_MS);
    assert_true(world_generation(w, 3) > before);
    assert_int_equal(world_node(w, 3)->state, NODE_ACTIVE);
    story_end(w);
}

/* One datagram to its peer names a higher generation of a node. */
TEST(merely_mentioned_generation_has_no_effect)
{
    static uint8_t datagram[GOSSIP_DATAGRAM_BYTES];

    for (int i = 0; i < 3; i++) {
        struct world *w = story_begin(2, NULL);
        struct world_node *n = world_node_at(w, 1);
        uint64_t generation = world_generation(w, 2);
        const uint64_t named[] = {generation + 1, UINT64_C(1) << 62, UINT64_MAX};
        struct gossip_digest_entry line = {.id = {.node_id = bytes_text("node-2"),
                                                   .generation = named[i],
                                                   .addr = addr_ipv4(10, 0, 0, 2, 7741)},
                .heartbeat = 5};
        struct gossip_encoder encoder;

        gossip_encoder_init(&encoder);
        gossip_encode_begin(
                &encoder, GOSSIP_V0, GOSSIP_SYN, n->core.gossip.options.cluster, datagram);
        assert_true(gossip_encode_digest_entry(&encoder, &line));
        node_datagram(&n->core, world_clock_ms(n), &line.id.addr, gossip_encode_finish(&encoder));
        world_settle(w, n);
        gossip_encoder_close(&encoder);
        for (int round = 0; round < 20; round++) {
            assert_true(world_agrees(w, 0));
            assert_int_equal(node_member(&n->core, 2)->id.generation, generation);
            world_run(w, INTERVAL_MS);
        }
        assert_int_equal(world_generation(w, 2), generation);
        story_end(w);
    }
}

/* The same life once more, from a snapshot of its first moments. */
TEST(node_restored_from_a_snapshot_rejoins)
{
    struct world *w = story_begin(2, NULL);
    uint64_t generation = world_generation(w, 2);

    world_run(w, 600000);
    world_apply(w, 2, WORLD_KILL);
    world_restart_same(w, 2);
    world_run(w, 40 * INTERVAL_MS);
    assert_int_equal(logged(2, "it was restored from a snapshot or cloned"), 1);
    assert_true(world_generation(w, 2) > generation);
    assert_true(world_agrees(w, 0));
    story_end(w);
}

/* No member knows its earlier generation any more, whose clock was ahead. */
TEST(dead_higher_generation_does_not_hide_the_next)
{
    struct world *w = story_open(2, NULL);
    uint64_t before = start_last_again(w, 2);

    world_run(w, 8 * 60000);
    world_restart(w, 2, false);
    assert_true(world_within(w, world_agrees, 0, 20 * INTERVAL_MS));
    assert_true(node_member(world_node(w, 1), 2)->id.generation < before);
    story_end(w);
}

/* --- duplicate ids --- */

/* Node 4 has the id of node 2. If its first Syns are lost, it is advertised, and node 2
 * continues above it if its generation was higher. */
TEST(joining_duplicate_exits_and_names_the_address)
{
    for (int i = 0; i < 4; i++) {
        bool is_lost = i > 1;
        bool is_higher = i % 2 == 1;
        struct world *w = story_open(4, NULL);
        uint64_t generation;

        story_start(w, 1, 3);
        world_run(w, 10 * INTERVAL_MS);
        generation = world_generation(w, 2);
        world_set_id(w, 4, 2);
        world_step_clock(w, 4, is_higher ? HOUR_MS : -HOUR_MS);
        world_restart(w, 4, false);
        if (is_lost) {
            world_isolate(w, 4);
        }
        world_run(w, 3 * INTERVAL_MS);
        world_rejoin(w, 4);
        world_run(w, 12 * INTERVAL_MS);
        assert_int_equal(logged(4, "has ended with 1"), 1);
        assert_int_equal(logged(4, "is active"), 0);
        assert_int_equal(logged(4, "set node.id"), 1);
        assert_true(logged(4, "10.0.0.2:7741") > 0);
        world_run(w, 20 * INTERVAL_MS);
        assert_int_equal(world_node(w, 2)->state, NODE_ACTIVE);
        assert_int_equal(world_generation(w, 2) > generation, is_lost && is_higher);
        assert_int_equal(node_active_count(world_node(w, 1)), 3);
        story_end(w);
    }
}

/* Two machines whose bridges have the same address, such as 172.17.0.2. The generation of
 * node 3 is lower, so that it would wait for node 2 to be gone. */
TEST(duplicate_with_the_same_address_is_found)
{
    struct world *w = story_open(4, NULL);
    struct world_node *twin = world_node_at(w, 3);

    story_start(w, 1, 2);
    world_run(w, 10 * INTERVAL_MS);
    world_move(w, 2, 5);
    world_set_id(w, 3, 2);
    world_step_clock(w, 3, -HOUR_MS);
    twin->address = 2;
    world_restart(w, 3, false);
    harness_set_address(w, twin, 6);
    world_run(w, 30 * INTERVAL_MS);
    assert_int_equal(logged(3, "has ended with 1"), 1);
    assert_int_equal(logged(3, "set node.id"), 1);
    story_end(w);
}

/* Node 2 is heard by node 3 alone, and hears only node 1, after a long delay. After its restart it
 * therefore sees the heartbeat of its previous generation rise, while it is still joining. */
TEST(late_heartbeats_of_the_previous_generation_are_no_duplicate)
{
    struct world *w = story_begin(3, NULL);
    struct world_link slow = *world_link_of(w, 1, 2);

    slow.delay_us = 15 * INTERVAL_MS * 1000;
    world_set_link(w, 1, 2, &slow);
    world_set_cut(w, 2, 1, true);
    world_run(w, 20 * INTERVAL_MS);
    world_set_cut(w, 3, 2, true);
    world_apply(w, 2, WORLD_KILL);
    world_restart(w, 2, false);
    world_run(w, 15 * INTERVAL_MS);
    assert_int_equal(logged(2, "has ended with 1"), 0);
    slow.delay_us = 1000;
    world_set_link(w, 1, 2, &slow);
    world_heal(w);
    assert_true(world_within(w, world_agrees, 0, 60 * INTERVAL_MS));
    expect_health(w, 2, true, "");
    story_end(w);
}

/* Two nodes that could not reach each other while they started. */
TEST(duplicate_of_an_active_node_is_logged)
{
    struct world *w = story_open(3, NULL);

    world_set_id(w, 2, 1);
    world_isolate(w, 2);
    story_start(w, 1, 3);
    world_run(w, 20 * INTERVAL_MS);
    expect_health(w, 1, true, "");
    world_rejoin(w, 2);
    world_run(w, 10 * INTERVAL_MS);
    expect_health(w, 1, false, "10.0.0.2");
    expect_health(w, 2, false, "10.0.0.1");
    assert_int_equal(logged(1, "set node.id"), 1);
    world_apply(w, 2, WORLD_KILL);
    world_run(w, 70000);
    expect_health(w, 1, true, "");
    story_end(w);
}

/* --- pauses and addresses --- */

TEST(paused_node_asks_whether_it_was_declared_dead)
{
    struct world *w = story_begin(2, NULL);
    struct world_node *n = world_node_at(w, 1);

    node_suspended(&n->core, 20 * INTERVAL_MS);
    node_clock_advanced(&n->core, n->loop_us);
    world_settle(w, n);
    expect_health(w, 1, false,
            "this node was paused, and is checking whether the others declared "
            "it dead");
    assert_int_equal(n->core.state, NODE_ACTIVE);
    world_run(w, 5 * INTERVAL_MS);
    expect_health(w, 1, true, "");
    story_end(w);
}

TEST(joining_node_waits_again_at_another_address)
{
    struct world *w = story_open(2, NULL);
    struct world_node *n = world_node_at(w, 2);
    struct addr gossip_addr = world_gossip_addr(4);
    struct addr shuffle_addr = world_shuffle_addr(4);

    story_start(w, 2, 2);
    world_run(w, 9000);
    world_move(w, 2, 4);
    node_set_address(&n->core, world_clock_ms(n), &gossip_addr, &shuffle_addr);
    world_settle(w, n);
    world_run(w, 9000);
    assert_int_equal(n->core.state, NODE_JOINING);
    world_run(w, 2000);
    assert_int_equal(n->core.state, NODE_ACTIVE);
    story_end(w);
}

/* It was on loopback until its network came up. A node that joins later finds it at its
 * new address. */
TEST(unknown_node_keeps_its_streams_at_another_address)
{
    struct world *w = story_open(2, NULL);
    struct world_node *n = world_node_at(w, 1);
    struct addr gossip_addr = world_gossip_addr(4);
    struct addr shuffle_addr = world_shuffle_addr(4);
    uint64_t generation;
    struct frame frame;
    size_t sink;

    story_start(w, 1, 1);
    generation = world_generation(w, 1);
    sink = attach_sink(w, 1, "words");
    world_run(w, 4 * INTERVAL_MS);
    world_move(w, 1, 4);
    n->settings.gossip_addr = gossip_addr;
    node_set_address(&n->core, world_clock_ms(n), &gossip_addr, &shuffle_addr);
    world_settle(w, n);
    assert_int_equal(n->core.state, NODE_ACTIVE);
    assert_int_equal(world_generation(w, 1), generation);
    story_start(w, 2, 2);
    assert_true(world_within(w, world_agrees, 0, 10 * INTERVAL_MS));
    assert_string_equal(world_get(w, 2, 1, "shuffle:addr"), "10.0.0.4:7742");
    assert_false(take_until(w, sink, SHUFFLE_TAG_FAIL, &frame));
    story_end(w);
}

TEST(unchanged_address_has_no_effect)
{
    struct world *w = story_begin(2, NULL);
    struct world_node *n = world_node_at(w, 2);
    uint64_t generation = world_generation(w, 2);
    struct addr gossip_addr = world_gossip_addr(2);
    struct addr shuffle_addr = world_shuffle_addr(2);

    node_address_changed(&n->core, world_clock_ms(n), &gossip_addr, &shuffle_addr);
    world_settle(w, n);
    assert_int_equal(n->core.state, NODE_ACTIVE);
    assert_int_equal(world_generation(w, 2), generation);
    assert_int_equal(logged(2, "rejoining the cluster"), 0);
    story_end(w);
}

/* --- leaving --- */

TEST(stopping_node_publishes_left)
{
    struct world *w = story_begin(3, NULL);

    world_apply(w, 2, WORLD_STOP);
    world_run(w, 1);
    world_apply(w, 2, WORLD_STOP);
    assert_true(world_within(w, world_is_down, 2, 7900));
    assert_int_equal(logged(2, "has ended with 0"), 1);
    world_run(w, 2 * INTERVAL_MS);
    for (uint64_t node = 1; node <= 3; node += 2) {
        assert_string_equal(world_get(w, node, 2, "node:state"), "left");
        assert_int_equal(node_active_count(world_node(w, node)), 2);
    }
    story_end(w);
}

static void have_slow_rounds(struct node_options *options)
{
    options->gossip = gossip_options_default(60000);
}

TEST(node_alone_with_slow_rounds_still_leaves_in_time)
{
    struct world *w = story_open(1, have_slow_rounds);

    story_start(w, 1, 1);
    world_run(w, 1000);
    world_apply(w, 1, WORLD_STOP);
    assert_true(world_within(w, world_is_down, 1, 8000));
    assert_int_equal(logged(1, "has ended with 0"), 1);
    story_end(w);
}

TEST(sink_delays_shutdown_no_longer_than_the_drain)
{
    struct world *w = story_begin(2, NULL);
    size_t sink = attach_sink(w, 2, "words");
    size_t late;

    world_run(w, 2 * INTERVAL_MS);
    assert_false(world_program(w, sink)->is_cut_off);
    world_apply(w, 2, WORLD_STOP);
    world_run(w, 1);
    late = attach_sink(w, 2, "lines");
    world_run(w, 10);
    expect_state(w, late, SHUFFLE_STATE_REFUSED, "shutting down");
    assert_true(world_program(w, late)->is_cut_off);
    assert_true(world_within(w, world_is_down, 2, 7980));
    assert_true(world_program(w, sink)->is_cut_off);
    assert_int_equal(logged(2, "has ended with 0"), 1);
    story_end(w);
}

TEST(leave_is_answered_when_the_node_has_left)
{
    struct world *w = story_begin(2, NULL);
    size_t program = call(w, 1, "{\"cmd\":\"leave\"}");
    struct shuffle_wire_result result;

    world_run(w, 2);
    assert_true(world_node(w, 1)->state >= NODE_DRAINING);
    expect_silence(w, program);
    assert_true(world_within(w, world_is_down, 1, 8000));
    assert_string_equal(expect_result(w, program, &result), "{\"state\":\"left\"}");
    assert_int_equal(result.exit, 0);
    assert_true(result.last);
    story_end(w);
}
