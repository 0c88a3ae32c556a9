/* Keys of tables as programs write them, and as they should not: each key is right, or
 * there is a message. */
#include "connectors/formats/rows.h"

#include "base/macros.h"
#include "base/prng.h"
#include "tests/cmocka.h"
#include "tests/repeat.h"

enum {
    RECORD_MAX = 4096,
    TEXT_BYTES = 1 << 16,
};

#define COMMA_CSV .kind = RECORD_KEY_CSV, .format = {',', 0}

/* What was read: each key followed by a bar, or the error. */
struct result {
    char keys[TEXT_BYTES];
    struct error err;
    int rc;
    uint64_t doubts; /* rows that get a warning */
    uint64_t quoted_line; /* with a delimiter in quotes; 0 = none */
};

static struct result result; /* The result of the latest read_rows. */

static void read_rows(const struct rows_options *options, const char *text, size_t portion)
{
    size_t left = strlen(text);
    size_t used = 0;
    struct rows rows;
    struct row row;

    result = (struct result){.rc = ROWS_MORE};
    rows_init(&rows, options, RECORD_MAX);
    rows_begin(&rows, "t.csv");
    while (!rows.input.ended && result.rc == ROWS_MORE) {
        size_t size = left < portion ? left : portion;
        size_t room;

        memcpy(input_room(&rows.input, &room), text, size);
        rows_filled(&rows, size);
        text += size;
        left -= size;
        if (left == 0) {
            input_end(&rows.input);
        }
        while ((result.rc = rows_next(&rows, &row, &result.err)) > ROWS_MORE) {
            if (result.rc == ROWS_RECORD) {
                if (record_key_is_whole(&options->keys)) {
                    row.key = row.record.body;
                }
                for (size_t i = 0; i < row.key.size; i++) {
                    result.keys[used++] = (char)row.key.data[i];
                }
                result.keys[used++] = '|';
            }
        }
    }
    result.doubts = rows.keyless.count + rows.irregular.count;
    result.quoted_line = rows.quoted.line;
    rows_close(&rows);
}

static struct rows_options csv(const char *name, char delimiter, char escape)
{
    return (struct rows_options){.keys = {.kind = RECORD_KEY_CSV,
                                         .name = name,
                                         .field = name == NULL ? 2 : 0,
                                         .format = {(uint8_t)delimiter, (uint8_t)escape}}};
}

TEST(single_column_without_a_header_has_keys)
{
    static const struct {
        const char *text;
        const char *keys;
        uint64_t doubts;
    } rows[] = {
            {"Ulm\r\n\"Bonn; Rhein\"\r\n\r\n New York ", "Ulm|Bonn; Rhein||New York|", 0},
            {"\nUlm\n", "|Ulm|", 1},
            {"Ulm\nBonn; Rhein\n", "Ulm|Bonn; Rhein|", 1},
            {"Cities\nUlm,1\nBonn,2\nTotal\n", "Cities|Ulm|Bonn||", 1},
            /* The delimiter is wrong, so no record has a key. */
            {"Ulm;1\n\nBonn;2\nRom\t3\n", "||||", 4},
    };
    struct rows_options options = csv(NULL, ',', 0);

    options.keys.field = 1;
    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        read_rows(&options, rows[i].text, TEXT_BYTES);
        assert_string_equal(result.keys, rows[i].keys);
        assert_int_equal(result.doubts, rows[i].doubts);
    }
}

TEST(byte_order_mark_is_removed_only_from_csv_and_json_records)
{
    static const struct {
        struct record_key_options keys;
        const char *record;
    } rows[] = {
            {{.kind = RECORD_KEY_JSON, .name = "k"}, "{\"k\":1}\r"},
            {{.kind = RECORD_KEY_CSV, .format.delimiter = ','}, "{\"k\":1}\r"},
            {{.kind = RECORD_KEY_LINE}, "\xEF\xBB\xBF{\"k\":1}\r"},
    };
    struct bytes line = bytes_text("\xEF\xBB\xBF{\"k\":1}\r\n");

    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        struct rows_options options = {.keys = rows[i].keys};
        struct rows r;
        struct row row;
        size_t room;

        rows_init(&r, &options, RECORD_MAX);
        rows_begin(&r, "joined");
        for (int copy = 0; copy < 2; copy++) {
            memcpy(input_room(&r.input, &room), line.data, line.size);
            rows_filled(&r, line.size);
            assert_int_equal(rows_next(&r, &row, NULL), ROWS_RECORD);
            assert_true(bytes_equal_text(row.record.body, rows[i].record));
        }
        rows_close(&r);
    }
}

