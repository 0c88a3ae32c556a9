/* Members that have no part in the commits of a stage with a short interval.
 *
 *   node 1   the leader and only voter
 *   node 2   the sink
 *   node 3   the source
 *   node 4   idle */
#include "node/commit/acceptor/messenger.h"
#include "tests/cmocka.h"
#include "tests/sim/commits/commits.h"

enum {
    LEADER = 1,
    SINK = 2,
    SOURCE = 3,
    IDLE = 4,
    NODES = 4,
    SETTLE_MS = 4000,
};

struct cluster {
    struct node_options settings;
    struct world *w;
    struct recvs all;
};

static int set_up(void **context)
{
    struct cluster *c = xcalloc(1, sizeof(*c));
    struct world_recv *sink;

    c->settings = commits_settings(NODES, SETTLE_MS);
    c->settings.voters_max = 1;
    c->w = world_open(&(struct world_options){.nodes = NODES,
            .seed = 1,
            .link = {.delay_us = 200, .jitter_us = 300},
            .has_disk = true,
            .store_us = 1000,
            .node_template = &c->settings});
    recvs_open(&c->all, c->w);
    *context = c;
    assert_true(world_within(c->w, world_agrees, 0, 10000));
    sink = world_recv_add(c->w, "fast", 0, 0);
    sink->interval_ms = 7;
    world_recv_start(c->w, sink, SINK);
    return 0;
}

static int tear_down(void **context)
{
    struct cluster *c = *context;

    world_free(c->w);
    recvs_close(&c->all);
    free(c);
    return 0;
}

#define FIXTURE_TEST(name) TEST_WITH(name, set_up, tear_down)

static void start_source(struct cluster *c, uint64_t pace_us)
{
    const struct world_source_options options = {
            .node = SOURCE, .stage = "fast", .sinks = 1, .pace_us = pace_us, .keys = 20};

    world_recv_check_source(c->w, world_source(c->w, &options));
    world_run(c->w, SETTLE_MS);
}

static uint64_t epoch_of(const struct cluster *c, uint64_t node)
{
    return commit_head(&world_node(c->w, node)->commit);
}

static uint64_t count_epochs(struct cluster *c, uint64_t ms)
{
    uint64_t before = epoch_of(c, SINK);

    world_run(c->w, ms);
    return epoch_of(c, SINK) - before;
}

/* Returns 2 ms after the leader has decided an epoch, when its messages have arrived. */
static void await_decision(struct cluster *c)
{
    uint64_t before = epoch_of(c, LEADER);

    for (int ms = 0; epoch_of(c, LEADER) == before; ms++) {
        assert_true(ms < SETTLE_MS);
        world_run(c->w, 1);
    }
    world_run(c->w, 2);
}

FIXTURE_TEST(slow_disk_of_an_idle_member_delays_no_commit)
{
    struct cluster *c = *state;
    uint64_t usual;

    start_source(c, 5000);
    usual = count_epochs(c, 3000);
    assert_true(usual > 50);
    world_slow_disk(c->w, IDLE, 5000);
    assert_true(count_epochs(c, 3000) >= usual * 9 / 10);
    assert_true(epoch_of(c, IDLE) + 2 >= epoch_of(c, LEADER));
}

FIXTURE_TEST(idle_member_learns_each_decision_with_the_next_cut)
{
    struct cluster *c = *state;

    start_source(c, 30000);
    for (int i = 0; i < 10; i++) {
        await_decision(c);
        assert_int_equal(epoch_of(c, SINK), epoch_of(c, LEADER));
        assert_int_equal(epoch_of(c, SOURCE), epoch_of(c, LEADER));
        assert_int_equal(epoch_of(c, IDLE), epoch_of(c, LEADER) - 1);
    }
}

FIXTURE_TEST(idle_member_learns_a_decision_that_no_cut_follows)
{
    struct cluster *c = *state;
    uint64_t decided;

    start_source(c, 500000);
    await_decision(c);
    decided = epoch_of(c, LEADER);
    assert_int_equal(epoch_of(c, IDLE), decided - 1);
    world_run(c->w, COMMIT_POSTPONE_MS);
    assert_int_equal(epoch_of(c, LEADER), decided);
    assert_int_equal(epoch_of(c, IDLE), decided);
}
