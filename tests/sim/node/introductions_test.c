/* Registered addresses introduce nodes that share no seed, but never join two commit histories. */
#include <inttypes.h>

#include "node/core/cluster/introductions.h"
#include "node/core/cluster/member_view.h"
#include "shuffle/link/introduction.h"
#include "tests/sim/node/requests.h"

enum {
    REQUEST_BYTES = 160,
    MEET_MS = 4000,
    APART_MS = 30000,
    NEWCOMER = 3,
    STRANGERS = 100,
};

/* Creates nodes with disks and without seeds, and starts the first `started` of them. */
static struct world *begin_apart(size_t nodes, size_t started)
{
    struct world *w = story_open_with((struct world_options){.nodes = nodes,
            .seed = nodes,
            .link = {.delay_us = 500},
            .has_disk = true,
            .node_template = harness_settings(INTERVAL_MS, NULL)});

    for (uint64_t node = 1; node <= nodes; node++) {
        world_set_seed(w, node, node);
        world_hold(w, node);
    }
    story_start(w, 1, started);
    world_run(w, INTERVAL_MS);
    return w;
}

static uint64_t history_at(struct world *w, uint64_t node)
{
    return commit_known_history(&world_node(w, node)->commit);
}

static void found_history(struct world *w, uint64_t node)
{
    struct world_node *n = world_node_at(w, node);

    world_set_clock(w, n);
    node_leave_fast_path(&n->core);
    commit_request_outcome(&n->core.commit, world_clock_ms(n), 1);
    world_run(w, MEET_MS);
    assert_true(history_at(w, node) != 0);
}

/* Nodes 1 and 2 have a history each. */
static struct world *begin_with_histories(size_t started)
{
    struct world *w = begin_apart(NEWCOMER, started);

    found_history(w, 1);
    found_history(w, 2);
    return w;
}

static void register_at(struct world *w, uint64_t node, uint64_t id, uint64_t host)
{
    struct addr address = world_shuffle_addr(host);
    char request[REQUEST_BYTES];
    char text[ADDR_TEXT_BYTES];

    (void)snprintf(request, sizeof(request),
            "{\"cmd\":\"register_peer\",\"node\":\"%" PRIu64 "\",\"address\":\"%s\"}", id,
            addr_format(&address, text));
    (void)call(w, node, request);
}

static void introduce(struct world *w, uint64_t node, uint64_t other)
{
    register_at(w, node, other, other);
}

static bool knows(struct world *w, uint64_t node, uint64_t other)
{
    return node_member(world_node(w, node), other) != NULL;
}

static void expect_newcomer_in_one_history(struct world *w)
{
    world_run(w, APART_MS);
    assert_false(knows(w, 1, 2) || knows(w, 2, 1));
    assert_true(knows(w, 1, NEWCOMER) != knows(w, 2, NEWCOMER));
    assert_int_equal(history_at(w, NEWCOMER), history_at(w, knows(w, 1, NEWCOMER) ? 1 : 2));
    assert_non_null(strstr(story_text, "this node has another commit history"));
}

/* Each bit of `incoming` makes one of the histories connect to the newcomer instead. */
TEST(newcomer_that_meets_two_histories_at_once_joins_one)
{
    for (unsigned incoming = 0; incoming < 4; incoming++) {
        struct world *w = begin_with_histories(NEWCOMER);

        for (uint64_t node = 1; node <= 2; node++) {
            if ((incoming & node) != 0) {
                introduce(w, node, NEWCOMER);
            } else {
                introduce(w, NEWCOMER, node);
            }
        }
        expect_newcomer_in_one_history(w);
        story_end(w);
    }
}

TEST(failure_of_a_registered_address_is_kept_until_a_success)
{
    struct world *w = begin_apart(3, 2);
    struct error why;

    assert_false(node_introductions_find_failure(world_node(w, 1), 2, &why));
    register_at(w, 1, 2, 3);
    world_run(w, MEET_MS);
    assert_true(node_introductions_find_failure(world_node(w, 1), 2, &why));
    assert_contains(why.text, "cannot join node 2 through its registered address");
    introduce(w, 1, 2);
    world_run(w, MEET_MS);
    assert_false(node_introductions_find_failure(world_node(w, 1), 2, &why));
    story_end(w);
}

