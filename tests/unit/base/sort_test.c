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

TEST(only_a_listed_id_is_found)
{
    const uint64_t ids[] = {2, 5, UINT64_MAX};

    for (size_t i = 0; i < COUNT_OF(ids); i++) {
        assert_ptr_equal(sort_find_id(ids, COUNT_OF(ids), sizeof(*ids), ids[i]), &ids[i]);
        assert_null(sort_find_id(ids, COUNT_OF(ids), sizeof(*ids), ids[i] - 1));
    }
    assert_null(sort_find_id(NULL, 0, sizeof(*ids), 2));
}

TEST(pointers_are_ordered_by_the_ids_of_their_items)
{
    const uint64_t ids[] = {5, 2};
    const uint64_t *const pointers[] = {&ids[1], &ids[0]};

    assert_int_equal(sort_pointer_position(pointers, 2, 2), 0);
    assert_int_equal(sort_pointer_position(pointers, 2, 3), 1);
    assert_int_equal(sort_pointer_position(pointers, 2, 6), 2);
    assert_int_equal(sort_pointer_position(NULL, 0, 2), 0);
}
