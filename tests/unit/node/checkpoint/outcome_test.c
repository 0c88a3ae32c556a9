/* Outcomes when the leader, its disk or a connection fails. */
#include "tests/unit/node/checkpoint/harness.h"

H_TEST(members_learn_the_outcome_from_each_other)
{
    struct harness *h = *state;

    h_start(h, 4);
    h_begin(h, 0);
    /* The Commit reaches only node 3 before the leader dies. */
    h_run(h, 0);
    while (h->nodes[0]->commits == 0) {
        h->cut_off[0][1] = h->nodes[0]->cp.lead.acks >= 3;
        h->cut_off[0][3] = h->cut_off[0][1];
        h_step(h);
    }
    h->cut_off[0][1] = true;
    h->cut_off[0][3] = true;
    h_run(h, 1);
    h_kill(h, 0);
    assert_int_equal(h->nodes[2]->commits, 1);
    assert_int_equal(h->nodes[1]->commits, 0);
    h_run(h, 10000);
    assert_int_equal(h->nodes[1]->commits, 1);
    assert_int_equal(h->nodes[3]->commits, 1);
    assert_int_equal(h->nodes[1]->aborts + h->nodes[3]->aborts, 0);
}

H_TEST(a_member_without_an_ack_reports_the_abort)
{
    struct harness *h = *state;

    h_start(h, 3);
    h->nodes[2]->is_stuck = true;
    h_begin(h, 0);
    h_run(h, 10);
    h_kill(h, 0);
    h_run(h, 12000);
    assert_int_equal(h->nodes[2]->aborts, 1);
    assert_int_equal(h->nodes[1]->aborts, 1);
    assert_int_equal(h->nodes[1]->commits + h->nodes[2]->commits, 0);
}

H_TEST(the_outcome_is_unknown_two_seconds_after_the_deadline)
{
    struct harness *h = *state;
    struct h_made_prepare prepare;

    h_start_beside(h, 1, h_member(9));
    h_prepare(h, 9, 7, &prepare);
    h_run(h, H_ALIGN_MS - 250 + 2000 - 1);
    assert_int_equal(h->nodes[0]->unknowns, 0);
    h_run(h, 2);
    assert_int_equal(h->nodes[0]->unknowns, 1);
    assert_contains(h->nodes[0]->last_sent, "\"outcome\"");
    h_decide(h, &prepare, CONTROL_COMMIT);
    assert_int_equal(h->nodes[0]->commits, 1);
    assert_int_equal(h_latest(h, 0)->outcome, SHUFFLE_OUTCOME_COMMITTED);
}

/* Node 1 acks an attempt whose leader then dies. */
static void ack_and_lose(struct harness *h, uint64_t leader, uint64_t epoch)
{
    struct checkpoint_member facts = h_member(leader);
    struct h_made_prepare prepare;

    h_member_changed(h, 0, facts);
    h_prepare(h, leader, epoch, &prepare);
    h_run(h, 1);
    facts.live = false;
    h_member_changed(h, 0, facts);
    assert_int_equal(h_latest(h, 0)->outcome, SHUFFLE_OUTCOME_UNKNOWN);
}

H_TEST(older_unknown_outcomes_are_requested_in_turn)
{
    struct harness *h = *state;
    bool is_asked = false;

    h_start(h, 1);
    ack_and_lose(h, 9, 5);
    for (uint64_t epoch = 6; epoch < 16; epoch++) {
        ack_and_lose(h, 8, epoch);
    }
    h_member_changed(h, 0, h_member(9));
    for (int i = 0; i < 4; i++) {
        assert_contains(h->nodes[0]->last_sent, "\"outcome\"");
        is_asked = is_asked ||
                   strstr(h->nodes[0]->last_sent, "\"epoch\":\"5\"") != NULL;
        h_run(h, CHECKPOINT_PROBE_MS);
    }
    assert_true(is_asked);
}

