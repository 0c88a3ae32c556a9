/* The records and keys in the body of a request to `weft send --listen`. */
#include "connectors/listen/body.h"

#include "tests/cmocka.h"

enum {
    TEXT_BYTES = 512,
};

static const struct rows_options LINES = {.keys = {.kind = RECORD_KEY_LINE}};
static const struct rows_options NUL_ENDED = {.ends_with_nul = true};
static const struct rows_options JSON = {.keys = {.kind = RECORD_KEY_JSON, .name = "k"}};
static const struct rows_options CSV = {
        .keys = {.kind = RECORD_KEY_CSV, .format = {.delimiter = ','}, .field = 2}};

static const struct body WHOLE = {.has_lines = false};
static const struct body BY_LINE = {.has_lines = true};

/* Reads `text` as a body of the given form, in the two passes that the listener makes. Expects
 * "KEY=RECORD;" for each record, or the message of the first pass. */
static void expect_bytes(const struct rows_options *options, struct body form, struct bytes text,
        const char *expected)
{
    uint8_t data[TEXT_BYTES];
    char found[TEXT_BYTES] = "";
    struct body_reader reader;
    struct body_record record;
    struct error err;

    form.data = memcpy(data, text.data, text.size);
    form.size = text.size;
    if (body_check(options, &form, &err) != 0) {
        assert_string_equal(err.text, expected);
        return;
    }
    body_reader_init(&reader, options, &form);
    while (body_next(&reader, &record, NULL) == 1) {
        size_t used = strlen(found);

        assert_true(record.data.size <= form.longest_bytes);
        (void)snprintf(found + used, sizeof(found) - used, "%.*s=%.*s;", (int)record.key.size,
                (const char *)record.key.data, (int)record.data.size,
                (const char *)record.data.data);
    }
    body_reader_close(&reader);
    assert_string_equal(found, expected);
}

static void expect(const struct rows_options *options, struct body form, const char *text,
        const char *expected)
{
    expect_bytes(options, form, bytes_text(text), expected);
}

TEST(final_separator_is_optional)
{
    expect(&LINES, WHOLE, "ann", "ann=ann;");
    expect(&LINES, WHOLE, "ann\n", "ann=ann;");
    expect(&LINES, BY_LINE, "ann\nbob", "ann=ann;bob=bob;");
    expect_bytes(&NUL_ENDED, WHOLE, bytes_of("ann\0", 4), "ann=ann;");
}

TEST(carriage_return_stays_in_the_record_but_not_in_its_key)
{
    expect(&LINES, BY_LINE, "ann\r\n", "ann=ann\r;");
}

TEST(body_without_records_is_rejected)
{
    expect(&LINES, WHOLE, "", "the body contains no record");
    expect(&JSON, BY_LINE, "\n\r\n", "the body contains no record");
}

TEST(record_that_a_sink_would_split_is_rejected)
{
    expect(&LINES, WHOLE, "ann\nbob",
            "the body contains a line feed, which separates records; to send one record on each "
            "line, use the content type application/x-ndjson");
    expect_bytes(&NUL_ENDED, WHOLE, bytes_of("a\0b", 3),
            "the body contains a NUL, which separates records");
    expect(&NUL_ENDED, WHOLE, "a\nb", "a\nb=a\nb;");
}

TEST(given_key_replaces_the_key_in_each_record)
{
    const struct body keyed = {.has_lines = true, .has_key = true, .key = bytes_text("given")};

    expect(&JSON, keyed, "{\"k\":1}\n{}", "given={\"k\":1};given={};");
}

TEST(pretty_printed_json_becomes_one_line)
{
    expect(&JSON, WHOLE, "{\r\n\"k\": \"a\\nb\"\r\n}\r\n", "a\nb={  \"k\": \"a\\nb\"  };");
}

TEST(blank_lines_between_json_objects_count_as_lines_but_not_as_records)
{
    expect(&JSON, BY_LINE, "{\"k\":1}\r\n\r\n{\"k\":true}\r\n", "1={\"k\":1};true={\"k\":true};");
    expect(&JSON, BY_LINE, "{\"k\":1}\n\n{\"x\":2}\n", "line 3 lacks the key field \"k\"");
}

TEST(json_lines_with_another_content_type_get_advice)
{
    expect(&JSON, WHOLE, "{\"k\":1}\n{\"k\":2}\n",
            "the body continues after its JSON object; to send one record on each line, use the "
            "content type application/x-ndjson");
}

TEST(json_must_be_utf8)
{
    expect(&JSON, WHOLE, "{\"k\":1,\"v\":\"\xE9\"}",
            "the body is not valid UTF-8, which JSON requires");
}

TEST(json_key_must_be_a_valid_scalar)
{
    const char *message = "the body has an invalid key in its field \"k\"; a key must be a string "
                          "of valid Unicode, a number, true or false";

    expect(&JSON, WHOLE, "{\"k\":[1]}", message);
    expect(&JSON, WHOLE, "{\"k\":\"\\ud800\"}", message);
}

TEST(csv_record_loses_its_byte_order_mark_and_its_key_loses_its_quotes)
{
    expect(&CSV, WHOLE, "\xEF\xBB\xBFx,\"a,b\"\n", "a,b=x,\"a,b\";");
}

TEST(csv_record_with_a_doubtful_key_is_rejected)
{
    expect(&CSV, WHOLE, "x;a", "the body lacks the key field, or uses another delimiter");
    expect(&CSV, BY_LINE, "x,a\ny,\"b\nc\"\n",
            "line 2 ends inside a quoted field, or with an escape character");
    expect(&CSV, BY_LINE, "x,a\ny,z,b\n",
            "line 2 has more fields than the first line; put quotes around a field that contains "
            "delimiters");
}

TEST(utf16_is_rejected_by_name)
{
    struct bytes marked = bytes_of("\xFF\xFEx\0,\0y\0", 8);
    const char *message = "the body is UTF-16; convert it with: iconv -f UTF-16 -t UTF-8";

    expect_bytes(&LINES, BY_LINE, marked, message);
    expect_bytes(&CSV, WHOLE, marked, message);
    expect_bytes(&JSON, WHOLE, marked, message);
    expect_bytes(&LINES, WHOLE, bytes_of("x\0\n\0", 4),
            "the body is UTF-16; convert it with: iconv -f UTF-16LE -t UTF-8");
}

TEST(lines_that_end_with_carriage_returns_are_rejected)
{
    const char *message =
            "the body has carriage returns as line ends; convert it with: tr '\\r' '\\n'";

    expect(&LINES, BY_LINE, "ann\rbob", message);
    expect(&CSV, WHOLE, "x,a\ry,b", message);
}

TEST(single_record_may_resemble_a_foreign_format)
{
    expect(&LINES, WHOLE, "\xFF\xFE", "\xFF\xFE=\xFF\xFE;");
    expect(&LINES, WHOLE, "a\rb", "a\rb=a\rb;");
    expect(&CSV, WHOLE, "\"x\ry\",a", "a=\"x\ry\",a;");
    expect(&JSON, WHOLE, "{\r\"k\":1\r}", "1={ \"k\":1 };");
}
