/* Without `expect`, a history is founded only with more than half of the seeds. */
#include "agreement/commit/diagnosis/trouble.h"
#include "tests/repeat.h"
#include "tests/sim/commits/cluster.h"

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
