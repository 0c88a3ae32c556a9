/* A node reserves an epoch on its disk before it acks or announces it. */
#include "tests/unit/shuffle/checkpoint/fixture.h"

/* Node 1 alone gets a Prepare with a much higher epoch. */
static void prepare_with_high_epoch(struct fixture *f, struct f_made_prepare *prepare)
{
    f_create(f, 1);
    f->options.has_disk = true;
    f_boot(f);
    f_run(f, 2);
    f_member_changed(f, f_member(9));
    f_make_prepare(f, 9, 100000, prepare);
}

F_TEST(an_epoch_is_acked_after_it_is_reserved)
{
    struct fixture *f = *state;
    struct f_made_prepare prepare;

    prepare_with_high_epoch(f, &prepare);
    f->reserve_us = 50 * F_MS;
    f_announce(f, 9, 0, prepare.a);
    f_run(f, 40);
    assert_int_equal(f->seen.sent, 0);
    f_run(f, 20);
    assert_true(f->reserved >= 100000);
    assert_contains(f->seen.last_sent, "\"ok\":true");
}

F_TEST(a_failed_reservation_is_a_refusal_with_the_error)
{
    struct fixture *f = *state;
    struct f_made_prepare prepare;

    prepare_with_high_epoch(f, &prepare);
    f->reserve_error = "no space left on device";
    f_announce(f, 9, 0, prepare.a);
    f_run(f, 2);
    assert_contains(f->seen.last_sent, "\"ok\":false");
    assert_contains(f->seen.last_sent, "node 1 has not reserved epoch 100000 on its disk yet: no "
                                       "space left on device");
    f->reserve_error = NULL;
    f_run(f, 2000); /* the write is repeated */
    assert_true(f->reserved >= 100000);
}

F_TEST(a_hanging_reservation_is_a_refusal_at_the_deadline)
{
    struct fixture *f = *state;
    struct f_made_prepare prepare;

    prepare_with_high_epoch(f, &prepare);
    f->reserve_us = UINT32_MAX;
    f_announce(f, 9, 0, prepare.a);
    f_run(f, prepare.a.left_ms - 1);
    assert_int_equal(f->seen.sent, 0);
    f_run(f, 2);
    assert_contains(f->seen.last_sent, "node 1 has not reserved epoch 100000 on its disk yet\"");
}

F_TEST(a_leader_without_a_reservation_refuses_requests)
{
    struct fixture *f = *state;

    f_create(f, 1);
    f->options.has_disk = true;
    f->reserve_us = UINT32_MAX;
    f_boot(f);
    f_refuse(f, F_ALIGN_MS + 100, "node 1 has not reserved epoch 1 on its disk yet");
}
