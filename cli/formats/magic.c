#include "cli/formats/magic.h"

#include <string.h>

#include "base/macros.h"

enum {
    /* How much of a zip file is searched for the names that identify a spreadsheet. */
    SPREADSHEET_SEARCH_BYTES = 1024,
    TAR_MAGIC_OFFSET = 257,
};

#define ROW(bytes, what, command, filter)                                                          \
    {                                                                                              \
        bytes, sizeof(bytes) - 1, what, command, filter                                            \
    }
#define PACKED(bytes, command) ROW(bytes, "is compressed", command, command)
#define UNSUPPORTED(bytes, program)                                                                \
    ROW(bytes, "is compressed with " program ", but only gzip and zstd can be read directly",      \
            program " -dc", program " -dc")
#define UTF16(bytes) ROW(bytes, "is UTF-16", TO_UTF8, TO_UTF8)
#define SPREADSHEET "is a spreadsheet: save it as CSV in UTF-8, and send that file"
#define TO_UTF8 "iconv -f UTF-16 -t UTF-8"

/* `?` stands for a digit from 1 to 9. The digits of pi begin each block of bzip2. */
static const struct magic magics[] = {
        UNSUPPORTED("BZh?\x31\x41\x59\x26\x53\x59", "bzip2"),
        PACKED("\x1F\x8B\x08", "gzip -dc"),
        PACKED("\x28\xB5\x2F\xFD", "zstd -dc"),
        PACKED("\x50\x2A\x4D\x18", "zstd -dc"),
        UNSUPPORTED("\xFD\x37zXZ\x00", "xz"),
        UNSUPPORTED("\x04\x22\x4D\x18", "lz4"),
        ROW("PK\x03\x04", "is a zip file", "unzip -p", "funzip"),
        UTF16("\xFF\xFE"),
        UTF16("\xFE\xFF"),
        ROW("\xD0\xCF\x11\xE0\xA1\xB1\x1A\xE1", SPREADSHEET, NULL, NULL),
};

/* A spreadsheet is a zip file with one of the `spreadsheet_markers` near its beginning. */
static const struct magic spreadsheet = ROW("", SPREADSHEET, NULL, NULL);
static const char *const spreadsheet_markers[] = {
        "[Content_Types].xml", "_rels/", "docProps/", "xl/", "opendocument"};

static enum magic_status compare(struct bytes begin, const struct magic *magic)
{
    size_t size = MIN(begin.size, magic->size);

    for (size_t i = 0; i < size; i++) {
        uint8_t c = begin.data[i];

        if (magic->bytes[i] == '?' ? c < '1' || c > '9' : c != (uint8_t)magic->bytes[i]) {
            return MAGIC_NONE;
        }
    }
    return size == magic->size ? MAGIC_FOUND : MAGIC_MORE;
}

static bool contains(struct bytes text, struct bytes part)
{
    while (text.size >= part.size && !bytes_starts_with(text, part)) {
        text = bytes_skip(text, 1);
    }
    return text.size >= part.size;
}

static bool is_spreadsheet(struct bytes begin)
{
    size_t i = 0;

    begin.size = MIN(begin.size, SPREADSHEET_SEARCH_BYTES);
    while (i < COUNT_OF(spreadsheet_markers) &&
            !contains(begin, bytes_text(spreadsheet_markers[i]))) {
        i++;
    }
    return begin.data[0] == 'P' && i < COUNT_OF(spreadsheet_markers);
}

static const struct magic tar = ROW("",
        "is a tar archive (if it contains several files, extract them and send them separately)",
        "tar -xOf", "tar -xOf -");

/* Recognizes POSIX and GNU archives. The header has no line feed before its magic number, so no
 * line is complete before the number has arrived. */
static bool is_tar(struct bytes begin)
{
    if (begin.size < TAR_MAGIC_OFFSET) {
        return false;
    }
    begin = bytes_skip(begin, TAR_MAGIC_OFFSET);
    return bytes_starts_with(begin, bytes_of("ustar", sizeof("ustar"))) ||
           bytes_starts_with(begin, bytes_of("ustar  ", sizeof("ustar  ")));
}

