/* Record splitter: divides the input of `weft send` into records without copying them.
 *
 * The caller reads into one buffer, in portions of any size. A record is borrowed from
 * the buffer, so its only copy is the one into its frame. A line ends with a line feed,
 * or with another byte, which is not part of the record. Empty lines count, and so does
 * a last line without an end. A CSV record is a line with optional line feeds in quoted
 * fields (base/text/csv.h). Raw records have LaminarDB's format:
 *
 *   vnode u32 LE, length u32 LE, bytes
 *
 *     room = input_room(&in, &size);   read(fd, room, size) …
 *     input_filled(&in, n);            or input_end(&in) at the end of a file
 *     while (input_next(&in, &record) == INPUT_RECORD) …
 *
 * The buffer grows to fit the largest record, up to `line_max`, or INPUT_RAW_MAX for raw
 * records. A larger length field usually means that the input does not consist of raw records at
 * all. A line that is too long can be skipped, in which case it is discarded as it arrives. */
#pragma once

#include <string.h>

#include "base/bytes.h"
#include "base/text/csv.h"

enum {
    INPUT_READ_BYTES = 128 << 10, /* minimum room for a read */
    INPUT_FIRST_BYTES = 4 * INPUT_READ_BYTES, /* initial size of the buffer */
    INPUT_RAW_HEAD_BYTES = 8,
    INPUT_RAW_MAX = 1 << 30, /* the largest shuffle.max_frame */
};

enum input_kind {
    INPUT_LINES,
    INPUT_CSV,
    INPUT_RAW,
};

enum input_status {
    INPUT_RECORD,
    INPUT_MORE, /* More input is needed. After input_end, it means that no record is left. */
    INPUT_TOO_LONG, /* above `line_max` or INPUT_RAW_MAX */
    INPUT_TRUNCATED, /* the file ends inside a raw record or a quoted field */
    INPUT_MISQUOTED, /* text follows the closing quote of a field with line feeds */
};

struct input {
    uint8_t *data;
    size_t capacity;
    size_t start; /* offset of the next record */
    size_t end;
    size_t line_max; /* The size of the longest allowed record, or 0 for raw records. */
    bool ended;
    enum input_kind kind;
    uint8_t terminator; /* the byte that ends a line */
    bool is_skipping; /* inside a record that is dropped */
    /* The scanner for the next record. For plain lines, only its field `at` is used. */
    struct csv_end csv;
    uint64_t count; /* records of this file so far */
    uint64_t newlines; /* line feeds inside those records */
    uint64_t last_newlines; /* line feeds inside the latest record */
};

struct input_record {
    struct bytes body; /* borrowed until the next input_room */
    uint32_t vnode; /* raw records only */
    uint64_t fields; /* number of fields; CSV records only */
    bool has_irregular_quotes; /* CSV records only: see csv_end_has_irregular_quotes */
};

/* A `line_max` of 0 selects raw records. Lines end with a line feed, unless the caller changes
 * `terminator` after this call. */
void input_init(struct input *in, size_t line_max);
void input_init_csv(struct input *in, size_t record_max, struct csv_format format);
void input_close(struct input *in);

/* Returns the memory for the next read, and sets `size` to its size, which is at least
 * INPUT_READ_BYTES. */
uint8_t *input_room(struct input *in, size_t *size);
void input_filled(struct input *in, size_t size);

/* Ends the file: the remaining bytes are its last record. */
void input_end(struct input *in);

/* Begins another file. Its records count from 1. */
void input_begin(struct input *in);

enum input_status input_next(struct input *in, struct input_record *record);

/* Fast path for the common case: reads the next line if it has arrived completely and is not too
 * long. If this returns false, use input_next. Inline because it runs for every line. */
static inline bool input_next_line(struct input *in, struct bytes *line)
{
    const uint8_t *start = in->data + in->start;
    const uint8_t *found;

    if (in->kind != INPUT_LINES || in->is_skipping || in->csv.at > 0) {
        return false;
    }
    found = memchr(start, in->terminator, in->end - in->start);
    if (found == NULL || (size_t)(found - start) > in->line_max) {
        return false;
    }
    *line = (struct bytes){start, (size_t)(found - start)};
    in->start += line->size + 1;
    in->count++;
    return true;
}

/* Pushes back the line of `size` bytes that input_next_line has just returned. */
static inline void input_return_line(struct input *in, size_t size)
{
    in->start -= size + 1;
    in->count--;
}

/* Drops the line or CSV record for which input_next has returned INPUT_TOO_LONG. It still counts as
 * a record of the file. */
void input_skip(struct input *in);

/* Discards a line without counting it as a record. Returns false if its end has not arrived yet. */
bool input_drop_line(struct input *in);

/* Returns the buffered bytes after the last record that was read. */
struct bytes input_unread(const struct input *in);

/* Line numbers for messages. input_last_line is where the latest record began, input_line is
 * where the next record begins, and input_quote_line is where that record's latest quoted field
 * begins. */
uint64_t input_last_line(const struct input *in);
uint64_t input_line(const struct input *in);
uint64_t input_quote_line(const struct input *in);
