/* Request body parser for `weft send --listen`: returns the records of a body with their keys.
 *
 * A body is one record or, as JSON Lines, one record on each line. Keys are found as in a file
 * (base/text/record_key.h). A file's doubtful records are sent with a warning, but a
 * request has no place for one, so a record without its key is invalid.
 *
 * A body that is divided into lines or fields must not have a foreign format
 * (connectors/formats/magic.h). Any other body is opaque, as is every body with --null.
 *
 * A record never becomes two at a sink. With --json, the parser replaces the line breaks of a valid
 * document with spaces, in place. Any other record is invalid if it contains the separator, or if
 * it is a CSV record whose end lies inside quotes.
 *
 * The parser keeps no list of the records, because that could be many times as large as the body. A
 * body is read twice instead, to validate it and to send it, and both passes return the same
 * records. */
#pragma once

#include "connectors/formats/rows.h"

struct body {
    uint8_t *data;
    size_t size;
    bool has_lines;
    /* If `key` is given, it is the key of every record. */
    bool has_key;
    struct bytes key;

    /* body_check sets these two. */
    size_t longest_bytes; /* The size of the longest record. */
    uint32_t splitting; /* The flags of SHUFFLE_GRANT_SEPARATORS that would split a record. */
};

struct body_reader {
    const struct rows_options *options;
    const struct body *body;
    struct record_key_finder keys;
    size_t at;
    uint64_t line;
};

struct body_record {
    struct bytes data; /* borrowed from the body */
    struct bytes key; /* valid until the next call */
};

/* The options must not call for a CSV header. The options and the body must outlive the reader. */
void body_reader_init(
        struct body_reader *r, const struct rows_options *options, const struct body *body);
void body_reader_close(struct body_reader *r);

/* Returns 1 for a record, 0 after the last one, and ERR_INVALID for an invalid record. */
int body_next(struct body_reader *r, struct body_record *record, struct error *err);

/* Validates all records. Returns ERR_INVALID if one is invalid, or if there is none. */
int body_check(const struct rows_options *options, struct body *body, struct error *err);

/* Returns ERR_INVALID if the body has lines that are not text (connectors/formats/text.h). */
int body_check_text(const struct rows_options *options, const struct body *body, struct error *err);
