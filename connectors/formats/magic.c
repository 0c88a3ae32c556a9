#include "connectors/formats/magic.h"

#include <string.h>

#include "base/macros.h"

enum {
    FINAL_LINE_ENDS_MAX = 8, /* The most bytes of line ends that are ignored at a file's end. */
};

#define CONVERT "; convert it with: "
#define UNSUPPORTED(program)                                                                       \
    "is compressed with " program ", but only gzip and zstd can be read directly" CONVERT program  \
    " -dc"
#define UTF16(name) "is UTF-16" CONVERT "iconv -f " name " -t UTF-8"
#define UTF32 "is UTF-32" CONVERT "iconv -f UTF-32 -t UTF-8"
#define TABLE(kind) "is " kind "; export its rows as CSV or JSON Lines, and send those"
#define TAR "is a tar archive; extract its files, and send those"
#define RETURNS "has carriage returns as line ends" CONVERT "tr '\\r' '\\n'"
/* The command uses Python, because jq 1.6 rounds large numbers. */
#define ARRAY                                                                                      \
    "is a JSON array, but --json needs one object per line" CONVERT                                \
    "python3 -c 'import json, sys; "                                                               \
    "[print(json.dumps(r)) for r in json.loads(sys.stdin.buffer.read())]'"
#define SIGNATURE(offset, bytes) offset, bytes, sizeof(bytes) - 1

/* `?` matches any byte but NUL. A gzip or zstd file is decompressed before it gets here, so these
 * two formats are found only in a file that was compressed twice. */
static const struct signature {
    size_t offset;
    const char *bytes;
    size_t size;
    const char *message;
} signatures[] = {
        {SIGNATURE(0, "\x1F\x8B\x08"), "is compressed" CONVERT "gzip -dc"},
        {SIGNATURE(0, "\x28\xB5\x2F\xFD"), "is compressed" CONVERT "zstd -dc"},
        {SIGNATURE(0, "\x50\x2A\x4D\x18"), "is compressed" CONVERT "zstd -dc"},
        {SIGNATURE(0, "BZh?1AY&SY"), UNSUPPORTED("bzip2")},
        {SIGNATURE(0, "\xFD\x37zXZ\x00"), UNSUPPORTED("xz")},
        {SIGNATURE(0, "\x04\x22\x4D\x18"), UNSUPPORTED("lz4")},
        {SIGNATURE(0, "PK\x03\x04"),
                "is a zip file or a spreadsheet; extract its files, or save it as CSV in UTF-8"},
        {SIGNATURE(0, "\xD0\xCF\x11\xE0\xA1\xB1\x1A\xE1"),
                "is a spreadsheet; save it as CSV in UTF-8"},
        {SIGNATURE(257, "ustar\0"), TAR},
        {SIGNATURE(257, "ustar  \0"), TAR},
        /* These containers can hold so much plain text that they pass the test of text.h. */
        {SIGNATURE(0, "SQLite format 3\0"), TABLE("a SQLite database")},
        {SIGNATURE(0, "PAR1\x15"), TABLE("a Parquet file")},
        {SIGNATURE(0, "ARROW1\0\0"), TABLE("an Arrow file")},
        {SIGNATURE(0, "Obj\x01?\x14"
                      "avro."),
                TABLE("an Avro file")},
        {SIGNATURE(0, "Obj\x01?\x16"
                      "avro."),
                TABLE("an Avro file")},
        {SIGNATURE(0, "\xFF\xFE\0\0"), UTF32},
        {SIGNATURE(0, "\0\0\xFE\xFF"), UTF32},
        {SIGNATURE(0, "\xFF\xFE"), UTF16("UTF-16")},
        {SIGNATURE(0, "\xFE\xFF"), UTF16("UTF-16")},
        {SIGNATURE(0, "\0?\0?"), UTF16("UTF-16BE")},
        {SIGNATURE(0, "?\0?\0"), UTF16("UTF-16LE")},
};

static bool has_signature(struct bytes begin, const struct signature *s)
{
    if (begin.size < s->offset + s->size) {
        return false;
    }
    for (size_t i = 0; i < s->size; i++) {
        uint8_t c = begin.data[s->offset + i];

        if (s->bytes[i] == '?' ? c == 0 : c != (uint8_t)s->bytes[i]) {
            return false;
        }
    }
    return true;
}

static bool is_array(struct bytes text)
{
    text = bytes_skip(text, bytes_has_bom(text) ? BYTES_BOM_SIZE : 0);
    while (text.size > 0 && strchr(" \t\r\n", text.data[0]) != NULL) {
        text = bytes_skip(text, 1);
    }
    return text.size > 0 && text.data[0] == '[';
}

static bool is_line_end(uint8_t c)
{
    return c == '\r' || c == '\n';
}

/* An editor adds a final line feed to such a file. A single line with one carriage return in it is
 * more likely to be a progress display, so the file must then have at least three lines. */
bool magic_has_only_returns(struct bytes text)
{
    size_t returns_min = memchr(text.data, '\n', text.size) == NULL ? 1 : 2;
    size_t count = 0;

    for (size_t i = 0;
            i < FINAL_LINE_ENDS_MAX && text.size > 0 && is_line_end(text.data[text.size - 1]);
            i++) {
        text.size--;
    }
    if (memchr(text.data, '\n', text.size) != NULL) {
        return false;
    }
    for (size_t i = 0; i < text.size && count < returns_min; i++) {
        count += text.data[i] == '\r' ? 1 : 0;
    }
    return count == returns_min;
}

/* A carriage return before a delimiter is what `paste` makes of files with CRLF line ends. */
static bool first_row_ends_with_return(struct bytes begin, uint8_t delimiter)
{
    bool is_quoted = false;

    for (size_t i = 0; i + 1 < begin.size && begin.data[i] != '\n'; i++) {
        uint8_t next = begin.data[i + 1];

        is_quoted ^= begin.data[i] == '"';
        if (begin.data[i] == '\r' && !is_quoted && !is_line_end(next) && next != delimiter) {
            return true;
        }
    }
    return false;
}

const char *magic_find(struct bytes begin, bool is_all, const struct record_key_options *keys)
{
    enum record_key_kind kind = keys == NULL ? RECORD_KEY_LINE : keys->kind;

    if (begin.size == 0) {
        return NULL;
    }
    for (size_t i = 0; i < COUNT_OF(signatures); i++) {
        if (has_signature(begin, &signatures[i])) {
            return signatures[i].message;
        }
    }
    if (kind == RECORD_KEY_JSON && is_array(begin)) {
        return ARRAY;
    }
    if (kind == RECORD_KEY_CSV && first_row_ends_with_return(begin, keys->format.delimiter)) {
        return RETURNS;
    }
    return is_all && magic_has_only_returns(begin) ? RETURNS : NULL;
}
