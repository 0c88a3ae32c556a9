/* Which node leads, which epochs it uses, and how it serves requests. */
#include "tests/sim/checkpoint/tap.h"

/* --- an attempt --- */

/* Node 2 has an interval, but does not lead. */
TAP_TEST(a_silent_leader_begins_nothing)
{
    struct world *w = tap_open(3, 1, false);

    settings(w, 2)->interval_ms = 100;
    world_hold(w, 2);
    world_restart(converge(w), 2, false);
    world_run(w, 60000);
    expect_leader(w, 1, 1, 3);
    for (uint64_t id = 1; id <= 3; id++) {
        assert_int_equal(seen(id)->cuts, 0);
        assert_int_equal(seen(id)->sent, 0);
        assert_string_equal(seen(id)->barrier, "");
    }
}

/* The three hops are Prepare, the barriers between the members, and the acks. */
TAP_TEST(three_nodes_commit_in_three_hops)
{
    struct world *w = cluster(3);
    uint64_t before_us;

    assert_int_equal(expect_commit(w, 1, 100), 1); /* opens the connections */
    world_run(w, 100);
    before_us = w->now_us;
    assert_int_equal(expect_commit(w, 1, 100), 2);
    assert_int_equal((seen(1)->answers[1].at_us - before_us) / 1000, 3 * TAP_HOP_MS);
    world_run(w, 2 * TAP_HOP_MS);
    for (uint64_t id = 1; id <= 3; id++) {
        assert_int_equal(seen(id)->commits, 2);
        assert_int_equal(latest(w, id)->epoch, 2);
        assert_int_equal(seen(id)->reservations, 0); /* there is no disk */
    }
}

/* The member's cut takes 5 ms. */
TAP_TEST(every_step_is_timed)
{
    struct world *w = cluster(2);
    const struct checkpoint_entry *entry;

    (void)expect_commit(w, 1, 100); /* opens the connections */
    tap(2)->cut_ms = 5;
    (void)expect_commit(w, 1, 100);
    world_run(w, 2 * TAP_HOP_MS);
    entry = latest(w, 1);
    for (int step = 0; step < CHECKPOINT_STEPS; step++) {
        assert_true(entry->has_step[step]);
        assert_true(step == 0 || entry->step_us[step] >= entry->step_us[step - 1]);
    }
    assert_int_equal(entry->step_us[CHECKPOINT_WRITTEN] / 1000, 2 * TAP_HOP_MS);
    assert_int_equal(entry->step_us[CHECKPOINT_DECIDED] / 1000, 5 + 2 * TAP_HOP_MS);
    assert_int_equal(entry->last, 2);
    assert_int_equal(entry->members_count, 2);
    entry = latest(w, 2);
    assert_false(entry->has_step[CHECKPOINT_DECIDED]);
    assert_int_equal(entry->step_us[CHECKPOINT_KNOWN] / 1000, 5 + 2 * TAP_HOP_MS);
}

TAP_TEST(an_attempt_commits_by_keys_alone)
{
    struct world *w = cluster(3);

    for (uint64_t id = 1; id <= 3; id++) {
        tap(id)->loss = 1.0;
    }
    (void)expect_commit(w, 1, 2000);
    world_run(w, 600);
    assert_int_equal(seen(2)->commits, 1);
    assert_int_equal(seen(3)->commits, 1);
}

/* --- the leader --- */

TAP_TEST(three_nodes_agree_on_one_leader)
{
    struct world *w = tap_open(3, 1, false);

    world_hold(w, 1);
    expect_leader(converge(w), 2, 2, 3);
    world_restart(w, 1, false);
    expect_leader(converge(w), 1, 1, 3);
}

TAP_TEST(a_member_that_is_not_ready_is_not_expected)
{
    struct world *w = cluster_with_joining_node_1();

    (void)expect_commit(w, 2, 100);
    assert_int_equal(latest(w, 2)->members_count, 2);
    assert_int_equal(seen(1)->cuts, 0);
}

TAP_TEST(when_the_leader_leaves_the_next_one_leads)
{
    (void)expect_commit(cluster_with_joining_node_1(), 3, 100);
}

TAP_TEST(each_side_has_its_leader_until_it_heals)
{
    struct world *w = cluster(4);

    world_partition(w, 2);
    world_run(w, 2 * DETECTION_MS);
    expect_leader(w, 1, 1, 2);
    expect_leader(w, 3, 3, 4);
    (void)expect_commit(w, 2, 1000);
    (void)expect_commit(w, 4, 1000);
    world_heal(w);
    expect_leader(converge(w), 1, 1, 4);
    (void)expect_commit(w, 4, 2000);
    assert_int_equal(latest(w, 1)->members_count, 4);
}

