/* One JSON string: what is escaped, and where a text is cut. */
#include "base/macros.h"
#include "base/text/write_json.h"
#include "tests/cmocka.h"

TEST(every_text_becomes_one_json_string)
{
    static const struct {
        const char *name;
        const char *text;
        size_t size;
        const char *json;
    } ROWS[] = {
            {"nothing", "", 0, "\"\""},
            {"plain", "loom", 4, "\"loom\""},
            {"quote and backslash", "a\"b\\c", 5, "\"a\\\"b\\\\c\""},
            {"a slash stays", "a/b", 3, "\"a/b\""},
            {"short escapes", "\b\t\n\f\r", 5, "\"\\b\\t\\n\\f\\r\""},
            {"other controls", "\x01\x1f", 2, "\"\\u0001\\u001f\""},
            {"a NUL inside", "a\0b", 3, "\"a\\u0000b\""},
            {"delete and C1", "\x7f\xc2\x9b", 3, "\"\\u007f\\u009b\""},
            {"two to four bytes", "\xc3\xa9\xe2\x82\xac\xf0\x9f\xa7\xb5", 9,
                    "\"\xc3\xa9\xe2\x82\xac\xf0\x9f\xa7\xb5\""},
            {"not UTF-8",
                    "a\xff"
                    "b",
                    3,
                    "\"a\xef\xbf\xbd"
                    "b\""},
            {"cut off inside", "a\xe2\x82", 3, "\"a\xef\xbf\xbd\xef\xbf\xbd\""},
    };

    for (size_t i = 0; i < COUNT_OF(ROWS); i++) {
        char out[64];

        printf("%s\n", ROWS[i].name);
        json_quote(bytes_of(ROWS[i].text, ROWS[i].size), out, sizeof(out));
        assert_string_equal(out, ROWS[i].json);
    }
}

TEST(a_long_text_is_cut_between_characters)
{
    static const struct {
        size_t capacity;
        const char *json;
    } ROWS[] = {{3, "\"\""}, {4, "\"a\""}, {5, "\"a\""}, {6, "\"a\xc3\xa9\""}, {7, "\"a\xc3\xa9\""},
            {8, "\"a\xc3\xa9\\n\""}};

    for (size_t i = 0; i < COUNT_OF(ROWS); i++) {
        char out[16];

        memset(out, 'x', sizeof(out));
        printf("%zu bytes\n", ROWS[i].capacity);
        json_quote(bytes_text("a\xc3\xa9\n"), out, ROWS[i].capacity);
        assert_string_equal(out, ROWS[i].json);
        assert_int_equal(out[ROWS[i].capacity], 'x');
    }
}

TEST(stored_text_keeps_delete_and_c1_as_serde_json_does)
{
    char out[16];
    struct writer w = writer_of(out, sizeof(out));

    json_write_text(&w, bytes_text("\x7f\xc2\x9b"));
    assert_int_equal(json_write_end(&w), 0);
    assert_string_equal(out, "\"\x7f\xc2\x9b\"");
}
