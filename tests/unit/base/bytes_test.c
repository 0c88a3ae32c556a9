#include "base/bytes.h"
#include "base/macros.h"
#include "tests/cmocka.h"

struct text {
    const char *name;
    const char *bytes;
};

TEST(well_formed_utf8_is_accepted)
{
    static const struct text right[] = {{"nothing", ""}, {"ascii", "weft"},
            {"the first of two bytes", "\xc2\x80"}, {"the last of two", "\xdf\xbf"},
            {"the first of three", "\xe0\xa0\x80"}, {"below the surrogates", "\xed\x9f\xbf"},
            {"above the surrogates", "\xee\x80\x80"}, {"the last of three", "\xef\xbf\xbf"},
            {"the first of four", "\xf0\x90\x80\x80"}, {"the last of all", "\xf4\x8f\xbf\xbf"}};

    for (size_t i = 0; i < COUNT_OF(right); i++) {
        print_message("%s\n", right[i].name);
        assert_true(bytes_is_utf8(bytes_text(right[i].bytes)));
    }
    assert_true(bytes_is_utf8(bytes_of("a\0b", 3)));
    assert_true(bytes_is_utf8(bytes_of(NULL, 0)));
}

TEST(malformed_utf8_is_rejected)
{
    static const struct text wrong[] = {{"a lone continuation", "\x80"},
            {"overlong in two bytes", "\xc1\xbf"}, {"overlong in three", "\xe0\x9f\xbf"},
            {"overlong in four", "\xf0\x8f\xbf\xbf"}, {"the first surrogate", "\xed\xa0\x80"},
            {"the last surrogate", "\xed\xbf\xbf"}, {"beyond the last", "\xf4\x90\x80\x80"},
            {"five bytes", "\xf8\x88\x80\x80\x80"}, {"no lead", "\xff"},
            {"cut after one of two", "\xc2"}, {"cut after two of three", "\xe2\x82"},
            {"cut after three of four", "\xf0\x9f\x92"}, {"no continuation", "\xc2x"},
            {"one short", "\xe2\x82x"}};

    for (size_t i = 0; i < COUNT_OF(wrong); i++) {
        print_message("%s\n", wrong[i].name);
        assert_false(bytes_is_utf8(bytes_text(wrong[i].bytes)));
    }
}

TEST(only_canonical_digits_are_a_number)
{
    static const char *const wrong[] = {"", "00", "01", "+1", "-1", " 1", "1 ", "1x", "0x1",
            "18446744073709551616", "28446744073709551615", "100000000000000000000"};
    uint64_t value = 7;

    assert_true(bytes_to_u64(bytes_text("0"), &value));
    assert_int_equal(value, 0);
    assert_true(bytes_to_u64(bytes_text("18446744073709551615"), &value));
    assert_int_equal(value, UINT64_MAX);
    for (size_t i = 0; i < COUNT_OF(wrong); i++) {
        print_message("\"%s\"\n", wrong[i]);
        assert_false(bytes_to_u64(bytes_text(wrong[i]), &value));
        assert_int_equal(value, UINT64_MAX);
    }
}

TEST(a_prefix_comes_before_the_longer)
{
    static const char *const sorted[] = {"", "a", "ab", "b", "\x7f", "\xff"};
    enum {
        COUNT = COUNT_OF(sorted)
    };

    for (size_t i = 0; i < COUNT; i++) {
        for (size_t j = 0; j < COUNT; j++) {
            int order = bytes_compare(bytes_text(sorted[i]), bytes_text(sorted[j]));

            assert_int_equal(order < 0, i < j);
            assert_int_equal(order > 0, i > j);
            assert_int_equal(bytes_equal_text(bytes_text(sorted[i]), sorted[j]), i == j);
        }
    }
}

