/* Commits during lasting one-way and partial splits.
 *
 * If one node can exchange messages with a majority of the voters and with all nodes of a stage,
 * and the stage's source can reach its sink, then the stage commits within 15 s. The situations
 * "quorum loss", "constrained election" and "chained" are from Omni-Paxos (Ng, Haridi and Carbone,
 * 2023). */
#include "base/macros.h"
#include "tests/repeat.h"
#include "tests/sim/commits/cluster.h"

TEST_SET(extended);

enum {
    PROMISE_MS = 15000,
    STABLE_MS = 20000, /* This is longer than any timeout of the leader. */
    HEALED_MS = 20000, /* A connection is retried at least every 10 s. */
    ALIGN_MS = 4000,
    PACE_MS = 100,
};

static const char orders[] = "orders";
static const char events[] = "events";

#define FIXTURE_TEST(name) TEST_WITH(name, cluster_set_up, cluster_tear_down)

/* --- the cluster --- */

static void start_nodes(struct cluster *c, size_t nodes, uint64_t seed)
{
    c->settings = commits_settings((uint32_t)nodes, ALIGN_MS);
    c->settings.pool.peer_timeout_ms = shuffle_pool_defaults().peer_timeout_ms;
    c->settings.streams.peer_timeout_ms = c->settings.pool.peer_timeout_ms;
    cluster_open(c, (struct world_options){.nodes = nodes, .seed = seed, .store_us = 10000});
}

/* The source runs until the end of the test if `records` is 0. */
static size_t start_source(struct cluster *c, uint64_t node, const char *stage, uint64_t records)
{
    return world_checked_source(c->w, &(struct world_source_options){.node = node,
                                              .stage = stage,
                                              .sinks = 1,
                                              .records = records,
                                              .pace_us = PACE_MS * 1000});
}

static bool has_all_voters(struct world *w, uint64_t unused)
{
    size_t nodes = w->options.nodes;

    for (uint64_t node = 1; node <= nodes; node++) {
        if (commit_at(w, node)->decided.roster.voters_count != (nodes < 5 ? 3 : 5)) {
            return false;
        }
    }
    return true;
}

/* Starts a cluster that node 1 leads, with a sink of orders. */
static void begin_idle(struct cluster *c, size_t nodes, uint64_t sink, uint64_t seed)
{
    start_nodes(c, nodes, seed);
    (void)world_recv(c->w, sink, orders);
    assert_true(world_within(c->w, has_all_voters, 0, 20000));
    world_run(c->w, 2000);
    assert_int_equal(leader_at(c->w, sink), 1);
}

static void begin(struct cluster *c, size_t nodes, uint64_t source, uint64_t sink)
{
    begin_idle(c, nodes, sink, 1);
    (void)start_source(c, source, orders, 0);
    world_run(c->w, 2500);
    assert_true(progress_of(c->w, orders).records > 0);
}

static void set_cut(struct cluster *c, uint64_t a, uint64_t b, bool is_cut)
{
    world_set_cut(c->w, a, b, is_cut);
    world_set_cut(c->w, b, a, is_cut);
}

static void cut(struct cluster *c, uint64_t a, uint64_t b)
{
    set_cut(c, a, b, true);
}

static void cut_all_except_links_of(struct cluster *c, uint64_t hub)
{
    for (uint64_t a = 1; a <= c->w->options.nodes; a++) {
        for (uint64_t b = 1; b < a; b++) {
            set_cut(c, a, b, a != hub && b != hub);
        }
    }
}

/* --- expectations --- */

static void fail_with_state(struct cluster *c, const struct progress *progress, const char *what)
{
    progress_print(progress);
    for (uint64_t node = 1; node <= c->w->options.nodes; node++) {
        if (!world_is_down(c->w, node)) {
            print_message("node %" PRIu64 " follows node %" PRIu64
                          " with %zu voters and %zu reports\n",
                    node, leader_at(c->w, node), commit_at(c->w, node)->decided.roster.voters_count,
                    commit_self(commit_at(c->w, node))->epochs->unreachable_count);
        }
    }
    fail_msg("%s", what);
}

/* Checks that orders keeps committing, and that the node sees no change of the leader. */
static void expect_stable(struct cluster *c, uint64_t node, uint64_t leader)
{
    struct progress progress = progress_of(c->w, orders);

    for (uint64_t ms = 0; ms < STABLE_MS; ms += 100) {
        if (leader_at(c->w, node) != leader) {
            fail_with_state(c, &progress, "another node leads");
        }
        if (progress_update(&progress) > 2 * PROGRESS_GAP_MS) {
            fail_with_state(c, &progress, "commits have stopped");
        }
        world_run(c->w, 100);
    }
}

