#include "connectors/formats/text.h"

#include <uchar.h>

#include "base/macros.h"
#include "base/prng.h"
#include "tests/cmocka.h"

#define BYTES(text) bytes_of(text, sizeof(text) - 1)

/* Judges `head`, followed by `count` copies of `rest`. */
static enum text_verdict judge(struct bytes head, struct bytes rest, size_t count)
{
    struct text t = {0};

    (void)text_examine(&t, head, false);
    for (size_t i = 0; i < count; i++) {
        (void)text_examine(&t, rest, false);
    }
    return text_examine(&t, BYTES(""), true);
}

static const uint8_t zeros[2 * TEXT_SAMPLE_BYTES];

static struct bytes noise(size_t size)
{
    static uint8_t data[4096];
    struct prng prng;

    prng_init(&prng, size);
    for (size_t i = 0; i < size; i++) {
        data[i] = (uint8_t)prng_below(&prng, 256);
    }
    return bytes_of(data, size);
}

TEST(lines_in_other_encodings_or_with_control_characters_are_text)
{
    const struct bytes lines[] = {BYTES(""), BYTES("\n"), BYTES("no line feed"),
            BYTES("caf\xE9 \xFC\xDF\r\n"), BYTES("\x93\xFA\x96\x7B\x8C\xEA\n"),
            BYTES("\x1B$)C\x0E\x30\x21\x0F ok\n"), BYTES("\x1B[31mred\x1B[0m\a\b\b\f\n"),
            BYTES("1\x01\x01\x01\x01k\x03v\x02l\x03\xE9\n"), BYTES("a\x1F\x1F\x1E\xE9\x1D\x1C"),
            BYTES("caf\xE9\0\0\0\0 open\n\0"), BYTES("17\0alice\0M\0Paris\n"),
            BYTES("1\001a\002b\001k\003v\004w\005x\001Jos\xC3\xA9\n"),
            BYTES("<bob> \002hi\002 \00304red\017 \037u\037 caf\xC3\xA9\n")};

    for (size_t i = 0; i < COUNT_OF(lines); i++) {
        assert_int_equal(judge(BYTES(""), lines[i], 1), TEXT_IS_TEXT);
        assert_int_equal(judge(BYTES(""), lines[i], 1000), TEXT_IS_TEXT);
    }
}

TEST(log_with_a_damaged_part_is_text)
{
    struct text t = {0};

    for (size_t i = 0; i < 1000; i++) {
        (void)text_examine(&t, i == 100 ? noise(4096) : BYTES("request served\n"), false);
    }
    assert_int_equal(text_examine(&t, BYTES(""), true), TEXT_IS_TEXT);
    assert_int_equal(judge(bytes_of(zeros, sizeof(zeros)), BYTES("up\n"), 1), TEXT_IS_TEXT);
}

TEST(compressed_data_is_binary_whatever_precedes_it)
{
    for (size_t size = 128; size <= 4096; size += 31) {
        assert_int_equal(judge(BYTES("%FORMAT 1.0\n"), noise(size), 1), TEXT_IS_BINARY);
    }
    assert_int_equal(judge(bytes_of(zeros, sizeof(zeros)), noise(4096), 1), TEXT_IS_BINARY);
}

TEST(strings_in_a_binary_container_are_binary)
{
    assert_int_equal(judge(BYTES("PAR1\x15\x04\x15\xA0\x02\x12\0\0"),
                             BYTES("#\0\0\0an order of one customer, in words."), 1000),
            TEXT_IS_BINARY);
}

TEST(zeroed_file_is_binary)
{
    assert_int_equal(judge(bytes_of(zeros, 4096), BYTES(""), 0), TEXT_IS_BINARY);
}

TEST(verdict_is_reached_at_the_end_of_the_sample)
{
    struct text t = {0};

    for (size_t i = 0; i < 100; i++) {
        (void)text_examine(&t, BYTES("a line\n"), false);
    }
    for (size_t size = 4096; size < TEXT_SAMPLE_BYTES - 4096; size += 4096) {
        assert_int_equal(text_examine(&t, noise(4096), false), TEXT_UNDECIDED);
    }
    for (size_t i = 0; i < 4; i++) {
        (void)text_examine(&t, noise(4096), false);
    }
    assert_int_equal(t.verdict, TEXT_IS_BINARY);
}

TEST(log_that_begins_with_junk_is_text)
{
    const struct bytes line = BYTES("client \"\x16\x03\x01\x02\x05\x0F\x11\x04\" rejected\n");

    for (size_t count = 0; count < 2000; count = 3 * count + 1) {
        assert_int_equal(judge(line, BYTES("request served in 3 ms\n"), count), TEXT_IS_TEXT);
    }
    assert_int_equal(judge(noise(512), BYTES("request served\n"), 1000), TEXT_IS_TEXT);
    assert_int_equal(judge(BYTES(""), line, 1000), TEXT_IS_BINARY);
}

/* Feeds `count` copies of the line in a wide encoding, one byte at a time. */
static void examine_wide(
        struct text *t, const char16_t *line, size_t count, size_t width, bool is_big_endian)
{
    for (size_t i = 0; i < count; i++) {
        for (const char16_t *c = line; *c != 0; c++) {
            for (size_t at = 0; at < width; at++) {
                uint8_t byte = (uint8_t)((uint32_t)*c >> 8 * (is_big_endian ? width - 1 - at : at));

                (void)text_examine(t, bytes_of(&byte, 1), false);
            }
        }
    }
}

TEST(wide_encodings_are_named_without_a_byte_order_mark)
{
    static const char16_t *const lines[] = {u"上海市浦东新区上南路,上午\n", u"你好你好你好\r\n",
            u"カタカナとひらがな\n", u"καλημέρα\n", u"привет\n", u"한국어입니다\r\n"};
    static const char *const names[] = {"UTF-16LE", "UTF-16BE", "UTF-32LE", "UTF-32BE"};

    for (size_t i = 0; i < COUNT_OF(lines) * COUNT_OF(names); i++) {
        const char16_t *line = lines[i / COUNT_OF(names)];
        size_t name = i % COUNT_OF(names);
        struct text t = {0};

        print_message("line %zu in %s\n", i / COUNT_OF(names), names[name]);
        examine_wide(&t, line, 1, name < 2 ? 2 : 4, name % 2 == 1);
        assert_true(text_is_doubtful(&t));
        examine_wide(&t, line, 20, name < 2 ? 2 : 4, name % 2 == 1);
        assert_int_equal(t.verdict, TEXT_IS_WIDE);
        assert_contains(wide_text_problem(&t.wide), names[name]);
    }
}

TEST(nuls_beside_line_feeds_do_not_make_text_wide)
{
    const struct bytes lines[] = {BYTES("even size \xC3\xA9\0\n"), BYTES("an odd size\xE9\0\0\0\n"),
            BYTES("odd siz\xE9 \0\n"), BYTES("odd siz\xE9 \n\0"), BYTES("pad\xE9 row\0\0\0\n")};

    for (size_t i = 0; i < COUNT_OF(lines); i++) {
        assert_int_equal(judge(BYTES(""), lines[i], 100), TEXT_IS_TEXT);
    }
    assert_int_equal(judge(BYTES("caf\xE9\n\0"), BYTES("caf\xE9\n"), 100), TEXT_IS_TEXT);
}
