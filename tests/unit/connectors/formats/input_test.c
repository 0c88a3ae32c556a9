#include "connectors/formats/input.h"

#include "base/macros.h"
#include "tests/cmocka.h"

enum {
    LINE_MAX_BYTES = 8,
    TEXT_BYTES = 512,
};

static void feed(struct input *in, const char *text, size_t size)
{
    size_t room;
    uint8_t *to = input_room(in, &room);

    assert_true(size <= room);
    memcpy(to, text, size);
    input_filled(in, size);
}

/* All records that are there, each followed by a bar. */
static enum input_status drain(struct input *in, char *text)
{
    struct input_record record;
    enum input_status status;

    while ((status = input_next(in, &record)) == INPUT_RECORD) {
        (void)strncat(text, (const char *)record.body.data, record.body.size);
        (void)strcat(text, "|");
    }
    return status;
}

TEST(every_split_of_the_input_gives_the_same_lines)
{
    static const char text[] = "\nab\n\nlongest8\nx";
    size_t size = strlen(text);

    for (size_t first = 0; first <= size; first++) {
        for (size_t second = first; second <= size; second++) {
            char got[TEXT_BYTES] = "";
            struct input in;

            input_init(&in, LINE_MAX_BYTES);
            feed(&in, text, first);
            assert_int_equal(drain(&in, got), INPUT_MORE);
            feed(&in, text + first, second - first);
            assert_int_equal(drain(&in, got), INPUT_MORE);
            feed(&in, text + second, size - second);
            assert_int_equal(drain(&in, got), INPUT_MORE);
            input_end(&in);
            assert_int_equal(drain(&in, got), INPUT_MORE);
            assert_string_equal(got, "|ab||longest8|x|");
            assert_true(in.count == 5);
            input_close(&in);
        }
    }
}

/* Appends all records as `weft send` finds them: input_next gives what input_next_line
 * leaves. Returns the number of the others, which are given back once. */
static size_t drain_lines(struct input *in, char *text)
{
    enum input_status status = INPUT_RECORD;
    struct input_record record;
    size_t direct = 0;

    while (status != INPUT_MORE) {
        bool is_direct = input_next_line(in, &record.body);

        if (is_direct) {
            input_return_line(in, record.body.size);
            assert_true(input_next_line(in, &record.body));
        }
        status = is_direct ? INPUT_RECORD : input_next(in, &record);
        direct += is_direct;
        if (status == INPUT_TOO_LONG) {
            input_skip(in);
        } else if (status == INPUT_RECORD) {
            (void)strncat(text, (const char *)record.body.data, record.body.size);
            (void)strcat(text, "|");
        }
    }
    return direct;
}

TEST(input_next_line_leaves_only_odd_lines)
{
    static const char text[] = "\nab\n\nlongest8\nninebytes\nx\ny";
    size_t size = strlen(text);

    for (size_t first = 0; first <= size; first++) {
        char got[TEXT_BYTES] = "";
        struct input in;
        size_t direct;

        input_init(&in, LINE_MAX_BYTES);
        feed(&in, text, first);
        direct = drain_lines(&in, got);
        feed(&in, text + first, size - first);
        direct += drain_lines(&in, got);
        input_end(&in);
        direct += drain_lines(&in, got);
        assert_string_equal(got, "|ab||longest8|x|y|");
        assert_true(in.count == 7 && direct >= 3);
        input_close(&in);
    }
}

TEST(a_too_long_line_is_rejected_with_and_without_its_end)
{
    static const char *const texts[] = {"a\nninebytes\n", "a\nninebytes"};

    for (size_t i = 0; i < 2; i++) {
        char got[TEXT_BYTES] = "";
        struct input in;

        input_init(&in, LINE_MAX_BYTES);
        feed(&in, texts[i], strlen(texts[i]));
        assert_int_equal(drain(&in, got), INPUT_TOO_LONG);
        assert_int_equal(drain(&in, got), INPUT_TOO_LONG);
        assert_string_equal(got, "a|");
        assert_true(in.count == 1);
        input_close(&in);
    }
}