/* The suggested command uses Python, because jq 1.6 rounds large numbers. */
#define LINES_OF_ARRAY                                                                             \
    "python3 -c 'import json, sys; [print(json.dumps(r)) for r in "                                \
    "json.loads(sys.stdin.buffer.read())]'"

/* UTF-16 without a byte-order mark is recognized by the NUL before or after each ASCII letter. */
static const struct magic utf16_unmarked[] = {
        ROW("", "is UTF-16", "iconv -f UTF-16BE -t UTF-8", "iconv -f UTF-16BE -t UTF-8"),
        ROW("", "is UTF-16", "iconv -f UTF-16LE -t UTF-8", "iconv -f UTF-16LE -t UTF-8"),
};

static const struct magic *find_unmarked_utf16(struct bytes begin)
{
    for (size_t nul = 0; nul < 2 && begin.size >= 4; nul++) {
        if (begin.data[nul] == 0 && begin.data[nul + 2] == 0 && begin.data[1 - nul] != 0 &&
                begin.data[3 - nul] != 0) {
            return &utf16_unmarked[nul];
        }
    }
    return NULL;
}

static const struct magic array = ROW("", "is a JSON array, but --json needs one object per line",
        LINES_OF_ARRAY " <", LINES_OF_ARRAY);

static bool is_array(struct bytes text)
{
    text = bytes_skip(text, bytes_has_bom(text) ? BYTES_BOM_SIZE : 0);
    while (text.size > 0 && strchr(" \t\r\n", text.data[0]) != NULL) {
        text = bytes_skip(text, 1);
    }
    return text.size > 0 && text.data[0] == '[';
}

static const struct magic returns =
        ROW("", "has carriage returns as line ends", "tr '\\r' '\\n' <", "tr '\\r' '\\n'");

enum {
    FINAL_LINE_ENDS_MAX =
            8, /* The most bytes of line ends that are ignored at the end of a file. */
};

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
const struct magic *magic_find_in_csv(struct bytes begin, uint8_t delimiter)
{
    bool is_quoted = false;

    for (size_t i = 0; i + 1 < begin.size && begin.data[i] != '\n'; i++) {
        uint8_t next = begin.data[i + 1];

        is_quoted ^= begin.data[i] == '"';
        if (begin.data[i] == '\r' && !is_quoted && !is_line_end(next) && next != delimiter) {
            return &returns;
        }
    }
    return NULL;
}

enum magic_status magic_find(
        struct bytes begin, bool is_all, bool is_json, const struct magic **found)
{
    enum magic_status status = MAGIC_NONE;

    for (size_t i = 0; status == MAGIC_NONE && i < COUNT_OF(magics); i++) {
        *found = &magics[i];
        status = compare(begin, *found);
    }
    if (status == MAGIC_FOUND && is_spreadsheet(begin)) {
        *found = &spreadsheet;
    } else if (status == MAGIC_NONE && is_tar(begin)) {
        *found = &tar;
        status = MAGIC_FOUND;
    } else if (status == MAGIC_NONE && find_unmarked_utf16(begin) != NULL) {
        *found = find_unmarked_utf16(begin);
        status = MAGIC_FOUND;
    } else if (status == MAGIC_NONE && is_json && is_array(begin)) {
        *found = &array;
        status = MAGIC_FOUND;
    } else if (status != MAGIC_FOUND && is_all) {
        *found = &returns;
        status = magic_has_only_returns(begin) ? MAGIC_FOUND : MAGIC_NONE;
    }
    return status;
}

enum magic_status magic_find_for_keys(struct bytes begin, bool is_all,
        const struct record_key_options *keys, const struct magic **found)
{
    enum magic_status status = magic_find(begin, is_all, keys->kind == RECORD_KEY_JSON, found);

    if (status != MAGIC_NONE || keys->kind != RECORD_KEY_CSV) {
        return status;
    }
    *found = magic_find_in_csv(begin, keys->format.delimiter);
    return *found == NULL ? MAGIC_NONE : MAGIC_FOUND;
}