TAP_TEST(with_expect_half_of_the_members_commit_nothing)
{
    static const char reason[] = "only 2 of 4 expected nodes are live, and a checkpoint needs a "
                                 "majority (checkpoint.expect)";
    struct world *w = tap_open(4, 1, false);

    for (uint64_t id = 1; id <= 4; id++) {
        settings(w, id)->expect = 4;
    }
    (void)expect_commit(converge(w), 1, 100);
    world_partition(w, 2);
    world_run(w, 2 * DETECTION_MS);
    expect_refusal(w, 1, 100, reason);
    expect_refusal(w, 4, 100, reason); /* a member refuses it itself */
    world_heal(w);
    (void)expect_commit(converge(w), 4, 1000);
}

/* Nodes 1 and 2 declare each other dead; the others reach both. Gossip would pass through
 * them, so the test reports the deaths to the cores. */
TAP_TEST(two_leaders_become_one_when_they_see_each_other)
{
    struct world *w = tap_open(4, 1, false);

    for (uint64_t id = 1; id <= 4; id++) {
        settings(w, id)->interval_ms = 300;
    }
    world_run(w, 5000);
    for (uint64_t id = 1; id <= 2; id++) {
        struct checkpoint_member other = core(w, id)->peers[0].facts;

        other.live = false;
        tap(id)->drops_to[other.id] = true;
        checkpoint_member_changed(core(w, id), now_us(w, id), &other);
        settle(w, id);
    }
    world_run(w, 20000);
    assert_true(is_leader(w, 1) && is_leader(w, 2));
    for (uint64_t id = 1; id <= 2; id++) {
        tap(id)->drops_to[3 - id] = false;
        node_update_member(world_node(w, id), 3 - id);
        settle(w, id);
    }
    expect_recovery(w);
}

/* --- epochs --- */

TAP_TEST(a_new_generation_leads_again)
{
    struct world *w = cluster(3);

    (void)expect_commit(w, 1, 100);
    world_apply(w, 1, WORLD_KILL);
    expect_leader(converge(w), 2, 2, 3);
    assert_int_equal(expect_commit(w, 3, 1000), 2);
    world_restart(w, 1, false);
    expect_leader(converge(w), 1, 1, 3);
    /* The new generation has not led epoch 2 itself. */
    assert_int_equal(expect_commit(w, 1, 1000), 3);
}

TAP_TEST(the_next_attempt_begins_above_when_the_leader_dies)
{
    struct world *w = cluster(3);

    (void)expect_commit(w, 1, 100);
    (void)world_barrier(w, 1);
    world_run(w, 2 * TAP_HOP_MS);
    world_apply(w, 1, WORLD_KILL);
    assert_int_equal(expect_commit(w, 3, 10000), 3);
}

/* Node 2 has reserved epochs up to 100, and publishes that. */
TAP_TEST(reserved_epochs_are_skipped_or_else_refused)
{
    for (int is_known = 0; is_known < 2; is_known++) {
        struct world *w = tap_open(2, 1, false);

        world_node_at(w, 2)->store.reserved_epoch = 100;
        (void)converge(w);
        if (!is_known) {
            core(w, 1)->epoch = 0;
            expect_abort(w, 1, 100, "node 2 has already reserved epoch 100 on its disk");
        }
        assert_int_equal(expect_commit(w, 1, 100), 101);
    }
}

/* All nodes learn of the highest valid epoch, up to three times. Then the leader or
 * node 3 restarts. */
TAP_TEST(a_restarted_node_catches_up_with_high_epochs)
{
    for (int row = 0; row < 6; row++) {
        struct world *w = cluster(3);
        uint64_t restarted = row % 2 == 0 ? 1 : 3;
        uint64_t epoch = UINT64_C(1) << 62;
        int times = 1 + row / 2;

        for (int i = 0; i < times; i++) {
            epoch += UINT64_C(1) << 32;
            for (uint64_t id = 1; id <= 3; id++) {
                checkpoint_report_epoch_floor(core(w, id), now_us(w, id), 99, epoch);
            }
        }
        assert_true(expect_commit(w, 1, 100) == epoch + 1);
        world_apply(w, restarted, WORLD_KILL);
        world_restart(converge(w), restarted, false);
        (void)converge(w);
        for (int i = 0; i < times; i++) {
            (void)request(w, 1, ALIGN_MS + 1000);
        }
        (void)expect_commit(w, 1, 100);
        assert_int_equal(latest(w, 1)->members_count, 3);
    }
}

