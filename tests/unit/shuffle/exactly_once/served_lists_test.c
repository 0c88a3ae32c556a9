#include "shuffle/exactly_once/served_lists.h"

#include "tests/cmocka.h"

TEST(list_is_gossiped_for_a_minute_and_remembered_afterwards)
{
    struct shuffle_served_lists lists = {.count = 0};
    char text[SHUFFLE_SERVED_TEXT_BYTES];

    shuffle_served_lists_add(&lists, 1000, 7);
    shuffle_served_lists_add(&lists, 2000, 8);
    assert_true(shuffle_served_lists_format(&lists, 2000, text));
    assert_string_equal(text, "7,8,");
    assert_false(shuffle_served_lists_format(&lists, 60999, text));
    assert_true(shuffle_served_lists_format(&lists, 61000, text));
    assert_string_equal(text, "8,");
    assert_true(shuffle_served_lists_contain(&lists, 7));
}

TEST(full_table_drops_its_oldest_list)
{
    struct shuffle_served_lists lists = {.count = 0};
    char text[SHUFFLE_SERVED_TEXT_BYTES];

    for (uint64_t i = 0; i <= SHUFFLE_SERVED_MAX; i++) {
        shuffle_served_lists_add(&lists, i, UINT64_MAX - i);
    }
    assert_false(shuffle_served_lists_contain(&lists, UINT64_MAX));
    assert_true(shuffle_served_lists_format(&lists, 1000, text));
    assert_true(shuffle_served_lists_text_contains(bytes_text(text), UINT64_MAX - 1));
    assert_true(
            shuffle_served_lists_text_contains(bytes_text(text), UINT64_MAX - SHUFFLE_SERVED_MAX));
}

TEST(malformed_text_contains_no_list)
{
    assert_false(shuffle_served_lists_text_contains(bytes_text("7"), 7));
    assert_false(shuffle_served_lists_text_contains(bytes_text("x,77,"), 7));
}
