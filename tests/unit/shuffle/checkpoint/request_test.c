/* Requests for checkpoints, and the interval. */
#include "tests/unit/shuffle/checkpoint/fixture.h"

/* The sender saw the previous leader die a moment earlier. */
F_TEST(a_request_may_come_before_the_node_leads)
{
    struct fixture *f = *state;
    const struct control_request ask = {.why = CONTROL_WHY_BARRIER, .asked = 5};
    struct checkpoint_member leader = f_member(1);

    f_start_beside(f, 2, leader);
    f_member_changed(f, f_member(3));
    f_requested(f, 3, &ask);
    assert_int_equal(f->seen.cuts, 0);
    leader.live = false;
    f_member_changed(f, leader);
    assert_int_equal(f->seen.cuts, 1);
}

F_TEST(a_request_to_a_node_that_is_not_active_is_dropped)
{
    struct fixture *f = *state;
    const struct control_request ask = {.why = CONTROL_WHY_BARRIER, .asked = 5};

    f_start_beside(f, 1, f_member(2));
    checkpoint_set_node_state(&f->cp, f->now_us, false, false);
    f_requested(f, 2, &ask);
    checkpoint_set_node_state(&f->cp, f->now_us, true, false);
    f_run(f, 100);
    assert_int_equal(f->seen.cuts, 0);
}

/* It may know the outcome of its previous generation's attempts. */
F_TEST(a_returning_member_is_asked_for_unknown_outcomes)
{
    struct fixture *f = *state;
    struct checkpoint_member leader = f_member(1);
    struct f_made_prepare prepare;
    size_t before;

    f_start_beside(f, 2, leader);
    f_prepare(f, 1, 7, &prepare);
    f_run(f, 10);
    leader.live = false;
    f_member_changed(f, leader);
    assert_int_equal(f_latest(f)->outcome, SHUFFLE_OUTCOME_UNKNOWN);
    f_assert_missing(f, 1);
    before = f->seen.sent;
    leader.live = true;
    leader.generation++;
    f_member_changed(f, leader);
    assert_int_equal(f->seen.sent, before + 1);
    assert_contains(f->seen.last_sent, "\"why\":\"outcome\"");
}

F_TEST(a_repeated_request_starts_one_attempt)
{
    struct fixture *f = *state;
    const struct control_request ask = {.why = CONTROL_WHY_BARRIER, .asked = 5};

    f_start(f, 1);
    f->cut_us = 10 * F_MS;
    f_member_changed(f, (struct checkpoint_member){.id = 2, .generation = 1002});
    for (int i = 0; i < 3; i++) {
        f_requested(f, 2, &ask);
        f_run(f, 2);
    }
    f_run(f, 100);
    assert_int_equal(f->seen.cuts, 1);
    /* A later repetition means that the member missed the answer. */
    f_requested(f, 2, &ask);
    assert_int_equal(f->seen.cuts, 2);
}

F_TEST(a_request_is_refused_when_the_leader_is_unreachable)
{
    struct fixture *f = *state;
    static const char why[] = "node 1 at 10.0.0.1:7742: no connection";

    f_start_beside(f, 2, f_member(1));
    f_begin(f);
    checkpoint_on_unreachable(&f->cp, f->now_us, 1, why);
    f_run(f, 4999);
    assert_int_equal(f->seen.answers_count, 0);
    f_run(f, 1);
    assert_int_equal(f->seen.answers_count, 1);
    assert_true(f->seen.answers[0].is_refused);
    assert_contains(f->seen.answers[0].reason, why);
}

F_TEST(a_request_without_a_leader_is_refused_after_ten_seconds)
{
    struct fixture *f = *state;

    f_create(f, 1);
    f->is_active = false;
    f_boot(f);
    f_begin(f);
    f_run(f, 9999);
    assert_int_equal(f->seen.answers_count, 0);
    f_run(f, 1);
    assert_true(f->seen.answers[0].is_refused);
    assert_string_equal(f->seen.answers[0].reason, "the cluster has had no leader for 10 s");
}

