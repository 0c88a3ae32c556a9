/* Sources with names continue where the last one was committed. */
#include "tests/sim/commits/cluster.h"

TEST_SET(sanitized);

enum {
    RECORDS = 5000,
    PACE_US = 1000,
    DONE_MS = 30000,
};

/* Three nodes; the second and third have sinks. */
static int set_up(void **state)
{
    struct cluster *c = xcalloc(1, sizeof(*c));

    c->settings = commits_settings(3, 4000);
    cluster_open(c, (struct world_options){.nodes = 3, .seed = 1, .link = {.delay_us = 200}});
    (void)world_recv(c->w, 2, "orders");
    (void)world_recv(c->w, 3, "orders");
    *state = c;
    return 0;
}

static size_t start_source(struct cluster *c, uint64_t node)
{
    return world_checked_source(c->w, &(struct world_source_options){.node = node,
                                              .stage = "orders",
                                              .name = "import",
                                              .sinks = 1,
                                              .records = RECORDS,
                                              .pace_us = PACE_US,
                                              .keys = 10});
}

static int tear_down(void **state)
{
    cluster_finish(*state, 3000);
    return cluster_tear_down(state);
}

#define CLUSTER_TEST(name) TEST_WITH(name, set_up, tear_down)

/* It has sent the rest, and all records are committed. */
static void check_rest(struct cluster *c, size_t source)
{
    const struct world_program *p = world_program(c->w, source);

    assert_true(world_within(c->w, world_program_has_ended, source, DONE_MS));
    assert_int_equal(p->state, WORLD_DONE);
    assert_int_equal(p->taken, RECORDS);
    assert_in_range(p->base, 1, RECORDS);
    assert_in_range(p->resumed_at, 1, p->base);
}

CLUSTER_TEST(killed_source_continues_on_another_node)
{
    struct cluster *c = *state;
    size_t first;

    first = start_source(c, 1);
    world_run(c->w, 2000);
    world_kill_program(c->w, first);
    check_rest(c, start_source(c, 2));
}

CLUSTER_TEST(source_of_lost_host_continues_on_another_node)
{
    struct cluster *c = *state;

    (void)start_source(c, 1);
    world_run(c->w, 2500);
    world_apply(c->w, 1, WORLD_LOSE);
    check_rest(c, start_source(c, 3));
    world_restart(c->w, 1, true);
}

/* Its node is cut off and declared dead; when it is back, it finds that another source has
 * continued. */
CLUSTER_TEST(source_that_was_cut_off_is_replaced)
{
    struct cluster *c = *state;
    size_t first;

    first = start_source(c, 1);
    world_run(c->w, 2500);
    for (uint64_t node = 2; node <= 3; node++) {
        world_set_cut(c->w, 1, node, true);
        world_set_cut(c->w, node, 1, true);
    }
    check_rest(c, start_source(c, 3));
    for (uint64_t node = 2; node <= 3; node++) {
        world_set_cut(c->w, 1, node, false);
        world_set_cut(c->w, node, 1, false);
    }
    expect_exit(c->w, first, WORLD_FAILED, DONE_MS);
}

CLUSTER_TEST(second_source_waits_for_the_first)
{
    struct cluster *c = *state;
    size_t first;
    size_t second;

    first = start_source(c, 1);
    world_run(c->w, 1000);
    second = start_source(c, 2);
    world_run(c->w, 2000);
    assert_int_equal(world_program(c->w, second)->state, WORLD_WAITING);
    assert_true(world_within(c->w, world_program_has_ended, second, DONE_MS));
    assert_int_equal(world_program(c->w, first)->state, WORLD_DONE);
    assert_int_equal(world_program(c->w, second)->base, RECORDS);
    check_rest(c, second);
}