TEST(rows_that_do_not_fit_the_header_are_named)
{
    static const struct {
        const char *text;
        char escape;
        const char *keys;
        uint64_t doubts;
        const char *why; /* NULL = no error */
    } rows[] = {
            {"id,city\n1,Ulm\n2,\"Ulm\"\n3, Ulm \n4, \"Ulm\" \n", 0, "Ulm|Ulm|Ulm|Ulm|", 0, NULL},
            {"a,city\n10,5,Ulm\n", 0, "", 0,
                    "line 2 of t.csv has 3 fields, but the header has 2; put "
                    "quotes around a field that contains delimiters"},
            {"a,city\n\"x\n\",Ulm\n10,5,Ulm\n", 0, "Ulm|", 0, "line 4 of t.csv has 3 fields"},
            {"a,city\n\"12\\\" x, y\",Ulm\n", 0, "", 0,
                    "but the header has 2; if \\ is an escape character in "
                    "this file, add --escape '\\'"},
            {"a,city\n\"12\\\" x, y\",Ulm\n\"12\\\"\",Bonn\nx\\,y,\"U\\\"\"\n", '\\',
                    "Ulm|Bonn|U\"|", 0, NULL},
            {"a,city\n\"12\\\"\",Ulm\n\"x\",Bonn\n", 0, "", 0,
                    "the quote in line 2 of t.csv is closed on a later line, "
                    "in the middle of a field; if \\ is an escape character in "
                    "this file"},
            {"a,city\n\"12 x,Ulm\n7,Bonn\n", 0, "", 0,
                    "the quote in line 2 of t.csv is never closed; put quotes"},
            {"a,city,b\n1,Ulm\n2,Ulm,3,\n4\n\n", 0, "Ulm|Ulm|||", 4, NULL},
            {"a,city\n1,Ulm,\n", 0, "Ulm|", 1, NULL},
            {"city,note\nUlm,a, b\n", 0, "Ulm|", 1, NULL},
            {"city\nUlm\n\"U,lm\"\n", 0, "Ulm|U,lm|", 0, NULL},
    };

    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        struct rows_options options = csv("city", ',', rows[i].escape);

        for (size_t portion = 1; portion < 90; portion += 11) {
            read_rows(&options, rows[i].text, portion);
            assert_string_equal(result.keys, rows[i].keys);
            assert_int_equal(result.doubts, rows[i].doubts);
            assert_int_equal(result.rc < 0, rows[i].why != NULL);
            assert_contains(result.err.text, rows[i].why == NULL ? "" : rows[i].why);
        }
    }
}

