/* New placements of stages, and draining. */
#include "tests/unit/node/checkpoint/harness.h"

static void sinks_of(struct harness *h, size_t i, const char *stage)
{
    struct shuffle_member_sink sink = {.stage = bytes_text(stage), .number = 3};

    checkpoint_sinks(&h->nodes[i]->cp, &sink, 1);
}

static void start_with_sinks(struct harness *h)
{
    h_start(h, 3);
    for (size_t i = 0; i < 3; i++) {
        sinks_of(h, i, "words");
    }
}

H_TEST(an_ack_lists_the_current_sinks)
{
    struct harness *h = *state;
    const struct bytes stages[] = {bytes_text("lines"), bytes_text("words")};

    h_start(h, 2);
    sinks_of(h, 1, "words");
    sinks_of(h, 1, "lines");
    assert_int_equal(h->nodes[1]->cp.sinks_count, 1);
    checkpoint_rotate(&h->nodes[0]->cp, h->now_us, stages, 2);
    assert_non_null(h_request(h, 0, 100));
    h_run(h, 1);
    assert_int_equal(h->nodes[0]->places_count, 1);
    assert_string_equal(h->nodes[0]->placed_stage, "lines");
}

H_TEST(an_ack_lists_all_sinks_of_rotated_stages)
{
    struct harness *h = *state;
    const struct bytes stages[] = {bytes_text("lines"), bytes_text("words")};
    const struct shuffle_member_sink sinks[] = {
            {stages[0], 3, false}, {stages[1], 4, false}};

    h_start(h, 2);
    checkpoint_sinks(&h->nodes[1]->cp, sinks, 2);
    checkpoint_rotate(&h->nodes[0]->cp, h->now_us, stages, 2);
    assert_non_null(h_request(h, 0, 100));
    h_run(h, 1);
    assert_int_equal(h->nodes[0]->places_count, 2);
}

H_TEST(a_commit_places_anew_from_the_acks)
{
    struct harness *h = *state;
    const struct bytes stages[] = {bytes_text("words"), bytes_text("empty")};

    h_start(h, 4);
    sinks_of(h, 3, "words");
    sinks_of(h, 1, "words");
    sinks_of(h, 0, "lines");
    checkpoint_rotate(&h->nodes[0]->cp, h->now_us, stages, 2);
    assert_non_null(h_request(h, 0, 100));
    h_run(h, 1);
    for (size_t i = 0; i < 4; i++) {
        assert_string_equal(h->nodes[i]->order_rotate, "empty words ");
        assert_int_equal(
                h->nodes[i]->places_count, 1); /* the other stage has no sink */
        assert_string_equal(h->nodes[i]->placed_stage, "words");
        assert_int_equal(h->nodes[i]->placed_count, 2);
        assert_int_equal(h->nodes[i]->placed_nodes[0], 2);
        assert_int_equal(h->nodes[i]->placed_nodes[1], 4);
    }
}

/* Node 2 has the Commit when the leader dies, node 3 does not. */
H_TEST(a_forwarded_commit_has_its_placements)
{
    struct harness *h = *state;
    const struct bytes stage = bytes_text("words");

    h_start(h, 3);
    sinks_of(h, 1, "words");
    checkpoint_rotate(&h->nodes[0]->cp, h->now_us, &stage, 1);
    h_begin(h, 0);
    while (h->nodes[1]->commits == 0) {
        h->cut_off[0][2] =
                h->nodes[2]->cp.participant.state == PARTICIPANT_ACKED;
        h_step(h);
    }
    h_kill(h, 0);
    h_run(h, 10000);
    assert_int_equal(h->nodes[2]->unknowns, 1);
    assert_int_equal(h->nodes[2]->commits, 1);
    assert_int_equal(h->nodes[2]->places_count, 1);
    assert_int_equal(h->nodes[2]->placed_nodes[0], 2);
}

/* Node 1 becomes active while the previous leader, node 2, stores a decision. A
 * member that joined another attempt before it knows the decision would have to
 * fail its sources. */
