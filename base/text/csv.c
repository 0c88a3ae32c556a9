#include "base/text/csv.h"

#include <stdlib.h>
#include <string.h>

#include "base/edit_distance.h"
#include "base/macros.h"
#include "base/text/format.h"
#include "base/xmalloc.h"
#include "base/text/block.h"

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

bool csv_plain_field(struct bytes line, uint64_t number, uint8_t delimiter, struct bytes *field)
{
    const uint8_t *at = line.data;
    const uint8_t *end = line.data + line.size;

    for (uint64_t i = 1;; i++) {
        const uint8_t *to = block_search(at, end, delimiter);

        if (i == number) {
            *field = bytes_of(at, (size_t)(to - at));
            return true;
        }
        if (to == end) {
            *field = bytes_of(end, 0);
            return false;
        }
        at = to + 1;
    }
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

    text[0] = '\0';
    for (const char *comma = ""; names.size > 0; comma = ", ") {
        struct bytes name = bytes_cut(&names, '\0');

        if (strlen(text) + name.size + sizeof(", \"\", …") > LIST_BYTES) {
            format_append(text, LIST_BYTES, "%s…", comma);
            break;
        }
        format_append(
                text, LIST_BYTES, "%s\"%.*s\"", comma, (int)name.size, (const char *)name.data);
    }
    return text;
}

int csv_header_find(
        const struct csv_header *h, struct bytes name, uint64_t *number, struct error *err)
{
    uint64_t found = count_columns(h, name, bytes_equal, number);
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
            h->count == 1 ? "; if they are separated by another character, set --delimiter" : "");
}

/* --- the end of a record, byte by byte --- */

/* Returns the state after a byte that follows a closing quote. If that byte is text and the
 * field spans lines, the field is misquoted: either its opening quote was meant literally, or a
 * quote inside it was not doubled. */
static enum csv_state leave_quotes(struct csv_end *e, uint8_t c)
{
    if (is_blank(c, e->format) || c == '\r') {
        return CSV_CLOSED;
    }
    e->has_trailing_text = true;
    e->is_misquoted |= e->newlines > e->newlines_before_quote;
    return CSV_PLAIN;
}

static enum csv_state next_state(struct csv_end *e, uint8_t c)
{
    if (e->state == CSV_QUOTED) {
        e->newlines += c == '\n';
        return c == '"' ? CSV_QUOTE : CSV_QUOTED;
    }
    if (c == e->format.delimiter) {
        e->delimiters++;
        return CSV_FIELD;
    }
    if (c == '"' && e->state == CSV_QUOTE) {
        return CSV_QUOTED;
    }
    if (c == '"' && e->state == CSV_FIELD) {
        e->newlines_before_quote = e->newlines;
        e->has_quoted = true;
        return CSV_QUOTED;
    }
    if (e->state == CSV_QUOTE || e->state == CSV_CLOSED) {
        return leave_quotes(e, c);
    }
    e->has_stray_quote |= c == '"';
    return e->state == CSV_FIELD && is_blank(c, e->format) ? CSV_FIELD : CSV_PLAIN;
}

/* True if the record ends at this byte. */
static bool parse_byte(struct csv_end *e, uint8_t c)
{
    if (e->is_escaped || (c == e->format.escape && c != 0)) {
        e->is_escaped = !e->is_escaped;
        e->newlines += c == '\n';
        e->state = e->state == CSV_QUOTED ? CSV_QUOTED : CSV_PLAIN;
        return false;
    }
    if (c == '\n' && e->state != CSV_QUOTED) {
        return true;
    }
    e->state = next_state(e, c);
    return false;
}

/* --- the end of a record, a block at a time --- */

enum {
    PLAIN_MAX = 255 * BLOCK_BYTES, /* Keeps the byte-wide delimiter counters from overflowing. */
};

static inline uint32_t bits_of_byte(block b, uint8_t c)
{
    return block_bits((block)(b == c));
}

/* Returns the sum of the 16 byte-wide counters. They are first added into four 16-bit lanes, and
 * the multiplication then accumulates all four lanes in the highest one. */
static inline uint64_t sum(block counts)
{
    const uint64_t even = UINT64_C(0x00FF00FF00FF00FF);
    uint64_t halves[2];

    memcpy(halves, &counts, sizeof(halves));
    return ((halves[0] & even) + (halves[0] >> 8 & even) + (halves[1] & even) +
                   (halves[1] >> 8 & even)) *
                   UINT64_C(0x0001000100010001) >>
           48;
}

/* Returns a mask of the bits below the lowest set bit, or all bits if none is set. */
static inline uint32_t mask_below_lowest(uint32_t bits)
{
    return (bits & (0 - bits)) - 1;
}

/* Returns the number of set bits in a 16-bit mask. */
static inline uint32_t count_bits(uint32_t bits)
{
    bits -= bits >> 1 & 0x5555;
    bits = (bits & 0x3333) + (bits >> 2 & 0x3333);
    bits = (bits + (bits >> 4)) & 0x0F0F;
    return (bits + (bits >> 8)) & 0x1F;
}

/* The state that one block passes on to the next. Each field is 0 or 1. */
struct carry {
    uint32_t inside; /* the block ended inside a quoted field */
    uint32_t opens; /* a quote in the next byte would open a field */
    uint32_t closed; /* the last byte was a closing quote */
    uint32_t has_return_after_quote; /* the last byte was a carriage return after a closing quote */
};

