/* The same key in every kind of file, and what JSON values become as keys. */
#include "cli/formats/record_key.h"

#include "base/macros.h"
#include "cli/formats/csv_end.h"
#include "tests/cmocka.h"

enum {
    RECORD_MAX = 512,
};

static enum record_key_status find(
        struct record_key_finder *keys, const char *record, struct bytes *key)
{
    struct csv_end end = {.format = keys->options.format};
    size_t size;

    (void)csv_end_find(&end, bytes_text(record), &size);
    return record_key_find(keys, bytes_text(record), end.delimiters + 1, key);
}

TEST(a_text_is_the_same_key_in_every_kind_of_file)
{
    static const struct {
        struct record_key_options options;
        const char *record;
    } rows[] = {
            {{.kind = RECORD_KEY_LINE}, "M\xC3\xBCnchen"},
            {{.kind = RECORD_KEY_LINE}, "\xEF\xBB\xBFM\xC3\xBCnchen\r"},
            {{.kind = RECORD_KEY_FIELD, .field = 1, .format.delimiter = '\t'},
                    "\xEF\xBB\xBFM\xC3\xBCnchen\t1"},
            {{.kind = RECORD_KEY_FIELD, .field = 2, .format.delimiter = ';'}, "1;M\xC3\xBCnchen\r"},
            {{.kind = RECORD_KEY_CSV, .field = 1, .format.delimiter = ','},
                    "\xEF\xBB\xBF\"M\xC3\xBCnchen\",1\r"},
            {{.kind = RECORD_KEY_CSV, .field = 2, .format.delimiter = ';'},
                    "\"1;2\";M\xC3\xBCnchen\r"},
            {{.kind = RECORD_KEY_JSON, .name = "city"},
                    "\xEF\xBB\xBF{\"city\":\"M\xC3\xBCnchen\"}\r"},
            {{.kind = RECORD_KEY_JSON, .name = "city"},
                    " { \"id\" : 1 , \"c\\u0069ty\" : \"M\\u00fcnchen\" } "},
    };

    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        struct bytes key;
        struct record_key_finder keys;

        record_key_init(&keys, &rows[i].options);
        assert_int_equal(find(&keys, rows[i].record, &key), RECORD_KEY_FOUND);
        assert_true(bytes_equal_text(key, "M\xC3\xBCnchen"));
        record_key_close(&keys);
    }
}

TEST(an_empty_field_is_not_missing)
{
    static const struct {
        enum record_key_kind kind;
        const char *record;
        enum record_key_status status;
    } rows[] = {
            {RECORD_KEY_FIELD, "a,", RECORD_KEY_FOUND},
            {RECORD_KEY_FIELD, "a,,c", RECORD_KEY_FOUND},
            {RECORD_KEY_FIELD, "a,\r", RECORD_KEY_FOUND},
            {RECORD_KEY_FIELD, "a", RECORD_KEY_MISSING},
            {RECORD_KEY_FIELD, "\r", RECORD_KEY_MISSING},
            {RECORD_KEY_CSV, "a,", RECORD_KEY_FOUND},
            {RECORD_KEY_CSV, "a,\"\"\r", RECORD_KEY_FOUND},
            {RECORD_KEY_CSV, "\"a,b\"", RECORD_KEY_MISSING},
            {RECORD_KEY_CSV, "", RECORD_KEY_MISSING},
    };

    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        struct record_key_options options = {
                .kind = rows[i].kind, .field = 2, .format.delimiter = ','};
        struct bytes key;
        struct record_key_finder keys;

        record_key_init(&keys, &options);
        assert_int_equal(find(&keys, rows[i].record, &key), rows[i].status);
        assert_int_equal(key.size, 0);
        record_key_close(&keys);
    }
}

