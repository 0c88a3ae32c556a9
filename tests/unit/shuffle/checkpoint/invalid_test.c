/* Records that another node made up, or got wrong. */
#include "tests/unit/shuffle/checkpoint/fixture.h"

static void start(struct fixture *f)
{
    f_start_beside(f, 1, f_member(2));
    f->has_invalid_records = true;
    f_member_changed(f, f_member(9));
    f->is_stuck = true; /* its cuts never end */
}

F_TEST(an_endless_deadline_in_prepare_is_limited)
{
    struct fixture *f = *state;
    struct f_made_prepare prepare;

    start(f);
    f_make_prepare(f, 9, 50, &prepare);
    prepare.a.left_ms = UINT64_MAX;
    f_announce(f, 9, 5, prepare.a);
    assert_true(checkpoint_is_running(&f->cp));
    f_run(f, 8 * F_ALIGN_MS + CHECKPOINT_OUTCOME_MS);
    assert_false(checkpoint_is_running(&f->cp));
}

F_TEST(a_commit_without_our_ack_is_ignored)
{
    struct fixture *f = *state;
    struct f_made_prepare prepare;

    start(f);
    f_prepare(f, 9, 50, &prepare);
    f_decide(f, &prepare, CHECKPOINT_COMMIT);
    assert_int_equal(f->cp.contradictions, 1);
    assert_int_equal(f->seen.commits, 0);
    f_decide(f, &prepare, CHECKPOINT_ABORT);
    assert_int_equal(f->seen.aborts, 1);
}

F_TEST(a_placement_of_a_future_epoch_is_ignored)
{
    struct fixture *f = *state;
    const struct shuffle_cut_placement place = {
            .stage = bytes_text("words"), .sinks = {.epoch = UINT64_MAX}};
    struct control_announcement commit;
    struct f_made_prepare prepare;

    start(f);
    f->is_stuck = false;
    f_prepare(f, 9, 50, &prepare);
    f_run(f, 1);
    commit = f_outcome_of(&prepare, CHECKPOINT_COMMIT);
    commit.placements = &place;
    commit.placements_count = 1;
    f_announce(f, 9, 0, commit);
    assert_int_equal(f->cp.contradictions, 1);
    assert_int_equal(f->seen.commits, 0);
    commit.placements_count = 0;
    f_announce(f, 9, 0, commit);
    assert_int_equal(f->seen.commits, 1);
}
