/* Members that have no part in the commits of a stage with a short interval.
 *
 *   node 1   the leader and only voter
 *   node 2   the sink
 *   node 3   the source
 *   node 4   idle */
#include "node/commit/acceptor/messenger.h"
#include "tests/sim/commits/cluster.h"

enum {
    LEADER = 1,
    SINK = 2,
    SOURCE = 3,
    IDLE = 4,
    NODES = 4,
    SETTLE_MS = 4000,
    OUTAGE_MS = 15000,
};

static int set_up(void **context)
{
    struct cluster *c = xcalloc(1, sizeof(*c));
    struct world_recv *sink;

    c->settings = commits_settings(NODES, SETTLE_MS);
    c->settings.voters_max = 1;
    cluster_open(c, (struct world_options){.nodes = NODES, .seed = 1, .store_us = 1000});
    *context = c;
    sink = world_recv_add(c->w, "fast", 0, 0);
    sink->interval_ms = 7;
    world_recv_start(c->w, sink, SINK);
    return 0;
}

#define FIXTURE_TEST(name) TEST_WITH(name, set_up, cluster_tear_down)

static void start_source(struct cluster *c, uint64_t pace_us)
{
    const struct world_source_options options = {
            .node = SOURCE, .stage = "fast", .sinks = 1, .pace_us = pace_us, .keys = 20};

    (void)world_checked_source(c->w, &options);
    world_run(c->w, SETTLE_MS);
}

static uint64_t count_epochs(struct cluster *c, uint64_t ms)
{
    uint64_t before = epoch_at(c->w, SINK);

    world_run(c->w, ms);
    return epoch_at(c->w, SINK) - before;
}

/* Returns 2 ms after the leader has decided an epoch, when its messages have arrived. */
static void await_decision(struct cluster *c)
{
    uint64_t before = epoch_at(c->w, LEADER);

    for (int ms = 0; epoch_at(c->w, LEADER) == before; ms++) {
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
    assert_true(epoch_at(c->w, IDLE) + 2 >= epoch_at(c->w, LEADER));
}

FIXTURE_TEST(idle_member_learns_each_decision_with_the_next_cut)
{
    struct cluster *c = *state;

    start_source(c, 30000);
    for (int i = 0; i < 10; i++) {
        await_decision(c);
        assert_int_equal(epoch_at(c->w, SINK), epoch_at(c->w, LEADER));
        assert_int_equal(epoch_at(c->w, SOURCE), epoch_at(c->w, LEADER));
        assert_int_equal(epoch_at(c->w, IDLE), epoch_at(c->w, LEADER) - 1);
    }
}

FIXTURE_TEST(idle_member_learns_a_decision_that_no_cut_follows)
{
    struct cluster *c = *state;
    uint64_t decided;

    start_source(c, 500000);
    await_decision(c);
    decided = epoch_at(c->w, LEADER);
    assert_int_equal(epoch_at(c->w, IDLE), decided - 1);
    world_run(c->w, COMMIT_POSTPONE_MS);
    assert_int_equal(epoch_at(c->w, LEADER), decided);
    assert_int_equal(epoch_at(c->w, IDLE), decided);
}

/* The idle member is paused while another sink is placed. No further epoch follows that would show
 * it what it has missed. */
static void miss_placement(struct cluster *c, bool is_replacement)
{
    const struct world_source_options options = {.node = IDLE,
            .stage = "fast",
            .sinks = is_replacement ? 1 : 2,
            .records = 3,
            .keys = 3};
    size_t source;

    world_run(c->w, SETTLE_MS);
    world_apply(c->w, IDLE, WORLD_PAUSE);
    world_run(c->w, OUTAGE_MS);
    if (is_replacement) {
        world_recv_kill(c->w, c->all.items[0]);
    }
    (void)world_recv(c->w, SOURCE, "fast");
    world_run(c->w, OUTAGE_MS);
    assert_true(epoch_at(c->w, IDLE) < epoch_at(c->w, LEADER));
    world_end_faults(c->w);
    world_run(c->w, OUTAGE_MS);
    source = world_checked_source(c->w, &options);
    assert_true(world_within(c->w, world_program_has_ended, source, SETTLE_MS));
    assert_int_equal(world_program(c->w, source)->state, WORLD_DONE);
}

FIXTURE_TEST(member_that_missed_the_replacement_of_all_sinks_catches_up)
{
    miss_placement(*state, true);
}

FIXTURE_TEST(member_that_missed_an_added_sink_catches_up)
{
    miss_placement(*state, false);
}
