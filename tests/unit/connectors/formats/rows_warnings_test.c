/* What the row reader reports about a whole input: long lines, broken raw records, missing keys,
 * unusual encodings and reordered columns. */
#include "connectors/formats/rows.h"

#include "base/macros.h"
#include "tests/cmocka.h"

enum {
    RECORD_MAX = 64,
};

#define LONG_LINE "0123456789012345678901234567890123456789012345678901234567890123456789\n"

/* Reads a whole file, and returns the number of its records or a negative error code. */
static int read_file(struct rows *r, const char *name, struct bytes text, struct error *err)
{
    struct row row;
    int records = 0;
    size_t room;
    uint8_t *to;
    int rc;

    rows_begin(r, name);
    to = input_room(&r->input, &room);
    assert_true(text.size <= room);
    memcpy(to, text.data, text.size);
    rows_filled(r, text.size);
    input_end(&r->input);
    while ((rc = rows_next(r, &row, err)) > ROWS_MORE) {
        records += rc == ROWS_RECORD;
    }
    return rc < 0 ? rc : records;
}

TEST(a_long_line_is_rejected_unless_it_may_be_skipped)
{
    const struct bytes text = bytes_text("a\n" LONG_LINE "b\n");
    struct rows_options options = {0};
    struct error err;
    struct rows r;

    rows_init(&r, &options, RECORD_MAX);
    assert_int_equal(read_file(&r, "t", text, &err), ERR_INVALID);
    assert_contains(err.text, "line 2 of t is longer than the limit of 64 bytes");
    rows_close(&r);
    options.skips_long = true;
    rows_init(&r, &options, RECORD_MAX);
    assert_int_equal(read_file(&r, "t", text, &err), 2);
    assert_int_equal(r.skipped, 1);
    rows_close(&r);
}

TEST(a_quote_that_exceeds_the_record_limit_is_located)
{
    const struct rows_options options = {
            .keys = {.kind = RECORD_KEY_CSV, .format = {.delimiter = ','}, .field = 1}};
    struct error err;
    struct rows r;

    rows_init(&r, &options, RECORD_MAX);
    assert_int_equal(read_file(&r, "t", bytes_text("a,b\nc,\"" LONG_LINE), &err), ERR_INVALID);
    assert_contains(err.text, "the quote in line 2 of t is not closed within the record limit");
    rows_close(&r);
}

TEST(broken_raw_records_are_rejected)
{
    static const struct {
        const char *nine_bytes;
        const char *message;
    } cases[] = {
            {"\1\0\0\0\2\0\0\0x", "t ends in the middle of record 1"},
            {"\1\0\0\0\xff\xff\xff\x7fx", "record 1 of t has a length above 1 GiB"},
    };
    const struct rows_options options = {.is_raw = true};

    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct error err;
        struct rows r;

        rows_init(&r, &options, RECORD_MAX);
        assert_int_equal(read_file(&r, "t", bytes_of(cases[i].nine_bytes, 9), &err), ERR_INVALID);
        assert_contains(err.text, cases[i].message);
        rows_close(&r);
    }
}

TEST(an_input_in_which_no_line_has_the_key_is_rejected)
{
    static const struct {
        struct rows_options options;
        const char *message;
    } cases[] = {
            {{.keys = {.kind = RECORD_KEY_FIELD, .format = {.delimiter = ','}, .field = 2}},
                    "no line contains the key field 2; if fields are separated"},
            {{.keys = {.kind = RECORD_KEY_FIELD, .format = {.delimiter = ','}, .numbers = "2,3"}},
                    "no line contains the key field 2,3; if fields are separated"},
            {{.keys = {.kind = RECORD_KEY_JSON, .name = "city"}},
                    "no line contains the key field \"city\""},
    };

    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct error err;
        struct rows r;

        rows_init(&r, &cases[i].options, RECORD_MAX);
        assert_int_equal(rows_check_end(&r, 0, &err), 0);
        assert_int_equal(read_file(&r, "a", bytes_text("{}\n{}\n"), &err), 2);
        assert_int_equal(rows_check_end(&r, 2, &err), ERR_INVALID);
        assert_contains(err.text, cases[i].message);
        assert_int_equal(read_file(&r, "b", bytes_text("{\"a\":1,\"b\":2,\"city\":3}\n"), &err), 1);
        assert_int_equal(rows_check_end(&r, 3, &err), 0);
        rows_close(&r);
    }
}

TEST(the_first_key_with_an_unusual_encoding_is_reported)
{
    static const struct {
        const char *text;
        uint64_t line; /* The line of the warning, or 0 if there is no warning. */
    } cases[] = {
            {"Ulm\nK\xc3\xb6ln\nBonn\nFrankfurt am Main\nFreiburg im Breisgau\n", 0},
            {"Ulm\nK\xf6ln\nM\xfcnchen\nFrankfurt am Main\nFreiburg im Breisgau\n", 2},
            {"K\xc3\xb6ln\nUlm\nKo\xcc\x88ln\nFrankfurt am Main\nFreiburg im Breisgau\n", 0},
            {"Ulm\nK\xc3", 2},
    };
    const struct rows_options options = {0};

    for (size_t i = 0; i < COUNT_OF(cases); i++) {
        struct rows r;

        rows_init(&r, &options, RECORD_MAX);
        assert_true(read_file(&r, "t", bytes_text(cases[i].text), NULL) >= 2);
        assert_int_equal(r.bad_encoding.count, cases[i].line != 0);
        assert_int_equal(r.bad_encoding.line, cases[i].line);
        rows_close(&r);
    }
}

TEST(records_that_end_with_nul_may_have_any_encoding)
{
    const struct rows_options options = {.ends_with_nul = true};
    struct rows r;

    rows_init(&r, &options, RECORD_MAX);
    assert_int_equal(read_file(&r, "t", bytes_of("x\ny\nz\0K\xf6ln\0", 11), NULL), 2);
    assert_int_equal(r.bad_encoding.count, 0);
    rows_close(&r);
}

TEST(a_file_with_reordered_columns_is_reported)
{
    const struct rows_options options = {
            .keys = {.kind = RECORD_KEY_CSV, .format = {.delimiter = ','}, .field = 2}};
    struct rows r;

    rows_init(&r, &options, RECORD_MAX);
    assert_int_equal(read_file(&r, "first", bytes_text("id,city\n1,Ulm\n"), NULL), 2);
    assert_int_equal(read_file(&r, "same", bytes_text("id,city\n2,Ulm\n"), NULL), 2);
    assert_int_equal(read_file(&r, "other", bytes_text("3,Bonn\n"), NULL), 1);
    assert_int_equal(r.reordered.count, 0);
    assert_int_equal(read_file(&r, "swapped", bytes_text("city,id\nUlm,4\n"), NULL), 2);
    assert_int_equal(r.reordered.count, 1);
    assert_string_equal(r.reordered.file, "swapped");
    rows_close(&r);
}
