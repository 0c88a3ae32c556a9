/* The protocol of checkpoints, after LaminarDB's tests: docs/wire.md, "The protocol". */
#include "tests/unit/node/checkpoint/harness.h"

/* --- announcements and acks --- */

H_TEST(an_announcement_begins_the_cut_that_it_names)
{
    struct harness *h = *state;
    struct h_made_prepare prepare;

    h_start_beside(h, 1, h_member(9));
    h_make_prepare(h, 0, 9, 5, &prepare);
    prepare.a.checkpoint_id = 42;
    h_announce(h, 0, 9, 0, prepare.a);
    assert_int_equal(h->nodes[0]->cuts, 1);
    assert_int_equal(h->nodes[0]->order.epoch, 5);
    assert_int_equal(h->nodes[0]->order.checkpoint, 42);
    assert_int_equal(h->nodes[0]->order.announced, 42);
    assert_int_equal(h->nodes[0]->order.members_count, 1);
    assert_int_equal(h->nodes[0]->order_weft, 1);
}

H_TEST(the_history_names_the_first_excluded_members)
{
    struct harness *h = *state;
    struct h_made_prepare prepare;
    uint64_t left_out[CHECKPOINT_NAMED_MAX + 10];

    h_start_beside(h, 1, h_member(9));
    h_make_prepare(h, 0, 9, 5, &prepare);
    prepare.a.left_out = left_out;
    prepare.a.left_out_count = CHECKPOINT_NAMED_MAX + 10;
    for (size_t i = 0; i < prepare.a.left_out_count; i++) {
        left_out[i] = 100 + i;
    }
    h_announce(h, 0, 9, 0, prepare.a);
    assert_int_equal(h->nodes[0]->cuts, 1);
    assert_int_equal(h_latest(h, 0)->excluded_count, CHECKPOINT_NAMED_MAX);
    assert_int_equal(h_latest(h, 0)->excluded[CHECKPOINT_NAMED_MAX - 1],
            99 + CHECKPOINT_NAMED_MAX);
}

H_TEST(the_leaders_next_attempt_ends_the_previous_one)
{
    struct harness *h = *state;
    struct h_made_prepare prepare;

    h_start_beside(h, 1, h_member(9));
    h_prepare(h, 9, 5, &prepare);
    assert_int_equal(h->nodes[0]->cuts, 1);
    assert_true(checkpoint_is_running(&h->nodes[0]->cp));
    h_make_prepare(h, 0, 9, 6, &prepare);
    prepare.members[0] = 9;
    prepare.generations[0] = 1009;
    prepare.a.members_count = 1;
    h_announce(h, 0, 9, 0, prepare.a);
    assert_int_equal(h->nodes[0]->cuts, 1);
    assert_false(checkpoint_is_running(&h->nodes[0]->cp));
}

H_TEST(a_silent_leader_begins_nothing)
{
    struct harness *h = *state;

    h_start(h, 3);
    h_run(h, 60000);
    for (size_t i = 0; i < 3; i++) {
        assert_int_equal(h->nodes[i]->cuts, 0);
        assert_int_equal(h->nodes[i]->sent, 0);
        assert_string_equal(h->nodes[i]->barrier.text, "");
    }
}

H_TEST(a_lone_node_announces_and_commits)
{
    struct harness *h = *state;
    struct control_announcement a;

    h_start(h, 1);
    assert_int_equal(h_commit(h, 0, 100)->epoch, 1);
    assert_true(control_read_announcement(
            &h->memory, bytes_text(h->nodes[0]->barrier.text), &a));
    assert_int_equal(a.phase, CONTROL_COMMIT);
    assert_int_equal(a.epoch, 1);
    assert_int_equal(h->nodes[0]->sent, 0);
}

/* --- quorum --- */

H_TEST(acks_of_all_commit_without_a_watermark)
{
    struct harness *h = *state;

    h_start_solo(h, 3);
    h_run(h, 1);
    assert_int_equal(h->nodes[0]->commits, 0);
    h_ack(h, 0, 2, 0, h_make_ack(h, 0));
    assert_int_equal(h->nodes[0]->commits, 0);
    h_ack(h, 0, 3, 0, h_make_ack(h, 0));
    assert_int_equal(h->nodes[0]->commits, 1);
    assert_false(checkpoint_cluster_watermark(&h->nodes[0]->cp).is_set);
    assert_int_equal(h_latest(h, 0)->last, 3);
}

