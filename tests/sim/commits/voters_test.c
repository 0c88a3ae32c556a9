/* Stories about the voters of whole nodes: failover, departures, `weft forget node`, and histories.
 * agreement.c and check.c check every epoch and file while they run. */
#include "tests/repeat.h"
#include "tests/sim/commits/cluster.h"

enum {
    PATIENCE_MS = 30000,
    STALLED_MS = 8000, /* long enough for a node to be declared dead */
    FAILOVER_MS = 1000, /* promise P13 */
    RECORDS = 20,
};

/* The nodes have not started yet. */
static void create(struct cluster *c, size_t nodes, uint32_t expect, uint64_t seed)
{
    *c = (struct cluster){.settings = commits_settings(expect, 4000)};
    cluster_create(c, (struct world_options){.nodes = nodes, .seed = seed, .store_us = 5000});
}

static void await(struct cluster *c, world_condition *holds, uint64_t about)
{
    if (!world_within(c->w, holds, about, PATIENCE_MS)) {
        agreement_print(c->w);
        fail();
    }
}

/* With 0 records, the source keeps sending until its input is ended. */
static size_t start_source(struct cluster *c, uint64_t node, const char *stage, uint64_t records)
{
    return world_checked_source(c->w, &(struct world_source_options){.node = node,
                                              .stage = stage,
                                              .sinks = 1,
                                              .records = records,
                                              .pace_us = 20000,
                                              .keys = 5});
}

static void expect_commit(struct cluster *c, uint64_t node, const char *stage)
{
    expect_exit(c->w, start_source(c, node, stage, RECORDS), WORLD_DONE, PATIENCE_MS);
}

static void expect_finish(struct cluster *c, size_t source)
{
    world_end_source(c->w, source);
    expect_exit(c->w, source, WORLD_DONE, PATIENCE_MS);
}

/* A cluster with default settings that has committed records to a sink on that node. */
static void start(struct cluster *c, size_t nodes, uint64_t sink, uint64_t seed)
{
    create(c, nodes, 0, seed);
    await(c, world_agrees, 0);
    (void)world_recv(c->w, sink, "orders");
    expect_commit(c, sink, "orders");
    await(c, operator_has_stable_voters, 0);
}

static enum commit_trouble trouble_at(struct world *w, uint64_t node)
{
    struct error why;

    return commit_find_trouble(commit_at(w, node), &why);
}

static bool lacks_majority(struct world *w, uint64_t node)
{
    return trouble_at(w, node) == COMMIT_TROUBLE_MAJORITY;
}

static bool sees_other_history(struct world *w, uint64_t node)
{
    return trouble_at(w, node) == COMMIT_TROUBLE_HISTORY;
}

static bool has_exited(struct world *w, uint64_t node)
{
    return world_is_down(w, node);
}

/* There are exactly that many voters, and each is running with its listed disk. */
static bool has_voters(struct world *w, uint64_t count)
{
    const struct commit_roster *roster = &recvs_of(w)->agreement.roster;

    for (size_t i = 0; i < roster->voters_count; i++) {
        const struct control_node *voter = &roster->voters[i];

        if (world_is_down(w, voter->id) ||
                commit_self(commit_at(w, voter->id))->epochs->disk != voter->disk) {
            return false;
        }
    }
    return roster->voters_count == count && operator_has_stable_voters(w, 0);
}

/* --- losing a machine --- */

/* The source and the sink are on the two surviving nodes. The new source ends its input at once, so
 * it exits as soon as the cluster has committed a cut. */
TEST(commit_follows_within_a_second_of_killing_any_node)
{
    for (struct seeds s = seeds_from(1, 3); seeds_next(&s);) {
        uint64_t victim = 1 + s.seed % 3;
        struct cluster c;

        start(&c, 3, 1 + victim % 3, s.seed);
        world_apply(c.w, victim, WORLD_KILL);
        expect_exit(
                c.w, start_source(&c, 1 + (victim + 1) % 3, "orders", 1), WORLD_DONE, FAILOVER_MS);
        cluster_close(&c);
    }
}

