#include "base/text/columns.h"

#include <assert.h>
#include <stdlib.h>
#include <string.h>

#include "base/array.h"
#include "base/macros.h"
#include "base/text/format.h"
#include "base/xmalloc.h"

enum {
    GAP = 2, /* The number of spaces between two columns. */
};

static char *escaped(struct bytes text)
{
    size_t capacity = (text.size + 1) * FORMAT_ESCAPE_BYTES + 1;
    char *copy = xmalloc(capacity);

    (void)format_printable(text, copy, capacity);
    return copy;
}

/* Returns the width in characters. UTF-8 continuation bytes are not counted. */
static size_t width_of(const char *text)
{
    size_t width = 0;

    for (; *text != '\0'; text++) {
        width += ((unsigned char)*text & 0xC0) != 0x80;
    }
    return width;
}

void columns_coloured(struct columns *c, struct bytes text, enum columns_colour colour)
{
    size_t column = c->cells_count % c->columns_count;
    char *copy = escaped(text);
    size_t width = width_of(copy);

    c->cells = array_reserve(c->cells, &c->capacity, c->cells_count + 1, sizeof(*c->cells));
    c->cells[c->cells_count++] = (struct columns_cell){copy, width, colour};
    c->widths[column] = MAX(c->widths[column], width);
}

void columns_cell(struct columns *c, struct bytes text)
{
    columns_coloured(c, text, COLUMNS_PLAIN);
}

void columns_init(struct columns *c, const struct column *columns, size_t columns_count,
        const struct columns_style *style)
{
    assert(columns_count > 0 && columns_count <= COLUMNS_MAX);
    *c = (struct columns){
            .columns = columns,
            .columns_count = columns_count,
            .style = *style,
    };
    for (size_t i = 0; i < columns_count; i++) {
        columns_coloured(c, bytes_text(columns[i].head), COLUMNS_FAINT);
    }
}

static size_t total_width(const struct columns *c)
{
    size_t total = 0;

    for (size_t i = 0; i < c->columns_count; i++) {
        total += c->is_dropped[i] ? 0 : c->widths[i] + GAP;
    }
    return total - GAP;
}

static void drop_columns(struct columns *c)
{
    for (unsigned rank = 1; rank <= COLUMNS_MAX && total_width(c) > c->style.width; rank++) {
        for (size_t i = 0; i < c->columns_count; i++) {
            c->is_dropped[i] |= c->columns[i].drop_rank == rank;
        }
    }
}

static const char *const colour_codes[] = {
        [COLUMNS_PLAIN] = "",
        [COLUMNS_GOOD] = "\033[32m",
        [COLUMNS_BAD] = "\033[31m",
        [COLUMNS_FAINT] = "\033[2m",
};

static void put_spaces(size_t count, FILE *out)
{
    static const char spaces[] = "                                ";

    while (count > 0) {
        size_t size = MIN(count, sizeof(spaces) - 1);

        (void)fwrite(spaces, 1, size, out);
        count -= size;
    }
}

/* Prints one cell, padded unless it is the last in its row. */
static void put_cell(const struct columns *c, size_t column, bool is_last,
        const struct columns_cell *cell, FILE *out)
{
    size_t padding = c->widths[column] - cell->width;
    bool is_number = c->columns[column].is_number;
    bool is_coloured = c->style.is_coloured && cell->colour != COLUMNS_PLAIN;

    if (c->is_dropped[column]) {
        return;
    }
    put_spaces(is_number ? padding : 0, out);
    if (is_coloured) {
        (void)fprintf(out, "%s%s\033[0m", colour_codes[cell->colour], cell->text);
    } else {
        (void)fputs(cell->text, out);
    }
    if (!is_last) {
        put_spaces((is_number ? 0 : padding) + GAP, out);
    }
}

void columns_finish(struct columns *c, FILE *out)
{
    size_t last = c->columns_count - 1;

    assert(c->cells_count % c->columns_count == 0);
    if (c->style.width > 0) {
        drop_columns(c);
    }
    while (last > 0 && c->is_dropped[last]) {
        last--;
    }
    for (size_t i = 0; i < c->cells_count; i++) {
        size_t column = i % c->columns_count;

        put_cell(c, column, column == last, &c->cells[i], out);
        free(c->cells[i].text);
        if (column == c->columns_count - 1) {
            (void)fputc('\n', out);
        }
    }
    free(c->cells);
}

void columns_put_text(struct bytes text, FILE *out)
{
    char *copy = escaped(text);

    (void)fputs(copy, out);
    free(copy);
}

void columns_put_wrapped(FILE *out, int width, const char *margin, int indent, const char *text)
{
    int column = indent;

    while (*text != '\0') {
        int spaces = (int)strspn(text, " ");
        int size = spaces + (int)strcspn(text + spaces, " \n");

        if (size == 0 || (column > indent && column + size > width)) {
            column = fprintf(out, "\n%-*s", indent, margin) - 1;
            text += size == 0 ? 1 : spaces;
        } else {
            column += fprintf(out, "%.*s", size, text);
            text += size;
        }
    }
    (void)fputc('\n', out);
}

void columns_put_json(struct bytes json, FILE *out)
{
    size_t printed = 0;

    for (size_t i = 0; i < json.size; i++) {
        unsigned code;
        size_t size = json.data[i] < 0x7F ? 0 : format_control_size(bytes_skip(json, i), &code);

        if (size > 0) {
            (void)fwrite(json.data + printed, 1, i - printed, out);
            (void)fprintf(out, "\\u%04x", code);
            printed = i + size;
            i = printed - 1;
        }
    }
    (void)fwrite(json.data + printed, 1, json.size - printed, out);
}