H_TEST(a_silent_member_is_named_at_the_deadline)
{
    struct harness *h = *state;

    h_start_solo(h, 3);
    h_run(h, 1);
    h_ack(h, 0, 2, 0, h_make_ack(h, 0));
    h_run(h, H_ALIGN_MS - 2);
    assert_int_equal(h->nodes[0]->aborts, 0);
    h_run(h, 2);
    assert_int_equal(h->nodes[0]->aborts, 1);
    assert_string_equal(h->nodes[0]->outcome_text, "no answer from node 3");
    h_assert_missing(h, 3);
}

static struct control_ack refusal(const struct harness *h, const char *error)
{
    struct control_ack ack = h_make_ack(h, 0);

    ack.ok = false;
    ack.has_error = true;
    ack.error = bytes_text(error);
    return ack;
}

H_TEST(a_refusal_aborts_at_once_with_its_reason)
{
    struct harness *h = *state;

    h_start_solo(h, 3);
    h_run(h, 1);
    h_ack(h, 0, 2, 0, h_make_ack(h, 0));
    h_ack(h, 0, 3, 0, refusal(h, "node 3 gives up: disk full"));
    assert_int_equal(h->nodes[0]->aborts, 1);
    assert_string_equal(
            h->nodes[0]->outcome_text, "node 3 gives up: disk full");
    h_assert_missing(h, 3);
}

H_TEST(acks_of_other_attempts_do_not_count)
{
    struct harness *h = *state;
    struct control_ack ack;

    h_start_solo(h, 2);
    h_run(h, 1);
    ack = h_make_ack(h, 0);
    ack.epoch--;
    h_ack(h, 0, 2, 0, ack);
    ack = h_make_ack(h, 0);
    ack.attempt++;
    h_ack(h, 0, 2, 0, ack);
    ack = h_make_ack(h, 0);
    ack.leader = 7;
    h_ack(h, 0, 2, 0, ack);
    ack = h_make_ack(h, 0);
    ack.checkpoint_id++;
    h_ack(h, 0, 2, 0, ack);
    ack = h_make_ack(h, 0);
    ack.is_weft = false; /* although a Weft member sends it */
    h_ack(h, 0, 2, 9, ack);
    h_ack(h, 0, 77, 0, h_make_ack(h, 0)); /* not a member */
    assert_int_equal(h->nodes[0]->commits + h->nodes[0]->aborts, 0);
    h_ack(h, 0, 2, 0, h_make_ack(h, 0));
    assert_int_equal(h->nodes[0]->commits, 1);
}

static struct control_ack with_watermark(const struct harness *h, int64_t ms)
{
    struct control_ack ack = h_make_ack(h, 0);

    ack.local_watermark = (struct control_watermark){true, ms};
    return ack;
}

H_TEST(the_lowest_watermark_counts_and_none_is_ignored)
{
    struct harness *h = *state;
    struct control_announcement a;

    h_start_solo(h, 4);
    h_run(h, 1);
    h_ack(h, 0, 2, 0, with_watermark(h, 100));
    h_ack(h, 0, 3, 0, h_make_ack(h, 0));
    h_ack(h, 0, 4, 0, with_watermark(h, 50));
    assert_true(control_read_announcement(
            &h->memory, bytes_text(h->nodes[0]->barrier.text), &a));
    assert_int_equal(a.phase, CONTROL_COMMIT);
    assert_true(a.min_watermark.is_set);
    assert_int_equal(a.min_watermark.ms, 50);
    assert_int_equal(checkpoint_cluster_watermark(&h->nodes[0]->cp).ms, 50);
}

/* Replies in order (+id ack, -id refusal, 0 end), the outcome, and the failed
 * member. */
TEST(every_row_of_the_quorum_ends_as_it_says)
{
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

    for (size_t r = 0; r < sizeof(rows) / sizeof(rows[0]); r++) {
        struct harness h;

        h_start_solo(&h, 4);
        h_run(&h, 1);
        h_member_changed(&h, 0, h_member(8)); /* after Prepare: not listed */
        for (size_t k = 0; k < 6 && rows[r].words[k] != 0; k++) {
            int word = rows[r].words[k];
            struct control_ack ack =
                    word > 0 ? h_make_ack(&h, 0) : refusal(&h, "no");

            h_ack(&h, 0, (uint64_t)abs(word), 0, ack);
        }
        if (h.nodes[0]->commits != (rows[r].outcome == 'c' ? 1 : 0) ||
                h.nodes[0]->aborts != (rows[r].outcome == 'a' ? 1 : 0)) {
            fail_msg("%s", rows[r].name);
        }
        if (rows[r].missing != 0) {
            assert_int_equal(h_latest(&h, 0)->missing[0], rows[r].missing);
        }
        h_close(&h);
    }
}