TEST(records_of_a_killed_sink_are_committed_before_the_failure_detector_reacts)
{
    struct cluster c;
    size_t source;

    start(&c, 3, 1, 1);
    (void)world_recv(c.w, 2, "orders");
    source = start_source(&c, 3, "orders", 0);
    world_run(c.w, 3000);
    world_apply(c.w, 2, WORLD_KILL);
    world_run(c.w, 500);
    world_end_source(c.w, source);
    expect_exit(c.w, source, WORLD_DONE, FAILOVER_MS);
    cluster_close(&c);
}

TEST(default_cluster_survives_replacing_each_machine_in_turn)
{
    struct cluster c;

    start(&c, 3, 1, 1);
    (void)world_recv(c.w, 2, "orders");
    (void)world_recv(c.w, 3, "orders");
    for (uint64_t node = 1; node <= 3; node++) {
        world_apply(c.w, node, WORLD_LOSE);
        expect_commit(&c, 1 + node % 3, "orders");
        world_restart(c.w, node, false);
        await(&c, has_voters, 3);
        (void)world_recv(c.w, node, "orders");
    }
    expect_commit(&c, 1, "orders");
    world_run(c.w, 1000); /* The sinks rename their files. */
    recvs_check_end(&c.all);
    cluster_close(&c);
}

/* --- departures --- */

TEST(last_node_keeps_committing_when_the_others_stop_one_by_one)
{
    for (struct seeds s = seeds_from(1, 2); seeds_next(&s);) {
        uint64_t last = s.seed % 2 == 0 ? 1 : 5;
        struct cluster c;
        size_t source;

        start(&c, 5, last, s.seed);
        await(&c, has_voters, 5);
        source = start_source(&c, last, "orders", 0);
        c.all.agreement.checks_departures = true;
        for (uint64_t node = 1; node <= 5; node++) {
            if (node != last) {
                world_apply(c.w, node, WORLD_STOP);
                await(&c, has_exited, node);
            }
        }
        expect_finish(&c, source);
        assert_true(has_voters(c.w, 1));
        cluster_close(&c);
    }
}

/* The leader has decided to vote alone, but its disk still has the former list. If the other nodes
 * exited now, a crash would leave it without a majority. */
TEST(leaving_voters_stay_until_the_new_list_is_stored)
{
    struct cluster c;

    start(&c, 3, 1, 1);
    await(&c, has_voters, 3);
    c.all.agreement.checks_departures = true;
    c.w->options.store_us = 100000;
    world_apply(c.w, 2, WORLD_STOP);
    world_apply(c.w, 3, WORLD_STOP);
    for (int ms = 0; ms < PATIENCE_MS && c.all.agreement.roster.voters_count > 1; ms++) {
        world_run(c.w, 1);
    }
    assert_int_equal(c.all.agreement.roster.voters_count, 1);
    world_hang_disk(c.w, 1, true);
    world_run(c.w, 3000);
    assert_false(has_exited(c.w, 2) && has_exited(c.w, 3));
    world_hang_disk(c.w, 1, false);
    await(&c, has_exited, 2);
    await(&c, has_exited, 3);
    expect_commit(&c, 1, "orders");
    cluster_close(&c);
}

/* --- weft forget node --- */

static void expect_refusal(
        struct cluster *c, uint64_t node, struct commit_forget forget, const char *reason)
{
    struct error err;

    assert_int_equal(operator_forget(c->w, node, forget, &err), ERR_INVALID);
    assert_non_null(strstr(err.text, reason));
}

TEST(forgetting_a_dead_voter_needs_no_force_and_keeps_the_history)
{
    const struct commit_forget third = {.ids = {3}, .count = 1};
    struct cluster c;
    uint64_t history;

    start(&c, 3, 1, 1);
    history = c.all.agreement.roster.history;
    expect_refusal(&c, 2, third, "node 3 is running");
    world_apply(c.w, 3, WORLD_LOSE);
    await(&c, world_agrees_down, 3);
    assert_int_equal(operator_forget(c.w, 2, third, NULL), 0);
    assert_true(has_voters(c.w, 1));
    assert_int_equal(c.all.agreement.roster.history, history);
    world_apply(c.w, 2, WORLD_KILL);
    expect_commit(&c, 1, "orders");
    cluster_close(&c);
}