TEST(a_json_value_is_compared_as_text)
{
    static const struct {
        const char *line;
        enum record_key_status status;
        const char *key;
    } rows[] = {
            {"{\"k\":\"a\"}", RECORD_KEY_FOUND, "a"},
            {"{\"k\":\"\"}", RECORD_KEY_FOUND, ""},
            {"{\"k\":\"\\\"\\\\\\n\\ud83d\\ude00\"}", RECORD_KEY_FOUND, "\"\\\n\xF0\x9F\x98\x80"},
            {"{\"k\":1}", RECORD_KEY_FOUND, "1"},
            {"{\"k\":\"1\"}", RECORD_KEY_FOUND, "1"},
            {"{\"k\":1.0}", RECORD_KEY_FOUND, "1.0"},
            {"{\"k\":18446744073709551615}", RECORD_KEY_FOUND, "18446744073709551615"},
            {"{\"k\":9007199254740993}", RECORD_KEY_FOUND, "9007199254740993"},
            {"{\"k\":true}", RECORD_KEY_FOUND, "true"},
            {"{\"k\":false}", RECORD_KEY_FOUND, "false"},
            {"{\"k\":null}", RECORD_KEY_MISSING, ""},
            {"{\"K\":1}", RECORD_KEY_MISSING, ""},
            {"{\"a\":{\"k\":1}}", RECORD_KEY_MISSING, ""},
            {"{}", RECORD_KEY_MISSING, ""},
            {"", RECORD_KEY_MISSING, ""},
            {" \t\r", RECORD_KEY_MISSING, ""},
            {"{\"k\":1,\"k\":2}", RECORD_KEY_FOUND, "2"},
            {"{\"k\":{}}", RECORD_KEY_NOT_SCALAR, ""},
            {"{\"k\":[1]}", RECORD_KEY_NOT_SCALAR, ""},
            {"{\"k\":\"\\ud800\"}", RECORD_KEY_SURROGATE, ""},
            {"{\"k\":1", RECORD_KEY_NOT_OBJECT, ""},
            {"{\"k\":1}}", RECORD_KEY_NOT_OBJECT, ""},
            {"{\"k\":1} {\"k\":2}", RECORD_KEY_NOT_OBJECT, ""},
            {"{\"k\":1,}", RECORD_KEY_NOT_OBJECT, ""},
            {"{\"k\":1 \"a\":2}", RECORD_KEY_NOT_OBJECT, ""},
            {"{,\"k\":1}", RECORD_KEY_NOT_OBJECT, ""},
            {"{\"k\":1,\"a\":x}", RECORD_KEY_NOT_OBJECT, ""},
            {"{k:1}", RECORD_KEY_NOT_OBJECT, ""},
            {"[\"k\"]", RECORD_KEY_NOT_OBJECT, ""},
            {"k,1", RECORD_KEY_NOT_OBJECT, ""},
    };
    struct record_key_options options = {.kind = RECORD_KEY_JSON, .name = "k"};
    struct record_key_finder keys;

    record_key_init(&keys, &options);
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        struct bytes key;

        assert_int_equal(find(&keys, rows[i].line, &key), rows[i].status);
        if (rows[i].status <= RECORD_KEY_MISSING) {
            assert_true(bytes_equal_text(key, rows[i].key));
        }
    }
    record_key_close(&keys);
}

TEST(files_with_different_columns_are_rejected)
{
    struct record_key_options options = {
            .kind = RECORD_KEY_CSV, .name = "city", .format.delimiter = ','};
    struct error err;
    struct bytes key;
    struct record_key_finder keys;
    bool is_first;

    record_key_init(&keys, &options);
    assert_true(record_key_has_header(&keys.options));
    assert_int_equal(record_key_take_header(&keys, bytes_text("id,city"), &is_first, &err), 0);
    assert_true(is_first);
    assert_int_equal(
            record_key_take_header(&keys, bytes_text("\"id\",\"city\"\r"), &is_first, &err), 0);
    assert_false(is_first);
    assert_int_equal(find(&keys, "1,a", &key), RECORD_KEY_FOUND);
    assert_true(bytes_equal_text(key, "a"));
    assert_int_equal(
            record_key_take_header(&keys, bytes_text("city,id"), &is_first, &err), ERR_INVALID);
    assert_contains(err.text, "different columns");
    assert_int_equal(
            record_key_take_header(&keys, bytes_of("i\0d\0,\0", 6), &is_first, &err), ERR_INVALID);
    assert_contains(err.text, "UTF-16");
    record_key_close(&keys);
}