TEST(keys_of_other_shapes_are_found)
{
    static const struct {
        struct rows_options options;
        const char *text;
        const char *keys;
        const char *why; /* NULL = no error */
    } rows[] = {
            {{.keys = {COMMA_CSV, .name = "c,a"}}, "a,b,c\n1,x,\"Ulm\"\n1,,\n",
                    "Ulm\x1F"
                    "1|\x1F"
                    "1|",
                    NULL},
            {{.keys = {COMMA_CSV, .name = "a,b"}}, "c,\"a,b\"\n1,Ulm\n", "Ulm|", NULL},
            {{.keys = {COMMA_CSV, .name = "c,d"}}, "a,b,c\n1,x,\"Ulm\"\n", "", "no column \"d\""},
            {{.keys = {.kind = RECORD_KEY_FIELD, .format = {',', 0}, .numbers = "3,1"}},
                    "1,x,Ulm\n2\n",
                    "Ulm\x1F"
                    "1||",
                    NULL},
            {{.keys = {COMMA_CSV, .field = 2, .has_header = true}}, "a,b\n1,Ulm\n", "Ulm|", NULL},
            {{.keys = {COMMA_CSV, .field = 3, .has_header = true}}, "a,b\n1,Ulm\n", "",
                    "has only 2 columns in its header"},
            {{.keys = {COMMA_CSV, .name = "b"}, .lines_to_skip = 2}, "Sales\n\"\na,b\n1,Ulm\n",
                    "Ulm|", NULL},
            {{.keys = {.kind = RECORD_KEY_LINE}, .lines_to_skip = 1}, "a\nb\n", "b|", NULL},
            {{.keys = {.kind = RECORD_KEY_LINE}, .lines_to_skip = 3}, "a\nb", "", NULL},
            {{.keys = {COMMA_CSV, .name = "b"}}, "sep=;\na;b\n1;Ulm\n", "",
                    "; to read this file, add --skip-lines 1 --delimiter ';'"},
            {{.keys = {COMMA_CSV, .field = 2}}, "sep=;\r\n1;Ulm;10,5\r\n", "",
                    "; to read this file, add --skip-lines 1 --delimiter ';'"},
            {{.keys = {COMMA_CSV, .name = "b,a"}, .lines_to_skip = 1}, "x\ny\n\na\tb\n1\tUlm\n", "",
                    "; to read this file, add --skip-lines 3 --delimiter "
                    "'\\t'"},
            {{.keys = {.kind = RECORD_KEY_JSON, .name = "u.n"}},
                    "{\"u\":{\"n\":\"Ulm\"}}\n{\"u\":{\"n\":1},\"u.n\":2}\n"
                    "{\"u\":1}\n{\"u\":{\"n\":null}}\n",
                    "Ulm|2|||", NULL},
            {{.keys = {.kind = RECORD_KEY_JSON, .name = "u.n.m,a"}},
                    "{\"a\":1,\"u\":{\"n\":{\"m\":\"U\\u006Cm\"}}}\n"
                    "{\"a\":1,\"u\":{\"n.m\":true}}\n{\"a\":1}\n",
                    "Ulm\x1F"
                    "1|true\x1F"
                    "1||",
                    NULL},
            {{.keys = {.kind = RECORD_KEY_JSON, .name = "u.n"}}, "{\"u\":{\"n\":[]}}\n", "",
                    "has an array or an object"},
    };

    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        read_rows(&rows[i].options, rows[i].text, TEXT_BYTES);
        assert_string_equal(result.keys, rows[i].keys);
        assert_int_equal(result.rc < 0, rows[i].why != NULL);
        assert_contains(result.err.text, rows[i].why == NULL ? "" : rows[i].why);
    }
}

TEST(key_has_all_of_its_fields_however_many_there_are)
{
    enum {
        FIELDS = 40
    };
    char list[4 * FIELDS] = "";
    char key[4 * FIELDS] = "";
    char table[8 * FIELDS + 2];
    const struct rows_options options[] = {
            {.keys = {.kind = RECORD_KEY_FIELD, .format = {',', 0}, .numbers = list},
                    .lines_to_skip = 1},
            {.keys = {COMMA_CSV, .name = list}},
    };

    for (int i = 1; i <= FIELDS; i++) {
        (void)sprintf(list + strlen(list), "%d%s", i, i < FIELDS ? "," : "");
        (void)sprintf(key + strlen(key), "%d%s", i, i < FIELDS ? "\x1F" : "|");
    }
    (void)snprintf(table, sizeof(table), "%s\n%s\n", list, list);
    for (size_t i = 0; i < COUNT_OF(options); i++) {
        read_rows(&options[i], table, TEXT_BYTES);
        assert_string_equal(result.keys, key);
    }
}

TEST(delimiter_in_quotes_is_noticed_only_if_it_affects_the_key)
{
    static const struct {
        const char *text;
        const char *fields;
        char delimiter;
        uint64_t line;
    } rows[] = {
            {"1,Anna,Ulm\n2,\"Smith, John\",Ulm\n3,\"a,b\",c\n", "3", ',', 2},
            {"1,\"Smith, John\",Ulm\n", "2", ',', 1},
            {"1,\"Smith, John\",Ulm\n", "1", ',', 0},
            {"1,2,\"Smith, John\",Ulm\n", "2,1", ',', 0},
            {"1,2,\"Smith, John\",Ulm\n", "3,1", ',', 1},
            {"\xEF\xBB\xBF\"a;b\";Ulm", "2", ';', 1},
            {"1,\"a,b\"\r\n", "2", ',', 1},
            {"1, \"a,b\" ,Ulm\n", "3", ',', 1},
            {"1\t\"a\tb\"\tUlm\n", "3", '\t', 1},
            {"1,\"say \"\"a\"\" and, b\",Ulm\n", "3", ',', 1},
            {"1,\"\"\"a\"\", b\",Ulm\n", "3", ',', 1},
            {"1,\"12\\\" x, y\",Ulm\n", "3", ',', 1},
            {"5\" pipe,\"a long name before the comma, b\",Ulm\n", "3", ',', 1},
            {"\"1\",\"Anna\",\"\",\"C:\\\",\"Ulm\",\"a,b\"\n", "5", ',', 0},
            {"1,5\" pipe,Ulm,3\" nail\n2,5\",Ulm,7\"\n", "3", ',', 0},
            {"1,\"Heroes\" by Bowie,Ulm,12\"\n", "3", ',', 0},
            {"1,\"never closed,Ulm\n", "3", ',', 0},
            {"::1 - - [now] \"GET / HTTP/1.1\" 200\n", "1", ' ', 0},
            {"::1 - - [now] \"GET / HTTP/1.1\" 200\n", "4", ' ', 0},
            {"::1 - - [now] \"GET / HTTP/1.1\" 200\n", "8", ' ', 1},
    };

    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        const struct rows_options options = {.keys = {.kind = RECORD_KEY_FIELD,
                                                     .format = {(uint8_t)rows[i].delimiter, 0},
                                                     .numbers = rows[i].fields}};

        for (size_t portion = 1; portion < 90; portion += 11) {
            read_rows(&options, rows[i].text, portion);
            if (result.rc != ROWS_MORE || result.quoted_line != rows[i].line) {
                fail_msg("wrong result for %s", rows[i].text);
            }
        }
    }
}

