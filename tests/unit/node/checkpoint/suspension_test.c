/* Suspension of members that make checkpoints fail, and unlisted peers. */
#include "tests/unit/node/checkpoint/harness.h"

/* One attempt of node 1, until it ends. */
static void attempt(struct harness *h)
{
    h_begin(h, 0);
    h_run(h, H_ALIGN_MS);
}

/* Node 1 leads, and two attempts failed because of member 2. */
static void start(struct harness *h, struct checkpoint_member member)
{
    h_start_beside(h, 1, member);
    h->is_watched = false;
    attempt(h);
    attempt(h);
    assert_true(h_is_suspended(h, 2));
}

/* Requests checkpoints at node 1 for that long. */
static void request_for(struct harness *h, uint64_t ms)
{
    uint64_t end_us = h->now_us + ms * H_MS;

    while (h->now_us < end_us) {
        assert_non_null(h_request(h, 0, 100));
        h_run(h, 100);
    }
}

/* Node 3 has not yet seen that node 1 is live. */
H_TEST(refusals_within_half_the_timeout_count_once)
{
    struct harness *h = *state;
    struct checkpoint_member leader = h_member(1);

    h_start(h, 3);
    leader.live = false;
    h_member_changed(h, 2, leader);
    request_for(h, H_ALIGN_MS / 2 - 100);
    assert_int_equal(h_latest(h, 0)->outcome, SHUFFLE_OUTCOME_ABORTED);
    assert_false(h_is_suspended(h, 3));
    request_for(h, 200); /* longer than half of the timeout */
    assert_true(h_is_suspended(h, 3));
}

/* Unlike a refusal, this counts each time. */
H_TEST(an_unreachable_member_is_suspended_after_two_attempts)
{
    struct harness *h = *state;

    h_start(h, 3);
    h_kill(h, 2);
    request_for(h, 200);
    assert_true(h_is_suspended(h, 3));
}

/* The previous leader, node 2, is storing a decision when node 1 becomes active. */
static void start_while_node_2_stores(struct harness *h)
{
    h_start_under_node_2(h, H_ALIGN_MS / 2 * H_MS);
    h_begin(h, 1);
    h_run(h, 10);
    assert_int_equal(h->nodes[1]->cp.lead.state, LEADER_STORING);
    h->nodes[0]->is_active = true;
    checkpoint_state(&h->nodes[0]->cp, h->now_us, true, false);
    h_gossip_all(h);
}

/* Each refusal would otherwise start the next attempt. */
H_TEST(a_refused_request_is_delayed)
{
    struct harness *h = *state;
    size_t before;

    start_while_node_2_stores(h);
    before = h->prepares_count;
    h_commit(h, 1, 2 * H_ALIGN_MS);
    assert_in_range(h->prepares_count - before, 1, 3);
}

H_TEST(a_member_that_stores_a_decision_is_not_suspended)
{
    struct harness *h = *state;

    start_while_node_2_stores(h);
    request_for(h, H_ALIGN_MS);
    assert_int_equal(h_latest(h, 0)->outcome, SHUFFLE_OUTCOME_COMMITTED);
    assert_int_equal(h_latest(h, 0)->members_count, 3);
    assert_int_equal(h->nodes[1]->commits, h->nodes[0]->commits + 1);
}

/* The outcomes of `count` attempts, 10 s apart: the number of members when
 * committed, '-' when aborted. */
static void run_attempts(struct harness *h, char *outcomes, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        const struct h_answer *answer = h_request(h, 0, 2 * H_ALIGN_MS);

        outcomes[i] = answer->outcome == SHUFFLE_OUTCOME_COMMITTED
                              ? (char)('0' + h_latest(h, 0)->members_count)
                              : '-';
        h_run(h, 10000);
    }
    outcomes[count] = '\0';
}

/* Its sink is paused; the node itself answers everything. */
H_TEST(a_refusing_member_is_excluded_for_longer_each_time)
{
    struct harness *h = *state;
    char outcomes[32];

    h_start(h, 3);
    h->nodes[2]->is_stuck = true;
    h->nodes[2]->blockers = "stage words, 41 KiB unread";
    run_attempts(h, outcomes, 14);
    assert_string_equal(outcomes, "--2-22-222-222");
    h->nodes[2]->is_stuck = false;
    run_attempts(h, outcomes, 8);
    assert_string_equal(outcomes, "23333333");
    h->nodes[2]->is_stuck = true;
    run_attempts(h, outcomes, 5);
    assert_string_equal(outcomes, "--2-2");
}

