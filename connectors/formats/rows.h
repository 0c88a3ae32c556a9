/* Row reader for `weft send`: returns the records of a file with their keys, and explains why a
 * record cannot be read.
 *
 *     rows_begin(&rows, "a.csv");
 *     read into rows.input …  rows_filled(&rows, n);
 *     while (rows_next(&rows, &row, &err) == ROWS_RECORD) …
 *
 * It combines the record splitter (connectors/formats/input.h) with key extraction
 * (base/text/record_key.h), and performs no I/O. */
#pragma once

#include "base/error.h"
#include "connectors/formats/input.h"
#include "base/text/record_key.h"

enum {
    ROWS_NAME_BYTES = 512, /* The size of a file's name in a message. */
    ROWS_FIELD_BYTES = 80, /* The size of the name of a key's field in a message. */
};

struct rows_options {
    struct record_key_options keys;
    bool is_raw; /* LaminarDB's records instead of lines */
    bool ends_with_nul; /* lines end with NUL instead of a line feed */
    bool is_unchecked; /* do not reject a file whose first bytes look like another format */
    bool skips_long; /* skip lines that are too long */
    uint64_t lines_to_skip; /* lines to skip at the beginning of each file */
};

/* Returns the byte that ends a record. */
static inline uint8_t rows_terminator(const struct rows_options *options)
{
    return options->ends_with_nul ? '\0' : '\n';
}

/* Counts rows that are sent although their keys may be wrong, so that the command can warn about
 * them. */
struct rows_warning {
    uint64_t count;
    uint64_t line; /* line of the first such row */
    char file[ROWS_NAME_BYTES];
};

/* What the latest error of rows_next was about. */
enum rows_error {
    ROWS_BAD_HEADER,
    ROWS_BAD_KEY, /* The record has been consumed. */
    ROWS_BAD_RECORD, /* No record could be split from the input. */
};

struct rows {
    const struct rows_options *options;
    struct input input;
    struct record_key_finder keys;
    const char *name; /* the file's name for messages; borrowed */
    uint64_t lines_to_skip; /* lines that remain to be skipped in this file */
    uint64_t leading_blanks; /* The blank lines of this file that precede its CSV header. */
    struct rows_warning keyless; /* records without the key's field */
    uint64_t skipped; /* lines that were too long */
    uint64_t filled_bytes; /* The size of all input so far. */
    bool checks_encoding; /* The text in `input` is not valid UTF-8, so its keys need checking. */
    struct rows_warning bad_encoding; /* the first row whose key is not UTF-8 */
    uint64_t first_line_hash; /* Without a header: the hash of the first line of the first file. */
    /* The sum of the hashes of that line's fields, which does not depend on their order. */
    uint64_t first_fields_hash;
    /* Files that begin with the same fields as the first file, but in another order. */
    struct rows_warning reordered;
    struct rows_warning irregular; /* rows with missing fields or misplaced quotes */
    /* Without --csv, the first line in which quotes seem to hide a delimiter before or inside
     * the key. Later lines are not checked, so the count is 0 or 1. */
    struct rows_warning quoted;
    /* True while `quoted` is empty and the unread input may contain a quote. */
    bool checks_quotes;
    unsigned warning_kinds; /* How many of the warnings above have a count. */
    enum rows_error error;
};

enum rows_status {
    ROWS_MORE, /* More input is needed. At the end of the file, it means that no record is left. */
    ROWS_RECORD,
    ROWS_HEADER, /* the header of the first file */
};

struct row {
    struct input_record record; /* borrowed until the next input_room */
    struct bytes key; /* Valid until the next call. It is not set if the key is the whole record. */
};

/* `record_max` is the size of the largest record. */
void rows_init(struct rows *r, const struct rows_options *options, size_t record_max);
void rows_close(struct rows *r);

/* Begins another file, and discards whatever is left of the previous file. */
void rows_begin(struct rows *r, const char *name);

/* Lets the next file have other columns. Its header is then returned as ROWS_HEADER. */
void rows_forget_columns(struct rows *r);

/* Discards the buffered input, because reading continues at another record of the same file, after
 * this many lines. The file's header and first record must have been read. */
void rows_jump(struct rows *r, uint64_t lines);

/* Reports that bytes were read into rows.input. Call this instead of input_filled. */
void rows_filled(struct rows *r, size_t size);

/* rows_check_key records the first key that is not UTF-8. It is inline because most input needs no
 * check, and calls rows_note_bad_encoding otherwise. */
void rows_note_bad_encoding(struct rows *r, struct bytes key);
static inline void rows_check_key(struct rows *r, struct bytes key)
{
    if (r->checks_encoding && r->bad_encoding.count == 0) {
        rows_note_bad_encoding(r, key);
    }
}

/* Returns enum rows_status, or ERR_INVALID with a sentence. */
int rows_next(struct rows *r, struct row *row, struct error *err);

/* After an error of rows_next other than ROWS_BAD_HEADER, leaves out the bad record. If the end of
 * a CSV record cannot be found, only its first line is left out, because the cause is usually a
 * stray quote, and the following lines are records. */
void rows_skip_error(struct rows *r);

/* Fails if none of the `records` read from all files contained the key, which means that the
 * field or the delimiter is wrong. */
int rows_check_end(const struct rows *r, uint64_t records, struct error *err);

/* Formats the key's field for a message, as `2` or `"city"`. Returns `text`. */
const char *rows_field(const struct rows *r, char text[static ROWS_FIELD_BYTES]);
