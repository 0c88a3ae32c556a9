/* What members and leaders guarantee: the order of epochs, and which records count. */
#include "tests/unit/node/checkpoint/harness.h"

H_TEST(an_epoch_is_never_acked_for_two_leaders)
{
    struct harness *h = *state;
    struct h_made_prepare first;
    struct h_made_prepare second;

    h_start_beside(h, 1, h_member(8));
    h_member_changed(h, 0, h_member(9));
    h_prepare(h, 8, 7, &first);
    h_run(h, 1);
    assert_contains(h->nodes[0]->ack.text, "\"ok\":true");
    h_decide(h, &first, CONTROL_COMMIT);
    h_prepare(h, 9, 7, &second);
    assert_int_equal(h->nodes[0]->cuts, 1);
    assert_contains(
            h->nodes[0]->last_sent, "node 1 has acked epoch 7 of leader 8");
    assert_contains(h->nodes[0]->ack.text, "\"leader\":\"8\"");
    h_make_prepare(h, 0, 9, 6, &second); /* a lower one neither */
    h_announce(h, 0, 9, 0, second.a);
    assert_int_equal(h->nodes[0]->cuts, 1);
    h_prepare(h, 9, 8, &second);
    assert_int_equal(h->nodes[0]->cuts, 2);
}

/* Gossip is not ordered with frames: the key may arrive before them. */
H_TEST(a_prepare_in_a_key_waits_for_the_previous_outcome)
{
    struct harness *h = *state;
    struct h_made_prepare first;
    struct h_made_prepare second;

    h_start_beside(h, 1, h_member(9));
    h_prepare(h, 9, 7, &first);
    h_run(h, 1);
    assert_contains(h->nodes[0]->ack.text, "\"ok\":true");
    h_make_prepare(h, 0, 9, 8, &second);
    h_announce(h, 0, 9, 3, second.a);
    assert_int_equal(h->nodes[0]->unknowns, 0);
    assert_int_equal(h->nodes[0]->cuts, 1);
    h_decide(h, &first, CONTROL_COMMIT);
    assert_int_equal(h_latest(h, 0)->outcome, SHUFFLE_OUTCOME_COMMITTED);
    h_announce(h, 0, 9, 0, second.a);
    assert_int_equal(h->nodes[0]->cuts, 2);
    h_make_prepare(h, 0, 9, 9, &second); /* frames are in order */
    h_announce(h, 0, 9, 0, second.a);
    assert_int_equal(h->nodes[0]->cuts, 3);
}

H_TEST(an_epoch_is_not_acked_for_two_generations_of_a_leader)
{
    struct harness *h = *state;
    struct h_made_prepare prepare;
    struct checkpoint_member again = h_member(9);

    h_start_beside(h, 1, again);
    h_prepare(h, 9, 7, &prepare);
    h_run(h, 1);
    again.generation++;
    h_member_changed(h, 0, again);
    assert_int_equal(h->nodes[0]->unknowns, 1);
    prepare.a.generation++;
    prepare.generations[1]++;
    h_announce(h, 0, 9, 0, prepare.a);
    assert_int_equal(h->nodes[0]->cuts, 1);
    assert_contains(h->nodes[0]->last_sent, "has acked epoch 7");
}

H_TEST(reserved_epochs_are_refused_and_skipped)
{
    struct harness *h = *state;

    h_init(h, 1);
    h_boot(h, h_add(h, 1));
    h_add(h, 2);
    h->nodes[1]->options.epoch_floor = 100;
    h_boot(h, 1);
    h->nodes[1]->options.epoch_floor = 0; /* and does not publish it */
    h_gossip_all(h);
    h_abort(h, 0, 100, "node 2 has reserved epoch 100 on its disk");
    assert_int_equal(h_commit(h, 0, 100)->epoch, 101);
}

H_TEST(published_reservations_are_skipped)
{
    struct harness *h = *state;

    h_create(h, 2);
    h->nodes[1]->options.epoch_floor = 100;
    h_boot_all(h);
    assert_int_equal(h_commit(h, 0, 100)->epoch, 101);
}