H_TEST(three_nodes_commit_in_a_round_trip)
{
    struct harness *h = *state;
    const struct h_answer *answer;
    uint64_t before_us;

    h_start(h, 3);
    before_us = h->now_us;
    answer = h_commit(h, 0, 100);
    /* Prepare, the cut, and an ack. */
    assert_int_equal(
            answer->at_us - before_us, 2 * H_FRAME_US + h->nodes[1]->cut_us);
    h_run(h, 1);
    for (size_t i = 0; i < 3; i++) {
        assert_int_equal(h->nodes[i]->commits, 1);
        assert_int_equal(h_latest(h, i)->epoch, 1);
    }
}

H_TEST(an_attempt_commits_by_keys_alone)
{
    struct harness *h = *state;

    h_start(h, 3);
    h->nodes[0]->slow_us = 3600 * 1000000ull;
    h->nodes[1]->slow_us = 3600 * 1000000ull;
    h->nodes[2]->slow_us = 3600 * 1000000ull;
    h_commit(h, 0, 2000);
    h_run(h, 600);
    assert_int_equal(h->nodes[1]->commits, 1);
    assert_int_equal(h->nodes[2]->commits, 1);
}

/* --- leader --- */

TEST(the_lowest_active_leads)
{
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

    for (size_t r = 0; r < sizeof(rows) / sizeof(rows[0]); r++) {
        struct harness h;
        size_t i;

        h_init(&h, 1);
        i = h_add(&h, rows[r].ours);
        h.nodes[i]->is_active = rows[r].active;
        h_boot(&h, i);
        for (size_t k = 0; k < 3; k++) {
            h_member_changed(&h, i, h_member(rows[r].others[k]));
        }
        for (int again = 0; again < 2; again++) {
            if (checkpoint_leader(&h.nodes[i]->cp) != rows[r].leader) {
                fail_msg("%s", rows[r].name);
            }
        }
        h_close(&h);
    }
}

static size_t self_leaders(const struct harness *h)
{
    size_t count = 0;

    for (size_t i = 0; i < h->nodes_count; i++) {
        count += h->nodes[i]->is_up && checkpoint_leader(&h->nodes[i]->cp) ==
                                               h->nodes[i]->id
                         ? 1
                         : 0;
    }
    return count;
}

static bool all_follow(const struct harness *h, uint64_t leader, unsigned mask)
{
    for (size_t i = 0; i < h->nodes_count; i++) {
        if (((mask >> i) & 1) != 0 && h->nodes[i]->is_up &&
                checkpoint_leader(&h->nodes[i]->cp) != leader) {
            return false;
        }
    }
    return true;
}

H_TEST(three_nodes_agree_on_one_leader)
{
    struct harness *h = *state;

    h_init(h, 1);
    h_boot(h, h_add(h, 8));
    h_boot(h, h_add(h, 3));
    h_boot(h, h_add(h, 5));
    h_gossip_all(h);
    assert_true(all_follow(h, 3, 7));
    assert_int_equal(self_leaders(h), 1);
}

H_TEST(when_the_leader_leaves_the_next_one_leads)
{
    struct harness *h = *state;

    h_start(h, 3);
    h->nodes[0]->is_active = false;
    checkpoint_state(&h->nodes[0]->cp, h->now_us, false, false);
    h_run(h, 1000);
    assert_true(all_follow(h, 2, 7));
    assert_int_equal(self_leaders(h), 1);
    h_commit(h, 2, 1000);
}

H_TEST(each_side_has_its_leader_until_it_heals)
{
    struct harness *h = *state;

    h_start(h, 4);
    h_split(h, 3);
    h_run(h, 5000);
    assert_true(all_follow(h, 1, 3));
    assert_true(all_follow(h, 3, 12));
    h_commit(h, 1, 1000);
    h_commit(h, 3, 1000);
    h_split(h, 0);
    h_run(h, 1500);
    assert_true(all_follow(h, 1, 15));
    h_commit(h, 3, 2000);
    assert_int_equal(h_latest(h, 0)->members_count, 4);
}

