/* CSV parser (RFC 4180): the fields of a record, and the columns of a file.
 *
 * A field that begins with a quote extends to the next quote that is not doubled: delimiters and
 * line feeds in it are text, and two quotes stand for one. A quote elsewhere is text,
 * as in `5" pipe`. A record ends with a line feed. A byte-order mark before the first
 * field and a carriage return at the end of the record are not part of a field. Space
 * around a field, or around its quotes, is not part of its value.
 *
 * MySQL and Hive write an escape character before a literal quote, delimiter or line feed. If
 * `escape` is set, the character after it is literal, both inside and outside quotes.
 *
 * libcsv is not used, because it lacks escape characters and reads 660 MB/s instead of 3,100. */
#pragma once

#include "base/bytes.h"
#include "base/error.h"

#define CSV_COMMON_DELIMITERS ",;\t|"

struct csv_format {
    uint8_t delimiter;
    uint8_t escape; /* The escape character, or 0 if there is none. */
};

/* Iterates over a record's fields. */
struct csv_fields {
    const uint8_t *at;
    const uint8_t *end;
    struct csv_format format;
    bool is_done;
};

/* Returns an iterator over the record's fields. An empty record has one empty field. */
struct csv_fields csv_fields_of(struct bytes record, struct csv_format format);

/* Reads the next field, including its quotes. Returns false after the last field. */
bool csv_next_field(struct csv_fields *f, struct bytes *field);

/* Finds field `number`, counting from 1. If the record has fewer fields, sets `field` to empty
 * and returns false. */
bool csv_field(struct bytes record, uint64_t number, struct csv_format format, struct bytes *field);

/* Like csv_field, but splits a line at every `delimiter`, even between quotes. */
bool csv_plain_field(struct bytes line, uint64_t number, uint8_t delimiter, struct bytes *field);

/* Returns a field's text without quotes and escapes. The result is borrowed from the field, or is
 * written to `scratch`, which must be at least as large as the field. */
struct bytes csv_value(struct bytes field, struct csv_format format, uint8_t *scratch);

/* The columns of a file, from its first record. */
struct csv_header {
    uint8_t *names; /* the column names, each followed by a NUL */
    size_t size;
    uint64_t count;
};

void csv_header_init(struct csv_header *h, struct bytes record, struct csv_format format);
void csv_header_close(struct csv_header *h);
bool csv_header_equals(const struct csv_header *a, const struct csv_header *b);

/* Finds a column by name and sets its number, counting from 1. If no name matches exactly, the
 * comparison ignores ASCII case, the difference between `-` and `_`, and surrounding space or
 * quotes. Unless exactly one column matches, returns ERR_INVALID with a message that lists the
 * columns. */
int csv_header_find(
        const struct csv_header *h, struct bytes name, uint64_t *number, struct error *err);

/* CSV record scanner: finds the end of each record and counts its fields.
 *
 * The fast path searches 64 bytes at a time. It handles a record that has arrived completely and
 * whose quotes follow RFC 4180. Any other record is parsed incrementally, byte by byte, by this
 * state machine:
 *
 *   FIELD ──"──► QUOTED ──"──► QUOTE ──"──► QUOTED
 *     │                          ├── space ──► CLOSED
 *     └── other ──► PLAIN ◄── other ──────────────┘     a delimiter leads to FIELD
 */
enum csv_state {
    CSV_FIELD, /* before a field, or in the space before it */
    CSV_PLAIN,
    CSV_QUOTED,
    CSV_QUOTE, /* after a quote that ends the field, or is the first of two */
    CSV_CLOSED, /* after a quoted field */
};

struct csv_end {
    struct csv_format format;
    enum csv_state state;
    bool is_escaped; /* the next byte is text */
    bool is_start_dropped; /* the beginning of the record has been dropped from the text */
    bool has_quoted; /* the record contains a quoted field */
    bool has_stray_quote; /* an unquoted field contains a quote, as in 5" */
    bool has_trailing_text; /* text follows the closing quote of a field */
    bool is_misquoted; /* text follows the closing quote of a field that contains line feeds */
    size_t at; /* bytes of `text` that have been parsed */
    uint64_t newlines; /* line feeds in quoted fields of this record */
    uint64_t newlines_before_quote; /* the value of `newlines` when the latest quoted field began */
    uint64_t delimiters; /* delimiters between the fields of this record */
};

/* Searches `text`, which is all of the record that has arrived so far. If the record is
 * complete, sets `size` to its length without the line feed and returns true. Otherwise, call
 * again when more has arrived. */
bool csv_end_find(struct csv_end *e, struct bytes text, size_t *size);

/* Returns true if no CSV writer would quote the record in this way, which suggests that the file
 * uses another way of escaping quotes. */
bool csv_end_has_irregular_quotes(const struct csv_end *e);

/* Reports that the caller has discarded the parsed text, which did not contain the record's end. */
void csv_end_drop(struct csv_end *e);

/* Begins the next record. */
void csv_end_next(struct csv_end *e);
