/* Why an attempt aborts, which members have failed, and when these are suspended. */
#include "tests/sim/checkpoint/tap.h"

enum {
    END_MS = ALIGN_MS + 1000, /* of an attempt */
};

static const char UNREAD[] = "the sink of words has 41 KiB unread";

/* The node's cuts never end. They wait for `text`, and for the first `count` of nodes 3
 * and 77, which is no member. */
static void block(uint64_t node, const char *text, size_t count)
{
    static const uint64_t nodes[] = {3, 77};

    tap(node)->is_stuck = true;
    tap(node)->blockers.nodes = nodes;
    tap(node)->blockers.nodes_count = count;
    SEEN_COPY(tap(node)->blockers.text, text);
}

/* --- aborts --- */

TAP_TEST(a_late_member_names_its_blockers_before_the_abort)
{
    struct world *w = cluster(3);
    uint64_t before_us = w->now_us;

    block(2, UNREAD, 0);
    expect_abort(w, 1, END_MS,
            "node 2 did not finish in time: the sink of words has 41 KiB "
            "unread");
    assert_in_range((seen(1)->answers[0].at_us - before_us) / 1000, ALIGN_MS * 7 / 8,
            ALIGN_MS * 7 / 8 + 10 * TAP_HOP_MS);
    expect_missing(w, 2);
}

/* Node 3 is paused, so that the cuts of all others wait for its barrier. */
TAP_TEST(late_refusals_are_collected_and_silent_members_fail)
{
    struct world *w = cluster(4);
    const char *reason;

    (void)expect_commit(w, 1, 100);
    world_apply(w, 3, WORLD_PAUSE);
    reason = request(w, 1, END_MS)->reason;
    assert_contains(reason, "node 1 did not finish in time: no barrier from node 3; ");
    assert_contains(reason, "node 2 did not finish in time: no barrier from node 3; ");
    assert_contains(reason, "node 4 did not finish in time: no barrier from node 3; ");
    assert_contains(reason, "; no answer from node 3");
    expect_missing(w, 3);
}

TAP_TEST(members_named_in_a_refusal_fail_instead_of_its_sender)
{
    struct world *w = cluster(3);

    block(2, "a barrier", 2);
    block(3, "a barrier", 0);
    (void)request(w, 1, END_MS);
    expect_missing(w, 3);
}

TAP_TEST(a_late_cut_of_the_leader_aborts)
{
    struct world *w = cluster(2);

    block(1, UNREAD, 0);
    expect_abort(w, 2, END_MS,
            "node 1 did not finish in time: the sink of words has 41 KiB "
            "unread");
}

TAP_TEST(a_member_that_cannot_take_part_refuses_at_once)
{
    static const char reason[] = "node 2 could not complete the checkpoint: a "
                                 "stream of node 3 was lost";
    struct world *w = cluster(3);

    (void)expect_commit(w, 1, 100); /* opens the connections */
    tap(2)->cut_error = "a stream of node 3 was lost";
    tap(2)->cut_error_peer = 3;
    expect_abort(w, 1, 3 * TAP_HOP_MS + 1, reason);
    expect_missing(w, 3);
    world_run(w, 2 * TAP_HOP_MS);
    assert_string_equal(seen(3)->outcome_text, reason);
}

/* --- suspension --- */

static bool is_suspended(struct world *w, uint64_t member)
{
    return checkpoint_health(core(w, 1), member)->is_suspended;
}

static void expect_late_abort(struct world *w)
{
    assert_int_equal(request(w, 1, END_MS)->outcome, SHUFFLE_OUTCOME_ABORTED);
}

/* Requests a checkpoint at node 1 every 100 ms, for that long. */
static void request_for(struct world *w, uint64_t ms)
{
    for (uint64_t end_ms = world_now_ms(w) + ms; world_now_ms(w) < end_ms;) {
        (void)request(w, 1, 100);
        world_run(w, 100);
    }
}

/* Unlike a refusal, this counts each time. */
TAP_TEST(an_unreachable_member_aborts_at_once_and_is_suspended_after_twice)
{
    struct world *w = cluster(3);

    world_apply(w, 3, WORLD_KILL);
    expect_abort(w, 1, 10,
            "node 3 cannot be reached: node 3 at 10.0.0.3:7742: connection "
            "refused");
    expect_missing(w, 3);
    assert_false(is_suspended(w, 3));
    (void)request(w, 1, 200);
    assert_true(is_suspended(w, 3));
}

/* Node 3 has not yet seen that node 1 is live. */
TAP_TEST(refusals_within_half_the_timeout_count_once)
{
    struct world *w = cluster(3);
    struct checkpoint_member leader = core(w, 3)->peers[0].facts;

    leader.live = false;
    checkpoint_member_changed(core(w, 3), now_us(w, 3), &leader);
    request_for(w, ALIGN_MS / 2 - 100);
    assert_int_equal(latest(w, 1)->outcome, SHUFFLE_OUTCOME_ABORTED);
    assert_false(is_suspended(w, 3));
    request_for(w, 200); /* longer than half of the timeout */
    assert_true(is_suspended(w, 3));
}

static void on_disk_ready(struct world *w, const struct world_event *event)
{
    (void)event;
    world_hang_disk(w, 2, false);
}