H_TEST(with_expect_the_smaller_half_commits_nothing)
{
    struct harness *h = *state;
    const struct h_answer *answer;

    h_create(h, 4);
    for (size_t i = 0; i < 4; i++) {
        h->nodes[i]->options.expect = 4;
    }
    h_boot_all(h);
    h_commit(h, 0, 100);
    h_split(h, 3);
    h_run(h, 5000);
    h_refuse(h, 0, 100,
            "2 of 4 expected members are here, and a checkpoint takes more "
            "than half of them");
    answer = h_request(h, 3, 100); /* a member refuses it itself */
    assert_true(answer->is_refused);
    h_split(h, 0);
    h_run(h, 1500);
    h_commit(h, 3, 1000);
}

/* --- watermark --- */

static struct control_announcement announcement_with(
        enum control_phase phase, uint64_t epoch, int64_t ms)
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

H_TEST(the_clusters_watermark_only_grows)
{
    struct harness *h = *state;
    static const struct {
        enum control_phase phase;
        int64_t ms;
        bool is_set;
        int64_t then;
    } rows[] = {
            {CONTROL_PREPARE, 7, false, 0},
            {CONTROL_ABORT, 7, false, 0},
            {CONTROL_COMMIT, -5, true, -5},
            {CONTROL_COMMIT, 100, true, 100},
            {CONTROL_COMMIT, 250, true, 250},
            {CONTROL_COMMIT, 42, true, 250},
            {CONTROL_COMMIT, 250, true, 250},
            {CONTROL_COMMIT, 12345, true, 12345},
            {CONTROL_COMMIT, 100, true, 12345},
            {CONTROL_PREPARE, 99999, true, 12345},
    };

    h_start_beside(h, 2, h_member(1));
    assert_false(checkpoint_cluster_watermark(&h->nodes[0]->cp).is_set);
    for (size_t r = 0; r < sizeof(rows) / sizeof(rows[0]); r++) {
        struct control_watermark now;

        h_announce(h, 0, 1, 0,
                announcement_with(rows[r].phase, r + 1, rows[r].ms));
        now = checkpoint_cluster_watermark(&h->nodes[0]->cp);
        assert_int_equal(now.is_set, rows[r].is_set);
        assert_int_equal(now.ms, rows[r].then);
    }
}

/* Weft nodes have no watermark of their own; LaminarDB's acks do. */
TEST(a_leader_raises_the_watermark_that_its_members_ack)
{
    static const int64_t acked[] = {12345, 42};

    for (size_t i = 0; i < 2; i++) {
        struct harness h;

        h_start_solo(&h, 2);
        h_run(&h, 1);
        h.nodes[0]->cp.watermark = (struct control_watermark){true, 100};
        h_ack(&h, 0, 2, 0, with_watermark(&h, acked[i]));
        assert_int_equal(h.nodes[0]->commits, 1);
        assert_int_equal(checkpoint_cluster_watermark(&h.nodes[0]->cp).ms,
                i == 0 ? 12345 : 100);
        h_close(&h);
    }
}

/* --- members --- */

H_TEST(a_new_generation_leads_again)
{
    struct harness *h = *state;

    h_start(h, 3);
    assert_non_null(h_request(h, 0, 100));
    h_kill(h, 0);
    h_run(h, 5000);
    assert_true(all_follow(h, 2, 6));
    assert_int_equal(h_request(h, 2, 1000)->epoch, 2);
    h_restart(h, 0);
    h_run(h, 1500);
    assert_true(all_follow(h, 1, 7));
    h_commit(h, 0, 1000);
    /* The new generation has not led epoch 2 itself. */
    assert_int_equal(h_latest(h, 0)->epoch, 3);
}

H_TEST(unchanged_facts_do_nothing)
{
    struct harness *h = *state;
    struct checkpoint_action action;

    h_start(h, 2);
    for (int i = 0; i < 10; i++) {
        checkpoint_member_changed(
                &h->nodes[0]->cp, h->now_us, &h->nodes[0]->views[1].facts);
        checkpoint_state(&h->nodes[0]->cp, h->now_us, true, false);
        assert_false(checkpoint_next(&h->nodes[0]->cp, &action));
    }
}

