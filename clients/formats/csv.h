/* CSV (RFC 4180): the fields of a record, and the columns of a file.
 *
 * A field that begins with a quote extends to the next single quote: delimiters and
 * line feeds in it are text, and two quotes stand for one. A quote elsewhere is text,
 * as in `5" pipe`. A record ends with a line feed. A byte-order mark before the first
 * field and a carriage return at the end of the record are not part of a field. Space
 * around a field, or around its quotes, is not part of its value.
 *
 * MySQL and Hive write an escape character before a quote, a delimiter or a line feed
 * that is text. With `escape` the character after it is text, in quotes and outside. */
#pragma once

#include "base/bytes.h"
#include "base/error.h"

struct csv_format {
    uint8_t delimiter;
    uint8_t escape; /* 0 = none */
};

/* Iterates over a record's fields. */
struct csv_fields {
    const uint8_t *at;
    const uint8_t *end;
    struct csv_format format;
    bool is_done;
};

/* An empty record has one empty field. */
struct csv_fields csv_fields_of(struct bytes record, struct csv_format format);

/* The next field with its quotes; false after the last. */
bool csv_next_field(struct csv_fields *f, struct bytes *field);

/* Field `number`, from 1; false and empty if the record has fewer. */
bool csv_field(struct bytes record, uint64_t number, struct csv_format format, struct bytes *field);

/* A field's text without quotes and escapes. Borrowed from the field, or written to
 * `room`, which has at least the field's size. */
struct bytes csv_value(struct bytes field, struct csv_format format, uint8_t *room);

/* The columns of a file, from its first record. */
struct csv_header {
    uint8_t *names; /* each followed by a NUL */
    size_t size;
    uint64_t count;
};

void csv_header_init(struct csv_header *h, struct bytes record, struct csv_format format);
void csv_header_close(struct csv_header *h);
bool csv_header_equals(const struct csv_header *a, const struct csv_header *b);

/* The column's number, from 1. If no name is equal, names are compared without regard to
 * ASCII case, to `-` and `_`, and to space or quotes around them. ERR_INVALID, with the
 * existing names, for none or several. */
int csv_header_find(
        const struct csv_header *h, struct bytes name, uint64_t *number, struct error *err);
