#include "base/macros.h"
#include "cli/formats/magic.h"
#include "tests/cmocka.h"

#define BYTES(text) bytes_of(text, sizeof(text) - 1)

TEST(compressed_files_are_recognized)
{
    const struct {
        struct bytes begin;
        const char *command;
    } rows[] = {
            {BYTES("\x1F\x8B\x08\x00\x00"), "gzip -dc"},
            {BYTES("\x28\xB5\x2F\xFD\x24"), "zstd -dc"},
            {BYTES("\xFD"
                   "7zXZ\x00\x00"),
                    "xz -dc"},
            {BYTES("\x04\x22\x4D\x18\x64"), "lz4 -dc"},
            {BYTES("BZh91AY&SY"), "bzip2 -dc"},
            {BYTES("PK\x03\x04\x14"), "unzip -p"},
            {BYTES("\xFF\xFE"
                   "a\x00"),
                    "iconv -f UTF-16 -t UTF-8"},
            {BYTES("\xFE\xFF\x00"
                   "a"),
                    "iconv -f UTF-16 -t UTF-8"},
    };
    const struct magic *magic;

    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        assert_int_equal(magic_find(rows[i].begin, false, false, &magic), MAGIC_FOUND);
        assert_string_equal(magic->command, rows[i].command);
        for (size_t size = 0; size < magic->size; size++) {
            assert_int_equal(magic_find(bytes_of(rows[i].begin.data, size), false, false, &magic),
                    MAGIC_MORE);
        }
    }
}

/* The first line may be typed, and must be sent before the next one. */
TEST(text_is_recognized_at_the_first_different_byte)
{
    static const char *const lines[] = {"a", "\n", "PK\n", "BZ\n", "BZh\n", "BZh9\n", "BZh91AY&S\n",
            "BZhx1AY&SY", "(\n", "\xEF\xBB\xBF", "\xC3\xA4"};
    const struct magic *magic;

    for (size_t i = 0; i < COUNT_OF(lines); i++) {
        assert_int_equal(magic_find(bytes_text(lines[i]), false, false, &magic), MAGIC_NONE);
    }
}

TEST(lines_with_carriage_returns_alone_are_rejected)
{
    static const struct {
        const char *text;
        enum magic_status status;
    } rows[] = {{"a\rb\rc", MAGIC_FOUND}, {"a\rb\r", MAGIC_FOUND}, {"a\r", MAGIC_NONE},
            {"a\rb\rc\n", MAGIC_FOUND}, {"a\rb\rc\r\n\n", MAGIC_FOUND},
            {"1%\r2%\r3%\ndone\n", MAGIC_NONE}, {"a\r\r\r\n", MAGIC_NONE},
            {"10%\r20%\n", MAGIC_NONE}, {"", MAGIC_NONE}, {"PK", MAGIC_NONE}};
    const struct magic *magic;

    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        assert_int_equal(magic_find(bytes_text(rows[i].text), true, false, &magic), rows[i].status);
    }
}

TEST(csv_is_rejected_if_its_first_row_ends_with_a_carriage_return_alone)
{
    static const char *const rejected[] = {"a,b\r1,2\n", "a,b\r1,\"x\ny\"\r", "\"a\"\r\r\"1\""};
    static const char *const accepted[] = {
            "", "a,b\r", "a,b\r\r\n1,2\r3", "\"a\rb\",c\n", "a\r,b\r\n"};

    for (size_t i = 0; i < COUNT_OF(rejected); i++) {
        assert_non_null(magic_find_in_csv(bytes_text(rejected[i]), ','));
    }
    for (size_t i = 0; i < COUNT_OF(accepted); i++) {
        assert_null(magic_find_in_csv(bytes_text(accepted[i]), ','));
    }
}

TEST(other_formats_than_lines_are_recognized)
{
    const struct {
        struct bytes begin;
        bool is_json;
        const char *what;
    } rows[] = {
            {BYTES("PK\x03\x04\x14\x00\x06\x00[Content_Types].xml"), false, "is a spreadsheet"},
            {BYTES("PK\x03\x04mimetypeapplication/vnd.oasis.opendocument"), true,
                    "is a spreadsheet"},
            {BYTES("\xD0\xCF\x11\xE0\xA1\xB1\x1A\xE1"), false, "is a spreadsheet"},
            {BYTES("PK\x03\x04words.txt"), false, "is a zip file"},
            {BYTES("\xEF\xBB\xBF\r\n [{"), true, "is a JSON array"},
            {BYTES("[{"), false, NULL},
            {BYTES("a\x00\n\x00"), false, "is UTF-16"},
            {BYTES("\x00"
                   "a\x00\n"),
                    false, "is UTF-16"},
            {BYTES("\x00\x00\x00\x00"), false, NULL},
            {BYTES("{\"a\":["), true, NULL},
    };
    const struct magic *magic;

    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        bool is_found = magic_find(rows[i].begin, false, rows[i].is_json, &magic) == MAGIC_FOUND;

        assert_int_equal(is_found, rows[i].what != NULL);
        assert_true(!is_found || strstr(magic->what, rows[i].what) != NULL);
    }
}

TEST(tar_archives_are_recognized_but_text_that_mentions_them_is_not)
{
    static const char *const magics[] = {"ustar", "ustar  ", "ustar is text"};
    const struct magic *magic;

    for (size_t i = 0; i < COUNT_OF(magics); i++) {
        char header[512] = "orders.csv";

        memcpy(header + 257, magics[i], strlen(magics[i]) + 1);
        assert_int_equal(magic_find(bytes_of(header, sizeof(header)), false, false, &magic),
                i < 2 ? MAGIC_FOUND : MAGIC_NONE);
        assert_true(i == 2 || strstr(magic->what, "tar archive") != NULL);
    }
}