/* Records that were committed just before the fault may reach their file just after it. */
static void expect_commit_in_time(struct cluster *c)
{
    struct progress progress;

    world_run(c->w, 500);
    progress = progress_of(c->w, orders);
    world_run(c->w, PROMISE_MS - 500);
    if (progress_of(c->w, orders).records == progress.records) {
        fail_with_state(c, &progress, "nothing was committed within 15 s");
    }
}

static bool has_recovered(struct world *w, uint64_t unused)
{
    for (uint64_t node = 1; node <= w->options.nodes; node++) {
        const struct control_epochs *epochs = commit_self(commit_at(w, node))->epochs;

        if (leader_at(w, node) != 1 || !epochs->can_lead || epochs->unreachable_count > 0) {
            return false;
        }
    }
    return true;
}

static void expect_recovery(struct cluster *c)
{
    world_heal(c->w);
    assert_true(world_within(c->w, has_recovered, 0, HEALED_MS));
    expect_stable(c, 1, 1);
}

/* Checks the whole promise, for a split that has just begun. */
static void expect_leader(struct cluster *c, uint64_t leader)
{
    expect_commit_in_time(c);
    expect_stable(c, leader, leader);
    expect_recovery(c);
}

static void expect_job(struct cluster *c, uint64_t node, uint64_t ms)
{
    struct progress progress = progress_of(c->w, orders);
    size_t source = start_source(c, node, orders, 1);

    if (!world_within(c->w, world_program_has_ended, source, ms)) {
        fail_with_state(c, &progress, "the job has not ended");
    }
    assert_int_equal(world_program(c->w, source)->state, WORLD_DONE);
}

/* --- one broken link or node --- */

/* The leader loses its term just as the cluster becomes idle, which happens when it hears of an
 * election that node 3 has tried during the split. */
FIXTURE_TEST(leader_without_a_term_places_the_sink_of_a_member_that_was_silent)
{
    struct cluster *c = *state;
    struct world_node *leader;

    begin_idle(c, 3, 2, 1);
    leader = world_node_at(c->w, 1);
    world_isolate_tcp(c->w, 3);
    expect_job(c, 2, PROMISE_MS);
    world_run(c->w, 5000);
    assert_int_equal(leader->core.commit.blocked.silent_count, 1);
    commit_leadership_step_down(&leader->core.commit);
    world_heal(c->w);
    (void)world_recv(c->w, 3, events);
    expect_exit(c->w, start_source(c, 3, events, 1), WORLD_DONE, HEALED_MS);
}

FIXTURE_TEST(leader_that_receives_nothing_is_passed_over)
{
    struct cluster *c = *state;

    begin(c, 3, 2, 2);
    world_cut_inbound(c->w, 1);
    expect_leader(c, 2);
}

FIXTURE_TEST(leader_that_the_source_cannot_reach_is_passed_over)
{
    for (int directions = 1; directions <= 3; directions++) {
        struct cluster *c = *state;

        begin(c, 3, 3, 3);
        world_set_cut(c->w, 1, 3, (directions & 1) != 0);
        world_set_cut(c->w, 3, 1, (directions & 2) != 0);
        expect_leader(c, 2);
        cluster_close(c);
    }
}

FIXTURE_TEST(leader_that_the_sink_cannot_reach_is_passed_over)
{
    struct cluster *c = *state;

    begin(c, 3, 2, 3);
    cut(c, 1, 3);
    expect_leader(c, 2);
}

FIXTURE_TEST(new_sink_that_cannot_reach_the_leader_is_placed)
{
    struct cluster *c = *state;
    size_t source;

    begin_idle(c, 3, 2, 1);
    cut(c, 1, 3);
    (void)world_recv(c->w, 3, events);
    source = start_source(c, 2, events, 1);
    expect_exit(c->w, source, WORLD_DONE, PROMISE_MS);
}

FIXTURE_TEST(leadership_does_not_return_to_the_broken_link_between_jobs)
{
    struct cluster *c = *state;

    begin_idle(c, 3, 2, 1);
    cut(c, 1, 2);
    expect_job(c, 2, PROMISE_MS);
    for (uint64_t ms = 0; ms < 3 * STABLE_MS; ms += 100) {
        world_run(c->w, 100);
        assert_int_equal(leader_at(c->w, 2), 2);
    }
    expect_job(c, 2, 1000);
}