H_TEST(a_repeated_prepare_repeats_the_ack)
{
    struct harness *h = *state;
    struct h_made_prepare prepare;
    unsigned sent;

    h_start_beside(h, 1, h_member(9));
    h_prepare(h, 9, 7, &prepare);
    h_announce(h, 0, 9, 3, prepare.a); /* not acked yet */
    assert_int_equal(h->nodes[0]->sent, 0);
    h_run(h, 1);
    assert_int_equal(h->nodes[0]->sent, 1);
    h_announce(h, 0, 9, 3, prepare.a);
    assert_int_equal(h->nodes[0]->sent, 2);
    assert_string_equal(h->nodes[0]->last_sent, h->nodes[0]->ack.text);
    h_decide(h, &prepare, CONTROL_ABORT);
    sent = h->nodes[0]->sent;
    h_announce(h, 0, 9, 3, prepare.a); /* it has ended */
    assert_int_equal(h->nodes[0]->sent, sent);
    assert_int_equal(h->nodes[0]->cuts, 1);
}

H_TEST(a_contradicting_outcome_is_counted_and_ignored)
{
    struct harness *h = *state;
    struct h_made_prepare prepare;

    h_start_beside(h, 1, h_member(9));
    h_prepare(h, 9, 7, &prepare);
    h_run(h, 1);
    h_decide(h, &prepare, CONTROL_COMMIT);
    h_announce(h, 0, 9, 5, h_outcome_of(&prepare, CONTROL_ABORT));
    assert_int_equal(h->nodes[0]->commits, 1);
    assert_int_equal(h->nodes[0]->aborts, 0);
    assert_int_equal(h->nodes[0]->cp.contradictions, 1);
    assert_contains(h->nodes[0]->warning,
            "it says that epoch 7 of leader 9 was "
            "aborted, and it was committed");
}

H_TEST(other_nodes_cannot_decide_our_attempt)
{
    struct harness *h = *state;
    struct control_announcement a = {.epoch = 1,
            .checkpoint_id = 5,
            .phase = CONTROL_ABORT,
            .is_weft = true,
            .leader = 1,
            .generation = 1001,
            .attempt = 1};

    h_start_solo(h, 2);
    h_announce(h, 0, 2, 0, a);
    h_run(h, 1);
    assert_int_equal(h->nodes[0]->aborts, 0);
    h_ack(h, 0, 2, 0, h_make_ack(h, 0));
    assert_int_equal(h->nodes[0]->commits, 1);
}

/* Not even when it belongs to an earlier generation of this node. */
H_TEST(other_nodes_cannot_decide_what_we_are_storing)
{
    struct harness *h = *state;
    struct h_made_prepare prepare;

    h_create(h, 1);
    h->nodes[0]->options.has_disk = true;
    h->nodes[0]->store_us = 20 * H_MS;
    h_boot(h, 0);
    h->has_fake_records = true;
    h_run(h, 5);
    h_begin(h, 0);
    h_run(h, 5);
    assert_int_equal(h->nodes[0]->disk_count, 1);
    h_rejoin(h, 0);
    h_member_changed(h, 0, h_member(2));
    h_make_prepare(h, 0, 2, 1, &prepare);
    prepare.a.leader = 1;
    prepare.a.generation = 1001;
    h_decide(h, &prepare, CONTROL_ABORT);
    h_run(h, 30);
    assert_int_equal(h->nodes[0]->aborts, 0);
    assert_int_equal(h->nodes[0]->commits, 1);
}

H_TEST(an_unlisted_node_ignores_prepare)
{
    struct harness *h = *state;
    struct h_made_prepare prepare;

    h_start_beside(h, 1, h_member(9));
    h_make_prepare(h, 0, 9, 7, &prepare);
    prepare.generations[0]++; /* another generation of this node */
    h_announce(h, 0, 9, 0, prepare.a);
    h_make_prepare(h, 0, 9, 8, &prepare);
    prepare.members[0] = 2;
    h_announce(h, 0, 9, 0, prepare.a);
    h_run(h, 5000);
    assert_int_equal(h->nodes[0]->cuts, 0);
    assert_int_equal(h->nodes[0]->sent, 0);
    assert_string_equal(h->nodes[0]->ack.text, "");
}

