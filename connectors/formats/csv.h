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
