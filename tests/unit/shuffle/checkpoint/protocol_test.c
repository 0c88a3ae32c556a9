/* The protocol of checkpoints, after LaminarDB's tests: docs/internals/agreement.md, "The
 * protocol". */
#include "tests/unit/shuffle/checkpoint/fixture.h"

#include "base/macros.h"

/* --- announcements and acks --- */

F_TEST(an_announcement_begins_the_cut_that_it_names)
{
    struct fixture *f = *state;
    struct f_made_prepare prepare;

    f_start_beside(f, 1, f_member(9));
    f_make_prepare(f, 9, 5, &prepare);
    prepare.a.checkpoint_id = 42;
    f_announce(f, 9, 0, prepare.a);
    assert_int_equal(f->seen.cuts, 1);
    assert_int_equal(f->seen.order.epoch, 5);
    assert_int_equal(f->seen.order.cut_id, 42);
    assert_int_equal(f->seen.order.announced, 42);
    assert_int_equal(f->seen.order.members_count, 1);
    assert_int_equal(f->seen.order_weft, 1);
}

F_TEST(a_listed_member_that_is_not_known_yet_counts_as_weft)
{
    struct fixture *f = *state;
    struct f_made_prepare prepare;

    f_start_beside(f, 1, f_member(9));
    f_make_prepare(f, 9, 5, &prepare);
    prepare.a.members = (const uint64_t[]){1, 9, 12};
    prepare.a.generations = (const uint64_t[]){1001, 1009, 1012};
    prepare.a.members_count = 3;
    f_announce(f, 9, 0, prepare.a);
    assert_int_equal(f->seen.order_weft, 2);
}

F_TEST(the_history_names_the_first_excluded_members)
{
    struct fixture *f = *state;
    struct f_made_prepare prepare;
    uint64_t left_out[CHECKPOINT_NAMED_MAX + 10];

    f_start_beside(f, 1, f_member(9));
    f_make_prepare(f, 9, 5, &prepare);
    prepare.a.left_out = left_out;
    prepare.a.left_out_count = CHECKPOINT_NAMED_MAX + 10;
    for (size_t i = 0; i < prepare.a.left_out_count; i++) {
        left_out[i] = 100 + i;
    }
    f_announce(f, 9, 0, prepare.a);
    assert_int_equal(f->seen.cuts, 1);
    assert_int_equal(f_latest(f)->excluded_count, CHECKPOINT_NAMED_MAX);
    assert_int_equal(f_latest(f)->excluded[CHECKPOINT_NAMED_MAX - 1], 99 + CHECKPOINT_NAMED_MAX);
}

F_TEST(the_leaders_next_attempt_ends_the_previous_one)
{
    struct fixture *f = *state;
    struct f_made_prepare prepare;

    f_start_beside(f, 1, f_member(9));
    f_prepare(f, 9, 5, &prepare);
    assert_int_equal(f->seen.cuts, 1);
    assert_true(checkpoint_is_running(&f->cp));
    f_make_prepare(f, 9, 6, &prepare);
    prepare.members[0] = 9;
    prepare.generations[0] = 1009;
    prepare.a.members_count = 1;
    f_announce(f, 9, 0, prepare.a);
    assert_int_equal(f->seen.cuts, 1);
    assert_false(checkpoint_is_running(&f->cp));
}

F_TEST(a_lone_node_announces_and_commits)
{
    struct fixture *f = *state;
    struct control_announcement a;

    f_start(f, 1);
    assert_int_equal(f_request(f, 100)->epoch, 1);
    assert_int_equal(f->seen.answers[0].outcome, SHUFFLE_OUTCOME_COMMITTED);
    assert_true(control_read_announcement(&f->memory, bytes_text(f->seen.barrier), &a));
    assert_int_equal(a.phase, CHECKPOINT_COMMIT);
    assert_int_equal(a.epoch, 1);
    assert_int_equal(f_latest(f)->step_us[CHECKPOINT_WRITTEN], f->cut_us);
    assert_int_equal(f_latest(f)->parked_bytes, 4096);
    assert_int_equal(f->seen.sent, 0);
}

/* --- quorum --- */

F_TEST(acks_of_all_commit_without_a_watermark)
{
    struct fixture *f = *state;

    f_start_leading(f, 3);
    f_run(f, 1);
    assert_int_equal(f->seen.commits, 0);
    f_ack(f, 2, 0, f_make_ack(f));
    assert_int_equal(f->seen.commits, 0);
    f_ack(f, 3, 0, f_make_ack(f));
    assert_int_equal(f->seen.commits, 1);
    assert_false(f->cp.watermark.is_set);
    assert_int_equal(f_latest(f)->last, 3);
}

