#include "base/headroom.h"
#include "base/macros.h"
#include "base/prng.h"
#include "tests/cmocka.h"

/* A budget of this size keeps a reserve of 100 bytes, so 1000 bytes can be spared. */
static const struct budget BUDGET = {.max_bytes = 3200, .used_bytes = 2100};

static bool take_optional(struct headroom *h, size_t *loan_bytes, size_t bytes)
{
    if (!headroom_admits(h, bytes, SIZE_MAX)) {
        return false;
    }
    assert_true(budget_take(h->budget, bytes));
    headroom_lend(h, loan_bytes, bytes);
    return true;
}

TEST(loan_is_limited_by_the_caller_and_to_three_quarters)
{
    struct budget budget = BUDGET;
    struct headroom h = {.budget = &budget, .bytes = 800};

    assert_true(headroom_admits(&h, 200, 0));
    assert_false(headroom_admits(&h, 201, 0));
    assert_true(headroom_admits(&h, 300, 100));
    assert_false(headroom_admits(&h, 301, 100));
    assert_true(headroom_admits(&h, 800, SIZE_MAX));
    assert_false(headroom_admits(&h, 801, SIZE_MAX));
}

TEST(every_window_may_borrow_the_reserve)
{
    struct budget budget = BUDGET;
    struct headroom h = {.budget = &budget, .bytes = 800};

    assert_int_equal(headroom_small_window_loan(&h), 100);
    assert_int_equal(headroom_large_window_loan(&h), 100);
}

TEST(large_window_borrows_only_for_areas_and_at_most_a_quarter)
{
    struct budget budget = BUDGET;
    struct headroom h = {
            .budget = &budget, .bytes = 800, .area_bytes = 150, .large_window_bytes = 200};

    assert_int_equal(headroom_small_window_loan(&h), 450);
    assert_int_equal(headroom_large_window_loan(&h), 150);
    h.area_bytes = 600;
    assert_int_equal(headroom_large_window_loan(&h), 200);
}

TEST(lent_memory_is_free_except_for_optional_memory)
{
    struct budget budget = BUDGET;
    struct headroom h = {.budget = &budget, .bytes = 800};
    size_t loan_bytes = 0;

    assert_true(take_optional(&h, &loan_bytes, 500));
    assert_int_equal(loan_bytes, 300);
    assert_int_equal(budget_spare_bytes(&budget), 800);
    assert_true(headroom_admits(&h, 300, SIZE_MAX));
    assert_false(headroom_admits(&h, 301, SIZE_MAX));
}

TEST(loan_is_recalled_as_far_as_its_memory_is_taken)
{
    struct budget budget = BUDGET;
    struct headroom h = {.budget = &budget, .bytes = 800};
    size_t loan_bytes = 0;

    assert_true(take_optional(&h, &loan_bytes, 500));
    assert_true(budget_take(&budget, 500));
    assert_int_equal(headroom_recalled_bytes(&h), 0);
    assert_true(budget_take(&budget, 200));
    assert_int_equal(headroom_recalled_bytes(&h), 200);
    assert_int_equal(headroom_repay(&h, &loan_bytes, 200), 0);
    assert_int_equal(headroom_recalled_bytes(&h), 0);
    assert_int_equal(headroom_repay(&h, &loan_bytes, 300), 200);
    assert_int_equal(h.lent_bytes, 0);
}

/* The first holder is not optional. No holder obeys a recall. */
TEST(excess_is_at_most_three_quarters_of_the_headroom)
{
    struct budget budget = {.max_bytes = 3200};
    struct headroom h = {.budget = &budget, .bytes = 1600};
    size_t held[4] = {0};
    size_t loans[4] = {0};
    size_t most = 0;
    struct prng prng;

    prng_init(&prng, 1);
    for (int step = 0; step < 100000; step++) {
        size_t i = prng_below(&prng, COUNT_OF(held));
        size_t bytes = prng_below(&prng, 800);

        if (prng_below(&prng, 2) == 0) {
            bytes = MIN(bytes, held[i]);
            held[i] -= bytes;
            budget_release(&budget, headroom_repay(&h, &loans[i], bytes));
        } else if (i == 0 ? budget_take(&budget, bytes) : take_optional(&h, &loans[i], bytes)) {
            held[i] += bytes;
        }
        assert_int_equal(held[0] + held[1] + held[2] + held[3], budget.used_bytes + h.lent_bytes);
        most = MAX(most, budget.used_bytes + h.lent_bytes);
    }
    assert_in_range(most, budget.max_bytes + 1000, budget.max_bytes + 1200);
}
