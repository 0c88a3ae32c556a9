/* When a node joins without waiting for gossip rounds, and when it has to wait. */
#include "base/macros.h"
#include "tests/sim/stories.h"

TEST_SET(extended);

enum {
    /* This is much less than a gossip interval, so no regular round can explain what happens. */
    PROMPT_MS = 60,
    LISTEN_MS = 3 * INTERVAL_MS,
    SEEDS = 3,
    RUNS = 20,
};

/* Opens a cluster of nodes with disks, none of which is running. The first three are the seeds. */
static struct world *open_cluster(size_t nodes, uint32_t expect, uint64_t seed, double loss)
{
    struct node_options settings = *harness_settings(INTERVAL_MS, NULL);
    struct world *w;

    settings.checkpoint.expect = expect;
    settings.is_cluster_new = false;
    w = story_open_with((struct world_options){.nodes = nodes,
            .seed = seed,
            .seeds = SEEDS,
            .link = {.delay_us = 200, .jitter_us = 600, .loss = loss},
            .has_disk = true,
            .store_us = 1000,
            .node_template = &settings});
    for (uint64_t node = 1; node <= nodes; node++) {
        world_hold(w, node);
        world_node_at(w, node)->seeds_count = node <= SEEDS ? SEEDS - 1 : SEEDS;
    }
    return w;
}

/* Starts the first `running` nodes, and lets their start lie well in the past. */
static struct world *begin_cluster(size_t nodes, uint64_t running, uint64_t seed)
{
    struct world *w = open_cluster(nodes, 0, seed, 0);

    story_start(w, 1, running);
    world_run(w, 10 * INTERVAL_MS + prng_below(world_rng(w), INTERVAL_MS));
    assert_true(world_agrees(w, 0));
    return w;
}

static bool is_active(struct world *w, uint64_t node)
{
    return !world_is_down(w, node) && world_node(w, node)->state == NODE_ACTIVE;
}

static bool takes_part_in_commits(struct world *w, uint64_t node)
{
    return world_node(w, node)->commit.own.items[0].facts.active;
}

static uint64_t history_of(struct world *w, uint64_t node)
{
    return world_node(w, node)->commit.decided.roster.history;
}

static bool has_history(struct world *w, uint64_t node)
{
    return history_of(w, node) != 0;
}

static void attach_committing_sink(struct world *w, uint64_t node)
{
    (void)story_program(w, world_sink(w, &(struct world_sink_options){
                                                 .node = node, .stage = "s", .commits = true}));
}

static void expect_all_active(struct world *w, uint64_t count)
{
    for (uint64_t node = 1; node <= count; node++) {
        assert_int_equal(node_active_count(world_node(w, node)), count);
    }
}

/* Expects that a node which has just started becomes active only after it has listened. */
static void expect_usual_wait(struct world *w, uint64_t node)
{
    world_run(w, LISTEN_MS - 10);
    assert_false(is_active(w, node));
    world_run(w, 20);
    assert_true(is_active(w, node));
}

/* --- starting --- */

TEST(nodes_that_start_together_are_active_at_once)
{
    const size_t sizes[] = {3, 5, 16};

    for (uint64_t run = 0; run < RUNS; run++) {
        size_t nodes = sizes[run % COUNT_OF(sizes)];
        struct world *w = open_cluster(nodes, (uint32_t)nodes, run, 0);

        story_start(w, 1, nodes);
        world_run(w, 2 * PROMPT_MS);
        expect_all_active(w, nodes);
        story_end(w);
    }
}

TEST(nodes_are_active_as_soon_as_the_last_seed_starts)
{
    const uint64_t delays_ms[] = {3, 100, 700, 1200, 5000};

    for (size_t i = 0; i < COUNT_OF(delays_ms); i++) {
        struct world *w = open_cluster(3, 3, i, 0);

        story_start(w, 1, 1);
        world_run(w, delays_ms[i]);
        story_start(w, 2, 3);
        world_run(w, PROMPT_MS);
        expect_all_active(w, 3);
        story_end(w);
    }
}

