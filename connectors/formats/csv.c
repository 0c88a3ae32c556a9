#include "connectors/formats/csv.h"

#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/edit_distance.h"
#include "base/xmalloc.h"
#include "connectors/formats/block.h"

enum {
    LIST_BYTES = 300, /* room for the list of column names in a message */
};

static bool is_blank(uint8_t c, struct csv_format format)
{
    return (c == ' ' || c == '\t') && c != format.delimiter;
}

struct csv_fields csv_fields_of(struct bytes record, struct csv_format format)
{
    struct bytes line = bytes_line(record);

    return (struct csv_fields){.at = line.data,
            .end = line.size == 0 ? line.data : line.data + line.size,
            .format = format};
}

static const uint8_t *search_unescaped(
        const uint8_t *at, const uint8_t *end, uint8_t c, uint8_t escape)
{
    while (at != end && *at != c) {
        at += *at == escape && at + 1 != end ? 2 : 1;
    }
    return at;
}

/* Like block_search, but skips escaped characters. */
static inline const uint8_t *search_text(
        const uint8_t *at, const uint8_t *end, uint8_t c, uint8_t escape)
{
    return escape == 0 ? block_search(at, end, c) : search_unescaped(at, end, c, escape);
}

/* Returns the end of a quoted field. `at` points just after the opening quote. */
static const uint8_t *skip_quoted(const uint8_t *at, const uint8_t *end, uint8_t escape)
{
    at = search_text(at, end, '"', escape);
    while (at != end && at + 1 != end && at[1] == '"') {
        at = search_text(at + 2, end, '"', escape);
    }
    return at == end ? end : at + 1;
}

/* Returns the end of the field that begins at `at`. Inline because it runs for most fields of a
 * file. */
static inline const uint8_t *end_of_field(
        const uint8_t *at, const uint8_t *end, struct csv_format format)
{
    while (at != end && is_blank(*at, format)) {
        at++;
    }
    if (at != end && *at == '"') {
        at = skip_quoted(at + 1, end, format.escape);
    }
    return search_text(at, end, format.delimiter, format.escape);
}

bool csv_next_field(struct csv_fields *f, struct bytes *field)
{
    const uint8_t *from = f->at;
    const uint8_t *to;

    if (f->is_done) {
        return false;
    }
    to = end_of_field(from, f->end, f->format);
    *field = bytes_of(from, (size_t)(to - from));
    f->is_done = to == f->end;
    f->at = f->is_done ? to : to + 1;
    return true;
}

bool csv_field(struct bytes record, uint64_t number, struct csv_format format, struct bytes *field)
{
    struct bytes line = bytes_line(record);
    const uint8_t *at = line.data;
    const uint8_t *end = line.size == 0 ? at : at + line.size;
    const uint8_t *to = end_of_field(at, end, format);

    while (--number > 0) {
        if (to == end) {
            *field = bytes_of(end, 0);
            return false;
        }
        at = to + 1;
        to = end_of_field(at, end, format);
    }
    *field = bytes_of(at, (size_t)(to - at));
    return true;
}

static struct bytes trim(struct bytes text, struct csv_format format)
{
    while (text.size > 0 && is_blank(text.data[0], format)) {
        text = bytes_skip(text, 1);
    }
    while (text.size > 0 && is_blank(text.data[text.size - 1], format)) {
        text.size--;
    }
    return text;
}

/* Writes a field's text to `scratch` without quotes and escapes. Inside quotes, two quotes stand
 * for one and a quote that is not doubled ends the quoted part. Any text after it is copied
 * literally. */
static struct bytes decode(struct bytes field, uint8_t escape, uint8_t *scratch)
{
    bool is_quoted = field.data[0] == '"';
    size_t size = 0;

    for (size_t i = is_quoted ? 1 : 0; i < field.size; i++) {
        uint8_t c = field.data[i];
        bool has_next = i + 1 < field.size;

        if ((escape != 0 && c == escape && has_next) ||
                (is_quoted && c == '"' && has_next && field.data[i + 1] == '"')) {
            scratch[size++] = field.data[++i];
        } else if (is_quoted && c == '"') {
            is_quoted = false;
        } else {
            scratch[size++] = c;
        }
    }
    return bytes_of(scratch, size);
}

