/* Outcomes when the leader, its disk or a connection fails, or a process is paused. */
#include "tests/sim/checkpoint/tap.h"

TEST_SET(extended);

/* --- the disk --- */

/* Two nodes. The leader has decided to commit, and its disk hangs. */
static struct world *storing(void)
{
    struct world *w = cluster_with_disks(2);

    world_hang_disk(w, 1, true);
    (void)world_barrier(w, 1);
    await(w, is_storing, 1);
    return w;
}

static void release_disk(struct world *w)
{
    world_hang_disk(w, 1, false);
    world_run(w, 10);
}

TAP_TEST(a_decision_is_stored_before_it_is_announced)
{
    struct world *w = storing();

    world_run(w, 1000);
    assert_int_equal(seen(1)->stores, 1);
    assert_true(seen(1)->decision.is_committed);
    assert_int_equal(seen(1)->commits + seen(2)->commits, 0);
    assert_int_equal(seen(1)->answers_count, 0);
    release_disk(w);
    assert_int_equal(seen(1)->commits, 1);
    assert_int_equal(seen(2)->commits, 1);
    assert_int_equal(seen(1)->answers_count, 1);
}

TAP_TEST(a_decision_that_cannot_be_stored_is_an_abort)
{
    struct world *w = cluster_with_disks(2);

    world_fail_disk(w, 1, true);
    expect_abort(w, 2, 100,
            "the decision could not be stored on disk: no space left on "
            "device");
    assert_int_equal(seen(1)->stores, 1);
    assert_int_equal(seen(1)->warnings, 1); /* the abort itself */
    world_fail_disk(w, 1, false);
    (void)expect_commit(w, 2, 1000);
}

TAP_TEST(a_decision_being_stored_survives_a_new_generation)
{
    struct world *w = storing();

    node_rejoin(world_node(w, 1));
    settle(w, 1);
    assert_int_equal(seen(1)->unknowns, 1);
    assert_int_equal(latest(w, 1)->missing_count, 0); /* no member failed */
    release_disk(w);
    world_run(w, 8000);
    assert_int_equal(seen(1)->commits, 1);
    assert_int_equal(seen(2)->commits, 1);
    expect_recovery(w);
}

/* The write succeeds or fails long after the deadline. */
TAP_TEST(a_hanging_disk_leaves_the_outcome_unknown_until_it_answers)
{
    for (unsigned fails = 0; fails < 2; fails++) {
        struct world *w = storing();

        world_fail_disk(w, 1, fails);
        world_run(w, ALIGN_MS + CHECKPOINT_STORE_MS);
        assert_int_equal(seen(1)->answers[0].outcome, SHUFFLE_OUTCOME_UNKNOWN);
        assert_string_equal(seen(1)->answers[0].reason,
                "the leader, node 1, has not stored the decision on its disk "
                "yet");
        expect_refusal(
                w, 1, ALIGN_MS, "node 1 has not stored the outcome of epoch 1 on its disk yet");
        world_run(w, 15000);
        release_disk(w);
        for (uint64_t id = 1; id <= 2; id++) {
            assert_int_equal(seen(id)->unknowns, 1);
            assert_int_equal(seen(id)->commits, 1 - fails);
            assert_int_equal(seen(id)->aborts, fails);
        }
        world_fail_disk(w, 1, false);
        expect_recovery(w);
    }
}

/* --- the leader dies --- */

/* Node 2 has acked, and gets no outcome before the leader dies. With `decides` the
 * decision is on the leader's disk. */
static struct world *kill_before_announcement(bool decides)
{
    struct world *w = cluster_with_disks(2);

