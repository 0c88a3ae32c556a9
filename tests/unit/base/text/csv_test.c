/* CSV text as RFC 4180 and spreadsheets have it. */
#include "base/macros.h"
#include "base/text/csv.h"
#include "tests/cmocka.h"

enum {
    TEXT_BYTES = 512,
};

static const struct csv_format COMMA = {.delimiter = ','};

/* The records of a text that arrives in two portions, each followed by a bar; "…" at
 * the end stands for an open quoted field. */
static void cut(const char *input, size_t first, char *got)
{
    struct csv_end end = {.format = COMMA};
    size_t portions[] = {first, strlen(input)};
    size_t start = 0;

    got[0] = '\0';
    for (size_t i = 0; i < 2; i++) {
        size_t size;

        while (csv_end_find(&end, bytes_of(input + start, portions[i] - start), &size)) {
            (void)strncat(got, input + start, size);
            (void)strcat(got, "|");
            start += size + 1;
            csv_end_next(&end);
        }
    }
    (void)strcat(got, input + start);
    if (end.state == CSV_QUOTED) {
        (void)strcat(got, "…");
    }
}

TEST(every_split_of_a_text_gives_the_same_records)
{
    static const struct {
        const char *input;
        const char *records;
    } rows[] = {
            {"a,b\nc,d", "a,b|c,d"},
            {"a\r\n\r\nb\n", "a\r|\r|b|"},
            {"\"a\nb\",c\nd\n", "\"a\nb\",c|d|"},
            {"a,\"b\r\n\r\nc\"\r\nd\n", "a,\"b\r\n\r\nc\"\r|d|"},
            {"\"a\"\"\nb\"\nc\n", "\"a\"\"\nb\"|c|"},
            {"\"\"\"\n\"\"\"\nc\n", "\"\"\"\n\"\"\"|c|"},
            {"\"\",\"\"\n\"\"", "\"\",\"\"|\"\""},
            {"5\" pipe\nb\n", "5\" pipe|b|"},
            {"a\"b,\"c\n\"d\ne\n", "a\"b,\"c\n\"d|e|"},
            {"\"a\"b\"\nc\n", "\"a\"b\"|c|"},
            {"\xEF\xBB\xBF\"a\nb\"\nc\n", "\xEF\xBB\xBF\"a\nb\"|c|"},
            {"a,\"b\nc\n", "a,\"b\nc\n…"},
            {"a,\"b\"\"", "a,\"b\"\"…"},
            {"a\n\"", "a|\"…"},
            {"", ""},
    };

    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        for (size_t first = 0; first <= strlen(rows[i].input); first++) {
            char got[TEXT_BYTES];

            cut(rows[i].input, first, got);
            assert_string_equal(got, rows[i].records);
        }
    }
}

TEST(fields_are_split_outside_quotes_and_unquoted)
{
    static const struct {
        const char *record;
        const char *values; /* each followed by a bar */
    } rows[] = {
            {"a,b", "a|b|"},
            {"\"a\",b\r", "a|b|"},
            {"", "|"},
            {"\r", "|"},
            {",", "||"},
            {"\"\",x", "|x|"},
            {"\"a,b\",c", "a,b|c|"},
            {"\"a\n\"\"b\"\"\",c", "a\n\"b\"|c|"},
            {"\"\"\"\"", "\"|"},
            {"5\" pipe,\"5\"\" pipe\"", "5\" pipe|5\" pipe|"},
            {"\"a\"b\"c,d", "ab\"c|d|"},
            {" \"a\" ,b ", "a|b|"},
            {"\xEF\xBB\xBF\"a\",b", "a|b|"},
            {"a;b\tc", "a;b\tc|"},
    };

    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        struct csv_fields fields = csv_fields_of(bytes_text(rows[i].record), COMMA);
        char got[TEXT_BYTES] = "";
        struct bytes field;
        uint64_t count = 0;

        while (csv_next_field(&fields, &field)) {
            uint8_t *room = malloc(field.size + 1);
            struct bytes value = csv_value(field, COMMA, room);
            struct bytes same;

            assert_true(csv_field(bytes_text(rows[i].record), ++count, COMMA, &same));
            assert_true(same.data == field.data && same.size == field.size);
            (void)strncat(got, (const char *)value.data, value.size);
            (void)strcat(got, "|");
            free(room);
        }
        assert_string_equal(got, rows[i].values);
        assert_false(csv_field(bytes_text(rows[i].record), count + 1, COMMA, &field));
        assert_int_equal(field.size, 0);
    }
}

