/* Deadlines, refusals and lost members: why an attempt aborts, and which members failed. */
#include "tests/unit/node/checkpoint/harness.h"

H_TEST(a_late_member_names_its_blockers_before_the_abort)
{
    struct harness *h = *state;
    const struct h_answer *answer;
    uint64_t before_us;

    h_start(h, 3);
    before_us = h->now_us;
    h->nodes[1]->is_stuck = true;
    h->nodes[1]->blockers = "stage words, 41 KiB unread";
    answer = h_request(h, 0, 3000);
    assert_string_equal(
            answer->reason, "node 2 is not done: stage words, 41 KiB unread");
    assert_in_range(answer->at_us - before_us, (H_ALIGN_MS - 250) * H_MS,
            (H_ALIGN_MS - 249) * H_MS);
    h_assert_missing(h, 2);
}

H_TEST(late_refusals_are_collected_and_silent_members_fail)
{
    struct harness *h = *state;

    h_start(h, 4);
    h->nodes[1]->is_stuck = true;
    h->nodes[1]->blockers = "barriers of nodes 3 and 4";
    h->nodes[1]->blocking[0] = 3;
    h->nodes[1]->blocking[1] = 4;
    h->nodes[1]->blocking_count = 2;
    h->nodes[3]->is_stuck = true;
    h->nodes[3]->blockers = "barrier of node 3";
    h->nodes[3]->blocking[0] = 3;
    h->nodes[3]->blocking_count = 1;
    h_pause(h, 2, 2500 * H_MS);
    h_abort(h, 0, 3000,
            "node 2 is not done: barriers of nodes 3 and 4; node 4 is not "
            "done: barrier of node 3; no answer from node 3");
    h_assert_missing(h, 3);
}

H_TEST(members_named_in_a_refusal_fail_instead_of_its_sender)
{
    struct harness *h = *state;

    h_start(h, 3);
    for (size_t i = 1; i < 3; i++) {
        h->nodes[i]->is_stuck = true;
        h->nodes[i]->blockers = "a barrier";
    }
    h->nodes[1]->blocking[0] = 3;
    h->nodes[1]->blocking[1] = 77; /* not a member */
    h->nodes[1]->blocking_count = 2;
    assert_non_null(h_request(h, 0, 3000));
    h_assert_missing(h, 3);
}

H_TEST(a_late_cut_of_the_leader_aborts)
{
    struct harness *h = *state;

    h_start(h, 2);
    h->nodes[0]->is_stuck = true;
    h->nodes[0]->blockers = "stage lines, 1 KiB unread";
    h_abort(h, 1, 3000, "node 1 is not done: stage lines, 1 KiB unread");
}

TEST(a_member_that_leaves_or_restarts_aborts_at_once)
{
    static const struct {
        const char *reason;
        struct checkpoint_member then; /* id 0: removed */
    } rows[] = {
            {"node 3 was removed", {.id = 0}},
            {"node 3 is dead", {.id = 3, .generation = 1003, .active = true}},
            {"node 3 has restarted",
                    {.id = 3, .generation = 1004, .live = true}},
            {"node 3 has left", {.id = 3, .generation = 1003, .live = true}},
    };

    for (size_t r = 0; r < sizeof(rows) / sizeof(rows[0]); r++) {
        struct harness h;

        h_start_solo(&h, 3);
        h_run(&h, 1);
        h_ack(&h, 0, 3, 0, h_make_ack(&h, 0)); /* an ack does not help */
        if (rows[r].then.id == 0) {
            checkpoint_member_gone(&h.nodes[0]->cp, h.now_us, 3);
            h_drain(&h, 0);
        } else {
            h_member_changed(&h, 0, rows[r].then);
        }
        assert_int_equal(h.nodes[0]->aborts, 1);
        assert_string_equal(h.nodes[0]->outcome_text, rows[r].reason);
        assert_int_equal(h_latest(&h, 0)->missing[0], 3);
        h_close(&h);
    }
}

H_TEST(a_draining_member_still_acks)
{
    struct harness *h = *state;
    struct checkpoint_member member = h_member(2);

    h_start_solo(h, 2);
    h_run(h, 1);
    member.active = false;
    member.draining = true;
    h_member_changed(h, 0, member);
    h_ack(h, 0, 2, 0, h_make_ack(h, 0));
    assert_int_equal(h->nodes[0]->commits, 1);
}

H_TEST(an_unreachable_member_aborts_at_once)
{
    struct harness *h = *state;

    h_start(h, 3);
    h_kill(h, 2);
    h_abort(h, 0, 10, "node 3 cannot be reached: connection refused");
    assert_int_equal(h_latest(h, 0)->missing[0], 3);
}