TEST(invalid_json_is_rejected_with_its_cause_and_column)
{
    static const struct {
        const char *text;
        const char *why;
    } rows[] = {
            {"{\"k\":1,\"x\":NaN}", "column 12: JSON does not allow NaN"},
            {"{\"k\":[-Infinity]}", "column 7: JSON does not allow NaN or Inf"},
            {"{\"k\":nan}", "column 6: JSON does not allow NaN"},
            {"{\"\xC3\xA4\":None}", "column 6: True, False and None"},
            {"{\"k\":\"ab", "column 9: the line ends inside the object; it is"},
            {"{\"k\":tr", "column 8: the line ends inside"},
            {"{\r\n  \"k\": 1\r\n}", "pretty-printed"},
            {"{\"k\":1, }", "column 9: JSON does not allow a trailing comma"},
            {"{\"k\":[1,]}", "column 9: JSON does not allow a trailing comma"},
            {"{'k':1}", "column 2: JSON strings need double quotes"},
            {"{\"k\":'a'}", "column 6: JSON strings need double quotes"},
            {"{k:1}", "column 2: expected a field name"},
            {"{\"k\" 1}", "column 6: expected a colon"},
            {"{\"k\":\"5\" x\"}", "column 10: expected a comma"},
            {"{\"k\":1 /* x */}", "column 8: JSON does not allow comments"},
            {"{\"k\":007}", "column 6: a number has a leading zero"},
            {"{\"k\":1.}", "column 6: expected a string, a number"},
            {"{\"k\":\"a\tb\"}", "column 8: a string contains a control"},
            {"{\"k\":\"C:\\dir\"}", "column 10: a string contains an invalid"},
            {"{\"k\":\"\\u12x\"}", "column 11: a string contains an invalid"},
            {"{\"k\":1}{\"k\":2}", "column 8: there is text after the object"},
            {" 12", "line 1 of t.csv has no JSON object at column 2"},
            {"{\"k\":\"\\ud800\"}", "has an unpaired surrogate"},
    };
    const struct rows_options options = {.keys = {.kind = RECORD_KEY_JSON, .name = "k"}};

    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        read_rows(&options, rows[i].text, TEXT_BYTES);
        if (result.rc != ERR_INVALID || strstr(result.err.text, rows[i].why) == NULL) {
            fail_msg("%s: %s", rows[i].text, result.err.text);
        }
    }
}

TEST(json_is_accepted_up_to_the_depth_that_the_message_states)
{
    const struct rows_options options = {.keys = {.kind = RECORD_KEY_JSON, .name = "k"}};

    for (size_t depth = 128; depth <= 129; depth++) {
        char text[512] = "{\"k\":1,\"x\":";

        memset(text + strlen(text), '[', depth);
        memset(text + strlen(text), ']', depth);
        text[strlen(text)] = '}';
        read_rows(&options, text, TEXT_BYTES);
        assert_int_equal(result.rc, depth == 128 ? ROWS_MORE : ERR_INVALID);
    }
    assert_contains(result.err.text, "nested too deeply at column 140");
    assert_contains(result.err.text, "at most 128 levels");
}

/* --- random tables --- */

struct table {
    struct prng prng;
    char text[TEXT_BYTES / 4];
    char keys[TEXT_BYTES / 4]; /* the right ones, each followed by a bar */
    size_t size;
};

