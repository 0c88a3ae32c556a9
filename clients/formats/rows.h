/* The rows of the files that `weft send` reads: records with their keys, and the sentence
 * for one that cannot be read.
 *
 *     rows_begin(&rows, "a.csv");
 *     read into rows.input …  rows_filled(&rows, n);
 *     while (rows_next(&rows, &row, &err) == ROWS_RECORD) …
 *
 * Joins the cutter (clients/formats/input.h) and the finder of keys (clients/formats/keys.h).
 * No I/O. */
#pragma once

#include "base/error.h"
#include "clients/formats/input.h"
#include "clients/formats/keys.h"

enum {
    ROWS_NAME_BYTES = 512, /* name of a file, in a message */
    ROWS_FIELD_BYTES = 80, /* name of a key's field, in a message */
};

struct rows_options {
    struct keys_options keys;
    bool is_raw; /* LaminarDB's records instead of lines */
    bool ends_with_nul; /* lines end with NUL instead of a line feed */
    bool is_unchecked; /* the first bytes of a file may look like another format */
    bool skips_long; /* skip lines that are too long */
    uint64_t titles; /* lines at the begin of each file that are left out */
};

/* Rows that are sent, but whose keys may be wrong. */
struct rows_doubt {
    uint64_t count;
    uint64_t line; /* of the first one */
    char file[ROWS_NAME_BYTES];
};

struct rows {
    const struct rows_options *options;
    struct input input;
    struct keys keys;
    const char *name; /* of the file, in messages; borrowed */
    uint64_t titles; /* of this file that are still to come */
    struct rows_doubt keyless; /* records without the key's field */
    uint64_t skipped; /* lines that were too long */
    bool has_other; /* text in `input` may be written otherwise than most is: */
    bool is_decomposed; /* the first such key has separate accents, else it is not UTF-8 */
    struct rows_doubt foreign; /* its row */
    uint64_t first_line; /* of the first file without a header: its hash */
    uint64_t first_fields; /* and the sum of those of its fields */
    /* the same fields begin another file in another order */
    struct rows_doubt mixed;
    struct rows_doubt odd; /* fields are missing, or quotes misplaced */
    /* Without --csv, the first line in which quotes seem to hide a delimiter before or inside
     * the key (clients/formats/quotes.h). Later lines are not checked, so the count is 0 or 1. */
    struct rows_doubt quoted;
    /* No such line has been found yet, and the unread input may contain a quote. */
    bool checks_quotes;
};

enum rows_status {
    ROWS_MORE, /* needs more input; at the end of the file: no record is left */
    ROWS_RECORD,
    ROWS_HEADER, /* the header of the first file */
};

struct row {
    struct input_record record; /* borrowed until the next input_room */
    struct bytes key; /* valid until the next call; unset if it is the record */
};

/* `record_max` is the size of the largest record. */
void rows_init(struct rows *r, const struct rows_options *options, size_t record_max);
void rows_close(struct rows *r);

/* Begins another file. What is left of the one before is dropped. */
void rows_begin(struct rows *r, const char *name);

/* Bytes were read into rows.input, or the file has ended; instead of input_filled and
 * input_end. */
void rows_filled(struct rows *r, size_t size);
void rows_end(struct rows *r);

/* Looks at the key of the latest record. Inline, as most text is UTF-8. */
void rows_note_foreign(struct rows *r, struct bytes key);
static inline void rows_check_key(struct rows *r, struct bytes key)
{
    if (r->has_other && r->foreign.count == 0) {
        rows_note_foreign(r, key);
    }
}

/* Returns enum rows_status, or ERR_INVALID with a sentence. */
int rows_next(struct rows *r, struct row *row, struct error *err);

/* Fails if none of the `records` of all files has the key: the field or the delimiter is
 * wrong. */
int rows_check_end(const struct rows *r, uint64_t records, struct error *err);

/* The key's field for a message: `2` or `"city"`. Returns `text`. */
const char *rows_field(const struct rows *r, char text[static ROWS_FIELD_BYTES]);