TEST(a_listed_node_that_cannot_take_part_refuses)
{
    static const struct {
        const char *name;
        bool active;
        bool live;
        const char *error;
    } rows[] = {
            {"joining", false, true, "node 1 is not active"},
            {"the leader dead", true, false, "node 1 has declared node 9 dead"},
    };

    for (size_t r = 0; r < sizeof(rows) / sizeof(rows[0]); r++) {
        struct harness h;
        struct h_made_prepare prepare;
        struct checkpoint_member leader = h_member(9);

        h_create(&h, 1);
        h.nodes[0]->is_active = rows[r].active;
        h_boot(&h, 0);
        leader.live = rows[r].live;
        h_member_changed(&h, 0, leader);
        h_prepare(&h, 9, 7, &prepare);
        assert_int_equal(h.nodes[0]->cuts, 0);
        if (strstr(h.nodes[0]->last_sent, rows[r].error) == NULL) {
            fail_msg("%s: %s", rows[r].name, h.nodes[0]->last_sent);
        }
        h_close(&h);
    }
}

H_TEST(only_the_current_generation_of_a_leader_begins_attempts)
{
    struct harness *h = *state;
    struct h_made_prepare prepare;

    h_start_beside(h, 1, h_member(8));
    h_member_changed(h, 0, h_member(9));
    h_make_prepare(h, 0, 9, 7, &prepare);
    h_announce(h, 0, 8, 0, prepare.a);
    assert_int_equal(h->nodes[0]->cuts, 0);
    h_make_prepare(h, 0, 9, 8, &prepare);
    prepare.a.generation--; /* of an earlier generation */
    h_announce(h, 0, 9, 0, prepare.a);
    assert_int_equal(h->nodes[0]->cuts, 0);
}

H_TEST(an_invalid_epoch_is_ignored)
{
    struct harness *h = *state;
    static const uint64_t NUMBERS[] = {
            UINT64_MAX, (UINT64_C(1) << 62) + (UINT64_C(1) << 32) + 1};
    struct h_made_prepare prepare;

    h_start(h, 2);
    for (size_t i = 0; i < 2; i++) {
        h_make_prepare(h, 0, 2, NUMBERS[i], &prepare);
        h_announce(h, 0, 2, 0, prepare.a);
        h_decide(h, &prepare, CONTROL_COMMIT);
        h_ack(h, 0, 2, 0,
                (struct control_ack){.epoch = NUMBERS[i], .has_error = true});
        checkpoint_epoch_floor(&h->nodes[0]->cp, h->now_us, 2, NUMBERS[i]);
    }
    assert_int_equal(h->nodes[0]->cp.contradictions, 8);
    assert_int_equal(h->nodes[0]->warnings, 1);
    assert_contains(
            h->nodes[0]->warning, "node 2: its epoch 18446744073709551615");
    assert_int_equal(h_commit(h, 0, 100)->epoch, 1);
}

/* All nodes learn of the highest valid epoch, several times. */
static uint64_t raise_epoch(struct harness *h, int times)
{
    uint64_t number = UINT64_C(1) << 62;

    for (int i = 0; i < times; i++) {
        number += UINT64_C(1) << 32;
        for (size_t k = 0; k < h->nodes_count; k++) {
            checkpoint_epoch_floor(&h->nodes[k]->cp, h->now_us, 99, number);
        }
    }
    return number;
}

/* Node 1, the leader, or node 3. */
TEST(a_restarted_node_catches_up_with_high_epochs)
{
    for (int row = 0; row < 6; row++) {
        size_t restarted = row % 2 == 0 ? 0 : 2;
        int times = 1 + row / 2;
        struct harness h;
        uint64_t number;

        h_start(&h, 3);
        number = raise_epoch(&h, times);
        assert_true(h_request(&h, 0, 100)->epoch == number + 1);
        h_kill(&h, restarted);
        h_run(&h, 6000);
        h_restart(&h, restarted);
        h_run(&h, 2000);
        for (int i = 0; i < times; i++) {
            (void)h_request(&h, 0, 3000);
        }
        h_commit(&h, 0, 100);
        assert_int_equal(h_latest(&h, 0)->members_count, 3);
        h_close(&h);
    }
}

H_TEST(the_next_epoch_is_above_any_valid_one)
{
    struct harness *h = *state;
    const uint64_t number = UINT64_C(1) << 62;
    const struct h_answer *answer;

    h_start(h, 2);
    h_ack(h, 0, 2, 0, (struct control_ack){.epoch = number});
    answer = h_commit(h, 0, 100);
    assert_true(answer->epoch == number + 1);
}