H_TEST(a_new_leader_waits_for_the_pending_placement)
{
    struct harness *h = *state;
    const struct bytes stage = bytes_text("words");
    const struct h_answer *answer;

    h_start_under_node_2(h, H_ROUND_US + 50 * H_MS);
    sinks_of(h, 2, "words");
    checkpoint_rotate(&h->nodes[1]->cp, h->now_us, &stage, 1);
    h_begin(h, 1);
    h_run(h, H_ROUND_US / H_MS); /* node 1 learns the epoch */
    assert_int_equal(h->nodes[2]->cp.participant.state, PARTICIPANT_ACKED);
    h->nodes[0]->is_active = true;
    checkpoint_state(&h->nodes[0]->cp, h->now_us, true, false);
    answer = h_request(h, 0, 10);
    assert_non_null(answer);
    assert_int_equal(answer->outcome, SHUFFLE_OUTCOME_ABORTED);
    h_run(h, 100);
    assert_int_equal(h->nodes[2]->unknowns, 0);
    assert_int_equal(h->nodes[2]->commits, 1);
    h_commit(h, 0, 100);
}

/* Node 3 misses the Commit and the Abort after it. */
H_TEST(a_missed_placement_is_sent_again_after_an_abort)
{
    struct harness *h = *state;
    const struct bytes stage = bytes_text("words");

    h_start(h, 3);
    sinks_of(h, 1, "words");
    checkpoint_rotate(&h->nodes[0]->cp, h->now_us, &stage, 1);
    h_begin(h, 0);
    while (h->nodes[0]->commits == 0) {
        h->cut_off[0][2] =
                h->nodes[2]->cp.participant.state == PARTICIPANT_ACKED;
        h_step(h);
    }
    h_begin(h, 0);
    checkpoint_unreachable(&h->nodes[0]->cp, h->now_us, 3, "reset");
    h_drain(h, 0);
    assert_int_equal(h->nodes[0]->aborts, 1);
    h->cut_off[0][2] = false;
    h_begin(h, 0);
    h_run(h, 10);
    assert_int_equal(h->nodes[2]->unknowns, 0);
    assert_int_equal(h->nodes[2]->commits, 2);
}

H_TEST(later_sinks_get_a_checkpoint_within_a_second)
{
    struct harness *h = *state;

    h_start(h, 2);
    checkpoint_rotate_soon(&h->nodes[1]->cp, h->now_us, 5); /* does not lead */
    h_run(h, 1000);
    assert_int_equal(h->nodes[1]->commits, 0);
    checkpoint_rotate_soon(&h->nodes[0]->cp, h->now_us, 5);
    checkpoint_rotate_soon(&h->nodes[0]->cp, h->now_us, 6); /* one more */
    h_run(h, 1000);
    assert_int_equal(h->nodes[1]->commits, 1);
    h_run(h, 5000); /* other nodes publish the new placement */
    assert_int_equal(h->nodes[1]->commits, 1);
    checkpoint_rotate_soon(&h->nodes[0]->cp, h->now_us, 0);
    h_run(h, 60000);
    assert_int_equal(h->nodes[1]->commits, 1);
}

/* Node 2 does not answer. */
H_TEST(checkpoints_for_later_sinks_back_off_and_suspend_nobody)
{
    struct harness *h = *state;
    uint64_t begun_us;

    h_start_beside(h, 1, h_member(2));
    h->is_watched = false;
    begun_us = h->nodes[0]->cp.begun_us;
    checkpoint_rotate_soon(&h->nodes[0]->cp, h->now_us, 5);
    h_run(h, 60000);
    assert_in_range(h->nodes[0]->cp.attempts, 4, 6);
    assert_int_equal(h->nodes[0]->commits, 0);
    assert_false(h_is_suspended(h, 2));
    assert_int_equal(h->nodes[0]->cp.begun_us, begun_us); /* for `interval` */
    checkpoint_rotate_soon(&h->nodes[0]->cp, h->now_us, 6);
    h_run(h, 1000);
    assert_in_range(h->nodes[0]->cp.attempts, 5, 7);
}

H_TEST(a_leader_moves_its_stages_away_before_it_drains)
{
    struct harness *h = *state;

    start_with_sinks(h);
    h_begin(h, 0);
    h_run(h, 0);
    h_leave(h, 0);
    assert_int_equal(h->nodes[0]->drained, 0);
    h_run(h, 20);
    assert_int_equal(h->nodes[0]->drained, 1);
    assert_int_equal(
            h->nodes[0]->cuts, 2); /* the running attempt and one more */
    assert_string_equal(h->nodes[1]->order_rotate, "words ");
    assert_int_equal(h->nodes[1]->placed_count, 2);
    assert_int_equal(h->nodes[1]->placed_nodes[0], 2);
    h_run(h, 1000);
    assert_int_equal(h->nodes[1]->cp.leader, 2);
    assert_int_equal(h->nodes[0]->cuts, 2);
}