TEST(lost_datagrams_are_repeated_before_the_next_round)
{
    size_t prompt = 0;

    for (uint64_t run = 0; run < RUNS; run++) {
        struct world *w = open_cluster(3, 3, run, 0.2);

        story_start(w, 1, 3);
        prompt += world_within(w, world_agrees, 0, INTERVAL_MS - 20) ? 1 : 0;
        assert_true(world_within(w, world_agrees, 0, 10 * INTERVAL_MS));
        story_end(w);
    }
    assert_in_range(prompt, RUNS * 3 / 4, RUNS);
}

TEST(node_waits_if_a_seed_does_not_answer)
{
    struct world *w = begin_cluster(4, 2, 1);

    story_start(w, 4, 4);
    expect_usual_wait(w, 4);
    story_end(w);
}

TEST(node_waits_if_a_member_does_not_answer)
{
    struct world *w = begin_cluster(5, 4, 1);

    world_set_cut(w, 5, 4, true);
    story_start(w, 5, 5);
    expect_usual_wait(w, 5);
    story_end(w);
}

TEST(node_waits_if_the_name_of_a_seed_is_unresolved)
{
    struct world *w = begin_cluster(4, 3, 1);

    world_node_at(w, 4)->settings.has_unresolved_seeds = true;
    story_start(w, 4, 4);
    expect_usual_wait(w, 4);
    story_end(w);
}

TEST(node_waits_if_fewer_nodes_than_expected_are_live)
{
    struct world *w = open_cluster(5, 5, 1, 0);

    story_start(w, 1, 3);
    expect_usual_wait(w, 1);
    story_end(w);
}

TEST(node_waits_if_a_stored_voter_is_missing)
{
    struct world *w = begin_cluster(5, 5, 1);

    attach_committing_sink(w, 1);
    world_run(w, INTERVAL_MS);
    assert_int_equal(world_node(w, 1)->commit.decided.roster.voters_count, 5);
    for (uint64_t node = 1; node <= 5; node++) {
        world_apply(w, node, WORLD_KILL);
    }
    for (uint64_t node = 1; node <= SEEDS; node++) {
        world_restart(w, node, true);
    }
    expect_usual_wait(w, 1);
    story_end(w);
}

/* The seeds meet each other before the fourth node has found them again. */
TEST(without_expect_restarted_seeds_do_not_confirm_each_other)
{
    for (uint64_t run = 0; run < RUNS; run++) {
        struct world *w = begin_cluster(4, 4, run);

        for (uint64_t node = 1; node <= SEEDS; node++) {
            world_apply(w, node, WORLD_KILL);
        }
        world_run(w, run % 2 == 0 ? 0 : 4 * INTERVAL_MS);
        for (uint64_t node = 1; node <= SEEDS; node++) {
            world_restart(w, node, true);
        }
        expect_usual_wait(w, 1);
        story_end(w);
    }
}

TEST(node_waits_for_a_member_that_cannot_confirm)
{
    struct world *w = open_cluster(4, 0, 1, 0);

    world_set_plain(w, 3, true);
    story_start(w, 1, 3);
    world_run(w, 10 * INTERVAL_MS);
    story_start(w, 4, 4);
    expect_usual_wait(w, 4);
    story_end(w);
}

/* --- commit histories --- */

static void declare_new(struct world *w, uint64_t nodes)
{
    for (uint64_t node = 1; node <= nodes; node++) {
        world_node_at(w, node)->settings.is_cluster_new = true;
    }
}

/* Starts the nodes, and expects that they found a history only after they have listened. */
static void expect_late_history(struct world *w, uint64_t nodes)
{
    story_start(w, 1, nodes);
    attach_committing_sink(w, nodes);
    world_run(w, 2 * LISTEN_MS - 10);
    assert_false(has_history(w, 1));
    assert_true(world_within(w, has_history, 1, PROMPT_MS));
    story_end(w);
}

TEST(expected_nodes_of_a_new_cluster_start_a_history_at_once)
{
    struct world *w = open_cluster(3, 3, 1, 0);

    declare_new(w, 3);
    story_start(w, 1, 3);
    attach_committing_sink(w, 2);
    world_run(w, 2 * PROMPT_MS);
    assert_int_equal(world_node(w, 3)->commit.decided.roster.voters_count, 3);
    story_end(w);
}

