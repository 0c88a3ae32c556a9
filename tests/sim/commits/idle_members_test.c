/* Members that have no part in the commits of a stage with a short interval.
 *
 *   node 1   the leader and only voter
 *   node 2   the sink
 *   node 3   the source
 *   node 4   idle */
#include "commit/acceptor/messenger.h"
#include "commit/state/participants.h"
#include "tests/sim/commits/cluster.h"

TEST_SET(extended);

enum {
    LEADER = 1,
    SINK = 2,
    SOURCE = 3,
    IDLE = 4,
    NODES = 4,
    SETTLE_MS = 4000,
    OUTAGE_MS = 15000,
    IDLE_MS = 300,
};

static int set_up(void **context)
{
    struct cluster *c = xcalloc(1, sizeof(*c));
    struct world_recv *sink;

    c->settings = commits_settings(NODES, SETTLE_MS);
    c->settings.voters_max = 1;
    c->settings.idle_ms = IDLE_MS;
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

    world_run(c->w, SETTLE_MS);
    (void)world_checked_source(c->w, &options);
    world_run(c->w, 2 * IDLE_MS);
}

static bool is_aside(struct cluster *c, uint64_t node)
{
    const struct commit *leader = commit_at(c->w, leader_at(c->w, SINK));

    return commit_participants_is_aside(leader, commit_participants_find_node(leader, node));
}

static uint64_t count_aborted_cuts(struct cluster *c)
{
    return commit_at(c->w, LEADER)->lead.attempts - epoch_at(c->w, LEADER);
}

/* Sends one record from the idle node, and returns whether it is committed within the time. */
static bool idle_node_commits(struct cluster *c, const char *name, uint64_t ms)
{
    const struct world_source_options options = {
            .node = IDLE, .stage = "fast", .name = name, .sinks = 1, .records = 1, .keys = 1};
    size_t source = world_checked_source(c->w, &options);

    return world_within(c->w, world_program_has_ended, source, ms) &&
           world_program(c->w, source)->state == WORLD_DONE;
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
    assert_true(epoch_at(c->w, IDLE) + COMMIT_POSTPONE_MS / 7 + 1 >= epoch_at(c->w, LEADER));
}

FIXTURE_TEST(only_the_node_without_a_vote_or_a_program_steps_aside)
{
    struct cluster *c = *state;

    start_source(c, 5000);
    for (uint64_t node = 1; node <= NODES; node++) {
        assert_int_equal(is_aside(c, node), node == IDLE);
    }
}

FIXTURE_TEST(paused_idle_member_delays_no_commit)
{
    struct cluster *c = *state;

    start_source(c, 5000);
    world_apply(c->w, IDLE, WORLD_PAUSE);
    for (int i = 0; i < 30; i++) {
        assert_true(count_epochs(c, 50) > 0);
    }
}

FIXTURE_TEST(idle_member_gets_its_decisions_in_batches)
{
    struct cluster *c = *state;
    uint64_t before;
    uint64_t batches = 0;

    start_source(c, 5000);
    before = epoch_at(c->w, IDLE);
    for (int ms = 0; ms < 1000; ms += 5) {
        uint64_t known = epoch_at(c->w, IDLE);

        world_run(c->w, 5);
        batches += epoch_at(c->w, IDLE) > known ? 1 : 0;
    }
    assert_true(epoch_at(c->w, IDLE) - before > 2 * batches);
    assert_true(batches >= 1000 / (2 * COMMIT_POSTPONE_MS));
}

FIXTURE_TEST(idle_member_returns_for_a_record_without_an_aborted_cut)
{
    struct cluster *c = *state;
    uint64_t aborted;

    start_source(c, 5000);
    aborted = count_aborted_cuts(c);
    for (int i = 0; i < 4; i++) {
        assert_true(is_aside(c, IDLE));
        assert_true(idle_node_commits(c, i == 1 ? "once" : NULL, 50));
        world_run(c->w, 4 * IDLE_MS + (uint64_t)i);
    }
    await_decision(c);
    assert_true(count_aborted_cuts(c) <= aborted + 1); /* One cut may be running. */
}

