/* Which records a sink would split at its separator. */
#include "shuffle/wire/separators.h"

#include <string.h>

#include "base/macros.h"
#include "shuffle/wire/wire.h"
#include "tests/cmocka.h"

static uint32_t splitting_lines(const char *record)
{
    return separators_splitting(bytes_text(record), SHUFFLE_GRANT_LINES);
}

TEST(line_feed_inside_a_field_does_not_split)
{
    static const char *const records[] = {"", "no line feed", "\"a\nb\"", "1,\"a\nb\",2",
            "1;  \"a\nb\" \r", "1\t\"a\"\"\nb\"|2", "\xEF\xBB\xBF\"a\nb\",2", "a\\\nb"};

    for (size_t i = 0; i < COUNT_OF(records); i++) {
        assert_int_equal(splitting_lines(records[i]), 0);
    }
}

TEST(line_feed_outside_a_complete_field_splits)
{
    static const char *const records[] = {"\n", "a\nb", "a\n", "\"a\",\n", "\"never\nclosed",
            "in \"the\nmiddle\"", "\"a\nb\" and more", "a\\\\\nb"};

    for (size_t i = 0; i < COUNT_OF(records); i++) {
        assert_int_equal(splitting_lines(records[i]), SHUFFLE_GRANT_LINES);
    }
}

TEST(only_announced_separators_split)
{
    const struct bytes record = bytes_of("a\nb\0c", 5);

    assert_int_equal(separators_splitting(record, 0), 0);
    assert_int_equal(separators_splitting(record, SHUFFLE_GRANT_NULS), SHUFFLE_GRANT_NULS);
    assert_int_equal(separators_splitting(record, SHUFFLE_GRANT_SEPARATORS),
            SHUFFLE_GRANT_LINES | SHUFFLE_GRANT_NULS);
}

TEST(message_names_the_separator_and_the_remedy)
{
    assert_non_null(strstr(separators_explain(SHUFFLE_GRANT_LINES), "with --null"));
    assert_non_null(strstr(separators_explain(SHUFFLE_GRANT_NULS), "without --null"));
}