struct bytes csv_value(struct bytes field, struct csv_format format, uint8_t *scratch)
{
    struct bytes text = trim(field, format);
    bool is_quoted = text.size >= 2 && text.data[0] == '"';
    const uint8_t *quote;

    if (format.escape != 0 && text.size > 0 &&
            memchr(text.data, format.escape, text.size) != NULL) {
        return decode(text, format.escape, scratch);
    }
    if (!is_quoted) {
        return text;
    }
    quote = memchr(text.data + 1, '"', text.size - 1);
    return quote == text.data + text.size - 1 ? bytes_of(text.data + 1, text.size - 2)
                                              : decode(text, 0, scratch);
}

void csv_header_init(struct csv_header *h, struct bytes record, struct csv_format format)
{
    struct csv_fields fields = csv_fields_of(record, format);
    struct bytes field;

    /* A name and its NUL need no more room than the field and its delimiter. */
    *h = (struct csv_header){.names = xmalloc(record.size + 1)};
    while (csv_next_field(&fields, &field)) {
        uint8_t *to = h->names + h->size;
        struct bytes name = csv_value(field, format, to);

        if (name.size > 0 && name.data != to) {
            memcpy(to, name.data, name.size);
        }
        to[name.size] = '\0';
        h->size += name.size + 1;
        h->count++;
    }
}

void csv_header_close(struct csv_header *h)
{
    free(h->names);
    *h = (struct csv_header){0};
}

bool csv_header_equals(const struct csv_header *a, const struct csv_header *b)
{
    return bytes_equal(bytes_of(a->names, a->size), bytes_of(b->names, b->size));
}

/* Strips the spaces and quotes around a name. */
static struct bytes strip_name(struct bytes name)
{
    while (name.size > 0 && strchr(" \t\"", name.data[0]) != NULL) {
        name = bytes_skip(name, 1);
    }
    while (name.size > 0 && strchr(" \t\"", name.data[name.size - 1]) != NULL) {
        name.size--;
    }
    return name;
}

static bool is_alike(struct bytes a, struct bytes b)
{
    return edit_is_same(strip_name(a), strip_name(b));
}

/* Returns how many columns have this name, and sets `number` to the first such column. */
static uint64_t count_columns(const struct csv_header *h, struct bytes name,
        bool (*is_same)(struct bytes a, struct bytes b), uint64_t *number)
{
    struct bytes names = bytes_of(h->names, h->size);
    uint64_t found = 0;

    for (uint64_t i = 1; names.size > 0; i++) {
        if (is_same(bytes_cut(&names, '\0'), name) && found++ == 0) {
            *number = i;
        }
    }
    return found;
}

/* Formats as many column names as fit, as in "id", "city". */
static const char *format_columns(const struct csv_header *h, char text[static LIST_BYTES])
{
    struct bytes names = bytes_of(h->names, h->size);
    size_t used = 0;

    text[0] = '\0';
    while (names.size > 0) {
        struct bytes name = bytes_cut(&names, '\0');

        if (used + name.size + sizeof(", \"\", …") > LIST_BYTES) {
            (void)snprintf(text + used, LIST_BYTES - used, "%s…", used == 0 ? "" : ", ");
            break;
        }
        used += (size_t)snprintf(text + used, LIST_BYTES - used, "%s\"%.*s\"",
                used == 0 ? "" : ", ", (int)name.size, (const char *)name.data);
    }
    return text;
}

int csv_header_find(
        const struct csv_header *h, struct bytes name, uint64_t *number, struct error *err)
{
    uint64_t found = count_columns(h, name, bytes_equal, number);
    bool is_single_column = h->size == strlen((const char *)h->names) + 1;
    char names[LIST_BYTES];

    if (found == 0) {
        found = count_columns(h, name, is_alike, number);
    }
    if (found == 1) {
        return 0;
    }
    return error_set(err, ERR_INVALID, "has %s \"%.*s\"; its columns are %s%s",
            found == 0 ? "no column" : "more than one column",
            (int)(name.size < 64 ? name.size : 64), (const char *)name.data,
            format_columns(h, names),
            is_single_column ? "; if they are separated by another character, set --delimiter"
                             : "");
}
