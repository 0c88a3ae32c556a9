/* Records that another node made up, or got wrong. */
#include "tests/unit/node/checkpoint/harness.h"

static void start(struct harness *h)
{
    h_start(h, 2);
    h->is_watched = false;
    h->has_fake_records = true;
    h_member_changed(h, 0, h_member(9));
    h->nodes[0]->is_stuck = true; /* its cuts never end */
}

H_TEST(an_endless_deadline_in_prepare_is_limited)
{
    struct harness *h = *state;
    struct h_made_prepare prepare;

    start(h);
    h_make_prepare(h, 0, 9, 50, &prepare);
    prepare.a.left_ms = UINT64_MAX;
    h_announce(h, 0, 9, 5, prepare.a);
    assert_true(checkpoint_is_running(&h->nodes[0]->cp));
    h_run(h, 8 * H_ALIGN_MS + CHECKPOINT_OUTCOME_MS);
    assert_false(checkpoint_is_running(&h->nodes[0]->cp));
}

H_TEST(a_commit_without_our_ack_is_ignored)
{
    struct harness *h = *state;
    struct h_made_prepare prepare;

    start(h);
    h_prepare(h, 9, 50, &prepare);
    h_decide(h, &prepare, CONTROL_COMMIT);
    assert_int_equal(h->nodes[0]->cp.contradictions, 1);
    assert_int_equal(h->nodes[0]->commits, 0);
    h_decide(h, &prepare, CONTROL_ABORT);
    assert_int_equal(h->nodes[0]->aborts, 1);
}

H_TEST(a_placement_of_a_future_epoch_is_ignored)
{
    struct harness *h = *state;
    const struct shuffle_cut_placement place = {
            .stage = bytes_text("words"), .sinks = {.epoch = UINT64_MAX}};
    struct control_announcement commit;
    struct h_made_prepare prepare;

    start(h);
    h->nodes[0]->is_stuck = false;
    h_prepare(h, 9, 50, &prepare);
    h_run(h, 1);
    commit = h_outcome_of(&prepare, CONTROL_COMMIT);
    commit.places = &place;
    commit.places_count = 1;
    h_announce(h, 0, 9, 0, commit);
    assert_int_equal(h->nodes[0]->cp.contradictions, 1);
    assert_int_equal(h->nodes[0]->commits, 0);
    commit.places_count = 0;
    h_announce(h, 0, 9, 0, commit);
    assert_int_equal(h->nodes[0]->commits, 1);
}