/* The buffer keeps its size for any amount of input. */
TEST(lines_do_not_grow_the_buffer)
{
    static char portion[INPUT_READ_BYTES];
    struct input in;
    size_t capacity;
    uint64_t lines = 0;

    memset(portion, 'x', sizeof(portion));
    for (size_t i = 6; i < sizeof(portion); i += 7) {
        portion[i] = '\n';
    }
    input_init(&in, LINE_MAX_BYTES);
    capacity = in.capacity;
    for (size_t i = 0; i < 100; i++) {
        struct input_record record;
        size_t cut = i % 7; /* so that portions end inside lines */

        feed(&in, portion, sizeof(portion) - cut - 3);
        feed(&in, "\n", 1);
        while (input_next(&in, &record) == INPUT_RECORD) {
            lines++;
        }
    }
    assert_true(lines > 100 * (sizeof(portion) / 7 - 2));
    assert_int_equal(in.capacity, capacity);
    input_close(&in);
}

TEST(raw_records_are_cut_by_their_length)
{
    static const char text[] = "\x09\0\0\0\x02\0\0\0ab\x01\0\0\0\0\0\0\0";
    size_t size = sizeof(text) - 1;

    for (size_t first = 0; first <= size; first++) {
        struct input_record record;
        uint64_t sum = 0;
        struct input in;

        input_init(&in, 0);
        feed(&in, text, first);
        while (input_next(&in, &record) == INPUT_RECORD) {
            sum += record.vnode + record.body.size;
        }
        feed(&in, text + first, size - first);
        while (input_next(&in, &record) == INPUT_RECORD) {
            sum += record.vnode + record.body.size;
        }
        input_end(&in);
        assert_int_equal(input_next(&in, &record), INPUT_MORE);
        assert_true(sum == 9 + 2 + 1);
        assert_true(in.count == 2);
        input_close(&in);
    }
}

TEST(a_huge_raw_record_is_rejected)
{
    struct input_record record;
    struct input in;

    input_init(&in, 0);
    feed(&in, "\0\0\0\0\0\0\0\x40", 8);
    assert_int_equal(input_next(&in, &record), INPUT_MORE);
    input_close(&in);
    input_init(&in, 0);
    feed(&in, "\0\0\0\0\x01\0\0\x40", 8);
    assert_int_equal(input_next(&in, &record), INPUT_TOO_LONG);
    input_close(&in);
}

TEST(a_raw_record_may_be_larger_than_the_buffer)
{
    static const char head[] = "\x01\0\0\0\0\0\x10\0"; /* 1 MiB */
    static char portion[INPUT_READ_BYTES];
    struct input_record record;
    struct input in;

    input_init(&in, 0);
    feed(&in, head, 8);
    for (size_t i = 0; i < 8; i++) {
        assert_int_equal(input_next(&in, &record), INPUT_MORE);
        feed(&in, portion, sizeof(portion));
    }
    assert_int_equal(input_next(&in, &record), INPUT_RECORD);
    assert_int_equal(record.body.size, 1 << 20);
    input_close(&in);
}

/* Also checks the line number of the next record. */
TEST(every_split_of_csv_gives_the_same_records)
{
    static const char text[] = "a\n\"b\nc\n\"\n\"\"\"d\"\nx";
    size_t size = strlen(text);

    for (size_t first = 0; first <= size; first++) {
        char got[TEXT_BYTES] = "";
        struct input in;

        input_init_csv(&in, LINE_MAX_BYTES, (struct csv_format){.delimiter = ','});
        feed(&in, text, first);
        assert_int_equal(drain(&in, got), INPUT_MORE);
        feed(&in, text + first, size - first);
        assert_int_equal(drain(&in, got), INPUT_MORE);
        assert_int_equal(input_line(&in), 6);
        input_end(&in);
        assert_int_equal(drain(&in, got), INPUT_MORE);
        assert_string_equal(got, "a|\"b\nc\n\"|\"\"\"d\"|x|");
        input_close(&in);
    }
}

TEST(an_unclosed_quote_is_reported_with_its_line)
{
    static const struct {
        const char *text;
        enum input_status status;
        uint64_t line;
    } rows[] = {
            {"a\n\"b\nc\n", INPUT_TRUNCATED, 2},
            {"\"\n\",\"c\n", INPUT_TRUNCATED, 2},
            {"\"\n\n\"\n\"12345678", INPUT_TOO_LONG, 4},
            {"\"1\n\",\"678", INPUT_TOO_LONG, 2},
    };

    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        char got[TEXT_BYTES] = "";
        struct input in;

        input_init_csv(&in, LINE_MAX_BYTES, (struct csv_format){.delimiter = ','});
        feed(&in, rows[i].text, strlen(rows[i].text));
        input_end(&in);
        assert_int_equal(drain(&in, got), rows[i].status);
        assert_int_equal(in.csv.state, CSV_QUOTED);
        assert_int_equal(input_quote_line(&in), rows[i].line);
        input_close(&in);
    }
}