TEST(forced_recovery_resumes_a_waiting_source)
{
    const struct commit_forget both = {.ids = {1, 2}, .count = 2, .is_forced = true};
    struct cluster c;
    uint64_t history;
    size_t source;

    start(&c, 3, 3, 1);
    history = c.all.agreement.roster.history;
    world_apply(c.w, 1, WORLD_LOSE);
    world_apply(c.w, 2, WORLD_LOSE);
    source = start_source(&c, 3, "orders", RECORDS);
    await(&c, world_agrees, 0);
    assert_true(lacks_majority(c.w, 3));
    expect_refusal(&c, 3, (struct commit_forget){.ids = {1, 2}, .count = 2}, "add --force");
    expect_refusal(&c, 3, (struct commit_forget){.ids = {1}, .count = 1, .is_forced = true},
            "node 2 is missing too");
    assert_false(world_program_has_ended(c.w, source));
    assert_int_equal(operator_forget(c.w, 3, both, NULL), 0);
    expect_exit(c.w, source, WORLD_DONE, PATIENCE_MS);
    assert_int_equal(c.all.agreement.roster.former_history, history);
    world_restart(c.w, 1, false);
    world_restart(c.w, 2, false);
    await(&c, has_voters, 3);
    cluster_close(&c);
}

/* The survivors learn each other's new history by gossip, which takes longer than an epoch. */
TEST(forced_recovery_keeps_the_programs_of_all_survivors)
{
    const struct commit_forget lost = {.ids = {1, 2, 3}, .count = 3, .is_forced = true};

    for (struct seeds s = seeds_from(1, 2); seeds_next(&s);) {
        struct cluster c;
        size_t sources[2];

        start(&c, 5, 5, s.seed);
        await(&c, has_voters, 5);
        (void)world_recv(c.w, 4, "orders");
        sources[0] = start_source(&c, 4, "orders", 0);
        sources[1] = start_source(&c, 5, "orders", 0);
        world_run(c.w, 2500);
        for (size_t i = 0; i < lost.count; i++) {
            world_apply(c.w, lost.ids[i], WORLD_LOSE);
        }
        await(&c, world_agrees, 0);
        assert_int_equal(operator_forget(c.w, 4 + s.seed % 2, lost, NULL), 0);
        expect_finish(&c, sources[0]);
        expect_finish(&c, sources[1]);
        cluster_close(&c);
    }
}

/* Node 5 misses the epoch that confirms the recovery, and no records cause another one. */
TEST(forced_recovery_finishes_on_a_follower_of_an_idle_cluster)
{
    const struct commit_forget lost = {.ids = {1, 2, 3}, .count = 3, .is_forced = true};
    struct cluster c;

    start(&c, 5, 4, 1);
    await(&c, has_voters, 5);
    for (size_t i = 0; i < lost.count; i++) {
        world_apply(c.w, lost.ids[i], WORLD_LOSE);
    }
    await(&c, world_agrees, 0);
    assert_int_equal(operator_forget(c.w, 5, lost, NULL), 0);
    expect_commit(&c, 5, "orders");
    cluster_close(&c);
}

/* --- histories --- */

static bool has_history(struct world *w, uint64_t node)
{
    return commit_at(w, node)->decided.roster.history != 0;
}

static bool share_history(struct world *w, uint64_t unused)
{
    (void)unused;
    return commit_at(w, 1)->decided.roster.history == commit_at(w, 2)->decided.roster.history;
}

static bool is_active(struct world *w, uint64_t node)
{
    return !world_is_down(w, node) && commit_self(commit_at(w, node))->active;
}

static const char *const stage_of[] = {NULL, "orders", "events"};

/* Two unconnected nodes each found a history, because their `expect` is too low. The first
 * `with_cuts` of them, counted from node 2, also commit records. Then the network is repaired. */