TEST(a_column_is_found_by_its_name)
{
    static const struct {
        const char *header;
        const char *name;
        uint64_t number; /* 0: rejected, with: */
        const char *why;
    } rows[] = {
            {"id,city", "city", 2, NULL},
            {"id,City\r", "city", 2, NULL},
            {"id, city ", "city", 2, NULL},
            {"id, \"city\"", "city", 2, NULL},
            {"id,\"the city\"", "the city", 2, NULL},
            {"id,city", " \"City\"", 2, NULL},
            {"\xEF\xBB\xBF\"city\",id", "city", 1, NULL},
            {"\xEF\xBB\xBF"
             "city,id",
                    "city", 1, NULL},
            {"City,CITY,city", "city", 3, NULL},
            {"id,2024", "\"2024\"", 2, NULL},
            {"id,town", "city", 0, "has no column \"city\"; its columns are \"id\", \"town\""},
            {"id;city", "city", 0,
                    "has no column \"city\"; its columns are \"id;city\"; if "
                    "they are separated by another character, set --delimiter"},
            {"city,id,city", "city", 0,
                    "has more than one column \"city\"; its columns are "
                    "\"city\", \"id\", \"city\""},
            {"City,CITY", "city", 0, "has more than one column \"city\""},
            {"", "city", 0,
                    "has no column \"city\"; its columns are \"\"; if they are "
                    "separated by another character, set --delimiter"},
    };

    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        struct error err = {.text = ""};
        struct csv_header header;
        uint64_t number = 0;
        int rc;

        csv_header_init(&header, bytes_text(rows[i].header), COMMA);
        rc = csv_header_find(&header, bytes_text(rows[i].name), &number, &err);
        assert_int_equal(rc, rows[i].number == 0 ? ERR_INVALID : 0);
        if (rc == 0) {
            assert_int_equal(number, rows[i].number);
        } else {
            assert_memory_equal(err.text, rows[i].why, strlen(rows[i].why));
        }
        csv_header_close(&header);
    }
}

/* The message has as many names as fit. */
TEST(a_long_header_is_cut_in_the_message)
{
    struct error err;
    struct csv_header header;
    uint64_t number;
    char record[4096] = "first";

    memset(record + 5, ',', sizeof(record) - 6);
    csv_header_init(&header, bytes_text(record), COMMA);
    assert_int_equal(csv_header_find(&header, bytes_text("city"), &number, &err), ERR_INVALID);
    assert_contains(err.text, "its columns are \"first\", \"\", ");
    assert_string_equal(err.text + strlen(err.text) - strlen(", …"), ", …");
    csv_header_close(&header);
}

TEST(headers_with_different_quotes_are_equal)
{
    struct csv_header a;
    struct csv_header b;
    struct csv_header c;

    csv_header_init(&a, bytes_text("id,\"city\"\r"), COMMA);
    csv_header_init(&b, bytes_text("\xEF\xBB\xBF\"id\",city"), COMMA);
    csv_header_init(&c, bytes_text("city,id"), COMMA);
    assert_true(csv_header_equals(&a, &b));
    assert_false(csv_header_equals(&a, &c));
    csv_header_close(&a);
    csv_header_close(&b);
    csv_header_close(&c);
}

TEST(plain_fields_are_found_by_their_number)
{
    static const struct {
        const char *line;
        uint64_t number;
        const char *field; /* NULL: missing */
    } rows[] = {
            {"a,b,c", 1, "a"},
            {"a,b,c", 2, "b"},
            {"a,b,c", 3, "c"},
            {"a,b,c", 4, NULL},
            {"a,b,c", UINT32_MAX, NULL},
            {",", 1, ""},
            {",", 2, ""},
            {"", 1, ""},
            {"abc", 1, "abc"},
            {"a,", 2, ""},
    };

    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        struct bytes line = bytes_text(rows[i].line);
        const char *expected = rows[i].field;
        struct bytes field;

        assert_int_equal(csv_plain_field(line, rows[i].number, ',', &field), expected != NULL);
        assert_true(bytes_equal_text(field, expected == NULL ? "" : expected));
        assert_true(field.data >= line.data && field.data + field.size <= line.data + line.size);
    }
}
