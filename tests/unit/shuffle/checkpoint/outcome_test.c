/* Outcomes when the leader, its disk or a connection fails. */
#include "tests/unit/shuffle/checkpoint/fixture.h"

F_TEST(the_outcome_is_unknown_two_seconds_after_the_deadline)
{
    struct fixture *f = *state;
    struct f_made_prepare prepare;

    f_start_beside(f, 1, f_member(9));
    f_prepare(f, 9, 7, &prepare);
    f_run(f, F_ALIGN_MS - 250 + 2000 - 1);
    assert_int_equal(f->seen.unknowns, 0);
    f_run(f, 2);
    assert_int_equal(f->seen.unknowns, 1);
    assert_contains(f->seen.last_sent, "\"outcome\"");
    f_decide(f, &prepare, CHECKPOINT_COMMIT);
    assert_int_equal(f->seen.commits, 1);
    assert_int_equal(f_latest(f)->outcome, SHUFFLE_OUTCOME_COMMITTED);
}

/* Node 1 acks an attempt whose leader then dies. */
static void ack_and_lose(struct fixture *f, uint64_t leader, uint64_t epoch)
{
    struct checkpoint_member facts = f_member(leader);
    struct f_made_prepare prepare;

    f_member_changed(f, facts);
    f_prepare(f, leader, epoch, &prepare);
    f_run(f, 1);
    facts.live = false;
    f_member_changed(f, facts);
    assert_int_equal(f_latest(f)->outcome, SHUFFLE_OUTCOME_UNKNOWN);
}

F_TEST(older_unknown_outcomes_are_requested_in_turn)
{
    struct fixture *f = *state;
    bool is_asked = false;

    f_start(f, 1);
    ack_and_lose(f, 9, 5);
    for (uint64_t epoch = 6; epoch < 16; epoch++) {
        ack_and_lose(f, 8, epoch);
    }
    f_member_changed(f, f_member(9));
    for (int i = 0; i < 4; i++) {
        assert_contains(f->seen.last_sent, "\"outcome\"");
        is_asked = is_asked || strstr(f->seen.last_sent, "\"epoch\":\"5\"") != NULL;
        f_run(f, CHECKPOINT_PROBE_MS);
    }
    assert_true(is_asked);
}

F_TEST(a_commit_without_placements_waits_for_the_leader)
{
    struct fixture *f = *state;
    struct f_made_prepare prepare;
    struct bytes stage = bytes_text("words");
    struct control_announcement commit;

    f_start_beside(f, 1, f_member(8));
    f_member_changed(f, f_member(9));
    f_make_prepare(f, 9, 7, &prepare);
    prepare.a.rotate = &stage;
    prepare.a.rotate_count = 1;
    f_announce(f, 9, 0, prepare.a);
    f_run(f, 1);
    commit = f_outcome_of(&prepare, CHECKPOINT_COMMIT);
    f_announce(f, 8, 0, commit);
    assert_int_equal(f->seen.commits, 0);
    f_run(f, 4000); /* without the leader's record the outcome is unknown first */
    assert_int_equal(f->seen.unknowns, 1);
    f_announce(f, 8, 0, commit);
    assert_int_equal(f->seen.commits, 1);
}

F_TEST(a_member_refuses_its_unacked_attempt_when_another_begins)
{
    struct fixture *f = *state;
    struct f_made_prepare prepare;

    f_start(f, 1);
    f->is_stuck = true;
    f_member_changed(f, f_member(8));
    f_member_changed(f, f_member(9));
    f_prepare(f, 9, 7, &prepare);
    f_prepare(f, 8, 9, &prepare);
    assert_int_equal(f->seen.cuts, 2);
    assert_int_equal(f->seen.aborts, 1);
    assert_int_equal(f->seen.sent, 1);
    assert_contains(f->seen.last_sent, "\"epoch\":7,\"ok\":false");
    assert_contains(f->seen.last_sent, "node 1 has moved on to epoch 9 of leader 8");
}

F_TEST(a_leader_aborts_for_one_with_a_lower_id)
{
    struct fixture *f = *state;
    struct f_made_prepare prepare;

    f_start_beside(f, 5, f_member(9));
    f_begin(f);
    f_run(f, 1);
    f_member_changed(f, (struct checkpoint_member){.id = 3,
                                .generation = 1003,
                                .live = true,
                                .draining = true,
                                .speaks_weft = true});
    f_prepare(f, 3, 9, &prepare);
    assert_int_equal(f->seen.cuts, 2);
    assert_string_equal(f->seen.outcome_text, "node 3 has become the leader");
}

F_TEST(a_leader_refuses_one_with_a_higher_id)
{
    struct fixture *f = *state;
    struct f_made_prepare prepare;

    f_start_leading(f, 9);
    f_run(f, 1);
    f_prepare(f, 9, 50, &prepare);
    assert_int_equal(f->seen.cuts, 1);
    assert_contains(f->seen.last_sent, "node 1 is leading epoch 1 itself");
}

/* An answer now could contradict what the disk says later. */
F_TEST(a_decision_being_stored_is_not_presumed_aborted)
{
    struct fixture *f = *state;
    struct control_request ask = {
            .why = CONTROL_WHY_OUTCOME, .leader = 1, .generation = 1001, .epoch = 1};
    unsigned sent;

    f_create(f, 1);
    f->options.has_disk = true;
    f->store_us = 20 * F_MS;
    f_boot(f);
    f_begin(f);
    f_run(f, 5);
    assert_int_equal(f->seen.stores, 1);
    f_rejoin(f);
    f_drain(f);
    f_member_changed(f, f_member(2));
    sent = f->seen.sent;
    f_requested(f, 2, &ask);
    assert_int_equal(f->seen.sent, sent);
    f_run(f, 20);
    f_requested(f, 2, &ask);
    assert_contains(f->seen.last_sent, "\"Commit\"");
}

/* The next Prepare may find a connection again, and must not arrive first. */
F_TEST(an_undelivered_outcome_is_sent_before_the_next_prepare)
{
    struct fixture *f = *state;
    unsigned sent;

    f_start_leading(f, 2);
    f_ack(f, 2, 0, f_make_ack(f));
    f_run(f, 1);
    assert_int_equal(f->seen.commits, 1);
    checkpoint_on_unreachable(&f->cp, f->now_us, 2, "refused");
    sent = f->seen.sent;
    f_begin(f);
    assert_int_equal(f->seen.sent, sent + 2);
    assert_contains(f->seen.last_sent, "\"phase\":\"Prepare\"");
}