static void found_two_histories(struct cluster *c, uint64_t with_cuts, uint64_t histories[static 3])
{
    create(c, 2, 1, 1);
    c->all.agreement.allows_histories = true;
    world_isolate(c->w, 1);
    for (uint64_t node = 1; node <= 2; node++) {
        await(c, is_active, node);
        (void)world_recv(c->w, node, stage_of[node]);
        await(c, has_history, node);
        histories[node] = commit_at(c->w, node)->decided.roster.history;
        if (node + with_cuts > 2) {
            expect_commit(c, node, stage_of[node]);
        }
    }
    assert_int_not_equal(histories[1], histories[2]);
    world_rejoin(c->w, 1);
}

static void expect_one_cluster(struct cluster *c, uint64_t history)
{
    await(c, share_history, 0);
    assert_int_equal(commit_at(c->w, 1)->decided.roster.history, history);
    expect_commit(c, 1, stage_of[2]);
    expect_commit(c, 2, stage_of[1]);
}

TEST(lower_history_wins_if_neither_has_cuts)
{
    uint64_t histories[3];
    struct cluster c;

    found_two_histories(&c, 0, histories);
    expect_one_cluster(&c, histories[1] < histories[2] ? histories[1] : histories[2]);
    cluster_close(&c);
}

TEST(history_without_cuts_joins_the_one_with_cuts)
{
    uint64_t histories[3];
    struct cluster c;

    found_two_histories(&c, 1, histories);
    expect_one_cluster(&c, histories[2]);
    cluster_close(&c);
}

TEST(histories_with_cuts_stay_separate_until_one_is_deleted)
{
    uint64_t histories[3];
    struct cluster c;

    found_two_histories(&c, 2, histories);
    for (uint64_t node = 1; node <= 2; node++) {
        await(&c, sees_other_history, node);
        expect_commit(&c, node, stage_of[node]);
    }
    assert_false(world_within(c.w, share_history, 0, STALLED_MS));
    world_apply(c.w, 1, WORLD_KILL);
    world_restart(c.w, 1, false);
    await(&c, share_history, 0);
    assert_int_equal(commit_at(c.w, 1)->decided.roster.history, histories[2]);
    expect_commit(&c, 1, stage_of[2]);
    assert_int_equal(trouble_at(c.w, 2), COMMIT_TROUBLE_NONE);
    cluster_close(&c);
}

/* Node 2 receives the heartbeats of the restarted node, but none of its KV entries. */
TEST(empty_node_remembers_the_history_of_a_restarted_node)
{
    struct cluster c;
    size_t source;

    create(&c, 2, 1, 1);
    world_hold(c.w, 2);
    await(&c, is_active, 1);
    (void)world_recv(c.w, 1, "orders");
    expect_commit(&c, 1, "orders");
    world_isolate_tcp(c.w, 2);
    world_restart(c.w, 2, false);
    await(&c, operator_may_use, 2);
    assert_false(has_history(c.w, 2));
    world_set_cut(c.w, 2, 1, true);
    world_apply(c.w, 1, WORLD_KILL);
    world_restart(c.w, 1, true);
    world_run(c.w, STALLED_MS);
    (void)world_recv(c.w, 2, "events");
    source = start_source(&c, 2, "events", RECORDS);
    assert_false(world_within(c.w, has_history, 2, STALLED_MS));
    world_heal(c.w);
    expect_exit(c.w, source, WORLD_DONE, PATIENCE_MS);
    await(&c, share_history, 0);
    cluster_close(&c);
}

/* --- a new cluster --- */

TEST(new_cluster_starts_with_a_majority_of_expect)
{
    struct cluster c;
    size_t source;

    create(&c, 3, 3, 1);
    world_hold(c.w, 2);
    world_hold(c.w, 3);
    await(&c, is_active, 1);
    (void)world_recv(c.w, 1, "orders");
    source = start_source(&c, 1, "orders", RECORDS);
    assert_false(world_within(c.w, has_history, 1, STALLED_MS));
    assert_true(lacks_majority(c.w, 1));
    world_restart(c.w, 2, true);
    expect_exit(c.w, source, WORLD_DONE, PATIENCE_MS);
    await(&c, has_voters, 2);
    world_restart(c.w, 3, true);
    await(&c, has_voters, 3);
    cluster_close(&c);
}