/* Returns a mask of the bytes inside quoted fields, from the opening quote up to but excluding
 * the closing quote. The mask is the running parity of the quotes, so a doubled quote closes the
 * field and reopens it. `violations` receives the bytes that violate RFC 4180: quotes that open in
 * the middle of a field, and text after a closing quote. */
static uint32_t find_inside(struct carry *carry, block b, uint32_t quotes, uint32_t delimiters,
        uint32_t newlines, uint32_t *violations)
{
    uint32_t inside = quotes ^ carry->inside;
    uint32_t closing;
    uint32_t borders;
    uint32_t after_closing;
    uint32_t returns;

    for (unsigned i = 1; i < BLOCK_BYTES; i *= 2) {
        inside ^= inside << i;
    }
    inside &= 0xFFFF;
    closing = quotes & ~inside;
    borders = quotes | (delimiters & ~inside);
    after_closing = closing << 1 | carry->closed;
    returns = after_closing & bits_of_byte(b, '\r');
    *violations = (quotes & inside & ~(borders << 1 | carry->opens)) |
                  (after_closing & ~(borders | newlines | returns) & 0xFFFF) |
                  ((returns << 1 | carry->has_return_after_quote) & ~newlines & 0xFFFF);
    carry->has_return_after_quote = returns >> 15;
    carry->inside = inside >> 15;
    carry->opens = borders >> 15;
    carry->closed = closing >> 15;
    return inside;
}

/* Continues the search from the first block that contains a quote. Returns false if the record's
 * end has not arrived, or if the record must be parsed byte by byte. */
static bool find_quoted_end(struct csv_end *e, struct bytes text, size_t at, size_t *size)
{
    struct carry carry = {.opens = at == 0 || text.data[at - 1] == e->format.delimiter};

    for (; at + BLOCK_BYTES <= text.size; at += BLOCK_BYTES) {
        block b = block_load(text.data + at);
        uint32_t newlines = bits_of_byte(b, '\n');
        uint32_t delimiters = bits_of_byte(b, e->format.delimiter);
        uint32_t violations;
        uint32_t inside =
                find_inside(&carry, b, bits_of_byte(b, '"'), delimiters, newlines, &violations);
        uint32_t before = mask_below_lowest(newlines & ~inside);

        if ((violations & before) != 0) {
            return false;
        }
        e->delimiters += count_bits(delimiters & ~inside & before);
        e->newlines += count_bits(newlines & inside & before);
        if ((newlines & ~inside) != 0) {
            *size = at + (size_t)__builtin_ctz(newlines & ~inside);
            return true;
        }
    }
    return false;
}

/* The hot path: most records have no quote. */
static bool find_fast(struct csv_end *e, struct bytes text, size_t *size)
{
    size_t max = MIN(text.size, PLAIN_MAX);
    block delimiters = {0};

    e->newlines = 0;
    for (size_t at = 0; at + BLOCK_BYTES <= max; at += BLOCK_BYTES) {
        block b = block_load(text.data + at);
        block found = (block)(b == e->format.delimiter);
        uint32_t ends = block_bits((block)(b == '\n') | (block)(b == '"'));

        if (ends == 0) {
            /* A matching byte compares as -1, so subtracting adds 1 to its counter. */
            delimiters -= found;
            continue;
        }
        e->delimiters = sum(delimiters);
        *size = at + (size_t)__builtin_ctz(ends);
        if (text.data[*size] == '"') {
            return find_quoted_end(e, text, at, size);
        }
        e->delimiters += count_bits(block_bits(found) & mask_below_lowest(ends));
        return true;
    }
    return false;
}

/* Skips a byte-order mark. Returns false if only part of a mark has arrived. */
static bool skip_bom(struct csv_end *e, struct bytes text)
{
    static const uint8_t mark[BYTES_BOM_SIZE] = {0xEF, 0xBB, 0xBF};

    e->at = bytes_has_bom(text) ? BYTES_BOM_SIZE : 0;
    return e->at > 0 || text.size >= sizeof(mark) ||
           !bytes_starts_with(bytes_of(mark, sizeof(mark)), text);
}

bool csv_end_find(struct csv_end *e, struct bytes text, size_t *size)
{
    bool has_end = false;

    if (e->at == 0 && !e->is_start_dropped) {
        if (e->format.escape == 0 && find_fast(e, text, size)) {
            return true;
        }
        e->newlines = 0;
        e->delimiters = 0;
        if (!skip_bom(e, text)) {
            *size = text.size;
            return false;
        }
    }
    while (!has_end && e->at < text.size) {
        has_end = parse_byte(e, text.data[e->at]);
        e->at += !has_end;
    }
    *size = e->at;
    return has_end;
}

bool csv_end_has_irregular_quotes(const struct csv_end *e)
{
    return e->has_trailing_text || (e->has_quoted && e->has_stray_quote);
}

void csv_end_drop(struct csv_end *e)
{
    e->is_start_dropped = true;
    e->at = 0;
}

void csv_end_next(struct csv_end *e)
{
    if (e->at > 0 || e->is_start_dropped) { /* The fast path leaves no state to reset. */
        *e = (struct csv_end){.format = e->format};
    }
}
