#include "connectors/formats/text.h"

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
    assert_int_equal(
            judge(BYTES("BOX\0\x10\0\0\x06\x05\x04"), BYTES("a line\n"), 1000), TEXT_IS_BINARY);
    assert_int_equal(judge(BYTES("PAR1\x15\x04\x15\xA0\x02\x12\0\0"),
                             BYTES("#\0\0\0an order of one customer, in words."), 1000),
            TEXT_IS_BINARY);
}

TEST(wide_characters_and_zeroed_files_are_binary)
{
    assert_int_equal(judge(BYTES(""), BYTES("\0\0\0a\0\0\0\n"), 10), TEXT_IS_BINARY);
    assert_int_equal(judge(BYTES(""),
                             BYTES("4\x04"
                                   "0\x04\n\0"),
                             10),
            TEXT_IS_BINARY);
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
