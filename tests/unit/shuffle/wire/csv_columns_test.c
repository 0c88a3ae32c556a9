/* The comparison and the description of CSV headers. */
#include <stdio.h>

#include "base/macros.h"
#include "shuffle/wire/csv_columns.h"
#include "tests/cmocka.h"

static void expect_equal(const char *const pairs[][2], size_t count, bool is_equal)
{
    for (size_t i = 0; i < count; i++) {
        struct bytes a = bytes_text(pairs[i][0]);
        struct bytes b = bytes_text(pairs[i][1]);

        if (shuffle_columns_equal(a, b) != is_equal || shuffle_columns_equal(b, a) != is_equal) {
            fail_msg("wrong result for <%s> and <%s>", pairs[i][0], pairs[i][1]);
        }
    }
}

static void expect_description(const char *header, const char *other, const char *expected)
{
    char text[SHUFFLE_COLUMNS_TEXT_BYTES];

    assert_string_equal(
            shuffle_columns_describe(bytes_text(header), bytes_text(other), text), expected);
}

TEST(headers_that_differ_only_in_their_spelling_are_equal)
{
    static const char *const pairs[][2] = {
            {"", ""},
            {"id,city", "id,city"},
            {"id,city", "\xEF\xBB\xBF\"id\", \"city\" \r"},
            {"id,city", " id , city"},
            {"id\tcity", "\"id\"\t\"city\""},
            {"price, net;id", "\"price, net\";\"id\""},
            {"a;b,c", "\"a;b\",c"},
            {"id:city", "\"id\":\"city\""},
            {"id city", "\"id\" \"city\""},
            {"first name", "\"first name\""},
            {"5\" disk,id", "\"5\"\" disk\",id"},
            {",id", "\"\",\"id\""},
            {"\"open,id", "\"open,id\r"},
    };

    expect_equal(pairs, COUNT_OF(pairs), true);
}

TEST(headers_with_other_names_or_fields_differ)
{
    static const char *const pairs[][2] = {
            {"id", ""},
            {"\"\"", ""},
            {"id,city", "city,id"},
            {"id,city", "id,city,"},
            {"id,city", "id,City"},
            {"id,city", "id;city"},
            {"a\tbc", "ab\tc"},
            {"a bc", "ab c"},
            {"\ta\tb", "a\tb\t"},
            {"a b,ab", "ab,a b"},
            {"\"a,b\",c", "a,b,c"},
            {"\"a,b\",c", "a,\"b,c\""},
            {"\"a,b\"", "a,b"},
            {"\"a:b\":c", "a:b:c"},
            {"size\",size", "size,size\""},
            {"\"a\nb\",c", "ab,c"},
            /* These letters differ only in bytes that also occur in a byte order mark. */
            {"\xC3\xBB,\xC3\xBF", "\xC3\xBF,\xC3\xBB"},
    };

    expect_equal(pairs, COUNT_OF(pairs), false);
}

TEST(description_is_utf8_without_control_characters)
{
    expect_description("", "id", "no header");
    expect_description("\xEF\xBB\xBFid,K\xC3\xB6ln\r", "", "the header \"id,K\xC3\xB6ln\"");
    expect_description("K\xF6ln,\x1B[0m", "", "the header \"K?ln,?[0m\"");
}

TEST(description_of_a_long_header_shows_the_difference)
{
    char a[256];
    char b[256];

    (void)snprintf(a, sizeof(a), "%0100d,old,%0100d", 0, 0);
    (void)snprintf(b, sizeof(b), "%0100d,new,%0100d", 0, 0);
    expect_description(
            a, b, "the header \"...000000000000000,old,000000000000000000000000000000000000...\"");
}
