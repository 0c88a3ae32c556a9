/* Suspension of members that make checkpoints fail, and unlisted peers. */
#include "tests/unit/shuffle/checkpoint/fixture.h"

/* One attempt of node 1, until it ends. */
static void attempt(struct fixture *f)
{
    f_begin(f);
    f_run(f, F_ALIGN_MS);
}

/* Node 1 leads, and two attempts failed because of member 2. */
static void start(struct fixture *f, struct checkpoint_member member)
{
    f_start_beside(f, 1, member);
    attempt(f);
    attempt(f);
    assert_true(f_is_suspended(f, 2));
}

F_TEST(a_laminar_member_is_readmitted_after_a_minute)
{
    struct fixture *f = *state;

    start(f, f_laminar(2));
    attempt(f);
    assert_int_equal(f_latest(f)->members_count, 1);
    f_run(f, CHECKPOINT_UNPROBED_MS - F_ALIGN_MS - 1);
    assert_true(f_is_suspended(f, 2));
    f_run(f, CHECKPOINT_PROBE_MS);
    assert_false(f_is_suspended(f, 2));
    attempt(f);
    assert_int_equal(f_latest(f)->members_count, 2);
    assert_true(f_is_suspended(f, 2)); /* one more failure is enough */
    f_run(f, CHECKPOINT_UNPROBED_MS - F_ALIGN_MS);
    assert_true(f_is_suspended(f, 2)); /* for another minute */
}

F_TEST(the_abort_announces_the_suspension)
{
    struct fixture *f = *state;

    f_start_beside(f, 1, f_member(2));
    attempt(f);
    assert_string_equal(f_latest(f)->reason, "no answer from node 2");
    attempt(f);
    assert_string_equal(f_latest(f)->reason,
            "no answer from node 2; unless it responds first, the next "
            "checkpoint excludes node 2, and sources with unconfirmed records "
            "for it will fail");
}

F_TEST(the_next_attempt_after_a_minute_lists_a_laminar_member)
{
    struct fixture *f = *state;

    start(f, f_laminar(2));
    for (int i = 0; i < 29; i++) { /* each attempt probes, which LaminarDB members do not answer */
        attempt(f);
        assert_int_equal(f_latest(f)->members_count, 1);
    }
    f_run(f, F_ALIGN_MS);
    attempt(f);
    assert_int_equal(f_latest(f)->members_count, 2);
}

F_TEST(a_member_that_answers_no_probe_stays_suspended)
{
    struct fixture *f = *state;

    start(f, f_member(2));
    f_run(f, 2 * CHECKPOINT_UNPROBED_MS);
    assert_true(f_is_suspended(f, 2));
}

F_TEST(a_member_that_the_majority_needs_skips_no_checkpoint)
{
    struct fixture *f = *state;

    start(f, f_laminar(2));
    f->cp.peers[0].checkpoints_to_skip = 1;
    f_run(f, 2 * CHECKPOINT_UNPROBED_MS);
    assert_true(f_is_suspended(f, 2));
    f->cp.options.expect = 3;
    f_run(f, CHECKPOINT_PROBE_MS);
    assert_false(f_is_suspended(f, 2));
}

/* Member 2 has a stream with node 77, which the leader does not know yet. */
F_TEST(a_refusal_that_names_an_unlisted_node_is_no_failure)
{
    struct fixture *f = *state;
    static const uint64_t UNLISTED[] = {77};

    f_start_beside(f, 1, f_member(2));
    for (int i = 0; i < 5; i++) {
        struct control_ack ack;

        f_begin(f);
        ack = f_make_ack(f);
        ack.ok = false;
        ack.missing = UNLISTED;
        ack.missing_count = 1;
        f_ack(f, 2, 0, ack);
        assert_int_equal(f_latest(f)->outcome, SHUFFLE_OUTCOME_ABORTED);
        assert_int_equal(f_latest(f)->missing_count, 0);
    }
    assert_false(f_is_suspended(f, 2));
}

F_TEST(prepare_names_suspended_members)
{
    struct fixture *f = *state;

    start(f, f_member(2));
    f->cut_us = 1000;
    f_begin(f);
    assert_contains(f->seen.barrier, "\"left_out\":[\"2\"]}");
    assert_int_equal(f_latest(f)->excluded_count, 1);
    assert_int_equal(f_latest(f)->excluded[0], 2);
}

/* An attempt of node 1 that finds a stream with the unlisted node 77. */
static void attempt_with_unlisted_peer(struct fixture *f)
{
    f_begin(f);
    assert_true(f->seen.order.is_exact);
    checkpoint_report_cut(&f->cp, f->now_us, f->seen.order.cut_id, SHUFFLE_CUT_FAILED, 77,
            "node 77 is not listed yet", 0);
    f_drain(f);
    assert_int_equal(f_latest(f)->outcome, SHUFFLE_OUTCOME_ABORTED);
}

F_TEST(an_unlisted_peer_fails_attempts_for_fifteen_seconds)
{
    struct fixture *f = *state;

    f_start(f, 1);
    f->is_stuck = true;
    attempt_with_unlisted_peer(f);
    f_run(f, CHECKPOINT_UNLISTED_MS - 1);
    attempt_with_unlisted_peer(f);
    f_run(f, 1);
    f->is_stuck = false;
    attempt(f);
    assert_false(f->seen.order.is_exact);
    assert_int_equal(f_latest(f)->outcome, SHUFFLE_OUTCOME_COMMITTED);
    attempt(f);
    assert_true(f->seen.order.is_exact);
}

/* The next attempt may be much later: a new unlisted peer is waited for again. */
F_TEST(a_listed_peer_ends_the_wait_for_it)
{
    struct fixture *f = *state;

    f_start(f, 1);
    f->is_stuck = true;
    attempt_with_unlisted_peer(f);
    f_member_changed(f, f_member(77));
    f_run(f, CHECKPOINT_UNLISTED_MS);
    f_begin(f);
    assert_int_equal(f->seen.order.members_count, 1);
    assert_true(f->seen.order.is_exact);
}

F_TEST(a_new_generation_or_a_new_leader_ends_suspensions)
{
    struct fixture *f = *state;
    struct checkpoint_member member = f_member(2);

    f_start_leading(f, 2);
    f_run(f, F_ALIGN_MS);
    attempt(f);
    assert_true(f_is_suspended(f, 2));
    member.generation++;
    f_member_changed(f, member);
    assert_false(f_is_suspended(f, 2));
    for (int i = 0; i < 2; i++) {
        attempt(f);
    }
    assert_true(f_is_suspended(f, 2));
    checkpoint_set_node_state(&f->cp, f->now_us, false, true);
    f_drain(f);
    assert_false(f_is_suspended(f, 2));
}

F_TEST(with_patience_0_no_member_is_suspended)
{
    struct fixture *f = *state;

    f_create(f, 1);
    f->options.patience = 0;
    f_boot(f);
    f_member_changed(f, f_member(2));
    for (int i = 0; i < 12; i++) {
        attempt(f);
    }
    assert_false(f_is_suspended(f, 2));
    assert_int_equal(checkpoint_health(&f->cp, 2)->failed_count, CHECKPOINT_FAILED_MAX);
}