F_TEST(a_request_is_refused_when_the_leader_begins_nothing)
{
    struct fixture *f = *state;

    f_start_beside(f, 5, f_member(1));
    f_begin(f);
    f_run(f, 15000);
    assert_true(f->seen.answers[0].is_refused);
    assert_string_equal(f->seen.answers[0].reason,
            "the leader, node 1, has not started a checkpoint within 14 s");
}

F_TEST(a_request_beyond_the_bound_is_refused)
{
    struct fixture *f = *state;

    f_start_beside(f, 2, f_member(1));
    for (uint32_t client = 0; client <= CHECKPOINT_CLIENTS_MAX; client++) {
        checkpoint_request(&f->cp, f->now_us, client);
    }
    f_drain(f);
    assert_int_equal(f->seen.answers_count, 1);
    assert_true(f->seen.answers[0].is_refused);
}

F_TEST(requests_are_refused_while_laminar_leads)
{
    struct fixture *f = *state;

    f_start_beside(f, 5, f_laminar(1));
    f_begin(f);
    assert_true(f->seen.answers[0].is_refused);
    assert_string_equal(f->seen.answers[0].reason,
            "the leader, node 1, is a LaminarDB server, which does not accept "
            "checkpoint requests");
}

F_TEST(requests_are_refused_after_the_last_epoch)
{
    struct fixture *f = *state;

    f_create(f, 1);
    f->options.epoch_floor = UINT64_MAX; /* restored from disk */
    f_boot(f);
    f_refuse(f, 10,
            "epoch numbers are exhausted: 18446744073709551615 is the highest, "
            "and node 1 has used it");
}

F_TEST(the_next_epoch_is_above_every_named_one)
{
    struct fixture *f = *state;
    struct control_announcement a = {.epoch = 41, .phase = CHECKPOINT_ABORT};

    f_start(f, 1);
    f_member_changed(f, (struct checkpoint_member){.id = 9, .generation = 1});
    f_announce(f, 9, 4, a); /* dead nodes and LaminarDB's count too */
    assert_int_equal(f_request(f, 10)->epoch, 42);
    f_ack(f, 9, 5, (struct control_ack){.epoch = 50});
    assert_int_equal(f_request(f, 10)->epoch, 51);
}

F_TEST(a_member_list_that_does_not_fit_is_refused_each_interval)
{
    struct fixture *f = *state;

    f_create(f, 1);
    f->options.interval_ms = 1000;
    f_boot(f);
    for (uint64_t i = 0; i < 1500; i++) {
        struct checkpoint_member member = f_member(UINT64_MAX - i);

        member.generation = UINT64_MAX;
        checkpoint_member_changed(&f->cp, f->now_us, &member);
    }
    f_run(f, 1500); /* asserts that nothing stays due */
    assert_int_equal(f->seen.cuts, 0);
    assert_string_equal(f->seen.warning,
            "cannot start a checkpoint: 1501 members and 0 stages exceed the "
            "60 KiB limit of a checkpoint announcement");
}

/* Node 2 does not answer. */
F_TEST(checkpoints_for_later_sinks_back_off_and_suspend_nobody)
{
    struct fixture *f = *state;
    uint64_t begun_us;

    f_start_beside(f, 1, f_member(2));
    begun_us = f->cp.begun_us;
    checkpoint_rotate_soon(&f->cp, f->now_us, 5);
    f_run(f, 60000);
    assert_in_range(f->cp.attempts, 4, 6);
    assert_int_equal(f->seen.commits, 0);
    assert_false(f_is_suspended(f, 2));
    assert_int_equal(f->cp.begun_us, begun_us); /* for `interval` */
    checkpoint_rotate_soon(&f->cp, f->now_us, 6);
    f_run(f, 1000);
    assert_in_range(f->cp.attempts, 5, 7);
}