TEST(late_answer_from_another_history_merges_nothing)
{
    struct world *w = begin_with_histories(NEWCOMER);

    world_apply(w, 1, WORLD_PAUSE);
    introduce(w, NEWCOMER, 1);
    introduce(w, NEWCOMER, 2);
    world_run(w, INTERVAL_MS);
    assert_true(knows(w, NEWCOMER, 2));
    world_apply(w, 1, WORLD_RESUME);
    expect_newcomer_in_one_history(w);
    story_end(w);
}

TEST(newcomer_joins_no_history_until_its_seed_has_answered)
{
    struct world *w = begin_with_histories(2);

    world_apply(w, 1, WORLD_PAUSE);
    world_set_seed(w, NEWCOMER, 1);
    story_start(w, NEWCOMER, NEWCOMER);
    introduce(w, 2, NEWCOMER);
    world_run(w, APART_MS);
    introduce(w, NEWCOMER, 2);
    world_run(w, MEET_MS);
    assert_int_equal(logged(NEWCOMER, "until a seed has answered"), 1);
    assert_false(knows(w, 2, NEWCOMER));
    world_apply(w, 1, WORLD_RESUME);
    world_run(w, APART_MS);
    expect_newcomer_in_one_history(w);
    assert_true(knows(w, 1, NEWCOMER));
    story_end(w);
}

TEST(accepted_introduction_without_gossip_is_reported)
{
    struct world *w = begin_apart(2, 2);

    world_set_links(w, &(struct world_link){.delay_us = 500, .loss = 1});
    introduce(w, 1, 2);
    world_run(w, APART_MS);
    assert_int_equal(logged(1, "gossip follows from 10.0.0.2:7741\", but has not become a member; "
                               "this node gossips at 10.0.0.1:7741"),
            1);
    world_end_faults(w);
    assert_true(world_within(w, world_agrees, 0, APART_MS));
    story_end(w);
}

/* Node 1 registers many nodes at the address of host 3, which drops their connections. */
static void register_silent_strangers(struct world *w)
{
    const struct shuffle_pool *pool = &world_node(w, 1)->pool;

    world_isolate(w, 3);
    for (uint64_t id = 10; id < 10 + STRANGERS; id++) {
        register_at(w, 1, id, 3);
        world_run(w, 1);
    }
    world_run(w, 10);
    assert_int_equal(
            pool->introductions.running[SHUFFLE_ATTEMPT_FIRST], SHUFFLE_FIRST_INTRODUCTIONS_MAX);
}

TEST(newest_registration_gets_the_next_free_place)
{
    struct world *w = begin_apart(3, 3);

    register_silent_strangers(w);
    introduce(w, 1, 2);
    world_run(w, MEET_MS);
    assert_true(knows(w, 1, 2));
    story_end(w);
}

TEST(silent_addresses_take_turns_and_delay_no_other_retry)
{
    struct world *w = begin_apart(3, 3);
    const struct shuffle_pool *pool = &world_node(w, 1)->pool;
    uint64_t begun_ms;

    register_silent_strangers(w);
    world_apply(w, 2, WORLD_KILL);
    world_run(w, APART_MS);
    begun_ms = pool->now_ms;
    introduce(w, 1, 2);
    world_run(w, INTERVAL_MS);
    world_restart(w, 2, true);
    world_run(w, MEET_MS);
    assert_true(knows(w, 1, 2));
    world_run(w, 2 * APART_MS);
    for (uint64_t id = 10; id < 10 + STRANGERS; id++) {
        assert_true(shuffle_remotes_find(&pool->remotes, id)->introduction.started_ms >= begun_ms);
    }
    story_end(w);
}
