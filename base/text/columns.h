/* Text tables for a terminal, in which each column is as wide as its widest cell.
 *
 * Cells are added row by row; the last column is not padded. Width is counted in UTF-8
 * characters. Control characters are printed as escapes, so that text from another node
 * cannot control the terminal. */
#pragma once

#include <stdio.h>

#include "base/bytes.h"

enum {
    COLUMNS_MAX = 16,
};

struct column {
    const char *head;
    bool is_number; /* The column is aligned to the right. */
    /* If the table is too wide, the column of rank 1 is dropped first. Rank 0 is never dropped. */
    unsigned drop_rank;
};

/* What the output device supports. */
struct columns_style {
    bool is_coloured;
    size_t width; /* The width in characters, or 0 for no limit, as for a file or a pipe. */
};

enum columns_colour {
    COLUMNS_PLAIN,
    COLUMNS_GOOD,
    COLUMNS_BAD,
    COLUMNS_FAINT,
};

struct columns_cell {
    char *text; /* The cell owns this string. */
    size_t width;
    enum columns_colour colour;
};

struct columns {
    const struct column *columns;
    size_t columns_count;
    struct columns_cell *cells; /* The cells, row by row. The first row holds the headings. */
    size_t cells_count;
    size_t capacity;
    struct columns_style style;
    size_t widths[COLUMNS_MAX];
    bool is_dropped[COLUMNS_MAX];
};

/* `columns` is borrowed until columns_finish. */
void columns_init(struct columns *c, const struct column *columns, size_t columns_count,
        const struct columns_style *style);

/* Adds the next cell, from left to right. */
void columns_cell(struct columns *c, struct bytes text);
void columns_coloured(struct columns *c, struct bytes text, enum columns_colour colour);

/* Prints the headings and all rows, and frees the table. If the table is too wide, columns are
 * dropped in the order of their `drop_rank` until it fits. */
void columns_finish(struct columns *c, FILE *out);

/* Prints text with its control characters as escapes. */
void columns_put_text(struct bytes text, FILE *out);

/* Prints text from column `indent`, and breaks it between words into lines of `width` bytes. Each
 * line after the first begins with `margin`, which is padded to `indent`. Nothing is escaped. */
void columns_put_wrapped(FILE *out, int width, const char *margin, int indent, const char *text);

/* Prints JSON. Strings may contain control characters above U+001F, which are replaced with
 * equivalent escapes. */
void columns_put_json(struct bytes json, FILE *out);
