/* Without `expect`, a history is founded only on loopback, and with more than half of the seeds. */
#include "commit/diagnosis/trouble.h"
#include "tests/repeat.h"
#include "tests/sim/commits/cluster.h"

TEST_SET(extended);

enum {
    SPLIT_MS = 30000,
    DONE_MS = 60000,
    RUNS = 24,
};

#define CLUSTER_TEST(name) TEST_WITH(name, cluster_set_up, cluster_tear_down)

/* Every node lists all nodes as its seeds. */
static void create(struct cluster *c, size_t nodes, uint32_t expect, uint64_t seed)
{
    c->settings = commits_settings(expect, 4000);
    c->settings.is_cluster_new = false;
    cluster_create(c, (struct world_options){.nodes = nodes, .seed = seed});
}

/* `side` has a bit for each node of one side. */
static void set_split(struct world *w, unsigned side, bool is_cut)
{
    for (uint64_t a = 1; a <= w->options.nodes; a++) {
        for (uint64_t b = 1; b <= w->options.nodes; b++) {
            if ((side >> a & 1) != (side >> b & 1)) {
                world_set_cut(w, a, b, is_cut);
            }
        }
    }
}

static void expect_one_history(struct world *w)
{
    assert_true(world_within(w, commits_have_begun, 0, DONE_MS));
    for (uint64_t node = 2; node <= w->options.nodes; node++) {
        assert_int_equal(commit_at(w, node)->decided.roster.history,
                commit_at(w, 1)->decided.roster.history);
    }
}

CLUSTER_TEST(isolated_node_names_its_missing_seeds_and_later_joins_their_history)
{
    struct cluster *c = *state;
    struct error why;

    create(c, 3, 0, 1);
    set_split(c->w, 1 << 1, true);
    world_run(c->w, SPLIT_MS);
    (void)world_recv(c->w, 1, "orders");
    (void)world_recv(c->w, 2, "orders");
    world_run(c->w, SPLIT_MS);
    assert_true(epoch_at(c->w, 2) > 0);
    assert_int_equal(epoch_at(c->w, 1), 0);
    assert_int_equal(commit_find_trouble(commit_at(c->w, 1), &why), COMMIT_TROUBLE_MAJORITY);
    assert_non_null(strstr(why.text, "connect 10.0.0.2:7741 10.0.0.3:7741,"));
    set_split(c->w, 1 << 1, false);
    expect_one_history(c->w);
}

CLUSTER_TEST(expect_replaces_the_count_of_seeds)
{
    struct cluster *c = *state;

    create(c, 3, 1, 1);
    world_hold(c->w, 2);
    world_hold(c->w, 3);
    world_run(c->w, SPLIT_MS);
    (void)world_recv(c->w, 1, "orders");
    assert_true(world_within(c->w, commits_have_begun, 0, DONE_MS));
}

/* Node 1 is the only seed, and the nodes are not confined to one machine. */
static void create_on_network(struct cluster *c, uint32_t expect)
{
    c->settings = commits_settings(expect, 4000);
    c->settings.needs_expect = true;
    cluster_create(c, (struct world_options){.nodes = 3, .seed = 1});
    for (uint64_t node = 1; node <= 3; node++) {
        world_set_seed(c->w, node, 1);
    }
    assert_true(world_within(c->w, world_agrees, 0, DONE_MS));
}

static void restart_with_expect(struct world *w, uint64_t node, uint32_t expect, bool with_data)
{
    world_apply(w, node, WORLD_KILL);
    world_node_at(w, node)->settings.checkpoint.expect = expect;
    world_restart(w, node, with_data);
}

static void expect_request_for_expect(struct world *w, uint64_t node)
{
    struct error why;

    assert_int_equal(epoch_at(w, node), 0);
    assert_int_equal(commit_find_trouble(commit_at(w, node), &why), COMMIT_TROUBLE_MAJORITY);
    assert_non_null(strstr(why.text, "set checkpoint.expect on every node to the planned number"));
}

CLUSTER_TEST(new_cluster_on_a_network_asks_for_expect_once_it_has_to_commit)
{
    struct cluster *c = *state;
    struct error why;

    create_on_network(c, 0);
    world_run(c->w, SPLIT_MS);
    assert_int_equal(commit_find_trouble(commit_at(c->w, 1), &why), COMMIT_TROUBLE_NONE);
    (void)world_recv(c->w, 3, "orders");
    world_run(c->w, SPLIT_MS);
    for (uint64_t node = 1; node <= 3; node++) {
        expect_request_for_expect(c->w, node);
    }
    restart_with_expect(c->w, 1, 3, true);
    restart_with_expect(c->w, 2, 3, true);
    expect_one_history(c->w);
}

CLUSTER_TEST(recreated_seed_founds_no_second_history_and_joins_without_expect)
{
    struct cluster *c = *state;
    uint64_t epoch;

    create_on_network(c, 3);
    (void)world_recv(c->w, 2, "orders");
    expect_one_history(c->w);
    set_split(c->w, 1 << 1, true);
    restart_with_expect(c->w, 1, 0, false);
    world_run(c->w, 1000);
    (void)world_recv(c->w, 1, "orders");
    world_run(c->w, SPLIT_MS);
    expect_request_for_expect(c->w, 1);
    epoch = epoch_at(c->w, 2);
    set_split(c->w, 1 << 1, false);
    world_run(c->w, SPLIT_MS);
    expect_one_history(c->w);
    assert_true(epoch_at(c->w, 1) > epoch);
}

/* In half of the runs, the network splits just as the first commit is needed, so that gossip still
 * shows all seeds as live. A side with exactly half of the seeds must wait too. */
CLUSTER_TEST(only_a_side_with_most_seeds_founds_a_history)
{
    struct cluster *c = *state;

    for (struct seeds s = seeds_from(1, RUNS); seeds_next(&s);) {
        size_t nodes = 2 + s.seed / 2 % 4;
        size_t side_count = 0;
        unsigned side;

        create(c, nodes, 0, s.seed);
        side = (unsigned)(1 + prng_below(world_rng(c->w), (1U << nodes) - 2)) << 1;
        if (s.seed % 2 == 0) {
            set_split(c->w, side, true);
        }
        world_run(c->w, SPLIT_MS);
        set_split(c->w, side, true);
        for (uint64_t node = 1; node <= nodes; node++) {
            (void)world_recv(c->w, node, "orders");
            side_count += side >> node & 1;
        }
        world_run(c->w, SPLIT_MS);
        for (uint64_t node = 1; node <= nodes; node++) {
            size_t reached = (side >> node & 1) != 0 ? side_count : nodes - side_count;

            assert_int_equal(epoch_at(c->w, node) > 0, reached > nodes / 2);
        }
        set_split(c->w, side, false);
        expect_one_history(c->w);
        cluster_close(c);
    }
}
