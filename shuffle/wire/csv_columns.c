#include "shuffle/wire/csv_columns.h"

#include <stdio.h>
#include <string.h>

enum {
    SHOWN_BYTES = 56, /* the longest part of a header that a description contains */
    CONTEXT_BYTES = 16, /* how much of that part precedes the first difference */
};

/* ---- comparing ---- */

struct name {
    struct bytes text; /* without the quotes and spaces around it */
    bool is_quoted; /* Two quotes in `text` stand for one. */
};

static struct bytes skip_spaces(struct bytes text, uint8_t delimiter)
{
    while (delimiter != ' ' && text.size > 0 && text.data[0] == ' ') {
        text = bytes_skip(text, 1);
    }
    return text;
}

/* Takes a quoted name from `rest`. Returns false unless the closing quote ends the field. */
static bool take_quoted_name(struct bytes *rest, uint8_t delimiter, struct name *name)
{
    struct bytes after;
    size_t at = 1;

    if (rest->size == 0 || rest->data[0] != '"') {
        return false;
    }
    while (at < rest->size &&
            (rest->data[at] != '"' || (at + 1 < rest->size && rest->data[at + 1] == '"'))) {
        at += rest->data[at] == '"' ? 2 : 1;
    }
    if (at == rest->size) {
        return false;
    }
    after = skip_spaces(bytes_skip(*rest, at + 1), delimiter);
    if (after.size > 0 && after.data[0] != delimiter) {
        return false;
    }
    *name = (struct name){bytes_of(rest->data + 1, at - 1), true};
    *rest = after;
    return true;
}

/* Takes the next name from `rest`, which is then empty or begins with the delimiter. */
static struct name take_name(struct bytes *rest, uint8_t delimiter)
{
    struct name name;
    size_t size = 0;

    *rest = skip_spaces(*rest, delimiter);
    if (take_quoted_name(rest, delimiter, &name)) {
        return name;
    }
    while (size < rest->size && rest->data[size] != delimiter) {
        size++;
    }
    name = (struct name){bytes_of(rest->data, size), false};
    *rest = bytes_skip(*rest, size);
    while (name.text.size > 0 && name.text.data[name.text.size - 1] == ' ') {
        name.text.size--;
    }
    return name;
}

static bool is_same_name(struct name a, struct name b)
{
    while (a.text.size > 0 && b.text.size > 0 && a.text.data[0] == b.text.data[0]) {
        bool is_quote = a.text.data[0] == '"';

        a.text = bytes_skip(a.text, is_quote && a.is_quoted ? 2 : 1);
        b.text = bytes_skip(b.text, is_quote && b.is_quoted ? 2 : 1);
    }
    return a.text.size == 0 && b.text.size == 0;
}

static bool has_same_names(struct bytes a, struct bytes b, uint8_t delimiter)
{
    while (is_same_name(take_name(&a, delimiter), take_name(&b, delimiter))) {
        if (a.size == 0 || b.size == 0) {
            return a.size == b.size;
        }
        a = bytes_skip(a, 1);
        b = bytes_skip(b, 1);
    }
    return false;
}

/* Returns the delimiters to try for a header. The rare ones are tried only if it contains none of
 * the usual ones. */
static const char *possible_delimiters(struct bytes header)
{
    static const char usual[] = ",\t;|";

    for (const char *at = usual; *at != '\0'; at++) {
        if (memchr(header.data, *at, header.size) != NULL) {
            return usual;
        }
    }
    return " :^~!#@\x01\x1f";
}

bool shuffle_columns_equal(struct bytes a, struct bytes b)
{
    if (a.size == 0 || b.size == 0) {
        return a.size == b.size;
    }
    a = bytes_line(a);
    b = bytes_line(b);
    for (const char *at = possible_delimiters(a); *at != '\0'; at++) {
        if (memchr(a.data, *at, a.size) != NULL && has_same_names(a, b, (uint8_t)*at)) {
            return true;
        }
    }
    /* The headers may also have a single column. */
    return *possible_delimiters(a) != ',' && has_same_names(a, b, ',');
}

/* ---- describing ---- */

/* Returns the offset of the part to show, which is never inside a UTF-8 character. */
static size_t shown_offset(struct bytes header, struct bytes other)
{
    size_t at = 0;

    while (at < header.size && at < other.size && header.data[at] == other.data[at]) {
        at++;
    }
    at = header.size <= SHOWN_BYTES || at <= CONTEXT_BYTES ? 0 : at - CONTEXT_BYTES;
    while (at > 0 && at < header.size && (header.data[at] & 0xC0) == 0x80) {
        at++;
    }
    return at;
}

const char *shuffle_columns_describe(
        struct bytes header, struct bytes other, char text[static SHUFFLE_COLUMNS_TEXT_BYTES])
{
    const struct bytes line = bytes_line(header);
    size_t offset = shown_offset(line, bytes_line(other));
    struct bytes part = bytes_skip(line, offset);
    bool is_cut = part.size > SHOWN_BYTES;
    char shown[SHOWN_BYTES + 1] = "";
    bool is_utf8;

    if (header.size == 0) {
        (void)snprintf(text, SHUFFLE_COLUMNS_TEXT_BYTES, "no header");
        return text;
    }
    part = is_cut ? bytes_shorten_utf8(part, SHOWN_BYTES) : part;
    is_utf8 = bytes_is_utf8(part);
    for (size_t i = 0; i < part.size; i++) {
        uint8_t byte = part.data[i];
        bool is_shown = byte == '\t' || (byte >= ' ' && byte < 0x7F) || (byte > 0x7F && is_utf8);

        shown[i] = (char)(is_shown ? byte : '?');
    }
    (void)snprintf(text, SHUFFLE_COLUMNS_TEXT_BYTES, "the header \"%s%s%s\"",
            offset > 0 ? "..." : "", shown, is_cut ? "..." : "");
    return text;
}
