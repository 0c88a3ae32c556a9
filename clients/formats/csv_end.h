/* Finds the end of each CSV record, and counts its fields (clients/formats/csv.h).
 *
 * Usually all of a record has arrived, and its quotes are where RFC 4180 has them: it is
 * searched 64 bytes at a time. Any other one is parsed byte by byte, in portions as it
 * arrives:
 *
 *   FIELD ──"──► QUOTED ──"──► QUOTE ──"──► QUOTED
 *     │                          ├── space ──► CLOSED
 *     └── other ──► PLAIN ◄── other ──────────────┘     a delimiter leads to FIELD
 */
#pragma once

#include "clients/formats/csv.h"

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
    bool is_cut; /* the text has lost the begin of the record */
    bool has_quoted; /* a quoted field */
    bool has_stray; /* a quote in a field that is not quoted, as in 5" */
    bool has_behind; /* text behind a quoted field */
    bool is_misquoted; /* and the field has line feeds */
    size_t at; /* bytes of `text` that have been parsed */
    uint64_t feeds; /* line feeds in quoted fields of this record */
    uint64_t opened; /* those before the latest quoted field */
    uint64_t delimiters; /* between its fields */
};

/* True: the record has `size` bytes, and its line feed follows. False: `text`, which is
 * all that has arrived, contains no end; call again with more. */
bool csv_end_find(struct csv_end *e, struct bytes text, size_t *size);

/* True if no program writes CSV like this record: quotes are probably escaped otherwise. */
bool csv_end_is_odd(const struct csv_end *e);

/* The caller has dropped all text, which has no end. */
void csv_end_drop(struct csv_end *e);

/* Begins the next record. */
void csv_end_next(struct csv_end *e);