H_TEST(a_member_that_is_not_ready_is_not_expected)
{
    struct harness *h = *state;

    h_create(h, 3);
    h->nodes[0]->is_active = false;
    h_boot_all(h);
    h_commit(h, 1, 100);
    assert_true(all_follow(h, 2, 7));
    assert_int_equal(h_latest(h, 1)->members_count, 2);
    assert_int_equal(h->nodes[0]->cuts, 0);
}

/* --- two phases --- */

H_TEST(a_decision_is_stored_before_it_is_announced)
{
    struct harness *h = *state;
    uint64_t before_us;

    h_start_with_disk(h, 5000);
    before_us = h->now_us;
    h_begin(h, 0);
    h_run(h, 3);
    assert_int_equal(h->nodes[0]->disk_count, 1);
    assert_true(h->nodes[0]->disk[0].is_committed);
    assert_int_equal(h->nodes[0]->commits + h->nodes[1]->commits, 0);
    h_run(h, 4);
    assert_int_equal(h->nodes[0]->commits, 1);
    assert_int_equal(h->nodes[1]->commits, 1);
    assert_true(h->nodes[0]->answers[0].at_us - before_us >= 5000);
}

/* Two nodes. The leader dies before it announces the outcome; with `decides` its
 * decision is on disk. */
static void kill_before_announcement(struct harness *h, bool decides)
{
    h_start_with_disk(h, 50 * H_MS);
    h->nodes[0]->is_stuck = !decides;
    h_begin(h, 0);
    h_run(h, 10);
    assert_int_equal(h->nodes[0]->disk_count, decides ? 1 : 0);
    h_kill(h, 0);
    h_run(h, 5000);
    assert_int_equal(h->nodes[1]->unknowns, 1);
    assert_int_equal(h->nodes[1]->aborts + h->nodes[1]->commits, 0);
    assert_false(checkpoint_is_running(&h->nodes[1]->cp));
}

static void restart_leader(struct harness *h)
{
    h->nodes[0]->is_stuck = false;
    h_restart(h, 0);
    h_run(h, 7000);
}

H_TEST(a_stored_decision_reaches_members_that_acked)
{
    struct harness *h = *state;

    kill_before_announcement(h, true);
    restart_leader(h);
    assert_int_equal(h->nodes[1]->commits, 1);
    assert_int_equal(h_latest(h, 1)->outcome, SHUFFLE_OUTCOME_COMMITTED);
}

H_TEST(without_a_decision_the_attempt_was_aborted)
{
    struct harness *h = *state;

    kill_before_announcement(h, false);
    restart_leader(h);
    assert_int_equal(h->nodes[1]->aborts, 1);
    assert_int_equal(h_latest(h, 1)->outcome, SHUFFLE_OUTCOME_ABORTED);
}

H_TEST(without_a_decision_a_second_restart_changes_nothing)
{
    struct harness *h = *state;

    kill_before_announcement(h, false);
    h_restart(h, 0);
    h_kill(h, 0);
    restart_leader(h);
    assert_int_equal(h->nodes[1]->aborts, 1);
    assert_int_equal(h_latest(h, 1)->outcome, SHUFFLE_OUTCOME_ABORTED);
}

/* The attempt may have been committed: only the old disk knew. */
H_TEST(a_new_disk_decides_nothing_for_earlier_generations)
{
    struct harness *h = *state;

    kill_before_announcement(h, true);
    h_wipe(h, 0);
    restart_leader(h);
    assert_int_equal(h->nodes[1]->aborts, 0);
    assert_int_equal(h_latest(h, 1)->outcome, SHUFFLE_OUTCOME_UNKNOWN);
    h_kill(h, 0); /* its next generation has a disk, but not the old one */
    restart_leader(h);
    assert_int_equal(h->nodes[1]->aborts, 0);
}

H_TEST(without_an_ack_nothing_can_have_been_committed)
{
    struct harness *h = *state;

    h_start(h, 2);
    h->nodes[1]->is_stuck = true;
    h_begin(h, 0);
    h_run(h, 10);
    h_kill(h, 0);
    h_run(h, 6000);
    assert_int_equal(h->nodes[1]->aborts, 1);
    assert_int_equal(h->nodes[1]->unknowns, 0);
}

