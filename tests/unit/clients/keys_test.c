/* The same key in every kind of file, and what JSON values become as keys. */
#include "clients/formats/keys.h"

#include "base/macros.h"
#include "clients/formats/csv_end.h"
#include "tests/cmocka.h"

enum {
    RECORD_MAX = 512,
};

static enum keys_status find(struct keys *keys, const char *record, struct bytes *key)
{
    struct csv_end end = {.format = keys->options.format};
    size_t size;

    (void)csv_end_find(&end, bytes_text(record), &size);
    return keys_find(keys, bytes_text(record), end.delimiters + 1, key);
}

TEST(a_text_is_the_same_key_in_every_kind_of_file)
{
    static const struct {
        struct keys_options options;
        const char *record;
    } rows[] = {
            {{.kind = KEYS_LINE}, "M\xC3\xBCnchen"},
            {{.kind = KEYS_LINE}, "\xEF\xBB\xBFM\xC3\xBCnchen\r"},
            {{.kind = KEYS_FIELD, .field = 1, .format.delimiter = '\t'},
                    "\xEF\xBB\xBFM\xC3\xBCnchen\t1"},
            {{.kind = KEYS_FIELD, .field = 2, .format.delimiter = ';'}, "1;M\xC3\xBCnchen\r"},
            {{.kind = KEYS_CSV, .field = 1, .format.delimiter = ','},
                    "\xEF\xBB\xBF\"M\xC3\xBCnchen\",1\r"},
            {{.kind = KEYS_CSV, .field = 2, .format.delimiter = ';'}, "\"1;2\";M\xC3\xBCnchen\r"},
            {{.kind = KEYS_JSON, .name = "city"}, "\xEF\xBB\xBF{\"city\":\"M\xC3\xBCnchen\"}\r"},
            {{.kind = KEYS_JSON, .name = "city"},
                    " { \"id\" : 1 , \"c\\u0069ty\" : \"M\\u00fcnchen\" } "},
    };

    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        struct bytes key;
        struct keys keys;

        keys_init(&keys, &rows[i].options);
        assert_int_equal(find(&keys, rows[i].record, &key), KEYS_FOUND);
        assert_true(bytes_equal_text(key, "M\xC3\xBCnchen"));
        keys_close(&keys);
    }
}

TEST(an_empty_field_is_not_missing)
{
    static const struct {
        enum keys_kind kind;
        const char *record;
        enum keys_status status;
    } rows[] = {
            {KEYS_FIELD, "a,", KEYS_FOUND},
            {KEYS_FIELD, "a,,c", KEYS_FOUND},
            {KEYS_FIELD, "a,\r", KEYS_FOUND},
            {KEYS_FIELD, "a", KEYS_MISSING},
            {KEYS_FIELD, "\r", KEYS_MISSING},
            {KEYS_CSV, "a,", KEYS_FOUND},
            {KEYS_CSV, "a,\"\"\r", KEYS_FOUND},
            {KEYS_CSV, "\"a,b\"", KEYS_MISSING},
            {KEYS_CSV, "", KEYS_MISSING},
    };

    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        struct keys_options options = {.kind = rows[i].kind, .field = 2, .format.delimiter = ','};
        struct bytes key;
        struct keys keys;

        keys_init(&keys, &options);
        assert_int_equal(find(&keys, rows[i].record, &key), rows[i].status);
        assert_int_equal(key.size, 0);
        keys_close(&keys);
    }
}

TEST(a_json_value_is_compared_as_text)
{
    static const struct {
        const char *line;
        enum keys_status status;
        const char *key;
    } rows[] = {
            {"{\"k\":\"a\"}", KEYS_FOUND, "a"},
            {"{\"k\":\"\"}", KEYS_FOUND, ""},
            {"{\"k\":\"\\\"\\\\\\n\\ud83d\\ude00\"}", KEYS_FOUND, "\"\\\n\xF0\x9F\x98\x80"},
            {"{\"k\":1}", KEYS_FOUND, "1"},
            {"{\"k\":\"1\"}", KEYS_FOUND, "1"},
            {"{\"k\":1.0}", KEYS_FOUND, "1.0"},
            {"{\"k\":18446744073709551615}", KEYS_FOUND, "18446744073709551615"},
            {"{\"k\":9007199254740993}", KEYS_FOUND, "9007199254740993"},
            {"{\"k\":true}", KEYS_FOUND, "true"},
            {"{\"k\":false}", KEYS_FOUND, "false"},
            {"{\"k\":null}", KEYS_MISSING, ""},
            {"{\"K\":1}", KEYS_MISSING, ""},
            {"{\"a\":{\"k\":1}}", KEYS_MISSING, ""},
            {"{}", KEYS_MISSING, ""},
            {"", KEYS_MISSING, ""},
            {" \t\r", KEYS_MISSING, ""},
            {"{\"k\":1,\"k\":2}", KEYS_FOUND, "2"},
            {"{\"k\":{}}", KEYS_NOT_SCALAR, ""},
            {"{\"k\":[1]}", KEYS_NOT_SCALAR, ""},
            {"{\"k\":\"\\ud800\"}", KEYS_SURROGATE, ""},
            {"{\"k\":1", KEYS_NOT_OBJECT, ""},
            {"{\"k\":1}}", KEYS_NOT_OBJECT, ""},
            {"{\"k\":1} {\"k\":2}", KEYS_NOT_OBJECT, ""},
            {"{\"k\":1,}", KEYS_NOT_OBJECT, ""},
            {"{\"k\":1 \"a\":2}", KEYS_NOT_OBJECT, ""},
            {"{,\"k\":1}", KEYS_NOT_OBJECT, ""},
            {"{\"k\":1,\"a\":x}", KEYS_NOT_OBJECT, ""},
            {"{k:1}", KEYS_NOT_OBJECT, ""},
            {"[\"k\"]", KEYS_NOT_OBJECT, ""},
            {"k,1", KEYS_NOT_OBJECT, ""},
    };
    struct keys_options options = {.kind = KEYS_JSON, .name = "k"};
    struct keys keys;

    keys_init(&keys, &options);
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        struct bytes key;

        assert_int_equal(find(&keys, rows[i].line, &key), rows[i].status);
        if (rows[i].status <= KEYS_MISSING) {
            assert_true(bytes_equal_text(key, rows[i].key));
        }
    }
    keys_close(&keys);
}

TEST(files_with_different_columns_are_rejected)
{
    struct keys_options options = {.kind = KEYS_CSV, .name = "city", .format.delimiter = ','};
    struct error err;
    struct bytes key;
    struct keys keys;
    bool is_first;

    keys_init(&keys, &options);
    assert_true(keys_has_header(&keys));
    assert_int_equal(keys_take_header(&keys, bytes_text("id,city"), &is_first, &err), 0);
    assert_true(is_first);
    assert_int_equal(keys_take_header(&keys, bytes_text("\"id\",\"city\"\r"), &is_first, &err), 0);
    assert_false(is_first);
    assert_int_equal(find(&keys, "1,a", &key), KEYS_FOUND);
    assert_true(bytes_equal_text(key, "a"));
    assert_int_equal(keys_take_header(&keys, bytes_text("city,id"), &is_first, &err), ERR_INVALID);
    assert_non_null(strstr(err.text, "different columns"));
    assert_int_equal(
            keys_take_header(&keys, bytes_of("i\0d\0,\0", 6), &is_first, &err), ERR_INVALID);
    assert_non_null(strstr(err.text, "UTF-16"));
    keys_close(&keys);
}
