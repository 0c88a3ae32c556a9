#include "base/text/columns.h"

#include <assert.h>
#include <stdlib.h>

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
    struct columns_cell *cell;

    c->cells = array_reserve(c->cells, &c->capacity, c->cells_count + 1, sizeof(*c->cells));
    cell = &c->cells[c->cells_count];
    c->cells_count++;
    cell->text = escaped(text);
    cell->width = width_of(cell->text);
    cell->colour = colour;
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

/* Which columns are printed, and how wide each is. */
struct layout {
    size_t widths[COLUMNS_MAX];
    bool is_dropped[COLUMNS_MAX];
    size_t last; /* The index of the last column that is printed. */
};

static void measure(const struct columns *c, size_t widths[COLUMNS_MAX])
{
    for (size_t i = 0; i < c->cells_count; i++) {
        size_t *width = &widths[i % c->columns_count];

        *width = c->cells[i].width > *width ? c->cells[i].width : *width;
    }
}

static size_t total_width(const struct columns *c, const struct layout *layout)
{
    size_t total = 0;

    for (size_t i = 0; i < c->columns_count; i++) {
        total += layout->is_dropped[i] ? 0 : layout->widths[i] + GAP;
    }
    return total - GAP;
}

static void drop_columns(const struct columns *c, struct layout *layout)
{
    for (unsigned rank = 1; rank <= COLUMNS_MAX; rank++) {
        if (total_width(c, layout) <= c->style.width) {
            return;
        }
        for (size_t i = 0; i < c->columns_count; i++) {
            layout->is_dropped[i] |= c->columns[i].drop_rank == rank;
        }
    }
}

static struct layout lay_out(const struct columns *c)
{
    struct layout layout = {0};

    measure(c, layout.widths);
    if (c->style.width > 0) {
        drop_columns(c, &layout);
    }
    for (size_t i = 0; i < c->columns_count; i++) {
        layout.last = layout.is_dropped[i] ? layout.last : i;
    }
    return layout;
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
static void put_cell(const struct columns *c, const struct layout *layout, size_t column,
        const struct columns_cell *cell, FILE *out)
{
    size_t padding = layout->widths[column] - cell->width;
    bool is_number = c->columns[column].is_number;
    bool is_coloured = c->style.is_coloured && cell->colour != COLUMNS_PLAIN;

    if (layout->is_dropped[column]) {
        return;
    }
    put_spaces(is_number ? padding : 0, out);
    if (is_coloured) {
        (void)fprintf(out, "%s%s\033[0m", colour_codes[cell->colour], cell->text);
    } else {
        (void)fputs(cell->text, out);
    }
    if (column < layout->last) {
        put_spaces((is_number ? 0 : padding) + GAP, out);
    }
}

void columns_finish(struct columns *c, FILE *out)
{
    struct layout layout = lay_out(c);

    assert(c->cells_count % c->columns_count == 0);
    for (size_t i = 0; i < c->cells_count; i++) {
        size_t column = i % c->columns_count;

        if (column == 0 && i > 0) {
            (void)fputc('\n', out);
        }
        put_cell(c, &layout, column, &c->cells[i], out);
    }
    (void)fputc('\n', out);
    for (size_t i = 0; i < c->cells_count; i++) {
        free(c->cells[i].text);
    }
    free(c->cells);
}

void columns_put_text(struct bytes text, FILE *out)
{
    char *copy = escaped(text);

    (void)fputs(copy, out);
    free(copy);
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