H_TEST(an_outcome_that_comes_before_its_prepare_stands)
{
    struct harness *h = *state;
    struct h_made_prepare prepare;

    h_start_beside(h, 1, h_member(9));
    h_make_prepare(h, 0, 9, 5, &prepare);
    h_decide(h, &prepare, CONTROL_ABORT);
    h_announce(h, 0, 9, 3, prepare.a);
    assert_int_equal(h->nodes[0]->cuts, 0);
    h_prepare(h, 9, 6, &prepare);
    h_run(h, 1);
    h_decide(h, &prepare, CONTROL_COMMIT);
    h_announce(h, 0, 9, 4, prepare.a); /* a late key */
    h_announce(h, 0, 9, 5, h_outcome_of(&prepare, CONTROL_COMMIT));
    assert_int_equal(h->nodes[0]->cuts, 1);
    assert_int_equal(h->nodes[0]->commits, 1);
    assert_contains(h->nodes[0]->ack.text, "\"ok\":true");
}

static struct control_ack plain_ack(uint64_t epoch, bool ok)
{
    return (struct control_ack){.epoch = epoch, .ok = ok};
}

H_TEST(an_ack_from_before_the_attempt_does_not_count)
{
    struct harness *h = *state;
    uint64_t epoch;

    h_start_beside(h, 1, h_laminar(2));
    h->is_watched = false;
    h_ack(h, 0, 2, 11, plain_ack(4, true));
    h_begin(h, 0);
    h_run(h, 1);
    epoch = h->nodes[0]->cp.lead.attempt.epoch;
    assert_int_equal(epoch, 5); /* above all acked ones */
    h_ack(h, 0, 2, 11, plain_ack(4, true));
    h_ack(h, 0, 2, 11, plain_ack(5, true)); /* the version has not changed */
    h_ack(h, 0, 2, 0,
            plain_ack(5, true)); /* LaminarDB members send no frames */
    assert_int_equal(h->nodes[0]->commits, 0);
    h_run(h, H_ALIGN_MS);
    assert_int_equal(h->nodes[0]->aborts, 1);
    h_ack(h, 0, 2, 12, plain_ack(5, true)); /* after the abort */
    h_begin(h, 0);
    h_run(h, 1);
    h_ack(h, 0, 2, 12, plain_ack(5, true));
    assert_int_equal(h->nodes[0]->commits, 0);
    h_ack(h, 0, 2, 13, plain_ack(6, true));
    assert_int_equal(h->nodes[0]->commits, 1);
}

H_TEST(leadership_lost_before_the_decision_aborts)
{
    struct harness *h = *state;

    h_start_solo(h, 3);
    h_run(h, 1);
    h->nodes[0]->is_active = false;
    h->nodes[0]->is_draining = true;
    checkpoint_state(&h->nodes[0]->cp, h->now_us, false, true);
    h_drain(h, 0);
    assert_int_equal(h->nodes[0]->aborts, 1);
    assert_string_equal(h->nodes[0]->outcome_text, "node 2 leads now");
    assert_int_equal(h_latest(h, 0)->missing_count, 0);
}

H_TEST(a_follower_starts_nothing_by_its_own_clock)
{
    struct harness *h = *state;

    h_create(h, 2);
    h->nodes[1]->options.interval_ms = 100;
    h_boot_all(h);
    h_run(h, 5000);
    assert_int_equal(h->nodes[0]->cuts + h->nodes[1]->cuts, 0);
}

H_TEST(a_member_that_cannot_take_part_refuses_at_once)
{
    struct harness *h = *state;
    const struct h_answer *answer;
    uint64_t before_us;

    h_start(h, 3);
    h->nodes[1]->cut_fails_with = "a stream of node 3 was lost";
    h->nodes[1]->cut_fails_at = 3;
    before_us = h->now_us;
    answer = h_request(h, 0, 100);
    assert_int_equal(answer->outcome, SHUFFLE_OUTCOME_ABORTED);
    assert_true(answer->at_us - before_us <= 2 * H_FRAME_US + 300);
    assert_string_equal(
            answer->reason, "node 2 gives up: a stream of node 3 was lost");
    assert_int_equal(h_latest(h, 0)->missing[0], 3);
    h_run(h, 1);
    assert_string_equal(h->nodes[2]->outcome_text, answer->reason);
}