F_TEST(a_silent_member_is_named_at_the_deadline)
{
    struct fixture *f = *state;

    f_start_leading(f, 3);
    f_run(f, 1);
    f_ack(f, 2, 0, f_make_ack(f));
    f_run(f, F_ALIGN_MS - 2);
    assert_int_equal(f->seen.aborts, 0);
    f_run(f, 2);
    assert_int_equal(f->seen.aborts, 1);
    assert_string_equal(f->seen.outcome_text, "no answer from node 3");
    f_assert_missing(f, 3);
}

static struct control_ack refusal(const struct fixture *f, const char *error)
{
    struct control_ack ack = f_make_ack(f);

    ack.ok = false;
    ack.has_error = true;
    ack.error = bytes_text(error);
    return ack;
}

F_TEST(a_refusal_aborts_at_once_with_its_reason)
{
    struct fixture *f = *state;

    f_start_leading(f, 3);
    f_run(f, 1);
    f_ack(f, 2, 0, f_make_ack(f));
    f_ack(f, 3, 0, refusal(f, "node 3 gives up: disk full"));
    assert_int_equal(f->seen.aborts, 1);
    assert_string_equal(f->seen.outcome_text, "node 3 gives up: disk full");
    f_assert_missing(f, 3);
}

F_TEST(acks_of_other_attempts_do_not_count)
{
    struct fixture *f = *state;
    struct control_ack ack;

    f_start_leading(f, 2);
    f_run(f, 1);
    ack = f_make_ack(f);
    ack.epoch--;
    f_ack(f, 2, 0, ack);
    ack = f_make_ack(f);
    ack.attempt++;
    f_ack(f, 2, 0, ack);
    ack = f_make_ack(f);
    ack.leader = 7;
    f_ack(f, 2, 0, ack);
    ack = f_make_ack(f);
    ack.checkpoint_id++;
    f_ack(f, 2, 0, ack);
    ack = f_make_ack(f);
    ack.is_weft = false; /* although a Weft member sends it */
    f_ack(f, 2, 9, ack);
    f_ack(f, 77, 0, f_make_ack(f)); /* not a member */
    assert_int_equal(f->seen.commits + f->seen.aborts, 0);
    f_ack(f, 2, 0, f_make_ack(f));
    assert_int_equal(f->seen.commits, 1);
}

static struct control_ack with_watermark(const struct fixture *f, int64_t ms)
{
    struct control_ack ack = f_make_ack(f);

    ack.local_watermark = (struct control_watermark){true, ms};
    return ack;
}

F_TEST(the_lowest_watermark_counts_and_none_is_ignored)
{
    struct fixture *f = *state;
    struct control_announcement a;

    f_start_leading(f, 4);
    f_run(f, 1);
    f_ack(f, 2, 0, with_watermark(f, 100));
    f_ack(f, 3, 0, f_make_ack(f));
    f_ack(f, 4, 0, with_watermark(f, 50));
    assert_true(control_read_announcement(&f->memory, bytes_text(f->seen.barrier), &a));
    assert_int_equal(a.phase, CHECKPOINT_COMMIT);
    assert_true(a.min_watermark.is_set);
    assert_int_equal(a.min_watermark.ms, 50);
    assert_int_equal(f->cp.watermark.ms, 50);
}

/* Replies in order (+id ack, -id refusal, 0 end), the outcome, and the failed
 * member. */
F_TEST(every_row_of_the_quorum_ends_as_it_says)
{
    struct fixture *f = *state;
    static const struct {
        const char *name;
        int words[6];
        char outcome; /* c: committed, a: aborted, w: waiting */
        uint64_t missing;
    } rows[] = {
            {"all ok", {2, 3, 4}, 'c', 0},
            {"one no, others silent", {-3}, 'a', 3},
            {"all others ok, one no", {2, 4, -3}, 'a', 3},
            {"no reply", {0}, 'w', 0},
            {"one ok twice", {2, 2, 3}, 'w', 0},
            {"one ok thrice, the others once", {2, 2, 2, 3, 4}, 'c', 0},
            {"ok and then no: the first word counts", {2, -2, 3, 4}, 'c', 0},
            {"nodes that are not listed", {8, 9, 2, 3}, 'w', 0},
            {"a no of one that is not listed", {-9, 2, 3, 4}, 'c', 0},
    };

    for (size_t r = 0; r < COUNT_OF(rows); r++) {
        f_start_leading(f, 4);
        f_run(f, 1);
        f_member_changed(f, f_member(8)); /* after Prepare: not listed */
        for (size_t k = 0; k < 6 && rows[r].words[k] != 0; k++) {
            int word = rows[r].words[k];
            struct control_ack ack = word > 0 ? f_make_ack(f) : refusal(f, "no");

            f_ack(f, (uint64_t)abs(word), 0, ack);
        }
        if (f->seen.commits != (rows[r].outcome == 'c' ? 1 : 0) ||
                f->seen.aborts != (rows[r].outcome == 'a' ? 1 : 0)) {
            fail_msg("%s", rows[r].name);
        }
        if (rows[r].missing != 0) {
            assert_int_equal(f_latest(f)->missing[0], rows[r].missing);
        }
    }
}

