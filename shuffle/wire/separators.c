#include "shuffle/wire/separators.h"

#include <string.h>

#include "shuffle/wire/wire.h"

static bool is_delimiter(uint8_t c)
{
    return c == ',' || c == ';' || c == '\t' || c == '|';
}

/* Returns the end of the quoted field that begins at `begin`, or `begin` if there is none. */
static size_t skip_quoted(struct bytes row, size_t begin)
{
    bool is_inside = true;
    size_t at = begin;

    while (at < row.size && row.data[at] == ' ') {
        at++;
    }
    if (at == row.size || row.data[at] != '"') {
        return begin;
    }
    /* A doubled quote closes the field and reopens it. */
    for (at++; at < row.size && (is_inside || row.data[at] == '"'); at++) {
        is_inside ^= row.data[at] == '"';
    }
    while (at < row.size && (row.data[at] == ' ' || row.data[at] == '\r')) {
        at++;
    }
    return !is_inside && (at == row.size || is_delimiter(row.data[at])) ? at : begin;
}

static bool has_bare_line_feed(struct bytes row)
{
    size_t at = skip_quoted(row, bytes_has_bom(row) ? BYTES_BOM_SIZE : 0);

    while (at < row.size) {
        uint8_t c = row.data[at++];

        if (c == '\n') {
            return true;
        }
        if (is_delimiter(c)) {
            at = skip_quoted(row, at);
        } else if (c == '\\' && at < row.size && (row.data[at] == '\\' || row.data[at] == '\n')) {
            at++;
        }
    }
    return false;
}

static bool contains(struct bytes record, uint8_t byte)
{
    return record.size > 0 && memchr(record.data, byte, record.size) != NULL;
}

uint32_t separators_splitting(struct bytes record, uint32_t separators)
{
    uint32_t splitting = 0;

    if ((separators & SHUFFLE_GRANT_LINES) != 0 && contains(record, '\n') &&
            has_bare_line_feed(record)) {
        splitting |= SHUFFLE_GRANT_LINES;
    }
    if ((separators & SHUFFLE_GRANT_NULS) != 0 && contains(record, '\0')) {
        splitting |= SHUFFLE_GRANT_NULS;
    }
    return splitting;
}

const char *separators_explain(uint32_t splitting)
{
    if ((splitting & SHUFFLE_GRANT_LINES) != 0) {
        return "a record contains a line feed, so a sink that writes lines would split it; remove "
               "or encode the line feed, or run the sinks with --null";
    }
    return "a record contains a NUL, so a sink with --null would split it; remove or encode the "
           "NUL, or run the sinks without --null";
}