H_TEST(a_commit_without_placements_waits_for_the_leader)
{
    struct harness *h = *state;
    struct h_made_prepare prepare;
    struct bytes stage = bytes_text("words");
    struct control_announcement commit;

    h_start_beside(h, 1, h_member(8));
    h_member_changed(h, 0, h_member(9));
    h_make_prepare(h, 0, 9, 7, &prepare);
    prepare.a.rotate = &stage;
    prepare.a.rotate_count = 1;
    h_announce(h, 0, 9, 0, prepare.a);
    h_run(h, 1);
    commit = h_outcome_of(&prepare, CONTROL_COMMIT);
    h_announce(h, 0, 8, 0, commit);
    assert_int_equal(h->nodes[0]->commits, 0);
    h_run(h,
            4000); /* without the leader's record the outcome is unknown first */
    assert_int_equal(h->nodes[0]->unknowns, 1);
    h_announce(h, 0, 8, 0, commit);
    assert_int_equal(h->nodes[0]->commits, 1);
}

H_TEST(the_next_attempt_begins_above_when_the_leader_dies)
{
    struct harness *h = *state;

    h_start(h, 3);
    assert_non_null(h_request(h, 0, 100));
    h_begin(h, 0);
    h_run(h, 0);
    h_step(h);
    h_kill(h, 0);
    assert_int_equal(h_commit(h, 2, 10000)->epoch, 3);
}

H_TEST(a_member_that_restarts_during_an_attempt_has_no_part_in_it)
{
    struct harness *h = *state;

    h_start(h, 3);
    h->nodes[1]->cut_us = 100 * H_MS;
    h_begin(h, 0);
    h_run(h, 10);
    h_kill(h, 2);
    h_restart(h, 2); /* Prepare lists the previous generation */
    h_gossip(h, 0, 2);
    h_deliver_keys(h, 0, 2);
    assert_int_equal(h->nodes[2]->cuts, 1); /* of the previous generation */
    h_run(h, 600);
    assert_int_equal(h->nodes[2]->commits, 0);
    h_assert_recovers(h, 3);
}

TEST(a_leader_may_pause_between_any_two_actions)
{
    for (unsigned after = 1; after <= 12; after++) {
        for (int is_long = 0; is_long < 2; is_long++) {
            struct harness h;

            h_init(&h, after);
            for (size_t i = 0; i < 3; i++) {
                h_add(&h, i + 1);
                h.nodes[i]->options.has_disk = after % 2 == 0;
                h_boot(&h, i);
            }
            h_gossip_all(&h);
            h.nodes[0]->pause_after = after;
            h.nodes[0]->pause_us = (is_long ? 6000 : 1000) * H_MS;
            h_begin(&h, 0);
            h_assert_recovers(&h, 3);
            h_close(&h);
        }
    }
}

TEST(a_member_may_pause_between_any_two_actions)
{
    for (unsigned after = 1; after <= 5; after++) {
        for (int is_long = 0; is_long < 2; is_long++) {
            struct harness h;

            h_start(&h, 3);
            h.nodes[1]->pause_after = after;
            h.nodes[1]->pause_us = (is_long ? 6000 : 1000) * H_MS;
            h_begin(&h, 0);
            h_assert_recovers(&h, 3);
            h_close(&h);
        }
    }
}

H_TEST(two_leaders_become_one_when_they_see_each_other)
{
    struct harness *h = *state;

    h_create(h, 4);
    for (size_t i = 0; i < 4; i++) {
        h->nodes[i]->options.interval_ms = 300;
    }
    h_boot_all(h);
    /* Nodes 1 and 2 cannot reach each other; the others reach both. */
    h->cut_off[0][1] = true;
    h->cut_off[1][0] = true;
    h_run(h, 20000);
    assert_true(h->nodes[1]->cp.leader == 2 && h->nodes[0]->cp.leader == 1);
    h_split(h, 0);
    h_assert_recovers(h, 4);
}

