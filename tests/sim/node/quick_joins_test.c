/* How quickly a node joins if its seed has just started, or if the cluster remembers many former
 * runs, and that neither lets a duplicate id in. */
#include "tests/sim/stories.h"

enum {
    PROMPT_MS = 120, /* No regular round can explain what happens in so short a time. */
    RUNS = 20,
    RESTARTS = GOSSIP_EARLY_PEERS_MAX + 16,
};

static void use_new_address(struct node_options *o)
{
    o->gossip.has_new_address = true;
}

static bool is_active(struct world *w, uint64_t node)
{
    return !world_is_down(w, node) && world_node(w, node)->state == NODE_ACTIVE;
}

/* --- former runs --- */

/* Runs a short-lived node, which must join at once, and then leaves. */
static void run_briefly(struct world *w, uint64_t node)
{
    world_restart(w, node, false);
    assert_true(world_within(w, is_active, node, PROMPT_MS));
    world_apply(w, node, WORLD_STOP);
    assert_true(world_within(w, world_is_down, node, 10 * INTERVAL_MS));
}

/* Opens a world in which only the first and the last node run, and have run for a while. */
static struct world *begin_with_two(size_t nodes)
{
    struct world *w = story_open(nodes, NULL);

    story_start(w, 1, 1);
    story_start(w, nodes, nodes);
    world_run(w, 10 * INTERVAL_MS);
    return w;
}

TEST(former_runs_at_the_same_address_do_not_slow_a_join)
{
    struct world *w = begin_with_two(3);

    for (int run = 0; run < RESTARTS; run++) {
        run_briefly(w, 2);
    }
    assert_true(world_node(w, 1)->gossip.members.count > RESTARTS);
    story_end(w);
}

TEST(former_runs_at_other_addresses_do_not_slow_a_join)
{
    struct world *w = begin_with_two(RESTARTS);

    for (uint64_t run = 1; run <= RESTARTS; run++) {
        world_move(w, 2, RESTARTS + run);
        run_briefly(w, 2);
    }
    story_end(w);
}

TEST(nodes_that_have_left_do_not_slow_a_join)
{
    struct world *w = begin_with_two(RESTARTS);

    for (uint64_t node = 2; node < RESTARTS; node++) {
        run_briefly(w, node);
    }
    story_end(w);
}

/* --- seeds that have just started --- */

/* Starts node 4 with the id of node 3, which is running. */
static void expect_refusal_of_duplicate(struct world *w)
{
    world_set_id(w, 4, 3);
    world_restart(w, 4, false);
    assert_true(world_within(w, world_is_down, 4, 20 * INTERVAL_MS));
    assert_int_equal(logged(4, "is active"), 0);
    assert_int_equal(logged(4, "set node.id"), 1);
    assert_true(is_active(w, 3));
}

/* Starts nodes 1 and 3, and restarts the seed at some point of the other node's interval. */
static struct world *begin_with_restarted_seed(uint64_t run)
{
    struct world *w = story_open(4, NULL);

    story_start(w, 1, 1);
    story_start(w, 3, 3);
    world_run(w, 10 * INTERVAL_MS + run * INTERVAL_MS / RUNS);
    world_apply(w, 1, WORLD_KILL);
    world_restart(w, 1, false);
    return w;
}

/* The seed knows nobody until node 3 has found it again. Without the seed's wait, it would confirm
 * the duplicate before that. */
TEST(duplicate_that_starts_with_a_restarted_seed_never_becomes_active)
{
    for (uint64_t run = 0; run < RUNS; run++) {
        struct world *w = begin_with_restarted_seed(run);

        expect_refusal_of_duplicate(w);
        story_end(w);
    }
}

/* Node 2 has a new address, but knows no more than its seed, which it may not even reach. */
TEST(node_at_a_new_address_does_not_confirm_before_its_seed_has)
{
    for (uint64_t run = 0; run < RUNS; run++) {
        struct world *w = begin_with_restarted_seed(run);

        use_new_address(&world_node_at(w, 2)->settings);
        world_set_cut(w, 2, 1, run % 2 == 0);
        world_restart(w, 2, false);
        world_set_seed(w, 4, 2);
        if (run % 2 == 0) {
            world_set_id(w, 4, 3);
            world_restart(w, 4, false);
            assert_false(world_within(w, is_active, 4, 3 * INTERVAL_MS - 50));
        } else {
            expect_refusal_of_duplicate(w);
        }
        story_end(w);
    }
}

TEST(nodes_at_new_addresses_are_active_at_once)
{
    for (uint64_t run = 0; run < RUNS; run++) {
        size_t nodes = 2 + run % 4;
        struct world *w = story_open(nodes, use_new_address);

        for (uint64_t node = 1; node <= nodes; node++) {
            world_restart(w, node, false);
            world_run(w, run / 4 * 3);
        }
        assert_true(world_within(w, world_agrees, 0, PROMPT_MS));
        story_end(w);
    }
}

TEST(duplicates_at_new_addresses_are_never_both_active)
{
    for (uint64_t run = 0; run < RUNS; run++) {
        struct world *w = story_open(3, use_new_address);

        world_set_id(w, 3, 2);
        story_start(w, 1, 2);
        world_run(w, run * 2);
        world_restart(w, 3, false);
        for (int step = 0; step < 200; step++) {
            world_run(w, INTERVAL_MS / 20);
            assert_false(is_active(w, 2) && is_active(w, 3));
        }
        assert_true(logged(2, "has ended with 1") + logged(3, "has ended with 1") > 0);
        story_end(w);
    }
}