/* All nodes know that node 1 has become the leader. The previous one, node 2, stores a
 * decision for another second. */
static struct world *while_node_2_stores(void)
{
    struct world *w = cluster_with_joining_node_1();

    world_hang_disk(w, 2, true);
    (void)world_barrier(w, 2);
    await(w, is_leader, 1);
    await(w, is_converged, 0);
    assert_true(is_storing(w, 2));
    (void)world_at(w, w->now_us + 1000000, on_disk_ready);
    return w;
}

/* Each refusal would otherwise start the next attempt. */
TAP_TEST(a_refused_request_is_delayed)
{
    struct world *w = while_node_2_stores();

    (void)world_barrier(w, 2);
    world_run(w, 2 * ALIGN_MS);
    assert_int_equal(seen(2)->answers_count, 2);
    assert_int_equal(seen(2)->answers[1].outcome, SHUFFLE_OUTCOME_COMMITTED);
    assert_in_range(core(w, 1)->attempts, 1, 3);
}

TAP_TEST(a_member_that_stores_a_decision_is_not_suspended)
{
    struct world *w = while_node_2_stores();

    request_for(w, 2000);
    assert_int_equal(latest(w, 1)->outcome, SHUFFLE_OUTCOME_COMMITTED);
    assert_int_equal(latest(w, 1)->members_count, 3);
    assert_int_equal(seen(2)->commits, seen(1)->commits + 1);
}

/* Attempts 10 s apart. A digit is a commit with so many members, '-' an abort. */
static void expect_attempts(struct world *w, const char *expected)
{
    char outcomes[64] = "";

    for (size_t i = 0; expected[i] != '\0'; i++) {
        outcomes[i] = request(w, 1, END_MS)->outcome == SHUFFLE_OUTCOME_COMMITTED
                              ? (char)('0' + latest(w, 1)->members_count)
                              : '-';
        world_run(w, 10000);
    }
    assert_string_equal(outcomes, expected);
}

/* Its sink is paused; the node itself answers everything. */
TAP_TEST(a_refusing_member_is_excluded_for_longer_each_time)
{
    struct world *w = cluster(3);

    block(3, UNREAD, 0);
    expect_attempts(w, "--2-22-222-222");
    tap(3)->is_stuck = false;
    expect_attempts(w, "23333333");
    tap(3)->is_stuck = true;
    expect_attempts(w, "--2-22-222-2222-22222-222222-2222222");
    expect_attempts(w, "-22222222-22222222-"); /* CHECKPOINT_EXCLUDED_MAX */
}

/* Node 3 acks, but its barrier does not reach node 2. */
TAP_TEST(a_member_that_others_cannot_reach_is_suspended)
{
    struct world *w = cluster(3);

    block(2, "no barrier from node 3", 1);
    expect_attempts(w, "--");
    assert_true(is_suspended(w, 3));
    assert_false(is_suspended(w, 2));
}

TAP_TEST(a_suspended_member_is_probed_and_readmitted)
{
    struct world *w = cluster(3);
    const struct checkpoint_peer *health;

    block(3, UNREAD, 0);
    for (int i = 0; i < 2; i++) {
        assert_false(is_suspended(w, 3));
        expect_late_abort(w);
    }
    health = checkpoint_health(core(w, 1), 3);
    assert_true(health->is_suspended);
    assert_int_equal(health->failed_count, 2);
    assert_int_equal(health->failed[0], 1);
    assert_int_equal(health->failed[1], 2);
    (void)expect_commit(w, 1, 100);
    assert_int_equal(latest(w, 1)->members_count, 2);
    world_run(w, 3 * TAP_HOP_MS); /* the answer to the probe */
    assert_false(is_suspended(w, 3));
    expect_late_abort(w);
    assert_true(is_suspended(w, 3));
    tap(3)->is_stuck = false;
    for (int i = 0; i < 2; i++) { /* it had answered, and misses two */
        (void)expect_commit(w, 1, 100);
        assert_int_equal(latest(w, 1)->members_count, 2);
    }
    world_run(w, CHECKPOINT_PROBE_MS + 10); /* probes between attempts */
    assert_false(is_suspended(w, 3));
    (void)expect_commit(w, 1, 100);
    assert_int_equal(latest(w, 1)->members_count, 3);
    assert_int_equal(checkpoint_health(core(w, 1), 3)->failed_count, 0);
}

TAP_TEST(a_suspended_member_gets_the_outcome_it_requested)
{
    struct world *w = cluster(3);

    core(w, 1)->peers[1].is_suspended = true; /* node 3 */
    core(w, 1)->probe_due_us = UINT64_MAX;
    (void)expect_commit(w, 3, 2000);
    assert_int_equal(seen(3)->cuts, 0);
    assert_int_equal(latest(w, 3)->members_count, 2);
}

TAP_TEST(failures_of_other_members_reset_the_count)
{
    struct world *w = cluster(3);

    for (int i = 0; i < 6; i++) {
        tap(2)->is_stuck = i % 2 == 0;
        tap(3)->is_stuck = i % 2 != 0;
        expect_late_abort(w);
    }
    assert_false(is_suspended(w, 2));
    assert_false(is_suspended(w, 3));
}
