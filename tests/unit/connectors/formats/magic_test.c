#include "base/macros.h"
#include "connectors/formats/magic.h"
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
            {BYTES("PK\x03\x04\x14"), "is a zip file"},
            {BYTES("\xFF\xFE"
                   "a\x00"),
                    "iconv -f UTF-16 -t UTF-8"},
            {BYTES("\xFE\xFF\x00"
                   "a"),
                    "iconv -f UTF-16 -t UTF-8"},
    };

    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        assert_contains(magic_find(rows[i].begin, false, NULL), rows[i].command);
    }
}

TEST(text_that_begins_like_a_signature_is_accepted)
{
    static const char *const lines[] = {"a", "\n", "PK\n", "BZ\n", "BZh\n", "BZh9\n", "BZh91AY&S\n",
            "(\n", "\xEF\xBB\xBF", "\xC3\xA4"};

    for (size_t i = 0; i < COUNT_OF(lines); i++) {
        assert_null(magic_find(bytes_text(lines[i]), false, NULL));
    }
}

TEST(lines_with_carriage_returns_alone_are_rejected)
{
    static const struct {
        const char *text;
        bool is_rejected;
    } rows[] = {{"a\rb\rc", true}, {"a\rb\r", true}, {"a\r", false}, {"a\rb\rc\n", true},
            {"a\rb\rc\r\n\n", true}, {"1%\r2%\r3%\ndone\n", false}, {"a\r\r\r\n", false},
            {"10%\r20%\n", false}, {"", false}, {"PK", false}};

    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        assert_int_equal(
                magic_find(bytes_text(rows[i].text), true, NULL) != NULL, rows[i].is_rejected);
    }
}

TEST(csv_is_rejected_if_its_first_row_ends_with_a_carriage_return_alone)
{
    const struct record_key_options csv = {.kind = RECORD_KEY_CSV, .format.delimiter = ','};
    static const char *const rejected[] = {"a,b\r1,2\n", "a,b\r1,\"x\ny\"\r", "\"a\"\r\r\"1\""};
    static const char *const accepted[] = {
            "", "a,b\r", "a,b\r\r\n1,2\r3", "\"a\rb\",c\n", "a\r,b\r\n"};

    for (size_t i = 0; i < COUNT_OF(rejected); i++) {
        assert_non_null(magic_find(bytes_text(rejected[i]), false, &csv));
    }
    for (size_t i = 0; i < COUNT_OF(accepted); i++) {
        assert_null(magic_find(bytes_text(accepted[i]), false, &csv));
    }
}

TEST(other_formats_than_lines_are_recognized)
{
    const struct {
        struct bytes begin;
        bool is_json;
        const char *what;
    } rows[] = {
            {BYTES("PK\x03\x04\x14\x00\x06\x00[Content_Types].xml"), false, "a spreadsheet"},
            {BYTES("PK\x03\x04mimetypeapplication/vnd.oasis.opendocument"), true, "a spreadsheet"},
            {BYTES("\xD0\xCF\x11\xE0\xA1\xB1\x1A\xE1"), false, "a spreadsheet"},
            {BYTES("PK\x03\x04words.txt"), false, "is a zip file"},
            {BYTES("SQLite format 3\0\x10"), false, "is a SQLite database"},
            {BYTES("PAR1\x15\x04"), false, "is a Parquet file"},
            {BYTES("PAR1,Paris\n"), false, NULL},
            {BYTES("\xFF\xFE\0\0k\0\0\0"), false, "iconv -f UTF-32 "},
            {BYTES("\xEF\xBB\xBF\r\n [{"), true, "is a JSON array"},
            {BYTES("[{"), false, NULL},
            {BYTES("a\x00\n\x00"), false, "is UTF-16"},
            {BYTES("\x00"
                   "a\x00\n"),
                    false, "is UTF-16"},
            {BYTES("7\0,\0\xA2\x8BUS\xF2]\xCF~6e0R\n\0"), false, "is UTF-16"},
            {BYTES("\x00\x00\x00\x00"), false, NULL},
            {BYTES("{\"a\":["), true, NULL},
    };

    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        const struct record_key_options keys = {.kind = RECORD_KEY_JSON};
        const char *found = magic_find(rows[i].begin, false, rows[i].is_json ? &keys : NULL);

        assert_int_equal(found != NULL, rows[i].what != NULL);
        assert_true(found == NULL || strstr(found, rows[i].what) != NULL);
    }
}

TEST(tar_archives_are_recognized_but_text_that_mentions_them_is_not)
{
    static const char *const magics[] = {"ustar", "ustar  ", "ustar is text"};

    for (size_t i = 0; i < COUNT_OF(magics); i++) {
        char header[512] = "orders.csv";
        const char *found;

        memcpy(header + 257, magics[i], strlen(magics[i]) + 1);
        found = magic_find(bytes_of(header, sizeof(header)), false, NULL);
        assert_int_equal(found != NULL, i < 2);
        assert_true(found == NULL || strstr(found, "tar archive") != NULL);
    }
}