/* --- leader --- */

F_TEST(the_lowest_active_leads)
{
    struct fixture *f = *state;
    static const struct {
        const char *name;
        uint64_t ours;
        bool active;
        uint64_t others[3];
        uint64_t leader;
    } rows[] = {
            {"no node is active", 9, false, {0}, 0},
            {"only id 0", 9, false, {0, 0, 0}, 0},
            {"one", 1, true, {0}, 1},
            {"100, 1, 50", 100, true, {1, 50}, 1},
            {"0, 5, 3", 5, true, {0, 3}, 3},
            {"we are 1", 1, true, {5, 7}, 1},
            {"we are 7", 7, true, {3, 5}, 3},
            {"we are 42, alone", 42, true, {0}, 42},
            {"we are 1, and not active", 1, false, {5, 7}, 5},
    };

    for (size_t r = 0; r < COUNT_OF(rows); r++) {
        f_create(f, rows[r].ours);
        f->is_active = rows[r].active;
        f_boot(f);
        for (size_t k = 0; k < 3; k++) {
            f_member_changed(f, f_member(rows[r].others[k]));
        }
        for (int again = 0; again < 2; again++) {
            if (f->cp.leader != rows[r].leader) {
                fail_msg("%s", rows[r].name);
            }
        }
    }
}

/* --- watermark --- */

static struct control_announcement announcement_with(
        enum checkpoint_phase phase, uint64_t epoch, int64_t ms)
{
    return (struct control_announcement){.epoch = epoch,
            .checkpoint_id = 1,
            .phase = phase,
            .min_watermark = {true, ms},
            .is_weft = true,
            .leader = 1,
            .generation = 1001,
            .attempt = epoch};
}

F_TEST(the_clusters_watermark_only_grows)
{
    struct fixture *f = *state;
    static const struct {
        enum checkpoint_phase phase;
        int64_t ms;
        bool is_set;
        int64_t then;
    } rows[] = {
            {CHECKPOINT_PREPARE, 7, false, 0},
            {CHECKPOINT_ABORT, 7, false, 0},
            {CHECKPOINT_COMMIT, -5, true, -5},
            {CHECKPOINT_COMMIT, 100, true, 100},
            {CHECKPOINT_COMMIT, 250, true, 250},
            {CHECKPOINT_COMMIT, 42, true, 250},
            {CHECKPOINT_COMMIT, 250, true, 250},
            {CHECKPOINT_COMMIT, 12345, true, 12345},
            {CHECKPOINT_COMMIT, 100, true, 12345},
            {CHECKPOINT_PREPARE, 99999, true, 12345},
    };

    f_start_beside(f, 2, f_member(1));
    assert_false(f->cp.watermark.is_set);
    for (size_t r = 0; r < COUNT_OF(rows); r++) {
        struct control_watermark now;

        f_announce(f, 1, 0, announcement_with(rows[r].phase, r + 1, rows[r].ms));
        now = f->cp.watermark;
        assert_int_equal(now.is_set, rows[r].is_set);
        assert_int_equal(now.ms, rows[r].then);
    }
}

/* Weft nodes have no watermark of their own; LaminarDB's acks do. */
F_TEST(a_leader_raises_the_watermark_that_its_members_ack)
{
    struct fixture *f = *state;
    static const int64_t acked[] = {12345, 42};

    for (size_t i = 0; i < 2; i++) {
        f_start_leading(f, 2);
        f_run(f, 1);
        f->cp.watermark = (struct control_watermark){true, 100};
        f_ack(f, 2, 0, with_watermark(f, acked[i]));
        assert_int_equal(f->seen.commits, 1);
        assert_int_equal(f->cp.watermark.ms, i == 0 ? 12345 : 100);
    }
}

/* --- members --- */

F_TEST(unchanged_facts_do_nothing)
{
    struct fixture *f = *state;
    const struct checkpoint_member member = f_member(2);
    struct checkpoint_action action;

    f_start_beside(f, 1, f_member(2));
    for (int i = 0; i < 10; i++) {
        checkpoint_member_changed(&f->cp, f->now_us, &member);
        checkpoint_set_node_state(&f->cp, f->now_us, true, false);
        assert_false(checkpoint_next(&f->cp, &action));
    }
}

