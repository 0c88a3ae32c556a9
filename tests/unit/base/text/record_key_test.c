/* The same key in every kind of file, and what JSON values become as keys. */
#include "base/text/record_key.h"

#include "base/macros.h"
#include "base/text/json_walk.h"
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

TEST(header_with_all_columns_of_the_key_leaves_no_error)
{
    struct record_key_options options = {
            .kind = RECORD_KEY_CSV, .name = "city,id", .format.delimiter = ','};
    struct error err = {.text = ""};
    struct record_key_finder keys;
    bool is_first;

    record_key_init(&keys, &options);
    assert_int_equal(record_key_take_header(&keys, bytes_text("id,city"), &is_first, &err), 0);
    assert_string_equal(err.text, "");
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

/* Decodes the next item of an array into `text`. Returns false if that item is null. */
static bool next_text(struct json_walk *walk, char text[static RECORD_MAX])
{
    struct writer w = writer_of((uint8_t *)text, RECORD_MAX - 1);
    struct bytes value;
    bool is_text;

    assert_true(json_walk_next(walk, NULL, &value));
    is_text = json_walk_text(value, &w);
    text[w.size] = '\0';
    return is_text;
}

/* A line of the corpus is an array of the key's name, the delimiter, the header, the record, and the
 * key or null. A JSON record has neither a delimiter nor a header. */
static bool has_key_of_corpus(const char *line)
{
    char name[RECORD_MAX];
    char delimiter[RECORD_MAX];
    char header[RECORD_MAX];
    char record[RECORD_MAX];
    char expected[RECORD_MAX];
    struct record_key_options options = {.name = name};
    struct record_key_finder keys;
    struct json_walk walk;
    struct error err;
    struct bytes key;
    bool is_first;
    bool has_key;
    bool is_right;

    assert_true(json_walk_enter(bytes_text(line), '[', &walk));
    assert_true(next_text(&walk, name) && next_text(&walk, delimiter) && next_text(&walk, header) &&
                next_text(&walk, record));
    options.kind = header[0] == '\0' ? RECORD_KEY_JSON : RECORD_KEY_CSV;
    options.format.delimiter = header[0] == '\0' ? ',' : (uint8_t)delimiter[0];
    record_key_init(&keys, &options);
    has_key = (header[0] == '\0' ||
                      record_key_take_header(&keys, bytes_text(header), &is_first, &err) == 0) &&
              find(&keys, record, &key) <= RECORD_KEY_UNEVEN;
    is_right = next_text(&walk, expected) ? has_key && bytes_equal_text(key, expected) : !has_key;
    record_key_close(&keys);
    return is_right;
}

/* postgres_key_reading_test.py checks the workers against the same corpus. */
TEST(keys_are_those_that_postgresql_workers_read)
{
    FILE *corpus = fopen("tests/unit/base/text/record_keys.jsonl", "r");
    char line[RECORD_MAX];

    assert_non_null(corpus);
    while (fgets(line, sizeof(line), corpus) != NULL) {
        if (!has_key_of_corpus(line)) {
            fail_msg("the key differs for %s", line);
        }
    }
    assert_int_equal(fclose(corpus), 0);
}