H_TEST(a_member_refuses_its_unacked_attempt_when_another_begins)
{
    struct harness *h = *state;
    struct h_made_prepare prepare;

    h_start(h, 1);
    h->nodes[0]->is_stuck = true;
    h_member_changed(h, 0, h_member(8));
    h_member_changed(h, 0, h_member(9));
    h_prepare(h, 9, 7, &prepare);
    h_prepare(h, 8, 9, &prepare);
    assert_int_equal(h->nodes[0]->cuts, 2);
    assert_int_equal(h->nodes[0]->aborts, 1);
    assert_int_equal(h->nodes[0]->sent, 1);
    assert_contains(h->nodes[0]->last_sent, "\"epoch\":7,\"ok\":false");
    assert_contains(
            h->nodes[0]->last_sent, "node 1 has begun epoch 9 of leader 8");
}

H_TEST(a_leader_aborts_for_one_with_a_lower_id)
{
    struct harness *h = *state;
    struct h_made_prepare prepare;

    h_start_beside(h, 5, h_member(9));
    h_begin(h, 0);
    h_run(h, 1);
    h_member_changed(h, 0,
            (struct checkpoint_member){.id = 3,
                    .generation = 1003,
                    .live = true,
                    .draining = true,
                    .speaks_weft = true});
    h_prepare(h, 3, 9, &prepare);
    assert_int_equal(h->nodes[0]->cuts, 2);
    assert_string_equal(h->nodes[0]->outcome_text, "node 3 leads now");
}

H_TEST(a_leader_refuses_one_with_a_higher_id)
{
    struct harness *h = *state;
    struct h_made_prepare prepare;

    h_start_solo(h, 9);
    h_run(h, 1);
    h_prepare(h, 9, 50, &prepare);
    assert_int_equal(h->nodes[0]->cuts, 1);
    assert_contains(h->nodes[0]->last_sent, "node 1 leads epoch 1 itself");
}

H_TEST(a_decision_that_cannot_be_stored_is_an_abort)
{
    struct harness *h = *state;

    h_start_with_disk(h, 500);
    h->nodes[0]->store_fails_with = "no space left on device";
    h_abort(h, 1, 100,
            "the decision could not be stored on "
            "disk: no space left on device");
    assert_int_equal(h->nodes[0]->stores, 1);
    assert_int_equal(h->nodes[0]->warnings, 1); /* the abort itself */
    h->nodes[0]->store_fails_with = NULL;
    h_commit(h, 1, 1000);
}

H_TEST(a_decision_being_stored_survives_a_new_generation)
{
    struct harness *h = *state;

    h_start_with_disk(h, 20 * H_MS);
    h_begin(h, 0);
    h_run(h, 5);
    assert_int_equal(h->nodes[0]->disk_count, 1);
    h->nodes[0]->generation++;
    checkpoint_generation(&h->nodes[0]->cp, h->now_us, h->nodes[0]->generation);
    h_drain(h, 0);
    assert_int_equal(h->nodes[0]->unknowns, 1);
    assert_int_equal(h_latest(h, 0)->missing_count, 0); /* no member failed */
    h_run(h, 8000);
    assert_int_equal(h->nodes[0]->commits, 1);
    assert_int_equal(h->nodes[1]->commits, 1);
    h_assert_recovers(h, 2);
}

/* An answer now could contradict what the disk says later. */
H_TEST(a_decision_being_stored_is_not_presumed_aborted)
{
    struct harness *h = *state;
    struct h_node *n;
    struct control_request ask = {.why = CONTROL_WHY_OUTCOME,
            .leader = 1,
            .generation = 1001,
            .epoch = 1};
    unsigned sent;

    h_create(h, 1);
    n = h->nodes[0];
    n->options.has_disk = true;
    n->store_us = 20 * H_MS;
    h_boot(h, 0);
    h_begin(h, 0);
    h_run(h, 5);
    assert_int_equal(n->disk_count, 1);
    n->generation++;
    checkpoint_generation(&n->cp, h->now_us, n->generation);
    h_drain(h, 0);
    h_member_changed(h, 0, h_member(2));
    sent = n->sent;
    h_requested(h, 0, 2, &ask);
    assert_int_equal(n->sent, sent);
    h_run(h, 20);
    h_requested(h, 0, 2, &ask);
    assert_contains(n->last_sent, "\"Commit\"");
}