/* Node 2 leads an epoch on one side. After a restart it is on the other side, whose leader
 * does not know that epoch. The world checks that no epoch commits twice. */
TAP_TEST(a_restarted_leader_acks_none_of_its_own_epochs)
{
    struct world *w = tap_open(3, 1, true);
    uint64_t first;

    for (uint64_t id = 1; id <= 3; id++) {
        settings(w, id)->expect = 3;
    }
    world_partition(converge(w), 1);
    world_run(w, 2 * DETECTION_MS);
    first = expect_commit(w, 2, 100);
    world_apply(w, 2, WORLD_KILL);
    world_partition(w, 2);
    world_run(w, 2 * DETECTION_MS);
    world_restart(w, 2, true);
    world_run(w, DETECTION_MS);
    assert_true(expect_commit(w, 1, 100) > first);
}

static void run_to_commit(struct world *w, unsigned count)
{
    while (seen(2)->commits < count) {
        assert_true(world_now_ms(w) < 30000);
        world_run(w, 10);
    }
}

TAP_TEST(one_write_reserves_a_thousand_epochs)
{
    struct world *w = tap_open(2, 1, true);

    settings(w, 1)->interval_ms = 10;
    run_to_commit(w, 700);
    assert_int_equal(seen(1)->reservations, 1);
    assert_int_equal(seen(2)->reservations, 1);
    assert_int_equal(w->nodes[2]->store.reserved_epoch, CHECKPOINT_RESERVED);
    run_to_commit(w, 900); /* the next epochs are reserved in time */
    assert_true(latest(w, 2)->epoch < CHECKPOINT_RESERVED);
    assert_int_equal(seen(2)->reservations, 2);
}

/* --- requests --- */

TAP_TEST(requests_during_an_attempt_share_the_next_one)
{
    struct world *w = cluster(3);
    size_t programs[3][5];

    tap(2)->cut_ms = 50;
    (void)world_barrier(w, 1);
    world_run(w, 20);
    for (size_t k = 0; k < 15; k++) {
        programs[k % 3][k / 3] = world_barrier(w, 1 + k % 3);
        world_run(w, 1);
    }
    world_run(w, 200);
    assert_int_equal(seen(1)->answers[0].epoch, 1);
    assert_int_equal(seen(1)->cuts, 2);
    for (uint64_t id = 1; id <= 3; id++) {
        size_t first = id == 1 ? 1 : 0;

        assert_int_equal(seen(id)->answers_count, first + 5);
        for (size_t k = 0; k < 5; k++) {
            assert_int_equal(seen(id)->answers[first + k].epoch, 2);
            assert_int_equal(seen(id)->answers[first + k].client,
                    world_program(w, programs[id - 1][k])->client);
        }
    }
}

TAP_TEST(a_request_is_sent_to_the_new_leader)
{
    struct world *w = cluster(3);

    world_apply(w, 1, WORLD_LOSE);
    (void)expect_commit(w, 3, 10000);
}

TAP_TEST(a_lost_request_is_repeated)
{
    struct world *w = cluster(2);

    tap(2)->drops_to[1] = true;
    (void)world_barrier(w, 2);
    world_run(w, 100);
    assert_int_equal(seen(1)->cuts, 0);
    tap(2)->drops_to[1] = false;
    world_run(w, CHECKPOINT_RETRY_MS);
    assert_int_equal(seen(2)->answers_count, 1);
    assert_int_equal(seen(2)->answers[0].outcome, SHUFFLE_OUTCOME_COMMITTED);
}

TAP_TEST(a_cancelled_request_gets_no_answer)
{
    struct world *w = cluster(2);
    size_t program = world_barrier(w, 2);

    world_run(w, 1);
    world_kill_program(w, program);
    world_run(w, 100);
    assert_int_equal(seen(2)->commits, 1);
    assert_int_equal(seen(2)->answers_count, 0);
}

TAP_TEST(the_leader_begins_an_attempt_each_interval)
{
    struct world *w = tap_open(3, 1, false);
    unsigned cuts;
    unsigned commits;

    for (uint64_t id = 1; id <= 3; id++) {
        settings(w, id)->interval_ms = 1000;
    }
    await(converge(w), has_acked, 3);
    world_run(w, 500);
    cuts = seen(1)->cuts;
    commits = seen(3)->commits;
    world_run(w, 10000);
    assert_int_equal(seen(1)->cuts, cuts + 10);
    assert_int_equal(seen(3)->commits, commits + 10);
    world_apply(w, 1, WORLD_LOSE);
    world_run(w, DETECTION_MS + 1000);
    assert_true(seen(3)->commits > commits + 10);
}