/* Node 4 has reported the only nodes that node 5 can reach, and its job has ended. */
FIXTURE_TEST(reports_of_a_finished_job_do_not_outweigh_a_waiting_stage)
{
    struct cluster *c = *state;
    size_t source;

    begin_idle(c, 6, 6, 1);
    (void)world_recv(c->w, 4, events);
    world_run(c->w, 2000);
    cut(c, 4, 1);
    cut(c, 4, 3);
    source = start_source(c, 4, events, 1);
    expect_exit(c->w, source, WORLD_DONE, PROMISE_MS);
    for (uint64_t node = 1; node <= 5; node++) {
        set_cut(c, 6, node, node != 3);
    }
    (void)start_source(c, 6, orders, 0);
    expect_commit_in_time(c);
    expect_stable(c, 6, 3);
}

/* --- Omni-Paxos --- */

/* Every node stays live and the leader still hears from the hub, but only the hub has a quorum. */
FIXTURE_TEST(hub_takes_over_after_quorum_loss)
{
    static const uint64_t ends[][2] = {{5, 5}, {1, 5}, {1, 1}};

    for (size_t i = 0; i < COUNT_OF(ends); i++) {
        struct cluster *c = *state;

        begin(c, 5, ends[i][0], ends[i][1]);
        cut_all_except_links_of(c, 5);
        expect_leader(c, 5);
        cluster_close(c);
    }
}

/* The hub reaches a majority of the voters, but fewer than half of all nodes. */
FIXTURE_TEST(hub_that_is_no_voter_takes_over_in_a_larger_cluster)
{
    struct cluster *c = *state;

    begin(c, 10, 10, 10);
    for (uint64_t a = 1; a <= 10; a++) {
        for (uint64_t b = 1; b < a; b++) {
            world_set_tcp_cut(c->w, a, b, a != 10 || b > 3);
            world_set_tcp_cut(c->w, b, a, a != 10 || b > 3);
        }
    }
    expect_commit_in_time(c);
    expect_stable(c, 10, 10);
}

/* Node 1 has the majority 1, 2 and 3, but only node 5 can serve the stage. It could not if node 1
 * made its own majority the only voters. */
FIXTURE_TEST(voters_that_the_leader_cannot_reach_keep_their_votes_until_it_is_replaced)
{
    struct cluster *c = *state;

    begin(c, 5, 4, 5);
    for (uint64_t node = 1; node <= 3; node++) {
        cut(c, node, 4);
        set_cut(c, node, 5, node != 3);
    }
    expect_commit_in_time(c);
    /* Node 4 has a majority too, once node 5 has given up the voters 1 and 2. */
    world_run(c->w, PROMISE_MS);
    expect_stable(c, 4, 4);
}

/* The leader is cut off completely, and the only node with a quorum has missed epochs. */
FIXTURE_TEST(hub_with_an_outdated_log_wins_a_constrained_election)
{
    struct cluster *c = *state;

    begin(c, 5, 2, 2);
    cut(c, 1, 5);
    world_run(c->w, 2500);
    assert_true(commit_head(commit_at(c->w, 5)) < commit_head(commit_at(c->w, 2)));
    cut_all_except_links_of(c, 5);
    world_isolate(c->w, 1);
    expect_leader(c, 5);
}

/* Both ends of the chain 1 - 3 - 2 have a quorum and a stage, and must not depose each other. */
FIXTURE_TEST(middle_of_a_chain_leads_for_both_ends)
{
    struct cluster *c = *state;
    uint64_t before;

    begin(c, 3, 2, 2);
    (void)world_recv(c->w, 1, events);
    (void)start_source(c, 1, events, 0);
    world_run(c->w, 2000);
    cut(c, 1, 2);
    expect_commit_in_time(c);
    before = progress_of(c->w, events).records;
    expect_stable(c, 3, 3);
    assert_true(progress_of(c->w, events).records > before);
    expect_recovery(c);
}

/* --- nodes without a part --- */

FIXTURE_TEST(idle_node_that_cannot_reach_the_leader_changes_nothing)
{
    struct cluster *c = *state;

    begin(c, 5, 2, 3);
    (void)world_recv(c->w, 4, events);
    world_run(c->w, 2000);
    cut(c, 1, 4);
    expect_stable(c, 2, 1);
}

FIXTURE_TEST(stage_on_a_node_that_reaches_nobody_does_not_move_the_leader)
{
    struct cluster *c = *state;

    begin(c, 5, 2, 3);
    (void)world_recv(c->w, 4, events);
    (void)start_source(c, 4, events, 0);
    world_run(c->w, 2000);
    world_isolate_tcp(c->w, 4);
    expect_stable(c, 2, 1);
}

