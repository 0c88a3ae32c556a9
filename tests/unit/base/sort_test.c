#include "base/macros.h"
#include "base/sort.h"
#include "tests/cmocka.h"

TEST(position_is_the_first_that_is_not_below_the_key)
{
    const struct {
        uint64_t id;
        uint32_t other;
    } items[] = {{2, 9}, {5, 8}, {5, 7}, {UINT64_MAX, 6}};
    const uint64_t keys[] = {0, 2, 3, 5, 6, UINT64_MAX};
    const size_t positions[] = {0, 0, 1, 1, 3, 3};
    const size_t size = sizeof(items[0]);

    for (size_t i = 0; i < COUNT_OF(keys); i++) {
        assert_int_equal(sort_position(&keys[i], items, 4, size, sort_compare_id), positions[i]);
    }
    assert_int_equal(sort_position(&keys[4], items, 3, size, sort_compare_id), 3);
    assert_int_equal(sort_position(&keys[0], NULL, 0, size, sort_compare_id), 0);
}