/* Node 3 acks, but its barrier does not reach node 2. */
H_TEST(a_member_that_others_cannot_reach_is_suspended)
{
    struct harness *h = *state;
    char outcomes[32];

    h_start(h, 3);
    h->nodes[1]->is_stuck = true;
    h->nodes[1]->blockers = "barrier of node 3";
    h->nodes[1]->blocking[0] = 3;
    h->nodes[1]->blocking_count = 1;
    run_attempts(h, outcomes, 2);
    assert_string_equal(outcomes, "--");
    assert_true(h_is_suspended(h, 3));
    assert_false(h_is_suspended(h, 2));
}

H_TEST(a_laminar_member_is_readmitted_after_a_minute)
{
    struct harness *h = *state;

    start(h, h_laminar(2));
    attempt(h);
    assert_int_equal(h_latest(h, 0)->members_count, 1);
    h_run(h, CHECKPOINT_UNPROBED_MS - H_ALIGN_MS - 1);
    assert_true(h_is_suspended(h, 2));
    h_run(h, CHECKPOINT_PROBE_MS);
    assert_false(h_is_suspended(h, 2));
    attempt(h);
    assert_int_equal(h_latest(h, 0)->members_count, 2);
    assert_true(h_is_suspended(h, 2)); /* one more failure is enough */
    h_run(h, CHECKPOINT_UNPROBED_MS - H_ALIGN_MS);
    assert_true(h_is_suspended(h, 2)); /* for another minute */
}

H_TEST(the_abort_announces_the_suspension)
{
    struct harness *h = *state;

    h_start_beside(h, 1, h_member(2));
    h->is_watched = false;
    attempt(h);
    assert_string_equal(h_latest(h, 0)->reason, "no answer from node 2");
    attempt(h);
    assert_string_equal(h_latest(h, 0)->reason,
            "no answer from node 2; unless it answers first, the next "
            "checkpoint excludes node 2, and streams with unacknowledged "
            "records to it fail");
}

H_TEST(the_next_attempt_after_a_minute_lists_a_laminar_member)
{
    struct harness *h = *state;

    start(h, h_laminar(2));
    for (int i = 0; i < 29;
            i++) { /* each attempt probes, which LaminarDB members do not answer */
        attempt(h);
        assert_int_equal(h_latest(h, 0)->members_count, 1);
    }
    h_run(h, H_ALIGN_MS);
    attempt(h);
    assert_int_equal(h_latest(h, 0)->members_count, 2);
}

H_TEST(a_member_that_answers_no_probe_stays_suspended)
{
    struct harness *h = *state;

    start(h, h_member(2));
    h_run(h, 2 * CHECKPOINT_UNPROBED_MS);
    assert_true(h_is_suspended(h, 2));
}

/* Member 2 has a stream with node 77, which the leader does not know yet. */
H_TEST(a_refusal_that_names_an_unlisted_node_is_no_failure)
{
    struct harness *h = *state;
    static const uint64_t UNLISTED[] = {77};

    h_start_beside(h, 1, h_member(2));
    h->is_watched = false;
    for (int i = 0; i < 5; i++) {
        struct control_ack ack;

        h_begin(h, 0);
        ack = h_make_ack(h, 0);
        ack.ok = false;
        ack.missing = UNLISTED;
        ack.missing_count = 1;
        h_ack(h, 0, 2, 0, ack);
        assert_int_equal(h_latest(h, 0)->outcome, SHUFFLE_OUTCOME_ABORTED);
        assert_int_equal(h_latest(h, 0)->missing_count, 0);
    }
    assert_false(h_is_suspended(h, 2));
}

H_TEST(prepare_names_suspended_members)
{
    struct harness *h = *state;

    start(h, h_member(2));
    h->nodes[0]->cut_us = 1000;
    h_begin(h, 0);
    assert_contains(h->nodes[0]->barrier.text, "\"left_out\":[\"2\"]}");
    assert_int_equal(h_latest(h, 0)->excluded_count, 1);
    assert_int_equal(h_latest(h, 0)->excluded[0], 2);
}

/* An attempt of node 1 that finds a stream with the unlisted node 77. */
static void attempt_with_unlisted_peer(struct harness *h)
{
    struct h_node *n = h->nodes[0];

    checkpoint_request(&n->cp, h->now_us, 1);
    h_drain(h, 0);
    assert_true(n->order.is_exact);
    checkpoint_cut(&n->cp, h->now_us, n->order.checkpoint, SHUFFLE_CUT_FAILED,
            77, "node 77 is not listed yet", 0);
    h_drain(h, 0);
    assert_int_equal(h_latest(h, 0)->outcome, SHUFFLE_OUTCOME_ABORTED);
}

