#include "base/headroom.h"
#include "tests/cmocka.h"

/* A budget of this size keeps a reserve of 100 bytes, so 1000 bytes can be spared. */
static const struct budget BUDGET = {.max_bytes = 3200, .used_bytes = 2100};

TEST(loan_is_limited_by_the_caller_and_to_three_quarters)
{
    struct headroom h = {.budget = &BUDGET, .bytes = 800};

    assert_true(headroom_admit(&h, 200, 0));
    assert_false(headroom_admit(&h, 201, 0));
    assert_true(headroom_admit(&h, 300, 100));
    assert_false(headroom_admit(&h, 301, 100));
    assert_true(headroom_admit(&h, 800, SIZE_MAX));
    assert_false(headroom_admit(&h, 801, SIZE_MAX));
    assert_int_equal(headroom_review_debt(&h), 0);
}

TEST(every_window_may_borrow_the_reserve)
{
    struct headroom h = {.budget = &BUDGET, .bytes = 800};

    assert_int_equal(headroom_small_window_loan(&h), 100);
    assert_int_equal(headroom_large_window_loan(&h), 100);
}

TEST(large_window_borrows_only_for_areas_and_at_most_a_quarter)
{
    struct headroom h = {
            .budget = &BUDGET, .bytes = 800, .area_bytes = 150, .large_window_bytes = 200};

    assert_int_equal(headroom_small_window_loan(&h), 450);
    assert_int_equal(headroom_large_window_loan(&h), 150);
    h.area_bytes = 600;
    assert_int_equal(headroom_large_window_loan(&h), 200);
}

TEST(claimed_headroom_is_not_lent)
{
    struct headroom h = {.budget = &BUDGET, .bytes = 800};

    headroom_claim(&h);
    assert_true(headroom_admit(&h, 200, SIZE_MAX));
    assert_false(headroom_admit(&h, 201, SIZE_MAX));
}

TEST(claim_recalls_a_loan_only_once)
{
    struct budget budget = BUDGET;
    struct headroom h = {.budget = &budget, .bytes = 800};

    assert_true(headroom_admit(&h, 500, SIZE_MAX) && budget_take(&budget, 500));
    headroom_claim(&h);
    assert_int_equal(headroom_review_debt(&h), 300);
    budget_release(&budget, 300);
    assert_int_equal(headroom_review_debt(&h), 0);
    assert_true(budget_take(&budget, 800));
    headroom_claim(&h);
    assert_int_equal(headroom_review_debt(&h), 0);
}
