/* Key extraction: finds the key of each record that `weft send` or a PostgreSQL worker reads.
 *
 *   kind    flags                           key
 *   line    none                            the whole line
 *   field   --key-field N[,N]               field N, split at every delimiter
 *   csv     --csv --key-field N[,N] or NAME[,NAME]
 *                                           the field without quotes (base/text/csv.h)
 *           --csv                           the whole record
 *   json    --json FIELD[,FIELD]            the field's value as text
 *
 * The fields of a composite key are joined by RECORD_KEY_SEPARATOR. A name that contains commas is not
 * split if a column or member has exactly that name.
 *
 * The same text is the same key in every kind. A carriage return at the end of a line
 * and a byte-order mark at its beginning are not part of a key. A line without the
 * delimiter has no fields, so that a wrong delimiter is noticed.
 *
 * A CSV record should have as many fields as the header, or as the first record that contains
 * the key. More fields mean that some text contains an unquoted delimiter, so the key may have
 * shifted, unless it is the first field. Fewer fields are tolerated, because spreadsheets omit
 * empty fields at the end. A file without a header may have a single column. Its leading records
 * have no key if they contain another common delimiter, so that a wrong delimiter is noticed.
 *
 * The key of a JSON string is its text without escapes. Numbers, true and false are used as
 * written: 1 and 1.0 are different keys, 1 and "1" are the same key, and numbers of any size
 * stay exact. A null is treated as a missing field. Arrays and objects are rejected, because the
 * same value can be written in many ways. If several fields have the same name, the last one is
 * used, as in most libraries. `a.b` is the member b of the object a, unless there is a member
 * named a.b. */
#pragma once

#include "base/bytes.h"
#include "base/error.h"
#include "base/writer.h"
#include "base/text/csv.h"

enum {
    RECORD_KEY_SEPARATOR = 0x1F, /* the unit separator of ASCII */
};

enum record_key_kind {
    RECORD_KEY_LINE,
    RECORD_KEY_FIELD,
    RECORD_KEY_CSV,
    RECORD_KEY_JSON,
};

struct record_key_options {
    enum record_key_kind kind;
    struct csv_format format; /* RECORD_KEY_FIELD has no escape character */
    /* The key's field, counting from 1. It is 0 if the key is selected by name, consists of
     * several fields, or is the whole record. */
    uint64_t field;
    const char *numbers; /* A list of field numbers, such as "2,3", or NULL. */
    const char *name; /* The names of CSV columns or JSON fields, or NULL. */
    bool has_header; /* CSV files have a header, although the field is given by number */
};

struct record_key_finder {
    struct record_key_options options;
    uint64_t *fields; /* the numbers of the key's fields */
    size_t fields_count;
    uint64_t last; /* the highest number in `fields` */
    struct csv_header header; /* the header of the first file */
    uint64_t columns; /* The number of fields in each CSV record, or 0 if it is not known yet. */
    /* A CSV record had a single field, with no sign of another delimiter, while `columns` was 0. */
    bool has_lone_field;
    uint8_t *scratch; /* A buffer for a key whose quotes or escapes have been removed. */
    size_t scratch_capacity; /* the size of `scratch` */
    struct writer joined; /* the latest key of several fields; it grows as needed */
};

/* Returns true if the key is the whole record. */
bool record_key_is_whole(const struct record_key_options *options);

/* Returns true if the key is a literal substring of the record. */
bool record_key_is_substring(const struct record_key_options *options);

enum record_key_status {
    RECORD_KEY_FOUND,
    RECORD_KEY_UNEVEN, /* found, but the record has too few or too many fields */
    RECORD_KEY_MISSING, /* the record lacks the field; its key is empty */
    RECORD_KEY_NOT_SCALAR, /* the JSON value is an array or an object */
    RECORD_KEY_SURROGATE, /* the JSON string contains an unpaired surrogate */
    RECORD_KEY_NOT_OBJECT, /* the line is not a valid JSON object */
    RECORD_KEY_SHIFTED, /* a CSV record with more fields than `columns` */
};

void record_key_init(struct record_key_finder *k, const struct record_key_options *options);
void record_key_close(struct record_key_finder *k);

/* Returns true if the first record of every file is a header with the names of its columns. */
bool record_key_has_header(const struct record_key_options *options);

/* Reads a file's header, and sets `is_first` if this is the first file. Returns ERR_INVALID if
 * the key's column does not exist or the files have different columns. The message is meant to
 * follow the file's name. */
int record_key_take_header(
        struct record_key_finder *k, struct bytes record, bool *is_first, struct error *err);

/* Finds a record's key, which is borrowed from the record or valid until the next call. For a
 * CSV record, `fields` is its number of fields. */
enum record_key_status record_key_find(
        struct record_key_finder *k, struct bytes record, uint64_t fields, struct bytes *key);
