/* The shortening of messages. */
#include "base/text/format.h"
#include "tests/cmocka.h"

static void expect(const char *text, size_t capacity, const char *expected)
{
    char *out = test_malloc(capacity);

    assert_string_equal(format_shortened(bytes_text(text), out, capacity), expected);
    test_free(out);
}

TEST(message_that_fits_is_unchanged)
{
    expect("", 4, "");
    expect("two words", 10, "two words");
}

TEST(long_message_ends_after_a_whole_word)
{
    expect("workers, and weft stages", 19, "workers, and...");
    expect("workers, and weft stages", 21, "workers, and weft...");
    expect("workers", 4, "...");
}

TEST(long_word_is_cut_between_characters)
{
    expect("in /a/path/that/is/too/long/to/be/omitted", 36, "in /a/path/that/is/too/long/to/b...");
    expect("äöüäöü", 9, "äö...");
}