TEST(empty_bytes_may_have_a_null_pointer)
{
    struct bytes nothing = bytes_of(NULL, 0);
    struct bytes text = bytes_text("weft");

    assert_true(bytes_equal(nothing, bytes_text("")));
    assert_int_equal(bytes_compare(nothing, bytes_text("")), 0);
    assert_true(bytes_starts_with(text, nothing));
    assert_false(bytes_starts_with(nothing, text));
    assert_int_equal(bytes_skip(nothing, 0).size, 0);
    assert_int_equal(bytes_skip(text, 4).size, 0);
}

TEST(a_prefix_is_found)
{
    struct bytes text = bytes_text("weft:sinks");

    assert_true(bytes_starts_with(text, bytes_text("weft:")));
    assert_true(bytes_starts_with(text, text));
    assert_false(bytes_starts_with(text, bytes_text("weft:sinks2")));
    assert_false(bytes_starts_with(text, bytes_text("weft-")));
    assert_true(bytes_equal_text(bytes_skip(text, 5), "sinks"));
}

TEST(a_cut_text_ends_with_a_whole_character)
{
    struct bytes text = bytes_text("a\xE2\x82\xAC"); /* a, euro sign */

    assert_int_equal(bytes_trim_partial_utf8(text).size, 4);
    assert_int_equal(bytes_trim_partial_utf8(bytes_of(text.data, 3)).size, 1);
    assert_int_equal(bytes_trim_partial_utf8(bytes_of(text.data, 2)).size, 1);
    assert_int_equal(bytes_trim_partial_utf8(bytes_of(text.data, 1)).size, 1);
    assert_int_equal(bytes_trim_partial_utf8(bytes_of(NULL, 0)).size, 0);
}

/* Validating the text again for each dropped byte would take hours. */
TEST(a_long_text_is_trimmed_at_its_first_invalid_character)
{
    static uint8_t text[8 << 20];
    const char *invalid[] = {"\xFF", "\x80", "\xE2\x82", "\xC0\x80", "\xED\xA0\x80"};
    const size_t middle = sizeof(text) / 2;

    for (size_t i = 0; i < sizeof(invalid) / sizeof(*invalid); i++) {
        memset(text, 'a', sizeof(text));
        memcpy(text + middle, invalid[i], strlen(invalid[i]));
        assert_int_equal(bytes_trim_partial_utf8(bytes_of(text, sizeof(text))).size, middle);
    }
}

TEST(a_shortened_text_is_well_formed_and_within_the_limit)
{
    struct bytes text = bytes_text("a\xE2\x82\xAC"); /* a, euro sign */

    assert_int_equal(bytes_shorten_utf8(text, 5).size, 4);
    assert_int_equal(bytes_shorten_utf8(text, 4).size, 4);
    assert_int_equal(bytes_shorten_utf8(text, 3).size, 1);
    assert_int_equal(bytes_shorten_utf8(text, 0).size, 0);
    assert_int_equal(bytes_shorten_utf8(bytes_text("ab\xFFxy"), 5).size, 2);
}

TEST(a_text_is_cut_at_a_character)
{
    struct bytes text = bytes_text("7 41\n");

    assert_true(bytes_equal_text(bytes_cut(&text, ' '), "7"));
    assert_int_equal(bytes_cut(&text, ' ').size, 0);
    assert_true(bytes_equal_text(text, "41\n"));
    assert_true(bytes_equal_text(bytes_cut(&text, '\n'), "41"));
    assert_int_equal(text.size, 0);
    assert_int_equal(bytes_cut(&text, '\n').size, 0);
}

TEST(the_last_field_needs_no_separator)
{
    struct bytes text = bytes_text("7,,41");

    assert_true(bytes_equal_text(bytes_take_field(&text, ','), "7"));
    assert_int_equal(bytes_take_field(&text, ',').size, 0);
    assert_true(bytes_equal_text(bytes_take_field(&text, ','), "41"));
    assert_int_equal(text.size, 0);
    assert_int_equal(bytes_take_field(&text, ',').size, 0);
}
