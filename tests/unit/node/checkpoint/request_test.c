/* Requests for checkpoints, and the interval. */
#include "tests/unit/node/checkpoint/harness.h"

H_TEST(requests_during_an_attempt_share_the_next_one)
{
    struct harness *h = *state;

    h_start(h, 3);
    h->nodes[1]->cut_us = 5 * H_MS;
    h_begin(h, 0);
    h_run(h, 1);
    for (uint32_t client = 10; client < 15; client++) {
        for (size_t i = 0; i < 3; i++) {
            checkpoint_request(&h->nodes[i]->cp, h->now_us, client);
            h_drain(h, i);
        }
    }
    h_run(h, 100);
    assert_int_equal(h->nodes[0]->answers_count, 6);
    assert_int_equal(h->nodes[0]->answers[0].epoch, 1);
    assert_int_equal(h->nodes[0]->cuts, 2);
    for (size_t i = 0; i < 3; i++) {
        size_t first = i == 0 ? 1 : 0;

        assert_int_equal(h->nodes[i]->answers_count, first + 5);
        for (size_t k = first; k < first + 5; k++) {
            assert_int_equal(h->nodes[i]->answers[k].epoch, 2);
            assert_int_equal(h->nodes[i]->answers[k].client, 10 + k - first);
        }
    }
}

H_TEST(a_request_is_sent_to_the_new_leader)
{
    struct harness *h = *state;

    h_start(h, 3);
    h_kill(h, 0);
    h_commit(h, 2, 10000);
}

/* The sender saw the previous leader die a moment earlier. */
H_TEST(a_request_may_come_before_the_node_leads)
{
    struct harness *h = *state;
    const struct control_request ask = {.why = CONTROL_WHY_BARRIER, .asked = 5};
    struct checkpoint_member leader = h_member(1);

    h_start_beside(h, 2, leader);
    h->is_watched = false;
    h_member_changed(h, 0, h_member(3));
    h_requested(h, 0, 3, &ask);
    assert_int_equal(h->nodes[0]->cuts, 0);
    leader.live = false;
    h_member_changed(h, 0, leader);
    assert_int_equal(h->nodes[0]->cuts, 1);
}

/* It may know the outcome of its previous generation's attempts. */
H_TEST(a_returning_member_is_asked_for_unknown_outcomes)
{
    struct harness *h = *state;
    struct checkpoint_member leader = h_member(1);
    struct h_made_prepare prepare;
    size_t before;

    h_start_beside(h, 2, leader);
    h->is_watched = false;
    h_prepare(h, 1, 7, &prepare);
    h_run(h, 10);
    leader.live = false;
    h_member_changed(h, 0, leader);
    assert_int_equal(h_latest(h, 0)->outcome, SHUFFLE_OUTCOME_UNKNOWN);
    h_assert_missing(h, 1);
    before = h->nodes[0]->sent;
    leader.live = true;
    leader.generation++;
    h_member_changed(h, 0, leader);
    assert_int_equal(h->nodes[0]->sent, before + 1);
    assert_contains(h->nodes[0]->last_sent, "\"why\":\"outcome\"");
}

H_TEST(a_repeated_request_starts_one_attempt)
{
    struct harness *h = *state;
    const struct control_request ask = {.why = CONTROL_WHY_BARRIER, .asked = 5};

    h_start(h, 1);
    h->nodes[0]->cut_us = 10 * H_MS;
    h_member_changed(
            h, 0, (struct checkpoint_member){.id = 2, .generation = 1002});
    for (int i = 0; i < 3; i++) {
        h_requested(h, 0, 2, &ask);
        h_run(h, 2);
    }
    h_run(h, 100);
    assert_int_equal(h->nodes[0]->cuts, 1);
    /* A later repetition means that the member missed the answer. */
    h_requested(h, 0, 2, &ask);
    assert_int_equal(h->nodes[0]->cuts, 2);
}

H_TEST(a_lost_request_is_repeated)
{
    struct harness *h = *state;
    const struct h_answer *answer;

    h_start(h, 2);
    h->cut_off[1][0] = true;
    checkpoint_request(&h->nodes[1]->cp, h->now_us, 5);
    h_drain(h, 1);
    h->cut_off[1][0] = false;
    h_run(h, 1100);
    assert_int_equal(h->nodes[1]->answers_count, 1);
    answer = &h->nodes[1]->answers[0];
    assert_int_equal(answer->outcome, SHUFFLE_OUTCOME_COMMITTED);
}

H_TEST(a_request_is_refused_when_the_leader_is_unreachable)
{
    struct harness *h = *state;
    static const char why[] = "node 1 at 10.0.0.1:7742: no connection";

    h_start(h, 2);
    h->cut_off[1][0] = true;
    checkpoint_request(&h->nodes[1]->cp, h->now_us, 5);
    h_drain(h, 1);
    checkpoint_unreachable(&h->nodes[1]->cp, h->now_us, 1, why);
    h_run(h, 4999);
    assert_int_equal(h->nodes[1]->answers_count, 0);
    h_run(h, 1);
    assert_int_equal(h->nodes[1]->answers_count, 1);
    assert_true(h->nodes[1]->answers[0].is_refused);
    assert_contains(h->nodes[1]->answers[0].reason, why);
}