    tap(1)->is_stuck = !decides;
    (void)world_barrier(w, 1);
    await(w, has_acked, 2);
    stop_gossip(w);
    tap(1)->drops_to[2] = true;
    world_run(w, 20);
    assert_int_equal(w->nodes[1]->store.decisions_written, decides ? 1 : 0);
    world_apply(w, 1, WORLD_LOSE);
    world_run(w, DETECTION_MS);
    assert_int_equal(seen(2)->unknowns, 1);
    assert_int_equal(seen(2)->aborts + seen(2)->commits, 0);
    assert_false(checkpoint_is_running(core(w, 2)));
    tap(1)->drops_to[2] = false;
    world_heal(w);
    return w;
}

static void restart_leader(struct world *w, bool with_data)
{
    world_restart(w, 1, with_data);
    world_run(w, 7000);
}

TAP_TEST(a_stored_decision_reaches_members_that_acked)
{
    struct world *w = kill_before_announcement(true);

    restart_leader(w, true);
    assert_int_equal(seen(2)->commits, 1);
    assert_int_equal(latest(w, 2)->outcome, SHUFFLE_OUTCOME_COMMITTED);
}

/* Also after a second restart. */
TAP_TEST(without_a_decision_the_attempt_was_aborted)
{
    for (int is_twice = 0; is_twice < 2; is_twice++) {
        struct world *w = kill_before_announcement(false);

        if (is_twice) {
            world_restart(w, 1, true);
            world_apply(w, 1, WORLD_KILL);
        }
        restart_leader(w, true);
        assert_int_equal(seen(2)->aborts, 1);
        assert_int_equal(latest(w, 2)->outcome, SHUFFLE_OUTCOME_ABORTED);
        assert_string_equal(latest(w, 2)->reason, "its leader restarted before committing it");
    }
}

/* The attempt may have been committed: only the old disk knew. */
TAP_TEST(a_new_disk_decides_nothing_for_earlier_generations)
{
    struct world *w = kill_before_announcement(true);

    restart_leader(w, false);
    assert_int_equal(seen(2)->aborts, 0);
    assert_int_equal(latest(w, 2)->outcome, SHUFFLE_OUTCOME_UNKNOWN);
    world_apply(w, 1, WORLD_KILL);
    restart_leader(w, true); /* with a disk, but not the old one */
    assert_int_equal(seen(2)->aborts, 0);
}

/* Node 3 has not acked, so nothing can have been committed. Node 2 learns that from it. */
TAP_TEST(a_member_without_an_ack_reports_the_abort)
{
    struct world *w = cluster(3);

    tap(3)->is_stuck = true;
    (void)world_barrier(w, 1);
    await(w, has_acked, 2);
    world_apply(w, 1, WORLD_LOSE);
    world_run(w, DETECTION_MS);
    assert_int_equal(seen(3)->aborts, 1);
    assert_int_equal(seen(3)->unknowns, 0);
    world_run(w, 6000);
    assert_int_equal(seen(2)->aborts, 1);
    assert_int_equal(seen(2)->commits + seen(3)->commits, 0);
}

/* The leader is paused, so that its key keeps the Prepare, which lists the previous
 * generation of node 3. */
TAP_TEST(a_member_that_restarts_during_an_attempt_has_no_part_in_it)
{
    struct world *w = cluster(3);

    tap(2)->is_stuck = true;
    (void)world_barrier(w, 1);
    world_run(w, 600);
    world_apply(w, 1, WORLD_PAUSE);
    world_apply(w, 3, WORLD_KILL);
    world_restart(w, 3, false);
    world_run(w, 1000);
    assert_contains(world_get(w, 3, 1, "control:barrier"), "\"Prepare\"");
    assert_int_equal(seen(3)->cuts, 1); /* of the previous generation */
    tap(2)->is_stuck = false;
    world_apply(w, 1, WORLD_RESUME);
    world_run(w, 600);
    assert_int_equal(seen(3)->commits, 0);
    expect_recovery(w);
}

/* --- lost connections --- */