/* Every record of the text that fits, fed in portions of `portion` bytes; the last
 * status is left in `status`. */
static void take_short(
        struct input *in, const char *text, size_t portion, char *got, enum input_status *status)
{
    size_t left = strlen(text);

    got[0] = '\0';
    do {
        size_t size = left < portion ? left : portion;

        feed(in, text, size);
        text += size;
        left -= size;
        if (left == 0) {
            input_end(in);
        }
        while ((*status = drain(in, got)) == INPUT_TOO_LONG) {
            input_skip(in);
        }
    } while (left > 0);
}

TEST(lines_that_are_too_long_can_be_skipped)
{
    static const char text[] = "ab\n123456789\ncd\n1234567890abcdefghij\n\n"
                               "too long, and no end";

    for (size_t portion = 1; portion <= sizeof(text); portion++) {
        enum input_status status;
        char got[TEXT_BYTES];
        struct input in;

        input_init(&in, LINE_MAX_BYTES);
        take_short(&in, text, portion, got, &status);
        assert_int_equal(status, INPUT_MORE);
        assert_string_equal(got, "ab|cd||");
        assert_true(in.count == 6);
        input_close(&in);
    }
}

TEST(csv_records_are_skipped_with_their_quoted_line_feeds)
{
    static const struct {
        const char *text;
        enum input_status status;
        const char *records;
        uint64_t line; /* of the open quote, or behind the last record */
    } rows[] = {
            {"a,b\n\"1\n2\"\"\n3\n4\",\"5\n6\"\nc,d\n", INPUT_MORE, "a,b|c,d|", 8},
            {"a,b\n1234567,\"8\"\nc,d\n", INPUT_MORE, "a,b|c,d|", 4},
            {"a,b\n1234567,89\" x\nc,d\n", INPUT_MORE, "a,b|c,d|", 4},
            {"a,b\n\"1\n2\",3,45\n6,\"7\n8\n9\nabcdefgh", INPUT_TRUNCATED, "a,b|", 4},
            {"a,b\n\"1\n2345\n6789\n", INPUT_TRUNCATED, "a,b|", 2},
    };

    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        for (size_t portion = 1; portion <= strlen(rows[i].text); portion++) {
            enum input_status status;
            char got[TEXT_BYTES];
            struct input in;

            input_init_csv(&in, LINE_MAX_BYTES, (struct csv_format){.delimiter = ','});
            take_short(&in, rows[i].text, portion, got, &status);
            assert_int_equal(status, rows[i].status);
            assert_string_equal(got, rows[i].records);
            assert_true(rows[i].line ==
                        (status == INPUT_TRUNCATED ? input_quote_line(&in) : input_line(&in)));
            input_close(&in);
        }
    }
}

TEST(a_skipped_line_needs_no_memory)
{
    static char part[INPUT_READ_BYTES];
    struct input_record record;
    struct input in;
    size_t capacity;

    memset(part, 'x', sizeof(part));
    for (int is_csv = 0; is_csv < 2; is_csv++) {
        if (is_csv == 1) {
            input_init_csv(&in, LINE_MAX_BYTES, (struct csv_format){.delimiter = ','});
        } else {
            input_init(&in, LINE_MAX_BYTES);
        }
        capacity = in.capacity;
        for (int i = 0; i < 100; i++) {
            feed(&in, part, sizeof(part));
            if (input_next(&in, &record) == INPUT_TOO_LONG) {
                input_skip(&in);
                assert_int_equal(input_next(&in, &record), INPUT_MORE);
            }
        }
        feed(&in, "\nab\n", 4);
        assert_int_equal(input_next(&in, &record), INPUT_RECORD);
        assert_true(bytes_equal_text(record.body, "ab"));
        assert_true(in.capacity == capacity);
        input_close(&in);
    }
}

TEST(lines_may_end_with_another_byte)
{
    char got[TEXT_BYTES] = "";
    struct input in;

    input_init(&in, LINE_MAX_BYTES);
    in.terminator = '\0';
    feed(&in, "a\nb\0\0c", 6);
    input_end(&in);
    assert_int_equal(drain(&in, got), INPUT_MORE);
    assert_string_equal(got, "a\nb||c|");
    input_close(&in);
}