H_TEST(a_request_without_a_leader_is_refused_after_ten_seconds)
{
    struct harness *h = *state;

    h_create(h, 1);
    h->nodes[0]->is_active = false;
    h_boot(h, 0);
    h_begin(h, 0);
    h_run(h, 9999);
    assert_int_equal(h->nodes[0]->answers_count, 0);
    h_run(h, 1);
    assert_true(h->nodes[0]->answers[0].is_refused);
    assert_string_equal(h->nodes[0]->answers[0].reason, "no leader for 10 s");
}

H_TEST(a_request_is_refused_when_the_leader_begins_nothing)
{
    struct harness *h = *state;

    h_start_beside(h, 5, h_member(1));
    h_begin(h, 0);
    h_run(h, 15000);
    assert_true(h->nodes[0]->answers[0].is_refused);
    assert_string_equal(h->nodes[0]->answers[0].reason,
            "the leader, node 1, has begun no checkpoint in 14 s");
}

H_TEST(a_cancelled_request_gets_no_answer)
{
    struct harness *h = *state;

    h_start(h, 2);
    h_begin(h, 1);
    checkpoint_cancel_request(&h->nodes[1]->cp, 1);
    h_run(h, 100);
    assert_int_equal(h->nodes[1]->answers_count, 0);
    for (uint32_t client = 0; client <= CHECKPOINT_CLIENTS_MAX; client++) {
        checkpoint_request(&h->nodes[1]->cp, h->now_us, client);
    }
    h_drain(h, 1);
    assert_int_equal(h->nodes[1]->answers_count, 1);
    assert_true(h->nodes[1]->answers[0].is_refused);
}

H_TEST(requests_are_refused_while_laminar_leads)
{
    struct harness *h = *state;

    h_start_beside(h, 5, h_laminar(1));
    h_begin(h, 0);
    assert_true(h->nodes[0]->answers[0].is_refused);
    assert_string_equal(h->nodes[0]->answers[0].reason,
            "node 1 leads; it is a LaminarDB server, and takes no requests");
}

H_TEST(a_suspended_member_gets_the_outcome_it_requested)
{
    struct harness *h = *state;

    h_start(h, 3);
    h->nodes[0]->cp.peers[1].is_suspended = true; /* node 3 */
    h->nodes[0]->cp.probe_due_us = UINT64_MAX;
    h->cut_off[2][0] = false;
    h_commit(h, 2, 2000);
    assert_int_equal(h->nodes[2]->cuts, 0);
    assert_int_equal(h_latest(h, 2)->members_count, 2);
}

H_TEST(requests_are_refused_after_the_last_epoch)
{
    struct harness *h = *state;

    h_create(h, 1);
    h->nodes[0]->options.epoch_floor = UINT64_MAX; /* restored from disk */
    h_boot(h, 0);
    h_refuse(h, 0, 10,
            "there is no epoch above 18446744073709551615, which node 1 has "
            "named");
}

H_TEST(the_next_epoch_is_above_every_named_one)
{
    struct harness *h = *state;
    struct control_announcement a = {.epoch = 41, .phase = CONTROL_ABORT};

    h_start(h, 1);
    h_member_changed(
            h, 0, (struct checkpoint_member){.id = 9, .generation = 1});
    h_announce(h, 0, 9, 4, a); /* dead nodes and LaminarDB's count too */
    assert_int_equal(h_request(h, 0, 10)->epoch, 42);
    h_ack(h, 0, 9, 5, (struct control_ack){.epoch = 50});
    assert_int_equal(h_request(h, 0, 10)->epoch, 51);
}

H_TEST(the_leader_begins_an_attempt_each_interval)
{
    struct harness *h = *state;

    h_create(h, 3);
    for (size_t i = 0; i < 3; i++) {
        h->nodes[i]->options.interval_ms = 1000;
    }
    h_boot_all(h);
    h_run(h, 10500);
    assert_int_equal(h->nodes[0]->cuts, 10);
    assert_int_equal(h->nodes[2]->commits, 10);
    h_kill(h, 0);
    h_run(h, 5000);
    assert_true(
            h->nodes[1]->commits > 10); /* as soon as node 1 is declared dead */
}

H_TEST(a_member_list_that_does_not_fit_is_refused_each_interval)
{
    struct harness *h = *state;

    h_create(h, 1);
    h->nodes[0]->options.interval_ms = 1000;
    h_boot(h, 0);
    for (uint64_t i = 0; i < 1500; i++) {
        struct checkpoint_member member = h_member(UINT64_MAX - i);

        member.generation = UINT64_MAX;
        checkpoint_member_changed(&h->nodes[0]->cp, h->now_us, &member);
    }
    h_run(h, 1500); /* asserts that nothing stays due */
    assert_int_equal(h->nodes[0]->cuts, 0);
    assert_string_equal(h->nodes[0]->warning,
            "cannot begin a checkpoint: 1501 members and 0 stages do not fit "
            "into "
            "one record of 60 KiB");
}