/* The lost connection carried the Commit and the next Prepare. */
TAP_TEST(a_lost_outcome_is_sent_again)
{
    struct world *w = cluster(2);

    stop_gossip(w);
    tap(1)->cut_ms = 20;
    (void)world_barrier(w, 1);
    await(w, has_acked, 2);
    tap(1)->drops_to[2] = true;
    (void)world_barrier(w, 1);
    world_run(w, 50);
    assert_int_equal(seen(1)->commits, 1);
    assert_int_equal(seen(2)->commits, 0);
    tap(1)->drops_to[2] = false;
    checkpoint_on_connected(core(w, 1), now_us(w, 1), 2);
    settle(w, 1);
    world_run(w, 50);
    assert_int_equal(seen(1)->commits, 2);
    assert_int_equal(seen(2)->commits, 2);
}

TAP_TEST(a_lost_ack_is_sent_again)
{
    struct world *w = cluster(2);

    stop_gossip(w);
    tap(2)->drops_to[1] = true;
    (void)world_barrier(w, 1);
    world_run(w, 50);
    assert_int_equal(seen(1)->commits, 0);
    tap(2)->drops_to[1] = false;
    checkpoint_on_connected(core(w, 2), now_us(w, 2), 1);
    settle(w, 2);
    world_run(w, 10);
    assert_int_equal(seen(1)->commits, 1);
}

/* --- pauses --- */

/* For a short time, or until the node is declared dead. */
TAP_TEST(a_node_may_pause_after_any_effect_of_an_attempt)
{
    for (uint64_t row = 0; row < 4 * 12; row++) {
        struct world *w = converge(tap_open(3, row, row / 4 % 2 == 0));
        uint64_t victim = 1 + row % 2;

        world_strike(w, victim, WORLD_STRIKE_PAUSE, row / 4);
        (void)world_barrier(w, 1);
        world_run(w, row % 4 < 2 ? 1000 : DETECTION_MS + 2000);
        assert_true(world_is_paused(w, victim));
        world_apply(w, victim, WORLD_RESUME);
        expect_recovery(w);
    }
}

TAP_TEST(a_paused_member_acks_after_it_is_confirmed)
{
    struct world *w = cluster(3);

    tap(2)->delay_ms = 300; /* so that it stays fenced for a while */
    checkpoint_paused(core(w, 2), now_us(w, 2), 100);
    settle(w, 2);
    (void)world_barrier(w, 1);
    world_run(w, 250);
    assert_int_equal(seen(2)->cuts, 1);
    assert_string_equal(seen(2)->ack, "");
    world_run(w, 1000);
    assert_int_equal(seen(2)->unfenced, 1);
    assert_int_equal(seen(2)->rejoined, 0);
    assert_int_equal(seen(1)->commits, 1);
}

TAP_TEST(a_member_declared_dead_during_a_pause_joins_again)
{
    struct world *w = cluster(3);
    uint64_t generation = world_generation(w, 2);

    world_apply(w, 2, WORLD_PAUSE);
    world_run(w, 2 * DETECTION_MS);
    world_apply(w, 2, WORLD_RESUME);
    world_run(w, 1000);
    assert_int_equal(seen(2)->rejoined, 1);
    assert_true(world_generation(w, 2) > generation);
    assert_false(core(w, 2)->is_fenced);
    expect_recovery(w);
}

/* Node 1 declared node 2 dead and restarted; the answer of node 3 is late. */
TAP_TEST(a_node_that_started_during_the_pause_cannot_confirm)
{
    struct world *w = cluster(3);

    world_apply(w, 2, WORLD_PAUSE);
    world_run(w, 2 * DETECTION_MS);
    world_apply(w, 1, WORLD_KILL);
    world_restart(w, 1, false);
    tap(3)->delay_ms = 3000;
    world_run(w, 6000);
    world_apply(w, 2, WORLD_RESUME);
    world_run(w, 6000);
    assert_int_equal(seen(2)->unfenced, 0);
    assert_int_equal(seen(2)->rejoined, 1);
}