FIXTURE_TEST(idle_member_returns_while_the_cluster_is_quiet)
{
    struct cluster *c = *state;

    world_run(c->w, 2 * SETTLE_MS);
    assert_true(is_aside(c, IDLE));
    assert_true(idle_node_commits(c, NULL, 50));
}

FIXTURE_TEST(idle_member_steps_aside_again_after_an_election)
{
    struct cluster *c = *state;

    start_source(c, 5000);
    world_apply(c->w, LEADER, WORLD_KILL);
    world_run(c->w, SETTLE_MS / 4);
    world_restart(c->w, LEADER, true);
    world_run(c->w, SETTLE_MS);
    assert_true(count_epochs(c, 100) > 0);
    assert_true(is_aside(c, IDLE));
    assert_true(idle_node_commits(c, NULL, 50));
}

/* The source is quiet, so its node requests nothing that would show the leader that it is back. */
FIXTURE_TEST(member_that_another_node_has_welcomed_tells_the_leader)
{
    struct cluster *c = *state;
    struct commit_presence *presence = &world_node_at(c->w, IDLE)->core.commit.presence;
    const struct world_source_options quiet = {
            .node = IDLE, .stage = "fast", .sinks = 1, .pace_us = 60000000, .keys = 1};

    start_source(c, 5000);
    *presence = (struct commit_presence){.state = COMMIT_PRESENT,
            .number = presence->number + 1,
            .welcomed_by = SINK,
            .needed_ms = world_clock_ms(world_node_at(c->w, IDLE)),
            .send_ms = UINT64_MAX};
    (void)world_checked_source(c->w, &quiet);
    world_run(c->w, 1000);
    assert_int_equal(presence->welcomed_by, LEADER);
    assert_false(is_aside(c, IDLE));
}

FIXTURE_TEST(new_sink_of_an_idle_member_is_placed)
{
    struct cluster *c = *state;

    start_source(c, 5000);
    (void)world_recv(c->w, IDLE, "fast");
    world_run(c->w, SETTLE_MS);
    assert_false(is_aside(c, IDLE));
    assert_int_equal(shuffle_wire_sinks_count(commit_find_unpartitioned_sinks(
                             commit_at(c->w, LEADER), bytes_text("fast"))),
            2);
    assert_true(count_epochs(c, 2000) > 0);
}

/* No cut follows the failure, so the node steps aside while it still holds the name. */
FIXTURE_TEST(idle_member_releases_the_name_of_its_failed_source)
{
    struct cluster *c = *state;
    struct world_source_options options = {
            .node = IDLE, .stage = "fast", .name = "import", .sinks = 2, .records = 3, .keys = 3};
    size_t source;

    world_run(c->w, SETTLE_MS);
    source = world_source(c->w, &options);
    world_run(c->w, SETTLE_MS);
    world_kill_program(c->w, source);
    world_run(c->w, 2 * SETTLE_MS);
    assert_int_equal(commit_at(c->w, IDLE)->presence.state, COMMIT_ASIDE);
    assert_int_equal(commit_at(c->w, LEADER)->decided.named_sources.items[0].node, IDLE);
    options.node = SOURCE;
    options.sinks = 1;
    source = world_checked_source(c->w, &options);
    assert_true(world_within(c->w, world_program_has_ended, source, SETTLE_MS));
    assert_int_equal(world_program(c->w, source)->state, WORLD_DONE);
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

/* A node that has returned tells each new leader so. With only a quiet sink, it needs no answer. */
FIXTURE_TEST(quiet_member_that_cannot_reach_the_new_leader_does_not_depose_it)
{
    struct cluster *c = *state;

    start_source(c, 5000);
    assert_true(is_aside(c, IDLE));
    (void)world_recv(c->w, IDLE, "quiet");
    world_run(c->w, SETTLE_MS);
    world_set_tcp_cut(c->w, IDLE, SINK, true);
    world_apply(c->w, LEADER, WORLD_STOP);
    world_run(c->w, OUTAGE_MS);
    assert_int_equal(leader_at(c->w, SOURCE), SINK);
    assert_true(count_epochs(c, 500) > 0);
}