static void put(struct table *t, const char *text)
{
    t->size += (size_t)snprintf(t->text + t->size, sizeof(t->text) - t->size, "%s", text);
    assert_true(t->size < sizeof(t->text));
}

/* How a program writes its fields. */
struct writing {
    const char *letters; /* in the values */
    char delimiter;
    char escape; /* before quotes; 0 = they are doubled */
    bool never_quotes;
    const char *space; /* before each field */
    const char *end;
};

static void put_value(struct table *t, const struct writing *w, const char *value)
{
    bool is_quoted = !w->never_quotes &&
                     (strpbrk(value, "\",;\n\r\\ ") != NULL || prng_below(&t->prng, 3) == 0);

    put(t, w->space);
    put(t, is_quoted ? "\"" : "");
    for (const char *c = value; *c != '\0'; c++) {
        if (!w->never_quotes && *c == '"') {
            put(t, w->escape == 0 ? "\"" : (char[]){w->escape, '\0'});
        } else if (*c == w->escape && w->escape != 0) {
            put(t, (char[]){w->escape, '\0'});
        }
        put(t, (char[]){*c, '\0'});
    }
    put(t, is_quoted ? "\"" : "");
}

/* Three columns, the second with the key. */
static void write_table(struct table *t, const struct writing *w, uint64_t seed)
{
    uint64_t rows;

    prng_init(&t->prng, seed);
    rows = 1 + prng_below(&t->prng, 12);
    t->size = 0;
    t->keys[0] = '\0';
    for (uint64_t i = 0; i <= rows; i++) {
        for (unsigned column = 0; column < 3; column++) {
            char value[16] = "";
            uint64_t size = prng_below(&t->prng, 6);

            for (uint64_t c = 0; c < size; c++) {
                value[c] = w->letters[prng_below(&t->prng, strlen(w->letters))];
            }
            if (i == 0) {
                (void)snprintf(value, sizeof(value), "%c", "akb"[column]);
            }
            put(t, column == 0 ? "" : (char[]){w->delimiter, '\0'});
            put_value(t, w, value);
            if (i > 0 && column == 1) {
                (void)strcat(strcat(t->keys, value), "|");
            }
        }
        put(t, w->end);
    }
}

TEST(any_table_gives_its_keys)
{
    static const struct writing writings[] = {
            {"ab,;\"\n\\ ", ',', 0, false, "", "\n"},
            {"ab,;\"\n", ';', 0, false, "", "\r\n"},
            {"ab,;\"\n", '\t', 0, false, " ", "\n"},
            {"ab,;\"\n\\ ", ',', '\\', false, "", "\n"},
            {"ab,;\"\\", ';', '\\', false, " ", "\r\n"},
    };

    for (struct seeds s = seeds_from(1, 400); seeds_next(&s);) {
        const struct writing *w = &writings[s.seed % (COUNT_OF(writings))];
        struct rows_options options = csv("k", w->delimiter, w->escape);
        struct table *t = calloc(1, sizeof(*t));

        write_table(t, w, s.seed);
        for (size_t portion = 1; portion < t->size + 40; portion = portion * 3) {
            read_rows(&options, t->text, portion);
            assert_string_equal(result.keys, t->keys);
            assert_int_equal(result.rc, ROWS_MORE);
            assert_int_equal(result.doubts, 0);
        }
        free(t);
    }
}

/* Tables that are no CSV, read as such: no key is wrong without a message. */
TEST(a_wrong_key_is_never_silent)
{
    static const struct writing writings[] = {
            {"ab0,", ',', 0, true, "", "\n"}, /* decimal commas */
            {"ab\n", ',', 0, true, "", "\n"},
            {"ab\",", ',', '\\', false, "", "\n"},
            {"ab\",\n", ',', '\\', false, "", "\n"},
    };
    unsigned right = 0;

    for (struct seeds s = seeds_from(1, 2000); seeds_next(&s);) {
        const struct writing *w = &writings[s.seed % (COUNT_OF(writings))];
        struct rows_options options = csv("k", ',', 0);
        struct table *t = calloc(1, sizeof(*t));

        write_table(t, w, s.seed);
        read_rows(&options, t->text, TEXT_BYTES);
        if (result.rc == ROWS_MORE && result.doubts == 0) {
            if (strcmp(result.keys, t->keys) != 0) {
                fail_msg("got %s for\n%s", result.keys, t->text);
            }
            right++;
        }
        free(t);
    }
    print_message("%u tables without a message\n", right);
}