TEST(only_node_of_a_new_cluster_starts_a_history_at_once)
{
    struct world *w = open_cluster(1, 0, 1, 0);

    declare_new(w, 1);
    world_node_at(w, 1)->seeds_count = 0;
    story_start(w, 1, 1);
    attach_committing_sink(w, 1);
    assert_true(world_within(w, has_history, 1, PROMPT_MS));
    story_end(w);
}

TEST(first_history_waits_for_six_intervals)
{
    expect_late_history(open_cluster(3, 0, 1, 0), 3);
    expect_late_history(open_cluster(3, 3, 1, 0), 3);
}

TEST(first_history_waits_even_without_seeds)
{
    struct world *w = open_cluster(1, 1, 1, 0);

    world_node_at(w, 1)->seeds_count = 0;
    expect_late_history(w, 1);
}

TEST(new_cluster_without_expect_waits_for_nodes_that_start_later)
{
    struct world *w = open_cluster(3, 0, 1, 0);

    declare_new(w, 3);
    expect_late_history(w, 3);
}

TEST(programs_are_told_that_their_node_listens_for_a_history)
{
    struct world *w = open_cluster(3, 3, 1, 0);
    size_t programs[3];

    story_start(w, 1, 3);
    attach_committing_sink(w, 3);
    programs[0] =
            world_source(w, &(struct world_source_options){.node = 1, .stage = "s", .sinks = 1});
    programs[1] = world_source(
            w, &(struct world_source_options){.node = 2, .stage = "s", .sinks = 1, .name = "job"});
    programs[2] = world_sink(w, &(struct world_sink_options){
                                        .node = 2, .stage = "p", .commits = true, .partitions = 1});
    world_run(w, 2 * LISTEN_MS - 100);
    for (size_t i = 0; i < COUNT_OF(programs); i++) {
        assert_contains(world_program(w, programs[i])->state_text, "an existing commit history");
    }
    expect_health(w, 1, true, "active with 3 live members");
    story_end(w);
}

TEST(only_node_resumes_its_history_at_once)
{
    struct world *w = open_cluster(1, 0, 1, 0);

    world_node_at(w, 1)->seeds_count = 0;
    story_start(w, 1, 1);
    attach_committing_sink(w, 1);
    world_run(w, 3 * LISTEN_MS);
    world_apply(w, 1, WORLD_KILL);
    world_restart(w, 1, true);
    assert_true(world_within(w, takes_part_in_commits, 1, PROMPT_MS));
    story_end(w);
}

/* Replaces the first `replaced` of five nodes with empty ones, which must join the history of the
 * others. Node 1 has no seeds if it is replaced alone. */
static void replace_seeds(uint64_t replaced, uint32_t expect, uint64_t seed)
{
    struct world *w = open_cluster(5, expect, seed, 0);
    uint64_t history;

    for (uint64_t node = 1; node <= 5; node++) {
        world_node_at(w, node)->seeds_count = node <= replaced ? replaced - 1 : replaced;
    }
    story_start(w, 1, 5);
    attach_committing_sink(w, 4);
    assert_true(world_within(w, has_history, 4, 10 * INTERVAL_MS));
    history = history_of(w, 4);
    world_run(w, 2 * INTERVAL_MS + prng_below(world_rng(w), INTERVAL_MS));
    for (uint64_t node = 1; node <= replaced; node++) {
        world_apply(w, node, WORLD_KILL);
    }
    world_run(w, seed % 4 < 2 ? 0 : 20 * INTERVAL_MS);
    story_start(w, 1, replaced);
    attach_committing_sink(w, 1);
    assert_true(world_within(w, has_history, 1, 20 * INTERVAL_MS));
    assert_int_equal(history_of(w, 1), history);
    story_end(w);
}

TEST(emptied_only_seed_does_not_start_a_second_history)
{
    for (uint64_t run = 0; run < RUNS / 2; run++) {
        replace_seeds(1, 0, run);
    }
}

/* The new seeds meet each other before the nodes with the history have found them. An `expect` of
 * 3 was not raised when the cluster grew. */
TEST(emptied_seeds_do_not_start_a_second_history)
{
    const uint32_t expects[] = {0, 3, 5};

    for (uint64_t run = 0; run < RUNS; run++) {
        replace_seeds(SEEDS, expects[run % COUNT_OF(expects)], run);
    }
}

