/* What members and leaders guarantee: the order of epochs, and which records count. */
#include "tests/unit/shuffle/checkpoint/fixture.h"

#include "base/macros.h"

F_TEST(an_epoch_is_never_acked_for_two_leaders)
{
    struct fixture *f = *state;
    struct f_made_prepare first;
    struct f_made_prepare second;

    f_start_beside(f, 1, f_member(8));
    f_member_changed(f, f_member(9));
    f_prepare(f, 8, 7, &first);
    f_run(f, 1);
    assert_contains(f->seen.ack, "\"ok\":true");
    f_decide(f, &first, CHECKPOINT_COMMIT);
    f_prepare(f, 9, 7, &second);
    assert_int_equal(f->seen.cuts, 1);
    assert_contains(f->seen.last_sent, "node 1 has already acknowledged epoch 7 of leader 8");
    assert_contains(f->seen.ack, "\"leader\":\"8\"");
    f_make_prepare(f, 9, 6, &second); /* a lower one neither */
    f_announce(f, 9, 0, second.a);
    assert_int_equal(f->seen.cuts, 1);
    f_prepare(f, 9, 8, &second);
    assert_int_equal(f->seen.cuts, 2);
}

/* Gossip is not ordered with frames: the key may arrive before them. */
F_TEST(a_prepare_in_a_key_waits_for_the_previous_outcome)
{
    struct fixture *f = *state;
    struct f_made_prepare first;
    struct f_made_prepare second;

    f_start_beside(f, 1, f_member(9));
    f_prepare(f, 9, 7, &first);
    f_run(f, 1);
    assert_contains(f->seen.ack, "\"ok\":true");
    f_make_prepare(f, 9, 8, &second);
    f_announce(f, 9, 3, second.a);
    assert_int_equal(f->seen.unknowns, 0);
    assert_int_equal(f->seen.cuts, 1);
    f_decide(f, &first, CHECKPOINT_COMMIT);
    assert_int_equal(f_latest(f)->outcome, SHUFFLE_OUTCOME_COMMITTED);
    f_announce(f, 9, 0, second.a);
    assert_int_equal(f->seen.cuts, 2);
    f_make_prepare(f, 9, 9, &second); /* frames are in order */
    f_announce(f, 9, 0, second.a);
    assert_int_equal(f->seen.cuts, 3);
}

F_TEST(an_epoch_is_not_acked_for_two_generations_of_a_leader)
{
    struct fixture *f = *state;
    struct f_made_prepare prepare;
    struct checkpoint_member again = f_member(9);

    f_start_beside(f, 1, again);
    f_prepare(f, 9, 7, &prepare);
    f_run(f, 1);
    again.generation++;
    f_member_changed(f, again);
    assert_int_equal(f->seen.unknowns, 1);
    prepare.a.generation++;
    prepare.generations[1]++;
    f_announce(f, 9, 0, prepare.a);
    assert_int_equal(f->seen.cuts, 1);
    assert_contains(f->seen.last_sent, "has already acknowledged epoch 7");
}

F_TEST(a_repeated_prepare_repeats_the_ack)
{
    struct fixture *f = *state;
    struct f_made_prepare prepare;
    unsigned sent;

    f_start_beside(f, 1, f_member(9));
    f_prepare(f, 9, 7, &prepare);
    f_announce(f, 9, 3, prepare.a); /* not acked yet */
    assert_int_equal(f->seen.sent, 0);
    f_run(f, 1);
    assert_int_equal(f->seen.sent, 1);
    f_announce(f, 9, 3, prepare.a);
    assert_int_equal(f->seen.sent, 2);
    assert_string_equal(f->seen.last_sent, f->seen.ack);
    f_decide(f, &prepare, CHECKPOINT_ABORT);
    sent = f->seen.sent;
    f_announce(f, 9, 3, prepare.a); /* it has ended */
    assert_int_equal(f->seen.sent, sent);
    assert_int_equal(f->seen.cuts, 1);
}

F_TEST(a_contradicting_outcome_is_counted_and_ignored)
{
    struct fixture *f = *state;
    struct f_made_prepare prepare;

    f_start_beside(f, 1, f_member(9));
    f_prepare(f, 9, 7, &prepare);
    f_run(f, 1);
    f_decide(f, &prepare, CHECKPOINT_COMMIT);
    f_announce(f, 9, 5, f_outcome_of(&prepare, CHECKPOINT_ABORT));
    assert_int_equal(f->seen.commits, 1);
    assert_int_equal(f->seen.aborts, 0);
    assert_int_equal(f->cp.contradictions, 1);
    assert_contains(f->seen.warning, "it reports that epoch 7 of leader 9 was "
                                     "aborted, but it was committed");
}

F_TEST(other_nodes_cannot_decide_our_attempt)
{
    struct fixture *f = *state;
    struct control_announcement a = {.epoch = 1,
            .checkpoint_id = 5,
            .phase = CHECKPOINT_ABORT,
            .is_weft = true,
            .leader = 1,
            .generation = 1001,
            .attempt = 1};

    f_start_leading(f, 2);
    f_announce(f, 2, 0, a);
    f_run(f, 1);
    assert_int_equal(f->seen.aborts, 0);
    f_ack(f, 2, 0, f_make_ack(f));
    assert_int_equal(f->seen.commits, 1);
}