F_TEST(a_member_that_leaves_or_restarts_aborts_at_once)
{
    struct fixture *f = *state;
    static const struct {
        const char *reason;
        struct checkpoint_member then; /* id 0: removed */
    } rows[] = {
            {"node 3 was removed", {.id = 0}},
            {"node 3 is dead", {.id = 3, .generation = 1003, .active = true}},
            {"node 3 has restarted", {.id = 3, .generation = 1004, .live = true}},
            {"node 3 has left", {.id = 3, .generation = 1003, .live = true}},
    };

    for (size_t r = 0; r < COUNT_OF(rows); r++) {
        f_start_leading(f, 3);
        f_run(f, 1);
        f_ack(f, 3, 0, f_make_ack(f)); /* an ack does not help */
        if (rows[r].then.id == 0) {
            checkpoint_member_gone(&f->cp, f->now_us, 3);
            f_drain(f);
        } else {
            f_member_changed(f, rows[r].then);
        }
        assert_int_equal(f->seen.aborts, 1);
        assert_string_equal(f->seen.outcome_text, rows[r].reason);
        assert_int_equal(f_latest(f)->missing[0], 3);
    }
}

F_TEST(a_draining_member_still_acks)
{
    struct fixture *f = *state;
    struct checkpoint_member member = f_member(2);

    f_start_leading(f, 2);
    f_run(f, 1);
    member.active = false;
    member.draining = true;
    f_member_changed(f, member);
    f_ack(f, 2, 0, f_make_ack(f));
    assert_int_equal(f->seen.commits, 1);
}

/* --- two phases --- */

F_TEST(an_outcome_that_comes_before_its_prepare_stands)
{
    struct fixture *f = *state;
    struct f_made_prepare prepare;

    f_start_beside(f, 1, f_member(9));
    f_make_prepare(f, 9, 5, &prepare);
    f_decide(f, &prepare, CHECKPOINT_ABORT);
    f_announce(f, 9, 3, prepare.a);
    assert_int_equal(f->seen.cuts, 0);
    f_prepare(f, 9, 6, &prepare);
    f_run(f, 1);
    f_decide(f, &prepare, CHECKPOINT_COMMIT);
    f_announce(f, 9, 4, prepare.a); /* a late key */
    f_announce(f, 9, 5, f_outcome_of(&prepare, CHECKPOINT_COMMIT));
    assert_int_equal(f->seen.cuts, 1);
    assert_int_equal(f->seen.commits, 1);
    assert_contains(f->seen.ack, "\"ok\":true");
}

static struct control_ack plain_ack(uint64_t epoch, bool ok)
{
    return (struct control_ack){.epoch = epoch, .ok = ok};
}

F_TEST(an_ack_from_before_the_attempt_does_not_count)
{
    struct fixture *f = *state;
    uint64_t epoch;

    f_start_beside(f, 1, f_laminar(2));
    f_ack(f, 2, 11, plain_ack(4, true));
    f_begin(f);
    f_run(f, 1);
    epoch = f->cp.lead.attempt.epoch;
    assert_int_equal(epoch, 5); /* above all acked ones */
    f_ack(f, 2, 11, plain_ack(4, true));
    f_ack(f, 2, 11, plain_ack(5, true)); /* the version has not changed */
    f_ack(f, 2, 0, plain_ack(5, true)); /* LaminarDB members send no frames */
    assert_int_equal(f->seen.commits, 0);
    f_run(f, F_ALIGN_MS);
    assert_int_equal(f->seen.aborts, 1);
    f_ack(f, 2, 12, plain_ack(5, true)); /* after the abort */
    f_begin(f);
    f_run(f, 1);
    f_ack(f, 2, 12, plain_ack(5, true));
    assert_int_equal(f->seen.commits, 0);
    f_ack(f, 2, 13, plain_ack(6, true));
    assert_int_equal(f->seen.commits, 1);
}

F_TEST(leadership_lost_before_the_decision_aborts)
{
    struct fixture *f = *state;

    f_start_leading(f, 3);
    f_run(f, 1);
    checkpoint_set_node_state(&f->cp, f->now_us, false, true);
    f_drain(f);
    assert_int_equal(f->seen.aborts, 1);
    assert_string_equal(f->seen.outcome_text, "node 2 has become the leader");
    assert_int_equal(f_latest(f)->missing_count, 0);
}

F_TEST(leadership_lost_without_a_successor_aborts)
{
    struct fixture *f = *state;

    f_start(f, 1);
    f_begin(f);
    checkpoint_set_node_state(&f->cp, f->now_us, false, false);
    f_drain(f);
    assert_string_equal(f->seen.outcome_text, "node 1 is no longer the leader");
}