TEST(new_node_joins_an_existing_history_at_once)
{
    struct world *w = begin_cluster(4, 3, 1);

    attach_committing_sink(w, 1);
    world_run(w, 4 * INTERVAL_MS);
    story_start(w, 4, 4);
    world_run(w, PROMPT_MS);
    assert_true(takes_part_in_commits(w, 4));
    assert_int_equal(history_of(w, 4), history_of(w, 1));
    story_end(w);
}

/* The source's node learns of the placement first, so the sink's node refuses the first OPEN. */
TEST(source_starts_soon_after_its_sink_learns_of_the_placement)
{
    struct world *w = open_cluster(3, 3, 1, 0);
    size_t source;

    declare_new(w, 3);
    story_start(w, 1, 3);
    world_set_link(w, 1, 3, &(struct world_link){.delay_us = 10000});
    source = world_source(w,
            &(struct world_source_options){.node = 2, .stage = "s", .sinks = 1, .pace_us = 1000});
    world_run(w, 4 * INTERVAL_MS);
    attach_committing_sink(w, 3);
    assert_true(world_within(w, world_is_running, source, 180));
    assert_true(logged(2, "is waiting for a commit to finish") > 0);
    story_end(w);
}

TEST(more_nodes_than_expected_are_mentioned_but_healthy)
{
    struct world *w = open_cluster(4, 3, 1, 0);

    story_start(w, 1, 3);
    world_run(w, 4 * INTERVAL_MS);
    assert_int_equal(logged(1, "checkpoint.expect"), 0);
    story_start(w, 4, 4);
    world_run(w, 10 * INTERVAL_MS);
    expect_health(w, 1, true, "active with 4 live members, although checkpoint.expect is 3");
    assert_int_equal(logged(1, "4 nodes are active, but checkpoint.expect is 3"), 1);
    story_end(w);
}

/* --- duplicate ids --- */

/* A load balancer among the seeds can lead back to the node, which then answers its own Syn. */
TEST(own_answer_does_not_make_a_node_announce_itself)
{
    struct world *w = open_cluster(2, 0, 1, 0);
    struct world_node *n = world_node_at(w, 1);
    struct addr alias = world_gossip_addr(2);
    struct gossip *g = &n->core.gossip;
    static uint8_t datagram[GOSSIP_DATAGRAM_BYTES];
    struct gossip_action action;

    story_start(w, 1, 1);
    assert_int_equal(gossip_send_syn(g, &(struct gossip_pending_syn){.to = alias}), 0);
    while (gossip_next(g, &action)) {
        assert_int_equal(action.kind, GOSSIP_SEND);
        memcpy(datagram, action.datagram.data, action.datagram.size);
        gossip_receive(g, world_clock_ms(n), &alias, bytes_of(datagram, action.datagram.size));
    }
    assert_true(gossip_early_has_answered(g, &alias));
    world_run(w, 2 * INTERVAL_MS - 10);
    assert_true(g->self->is_hidden);
    world_run(w, 20);
    assert_false(g->self->is_hidden);
    story_end(w);
}

TEST(duplicates_that_start_together_are_never_both_active)
{
    for (uint64_t run = 0; run < 3 * RUNS; run++) {
        struct world *w = open_cluster(5, 0, run, run % 3 == 0 ? 0.1 : 0);

        story_start(w, 1, 3);
        world_run(w, run % 2 == 0 ? 10 * INTERVAL_MS : 0);
        world_set_id(w, 5, 4);
        world_step_clock(w, 5, run % 4 < 2 ? 1000 : -1000);
        world_restart(w, 4, false);
        world_run(w, run / 4);
        world_restart(w, 5, false);
        for (int step = 0; step < 200; step++) {
            world_run(w, INTERVAL_MS / 10);
            assert_false(is_active(w, 4) && is_active(w, 5));
        }
        assert_true(logged(4, "has ended with 1") + logged(5, "has ended with 1") > 0);
        story_end(w);
    }
}

/* The copy believes that the running node is its own earlier run. In half of the runs, it can learn
 * otherwise only through the other members. */
