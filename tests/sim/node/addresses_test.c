/* Hosts that answer from another address, and seeds whose names change their addresses. */
#include "tests/sim/hosts.h"
#include "tests/sim/stories.h"

enum {
    NODES = 3,
    GRACE_MS = 10000,
};

static void use_key(struct node_options *o)
{
    o->keys = harness_keys();
}

static void shorten_grace(struct node_options *o)
{
    o->gossip.dead_grace_ms = GRACE_MS;
}

/* --- second addresses --- */

static struct world *begin_with_second_addresses(void)
{
    struct world *w = story_open(NODES, use_key);

    for (uint64_t node = 1; node <= NODES; node++) {
        world_answer_from(w, node, NODES + node);
    }
    story_start(w, 1, NODES);
    assert_true(world_within(w, world_agrees, 0, 10 * INTERVAL_MS));
    return w;
}

static uint64_t count_rejections(struct world *w)
{
    uint64_t count = 0;

    for (uint64_t node = 1; node <= NODES; node++) {
        count += world_node(w, node)->sealing.drops[GOSSIP_ENVELOPE_TOKEN];
    }
    return count;
}

static void expect_lasting_health(struct world *w)
{
    uint64_t rejections;

    world_run(w, 4 * INTERVAL_MS);
    rejections = count_rejections(w);
    assert_true(rejections > 0);
    world_run(w, 2 * GOSSIP_UNREACHABLE_MS);
    assert_int_equal(count_rejections(w), rejections);
    for (uint64_t node = 1; node <= NODES; node++) {
        expect_health(w, node, true, "active with 3 live members");
    }
}

TEST(nodes_that_answer_from_other_addresses_stay_healthy)
{
    struct world *w = begin_with_second_addresses();

    expect_lasting_health(w);
    story_end(w);
}

TEST(restarted_node_that_answers_from_a_new_address_stays_healthy)
{
    struct world *w = begin_with_second_addresses();

    world_run(w, 4 * INTERVAL_MS);
    for (uint64_t node = 2; node <= 3; node++) {
        world_apply(w, node, WORLD_KILL);
        w->at[NODES + node] = 0;
        world_node_at(w, node)->source_address = 0;
    }
    world_answer_from(w, 2, NODES + 3);
    world_answer_from(w, 3, NODES + 2);
    story_start(w, 2, 3);
    assert_true(world_within(w, world_agrees, 0, 20 * INTERVAL_MS));
    expect_lasting_health(w);
    story_end(w);
}

/* --- names --- */

TEST(names_are_resolved_rarely_only_while_no_member_is_missing)
{
    struct world *w = story_begin(NODES, shorten_grace);
    const struct node *n = world_node(w, 1);

    assert_int_equal(node_lookup_period_ms(n), NODE_LOOKUP_SETTLED_MS);
    world_apply(w, 3, WORLD_STOP);
    world_run(w, INTERVAL_MS);
    assert_int_equal(node_lookup_period_ms(n), NODE_LOOKUP_SEARCHING_MS);
    world_restart(w, 3, false);
    assert_true(world_within(w, world_agrees, 0, 20 * INTERVAL_MS));
    assert_int_equal(node_lookup_period_ms(n), NODE_LOOKUP_SETTLED_MS);
    story_end(w);
}

TEST(only_seed_that_returns_at_a_new_address_is_found_within_seconds)
{
    const enum world_fault faults[] = {WORLD_STOP, WORLD_KILL, WORLD_LOSE};

    for (size_t i = 0; i < sizeof(faults) / sizeof(faults[0]); i++) {
        struct world *w = story_begin(NODES, NULL);

        world_serve_names(w);
        world_apply(w, 1, faults[i]);
        assert_true(world_within(w, world_is_down, 1, 10 * INTERVAL_MS));
        world_move(w, 1, NODES + 1);
        world_restart(w, 1, false);
        assert_true(world_within(w, world_agrees, 0, NODE_LOOKUP_SEARCHING_MS + 8 * INTERVAL_MS));
        story_end(w);
    }
}

/* Node 4 belongs to another project, which has the same cluster name. */
TEST(former_address_of_a_seed_does_not_lead_into_another_cluster)
{
    struct world *w = story_open(NODES + 1, shorten_grace);

    world_set_seed(w, 4, 4);
    story_start(w, 1, NODES);
    world_serve_names(w);
    assert_true(world_within(w, world_agrees, 0, 10 * INTERVAL_MS));
    world_apply(w, 1, WORLD_KILL);
    world_remove_host(w, 1);
    assert_true(world_within(w, world_agrees_removed, 1, 2 * GRACE_MS));
    world_move(w, 4, 1);
    story_start(w, 4, 4);
    world_run(w, 3 * GOSSIP_REMOVED_RETRY_MS);
    assert_int_equal(world_node(w, 4)->gossip.counters.received_packets, 0);
    story_end(w);
}