FIXTURE_TEST(idle_cluster_sends_no_probes)
{
    struct cluster *c = *state;

    begin_idle(c, 3, 2, 1);
    expect_job(c, 3, 2000);
    world_run(c->w, 3000);
    for (uint64_t node = 1; node <= 3; node++) {
        assert_int_equal(commit_at(c->w, node)->links.count, 0);
    }
}

/* --- diagnosis --- */

static const char *ask_for_stages(struct cluster *c, uint64_t node)
{
    size_t call = world_call(c->w, node, "{\"cmd\":\"pipeline\"}");

    assert_true(world_within(c->w, world_program_has_ended, call, 10000));
    return world_program(c->w, call)->text;
}

FIXTURE_TEST(stalled_stage_names_the_leader_and_the_node_that_cannot_reach_it)
{
    struct cluster *c = *state;
    struct error why;

    begin(c, 3, 3, 3);
    world_isolate_tcp(c->w, 3);
    world_run(c->w, PROMISE_MS);
    assert_contains(ask_for_stages(c, 3), "nodes 3 and 1 cannot reach each other");
    assert_contains(ask_for_stages(c, 2), "nodes 1 and 3 cannot reach each other");
    assert_int_equal(commit_find_trouble(commit_at(c->w, 3), &why), COMMIT_TROUBLE_LINK);
    assert_contains(why.text, "nodes 3 and 1 cannot reach each other");
    assert_int_equal(commit_find_trouble(commit_at(c->w, 1), &why), COMMIT_TROUBLE_NONE);
}

FIXTURE_TEST(stalled_stage_names_the_source_and_the_sink_that_cannot_reach_each_other)
{
    struct cluster *c = *state;

    begin(c, 3, 2, 3);
    cut(c, 2, 3);
    world_run(c->w, PROMISE_MS);
    assert_contains(ask_for_stages(c, 3), "nodes 3 and 2 cannot reach each other");
    /* The reason stays the same after the source has given up the sink. */
    for (int i = 0; i < 3; i++) {
        assert_contains(ask_for_stages(c, 1), " cannot reach each other");
        assert_contains(ask_for_stages(c, 2), "nodes 2 and 3 cannot reach each other");
        world_run(c->w, PROMISE_MS);
    }
}

FIXTURE_TEST(advice_to_force_begins_with_the_possibility_of_a_split)
{
    struct cluster *c = *state;
    struct error why;

    begin(c, 3, 2, 2);
    world_cut_inbound(c->w, 1);
    world_run(c->w, PROMISE_MS);
    assert_int_equal(commit_find_trouble(commit_at(c->w, 1), &why), COMMIT_TROUBLE_MAJORITY);
    assert_contains(why.text, "the rest may be out of reach; start more, or if their data is lost, "
                              "run: weft forget node 2 3 --force");
}

/* --- random splits --- */

/* Cuts links at random, except those that the promise requires of one node. */
static void split_around(struct cluster *c, uint64_t hub, uint64_t source, uint64_t sink)
{
    const struct commit_roster *roster = &commit_at(c->w, hub)->decided.roster;
    uint64_t first = world_random(c->w, roster->voters_count - 1);
    double share = 0.2 + 0.2 * (double)world_random(c->w, 3);

    for (uint64_t a = 1; a <= c->w->options.nodes; a++) {
        for (uint64_t b = 1; b < a; b++) {
            uint64_t directions = world_random_bool(c->w, share) ? 1 + world_random(c->w, 2) : 0;

            world_set_cut(c->w, a, b, (directions & 1) != 0);
            world_set_cut(c->w, b, a, (directions & 2) != 0);
        }
    }
    for (size_t i = 0; i <= roster->voters_count / 2; i++) {
        set_cut(c, hub, roster->voters[(first + i) % roster->voters_count].id, false);
    }
    set_cut(c, hub, source, false);
    set_cut(c, hub, sink, false);
    set_cut(c, source, sink, false);
}

FIXTURE_TEST(stage_commits_during_random_splits)
{
    struct cluster *c = *state;

    for (struct seeds s = seeds_from(1, 3); seeds_next(&s);) {
        size_t nodes = 3 + s.seed % 5;
        uint64_t sink = 1 + s.seed / 5 % nodes;
        uint64_t source;

        begin_idle(c, nodes, sink, s.seed);
        source = 1 + world_random(c->w, nodes - 1);
        (void)start_source(c, source, orders, 0);
        world_run(c->w, 2000 + world_random(c->w, 1000));
        split_around(c, 1 + world_random(c->w, nodes - 1), source, sink);
        expect_commit_in_time(c);
        expect_commit_in_time(c);
        cluster_close(c);
    }
}