H_TEST(an_unlisted_peer_fails_attempts_for_fifteen_seconds)
{
    struct harness *h = *state;

    h_start(h, 1);
    h->nodes[0]->is_stuck = true;
    attempt_with_unlisted_peer(h);
    h_run(h, CHECKPOINT_UNLISTED_MS - 1);
    attempt_with_unlisted_peer(h);
    h_run(h, 1);
    h->nodes[0]->is_stuck = false;
    attempt(h);
    assert_false(h->nodes[0]->order.is_exact);
    assert_int_equal(h_latest(h, 0)->outcome, SHUFFLE_OUTCOME_COMMITTED);
    attempt(h);
    assert_true(h->nodes[0]->order.is_exact);
}

/* The next attempt may be much later: a new unlisted peer is waited for again. */
H_TEST(a_listed_peer_ends_the_wait_for_it)
{
    struct harness *h = *state;

    h_start(h, 1);
    h->is_watched = false;
    h->nodes[0]->is_stuck = true;
    attempt_with_unlisted_peer(h);
    h_member_changed(h, 0, h_member(77));
    h_run(h, CHECKPOINT_UNLISTED_MS);
    h_begin(h, 0);
    assert_int_equal(h->nodes[0]->order.members_count, 1);
    assert_true(h->nodes[0]->order.is_exact);
}

H_TEST(a_suspended_member_is_probed_and_readmitted)
{
    struct harness *h = *state;
    struct checkpoint_health health;

    h_start(h, 3);
    h->nodes[2]->is_stuck = true;
    h->nodes[2]->blockers = "stage words, 41 KiB unread";
    for (int i = 0; i < 2; i++) {
        assert_false(h_is_suspended(h, 3));
        assert_int_equal(
                h_request(h, 0, 3000)->outcome, SHUFFLE_OUTCOME_ABORTED);
    }
    health = checkpoint_health(&h->nodes[0]->cp, 3);
    assert_true(health.is_suspended);
    assert_int_equal(health.epochs_count, 2);
    assert_int_equal(health.epochs[0], 1);
    assert_int_equal(health.epochs[1], 2);
    h_commit(h, 0, 3000);
    assert_int_equal(h_latest(h, 0)->members_count, 2);
    h_run(h, 1); /* the answer to the probe */
    assert_false(h_is_suspended(h, 3));
    assert_int_equal(h_request(h, 0, 3000)->outcome, SHUFFLE_OUTCOME_ABORTED);
    assert_true(h_is_suspended(h, 3));
    h->nodes[2]->is_stuck = false;
    for (int i = 0; i < 2;
            i++) { /* it had answered, and is excluded from two */
        h_commit(h, 0, 3000);
        assert_int_equal(h_latest(h, 0)->members_count, 2);
    }
    h_run(h, 5010); /* probes are also sent between attempts */
    assert_false(h_is_suspended(h, 3));
    h_commit(h, 0, 3000);
    assert_int_equal(h_latest(h, 0)->members_count, 3);
    assert_int_equal(checkpoint_health(&h->nodes[0]->cp, 3).epochs_count, 0);
}

H_TEST(a_new_generation_or_a_new_leader_ends_suspensions)
{
    struct harness *h = *state;
    struct checkpoint_member member = h_member(2);

    h_start_solo(h, 2);
    h_run(h, H_ALIGN_MS);
    attempt(h);
    assert_true(h_is_suspended(h, 2));
    member.generation++;
    h_member_changed(h, 0, member);
    assert_false(h_is_suspended(h, 2));
    for (int i = 0; i < 2; i++) {
        attempt(h);
    }
    assert_true(h_is_suspended(h, 2));
    checkpoint_state(&h->nodes[0]->cp, h->now_us, false, true);
    h_drain(h, 0);
    assert_false(h_is_suspended(h, 2));
}

H_TEST(with_patience_0_no_member_is_suspended)
{
    struct harness *h = *state;

    h_create(h, 1);
    h->nodes[0]->options.patience = 0;
    h_boot(h, 0);
    h->is_watched = false;
    h_member_changed(h, 0, h_member(2));
    for (int i = 0; i < 12; i++) {
        attempt(h);
    }
    assert_false(h_is_suspended(h, 2));
    assert_int_equal(checkpoint_health(&h->nodes[0]->cp, 2).epochs_count,
            CHECKPOINT_FAILED_MAX);
}

H_TEST(failures_of_other_members_reset_the_count)
{
    struct harness *h = *state;

    h_start(h, 3);
    for (int i = 0; i < 6; i++) {
        h->nodes[1]->is_stuck = i % 2 == 0;
        h->nodes[2]->is_stuck = i % 2 != 0;
        assert_int_equal(
                h_request(h, 0, 3000)->outcome, SHUFFLE_OUTCOME_ABORTED);
    }
    assert_false(h_is_suspended(h, 2));
    assert_false(h_is_suspended(h, 3));
}