/* The write fails or succeeds long after the deadline. */
TEST(a_hanging_disk_leaves_the_outcome_unknown_until_it_answers)
{
    static const char *const WHYS[] = {NULL, "input/output error"};

    for (size_t row = 0; row < 2; row++) {
        struct harness h;
        const struct h_answer *answer;

        h_start_with_disk(&h, 20000 * H_MS);
        h.nodes[0]->store_fails_with = WHYS[row];
        answer = h_request(&h, 0, H_ALIGN_MS + CHECKPOINT_STORE_MS + 1);
        assert_non_null(answer);
        assert_int_equal(answer->outcome, SHUFFLE_OUTCOME_UNKNOWN);
        assert_string_equal(answer->reason,
                "the leader, node 1, has not stored the decision on its disk "
                "yet");
        h_refuse(&h, 0, H_ALIGN_MS,
                "node 1 has not stored the outcome of epoch 1 on its disk yet");
        h_run(&h, 18000);
        for (size_t i = 0; i < 2; i++) {
            assert_int_equal(h.nodes[i]->unknowns, 1);
            assert_int_equal(h.nodes[i]->commits, 1 - row);
            assert_int_equal(h.nodes[i]->aborts, row);
        }
        h.nodes[0]->store_us = 500;
        h.nodes[0]->store_fails_with = NULL;
        h_assert_recovers(&h, 2);
        h_close(&h);
    }
}

/* The lost connection carried the Commit and the next Prepare. */
H_TEST(a_lost_outcome_is_sent_again)
{
    struct harness *h = *state;

    h_start(h, 2);
    h->nodes[0]->cut_us = 5 * H_MS;
    h_begin(h, 0);
    h_run(h, 2);
    h->cut_off[0][1] = true;
    checkpoint_request(&h->nodes[0]->cp, h->now_us, 2);
    h_drain(h, 0);
    h_run(h, 10);
    assert_int_equal(h->nodes[0]->commits, 1);
    assert_int_equal(h->nodes[1]->commits, 0);
    h->cut_off[0][1] = false;
    checkpoint_connected(&h->nodes[0]->cp, h->now_us, 2);
    h_drain(h, 0);
    h_run(h, 10);
    assert_int_equal(h->nodes[0]->commits, 2);
    assert_int_equal(h->nodes[1]->commits, 2);
}

/* The next Prepare may find a connection again, and must not arrive first. */
H_TEST(an_undelivered_outcome_is_sent_before_the_next_prepare)
{
    struct harness *h = *state;
    unsigned sent;

    h_start_solo(h, 2);
    h_ack(h, 0, 2, 0, h_make_ack(h, 0));
    h_run(h, 1);
    assert_int_equal(h->nodes[0]->commits, 1);
    checkpoint_unreachable(&h->nodes[0]->cp, h->now_us, 2, "refused");
    sent = h->nodes[0]->sent;
    h_begin(h, 0);
    assert_int_equal(h->nodes[0]->sent, sent + 2);
    assert_contains(h->nodes[0]->last_sent, "\"phase\":\"Prepare\"");
}

H_TEST(a_lost_ack_is_sent_again)
{
    struct harness *h = *state;

    h_start(h, 2);
    h->cut_off[1][0] = true;
    h_begin(h, 0);
    h_run(h, 10);
    assert_int_equal(h->nodes[0]->commits, 0);
    h->cut_off[1][0] = false;
    checkpoint_connected(&h->nodes[1]->cp, h->now_us, 1);
    h_drain(h, 1);
    h_run(h, 10);
    assert_int_equal(h->nodes[0]->commits, 1);
}
