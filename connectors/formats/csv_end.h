/* CSV record scanner: finds the end of each record and counts its fields
 * (connectors/formats/csv.h).
 *
 * The fast path searches 64 bytes at a time. It handles a record that has arrived completely and
 * whose quotes follow RFC 4180. Any other record is parsed incrementally, byte by byte, by this
 * state machine:
 *
 *   FIELD ──"──► QUOTED ──"──► QUOTE ──"──► QUOTED
 *     │                          ├── space ──► CLOSED
 *     └── other ──► PLAIN ◄── other ──────────────┘     a delimiter leads to FIELD
 * */
#pragma once

#include "connectors/formats/csv.h"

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

/* Returns true if the record's quoting is unlike that of any CSV writer, which suggests that the
 * file escapes quotes in another way. */
bool csv_end_has_irregular_quotes(const struct csv_end *e);

/* Reports that the caller has discarded the parsed text, which did not contain the record's end. */
void csv_end_drop(struct csv_end *e);

/* Begins the next record. */
void csv_end_next(struct csv_end *e);