/* It would have to give up the attempt; the next leader can finish it. */
H_TEST(a_drained_leader_begins_no_attempt)
{
    struct harness *h = *state;
    const struct h_answer *answer;

    start_with_sinks(h);
    h->nodes[0]->cut_us = 50 * H_MS;
    h_leave(h, 0);
    answer = h_request(h, 2, 2000);
    assert_non_null(answer);
    assert_string_equal(answer->reason, "");
    assert_int_equal(answer->outcome, SHUFFLE_OUTCOME_COMMITTED);
    assert_int_equal(h_latest(h, 2)->leader, 2);
}

TEST(draining_continues_after_two_failed_attempts)
{
    struct harness h;

    h_start(&h, 2);
    h.nodes[1]->cut_fails_with = "no";
    sinks_of(&h, 0, "words");
    h_leave(&h, 0);
    h_run(&h, 100);
    assert_int_equal(h.nodes[0]->drained, 1);
    assert_int_equal(h.nodes[0]->cuts, 2);
    h_close(&h);

    h_start(&h, 1);
    sinks_of(&h, 0, "words");
    h_leave(&h, 0);
    assert_int_equal(h.nodes[0]->drained, 1);
    assert_int_equal(h.nodes[0]->cuts, 0);
    h_close(&h);
}

H_TEST(draining_waits_for_four_seconds_at_most)
{
    struct harness *h = *state;

    h_create(h, 2);
    for (size_t i = 0; i < 2; i++) {
        h->nodes[i]->options.align_timeout_ms = 60000;
    }
    h_boot_all(h);
    h->nodes[1]->is_stuck = true;
    sinks_of(h, 0, "words");
    h_leave(h, 0);
    h_run(h, 3999);
    assert_int_equal(h->nodes[0]->drained, 0);
    h_run(h, 2);
    assert_int_equal(h->nodes[0]->drained, 1);
    assert_int_equal(h->nodes[0]->aborts, 1); /* it no longer leads */
}

H_TEST(a_member_drains_at_once_and_requests_a_rotation)
{
    struct harness *h = *state;

    start_with_sinks(h);
    h_leave(h, 1);
    assert_int_equal(h->nodes[1]->drained, 1);
    h_run(h, 100);
    assert_int_equal(h->nodes[1]->cuts, 1);
    assert_int_equal(h->nodes[1]->commits, 1);
    assert_int_equal(h->nodes[1]->placed_count, 2);
    assert_int_equal(h->nodes[1]->placed_nodes[0], 1);
    assert_int_equal(h->nodes[1]->placed_nodes[1], 3);
    h_run(h, 5000);
    assert_int_equal(h->nodes[1]->cuts, 1); /* not repeated */
}

/* A program there waits for the next attempt, and the leader is busy. */
H_TEST(a_drain_request_is_sent_besides_a_programs)
{
    struct harness *h = *state;

    start_with_sinks(h);
    h->nodes[0]->cut_us = 50 * H_MS;
    h_begin(h, 0);
    h_run(h, 1);
    h_begin(h, 1);
    h_leave(h, 1);
    h_run(h, 200);
    assert_int_equal(h->nodes[1]->commits, 2);
    assert_int_equal(h->nodes[1]->answers_count, 1);
    assert_int_equal(h->nodes[1]->placed_count, 2);
}

/* The cause may pass by itself, but not within a round trip. */
H_TEST(a_failed_rotation_is_requested_again_after_a_second)
{
    struct harness *h = *state;

    start_with_sinks(h);
    h->nodes[2]->cut_fails_with = "no";
    h_leave(h, 1);
    h_run(h, CHECKPOINT_RETRY_MS - 1);
    assert_int_equal(h->nodes[1]->cuts, 1);
    h->nodes[2]->cut_fails_with = NULL;
    h_run(h, 100);
    assert_int_equal(h->nodes[1]->cuts, 2);
    assert_int_equal(h->nodes[1]->placed_count, 2);
}
