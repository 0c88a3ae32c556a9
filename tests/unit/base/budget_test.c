#include "base/budget.h"
#include "tests/cmocka.h"

TEST(a_budget_is_taken_whole_or_not_at_all)
{
    struct budget b = {.max_bytes = 100};

    assert_true(budget_take(&b, 60));
    assert_false(budget_take(&b, 41));
    assert_int_equal(b.used_bytes, 60);
    assert_true(budget_take(&b, 40));
    assert_true(budget_take(&b, 0));
    assert_false(budget_take(&b, 1));
    assert_false(budget_take(&b, SIZE_MAX));
    budget_release(&b, 100);
    assert_int_equal(b.used_bytes, 0);
    assert_true(budget_take(&b, 100));
}

TEST(long_lived_allocations_leave_a_reserve)
{
    struct budget b = {.max_bytes = 3200, .used_bytes = 1000};

    assert_true(budget_can_spare(&b, 2100));
    assert_false(budget_can_spare(&b, 2101));
    assert_false(budget_can_spare(&b, SIZE_MAX));
    b.used_bytes = 3101;
    assert_false(budget_can_spare(&b, 0));
    b = (struct budget){.max_bytes = (size_t)128 << 20};
    assert_true(budget_can_spare(&b, (size_t)126 << 20));
    assert_false(budget_can_spare(&b, ((size_t)126 << 20) + 1));
}
