/* The key of a record that `weft send` reads.
 *
 *   kind    flags                           key
 *   line    none                            the whole line
 *   field   --key-field N[,N]               field N, split at every delimiter
 *   csv     --csv --key-field N[,N] or NAME[,NAME]
 *                                           the field without quotes (clients/formats/csv.h)
 *           --csv                           the whole record
 *   json    --json FIELD[,FIELD]            the field's value as text
 *
 * Several fields are joined by KEYS_SEPARATOR. A list of names is one name if there is a
 * column or member that has it.
 *
 * The same text is the same key in every kind. A carriage return at the end of a line
 * and a byte-order mark at its beginning are not part of a key. A line without the
 * delimiter has no fields, so that a wrong delimiter is noticed.
 *
 * CSV records. All have as many fields as the header, or as the first record with the
 * key. If there are more, text contains a delimiter, and the key may be in any of them,
 * unless it is the first. Spreadsheets leave out empty fields at the end.
 *
 * JSON values. A string is its text without escapes. A number, true and false are as
 * they are written: 1 and 1.0 are two keys, 1 and "1" are one, and numbers of any size
 * stay exact. A null counts as a missing field. Arrays and objects are rejected,
 * because the same value can be written in many ways. If several fields have the same
 * name, the last one counts, as in most libraries. `a.b` is the member b of the object a,
 * unless there is a member a.b. */
#pragma once

#include "base/bytes.h"
#include "base/error.h"
#include "base/writer.h"
#include "clients/formats/csv.h"

enum {
    KEYS_SEPARATOR = 0x1F, /* the unit separator of ASCII */
};

enum keys_kind {
    KEYS_LINE,
    KEYS_FIELD,
    KEYS_CSV,
    KEYS_JSON,
};

struct keys_options {
    enum keys_kind kind;
    struct csv_format format; /* without an escape for KEYS_FIELD */
    uint64_t field; /* from 1; 0 = by name, several, or the whole record */
    const char *numbers; /* of several fields, "2,3"; NULL = none */
    const char *name; /* of CSV columns or JSON fields; NULL = none */
    bool has_header; /* CSV records have one, though the field has a number */
};

struct keys {
    struct keys_options options;
    uint64_t *fields; /* the numbers of the key's fields */
    size_t fields_count;
    uint64_t last; /* the highest of them */
    struct csv_header header; /* of the first file */
    uint64_t columns; /* fields of each CSV record; 0 = not known yet */
    uint8_t *room; /* for keys without their quotes or escapes */
    size_t record_max; /* the size of `room` */
    struct writer joined; /* the latest key of several fields; it grows as needed */
};

/* The key is the whole record. */
bool keys_are_whole(const struct keys_options *options);

/* The key is a part of the record, as it is written. */
bool keys_are_parts(const struct keys_options *options);

enum keys_status {
    KEYS_FOUND,
    KEYS_UNEVEN, /* found, but empty fields are missing at the end, or too many */
    KEYS_MISSING, /* the record lacks the field; its key is empty */
    KEYS_NO_KEY, /* the JSON value is an array or an object */
    KEYS_SURROGATE, /* the JSON string contains an unpaired surrogate */
    KEYS_NO_OBJECT, /* the line is not a valid JSON object */
    KEYS_SHIFTED, /* a CSV record with more fields than `columns` */
};

void keys_init(struct keys *k, const struct keys_options *options);
void keys_close(struct keys *k);

/* The first record of every file is a header with the names of its columns. */
bool keys_has_header(const struct keys *k);

/* Reads a file's header. `is_first` is set for that of the first file. ERR_INVALID,
 * with a sentence that continues the file's name, if the column does not exist or the
 * files have different columns. */
int keys_take_header(struct keys *k, struct bytes record, bool *is_first, struct error *err);

/* `key` is borrowed from the record, or valid until the next call. `fields` is the number
 * of fields of a CSV record. */
enum keys_status keys_find(struct keys *k, struct bytes record, uint64_t fields, struct bytes *key);