TEST(node_with_a_copy_of_a_running_nodes_directory_exits)
{
    for (uint64_t run = 0; run < 2 * RUNS; run++) {
        struct world *w = begin_cluster(4, 3, run);
        uint64_t generation = world_generation(w, 3);

        world_set_links(w, &(struct world_link){.delay_us = 500, .loss = run % 4 < 2 ? 0 : 0.1});
        world_set_cut(w, 4, 3, run % 2 == 0);
        world_set_id(w, 4, 3);
        world_node_at(w, 4)->store.generation = generation;
        world_restart(w, 4, true);
        assert_int_equal(world_node(w, 4)->options.previous_generation, generation);
        assert_true(world_within(w, world_is_down, 4, 20 * INTERVAL_MS));
        assert_int_equal(logged(4, "is active"), 0);
        assert_int_equal(logged(4, "set node.id"), 1);
        assert_int_equal(node_member(world_node(w, 1), 3)->id.generation, generation);
        story_end(w);
    }
}

TEST(short_pause_of_a_node_does_not_let_a_duplicate_in)
{
    struct world *w = begin_cluster(4, 3, 1);

    world_apply(w, 3, WORLD_PAUSE);
    world_set_id(w, 4, 3);
    story_start(w, 4, 4);
    world_run(w, 2 * INTERVAL_MS - 100);
    world_apply(w, 3, WORLD_RESUME);
    assert_true(world_within(w, world_is_down, 4, 20 * INTERVAL_MS));
    assert_int_equal(logged(4, "is active"), 0);
    story_end(w);
}

/* --- returning --- */

static void expect_current(struct world *w, uint64_t node)
{
    expect_all_active(w, 3);
    for (uint64_t other = 1; other <= 3; other++) {
        assert_int_equal(
                node_member(world_node(w, other), node)->id.generation, world_generation(w, node));
    }
}

TEST(node_that_returns_at_a_new_address_is_active_within_an_interval)
{
    for (uint64_t run = 0; run < RUNS; run++) {
        struct world *w = begin_cluster(3, 3, run);

        for (uint64_t address = 4; address <= 6; address++) {
            world_apply(w, 3, run % 2 == 0 ? WORLD_KILL : WORLD_LOSE);
            world_run(w, run % 4 < 2 ? 0 : 12 * INTERVAL_MS);
            world_move(w, 3, address);
            world_restart(w, 3, true);
            world_run(w, INTERVAL_MS - 50);
            expect_current(w, 3);
        }
        story_end(w);
    }
}

TEST(node_that_returns_at_its_address_is_active_at_once)
{
    for (uint64_t run = 0; run < RUNS; run++) {
        struct world *w = begin_cluster(3, 3, run);

        world_apply(w, 3, WORLD_KILL);
        world_run(w, run % 2 == 0 ? 0 : 12 * INTERVAL_MS);
        world_restart(w, 3, run % 4 < 2);
        world_run(w, PROMPT_MS);
        expect_current(w, 3);
        story_end(w);
    }
}

/* --- urgent changes and their cost --- */

TEST(new_sink_and_shutdown_are_known_at_once)
{
    struct world *w = begin_cluster(8, 8, 1);

    (void)attach_sink(w, 5, "words");
    world_run(w, 10);
    for (uint64_t node = 1; node <= 8; node++) {
        assert_string_equal(world_get(w, node, 5, "weft:sinks"), "{\"words\":\"1\"}");
    }
    world_apply(w, 6, WORLD_STOP);
    world_run(w, PROMPT_MS);
    for (uint64_t node = 1; node <= 8; node++) {
        assert_true(node == 6 || node_active_count(world_node(w, node)) == 7);
    }
    story_end(w);
}

TEST(new_sink_costs_two_exchanges_with_each_member)
{
    struct world *w = begin_cluster(8, 8, 1);
    const struct gossip_counters *counters = &world_node(w, 5)->gossip.counters;
    uint64_t rounds = counters->rounds;
    uint64_t before;

    while (counters->rounds == rounds) {
        world_run(w, 1);
    }
    world_run(w, PROMPT_MS);
    before = counters->exchanges;
    (void)attach_sink(w, 5, "words");
    world_run(w, INTERVAL_MS - 2 * PROMPT_MS);
    assert_int_equal(counters->exchanges - before, 2 * 7);
    story_end(w);
}
