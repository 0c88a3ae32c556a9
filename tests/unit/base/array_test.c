#include "base/array.h"

#include <stdlib.h>

#include "base/macros.h"
#include "tests/cmocka.h"

TEST(array_keeps_its_items_while_it_grows_and_shrinks)
{
    static const size_t lengths[] = {100, 5, 64, 0, 3, 1000};
    size_t *items = NULL;
    size_t count = 0;

    for (size_t step = 0; step < COUNT_OF(lengths); step++) {
        for (; count < lengths[step]; count++) {
            items = array_grow(items, count, sizeof(*items));
            items[count] = count;
        }
        count = lengths[step];
        for (size_t i = 0; i < count; i++) {
            assert_int_equal(items[i], i);
        }
    }
    free(items);
}

TEST(array_reserve_doubles_the_capacity_unless_more_is_needed)
{
    size_t capacity = 0;
    int *items = array_reserve(NULL, &capacity, 3, sizeof(*items));

    assert_int_equal(capacity, 3);
    items[2] = 7;
    items = array_reserve(items, &capacity, 3, sizeof(*items));
    assert_int_equal(capacity, 3);
    items = array_reserve(items, &capacity, 4, sizeof(*items));
    assert_int_equal(capacity, 6);
    items = array_reserve(items, &capacity, 100, sizeof(*items));
    assert_int_equal(capacity, 100);
    items = array_reserve(items, &capacity, 0, sizeof(*items));
    assert_int_equal(capacity, 100);
    assert_int_equal(items[2], 7);
    free(items);
}

TEST(array_is_searched_by_the_first_field_of_its_items)
{
    const uint64_t ids[][2] = {{7, 3}, {3, 1}, {3, 2}};
    const struct bytes values[][2] = {{bytes_text("ab"), bytes_text("a")}, {bytes_text("a")}};
    const char texts[][4] = {"ab", "a"};

    assert_ptr_equal(array_find_id(ids, 3, sizeof(*ids), 3), ids[1]);
    assert_null(array_find_id(ids, 3, sizeof(*ids), 1));
    assert_null(array_find_id(NULL, 0, sizeof(*ids), 1));
    assert_ptr_equal(array_find_bytes(values, 2, sizeof(*values), bytes_text("a")), values[1]);
    assert_null(array_find_bytes(values, 2, sizeof(*values), bytes_text("b")));
    assert_ptr_equal(array_find_text(texts, 2, sizeof(*texts), bytes_text("a")), texts[1]);
    assert_null(array_find_text(texts, 2, sizeof(*texts), bytes_text("b")));
}

TEST(pushed_items_are_stored_at_the_end_or_at_their_index)
{
    const int expected[] = {1, 2, 3, 4};
    int *items = NULL;
    size_t count = 0;

    *ARRAY_PUSH_AT(items, count, 0) = 2;
    *ARRAY_PUSH(items, count) = 4;
    *ARRAY_PUSH_AT(items, count, 0) = 1;
    *ARRAY_PUSH_AT(items, count, 2) = 3;
    assert_int_equal(count, COUNT_OF(expected));
    assert_memory_equal(items, expected, sizeof(expected));
    free(items);
}