/* Not even when it belongs to an earlier generation of this node. */
F_TEST(other_nodes_cannot_decide_what_we_are_storing)
{
    struct fixture *f = *state;
    struct f_made_prepare prepare;

    f_create(f, 1);
    f->options.has_disk = true;
    f->store_us = 20 * F_MS;
    f_boot(f);
    f->has_invalid_records = true;
    f_run(f, 5);
    f_begin(f);
    f_run(f, 5);
    assert_int_equal(f->seen.stores, 1);
    f_rejoin(f);
    f_member_changed(f, f_member(2));
    f_make_prepare(f, 2, 1, &prepare);
    prepare.a.leader = 1;
    prepare.a.generation = 1001;
    f_decide(f, &prepare, CHECKPOINT_ABORT);
    f_run(f, 30);
    assert_int_equal(f->seen.aborts, 0);
    assert_int_equal(f->seen.commits, 1);
}

F_TEST(other_nodes_may_report_outcomes_of_our_earlier_generations)
{
    struct fixture *f = *state;
    struct f_made_prepare prepare;

    f_start_beside(f, 1, f_member(2));
    f_make_prepare(f, 1, 7, &prepare);
    f_rejoin(f);
    f_announce(f, 2, 0, f_outcome_of(&prepare, CHECKPOINT_COMMIT));
    assert_true(
            checkpoint_entry_is_decided(checkpoint_history_find(&f->cp.history, 1, 1001, 7, 0)));
}

F_TEST(an_unlisted_node_ignores_prepare)
{
    struct fixture *f = *state;
    struct f_made_prepare prepare;

    f_start_beside(f, 1, f_member(9));
    f_make_prepare(f, 9, 7, &prepare);
    prepare.generations[0]++; /* another generation of this node */
    f_announce(f, 9, 0, prepare.a);
    f_make_prepare(f, 9, 8, &prepare);
    prepare.members[0] = 2;
    f_announce(f, 9, 0, prepare.a);
    f_run(f, 5000);
    assert_int_equal(f->seen.cuts, 0);
    assert_int_equal(f->seen.sent, 0);
    assert_string_equal(f->seen.ack, "");
}

F_TEST(a_listed_node_that_cannot_take_part_refuses)
{
    struct fixture *f = *state;
    static const struct {
        const char *name;
        bool active;
        bool live;
        const char *error;
    } rows[] = {
            {"joining", false, true, "node 1 is not active"},
            {"the leader dead", true, false, "node 1 has declared node 9 dead"},
    };

    for (size_t r = 0; r < COUNT_OF(rows); r++) {
        struct f_made_prepare prepare;
        struct checkpoint_member leader = f_member(9);

        f_create(f, 1);
        f->is_active = rows[r].active;
        f_boot(f);
        leader.live = rows[r].live;
        f_member_changed(f, leader);
        f_prepare(f, 9, 7, &prepare);
        assert_int_equal(f->seen.cuts, 0);
        if (strstr(f->seen.last_sent, rows[r].error) == NULL) {
            fail_msg("%s: %s", rows[r].name, f->seen.last_sent);
        }
    }
}

F_TEST(only_the_current_generation_of_a_leader_begins_attempts)
{
    struct fixture *f = *state;
    struct f_made_prepare prepare;

    f_start_beside(f, 1, f_member(8));
    f_member_changed(f, f_member(9));
    f_make_prepare(f, 9, 7, &prepare);
    f_announce(f, 8, 0, prepare.a);
    assert_int_equal(f->seen.cuts, 0);
    f_make_prepare(f, 9, 8, &prepare);
    prepare.a.generation--; /* of an earlier generation */
    f_announce(f, 9, 0, prepare.a);
    f_prepare(f, 7, 9, &prepare); /* not a member */
    assert_int_equal(f->seen.cuts, 0);
}

/* The core leads an attempt with member 2, which acks. */
static uint64_t commit_next_epoch(struct fixture *f)
{
    f_begin(f);
    f_ack(f, 2, 0, f_make_ack(f));
    f_run(f, 1);
    assert_int_equal(f->seen.answers[0].outcome, SHUFFLE_OUTCOME_COMMITTED);
    return f->seen.answers[0].epoch;
}

F_TEST(an_invalid_epoch_is_ignored)
{
    struct fixture *f = *state;
    static const uint64_t NUMBERS[] = {UINT64_MAX, (UINT64_C(1) << 62) + (UINT64_C(1) << 32) + 1};
    struct f_made_prepare prepare;

    f_start_beside(f, 1, f_member(2));
    for (size_t i = 0; i < 2; i++) {
        f_make_prepare(f, 2, NUMBERS[i], &prepare);
        f_announce(f, 2, 0, prepare.a);
        f_decide(f, &prepare, CHECKPOINT_COMMIT);
        f_ack(f, 2, 0, (struct control_ack){.epoch = NUMBERS[i], .has_error = true});
        checkpoint_report_epoch_floor(&f->cp, f->now_us, 2, NUMBERS[i]);
    }
    checkpoint_report_epoch_floor(&f->cp, f->now_us, 77, UINT64_MAX); /* no member */
    f_drain(f);
    assert_int_equal(f->cp.contradictions, 9);
    assert_int_equal(f->seen.warnings, 1);
    assert_contains(f->seen.warning, "node 2: its epoch 18446744073709551615");
    assert_int_equal(commit_next_epoch(f), 1);
}

F_TEST(the_next_epoch_is_above_any_valid_one)
{
    struct fixture *f = *state;
    const uint64_t number = UINT64_C(1) << 62;

    f_start_beside(f, 1, f_member(2));
    f_ack(f, 2, 0, (struct control_ack){.epoch = number});
    assert_true(commit_next_epoch(f) == number + 1);
}
