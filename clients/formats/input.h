/* Cuts the input of `weft send` into records, in place.
 *
 * The caller reads into one buffer, in portions of any size. A record is borrowed from
 * the buffer, so its only copy is the one into its frame. A line ends with a line feed,
 * or with another byte, which is not part of the record. Empty lines count, and so does
 * a last line without an end. A CSV record is a line with optional line feeds in quoted
 * fields (clients/formats/csv_end.h). Raw records have LaminarDB's format:
 *
 *   vnode u32 LE, length u32 LE, bytes
 *
 *     room = input_room(&in, &size);   read(fd, room, size) …
 *     input_filled(&in, n);            or input_end(&in) at the end of a file
 *     while (input_next(&in, &record) == INPUT_RECORD) …
 *
 * The buffer grows with the largest record, up to `line_max`, or INPUT_RAW_MAX for raw
 * ones; a larger length usually means that the input is not raw records at all. A line that is too long can be skipped: it is
 * dropped as it arrives. */
#pragma once

#include <string.h>

#include "base/bytes.h"
#include "clients/formats/csv_end.h"

enum {
    INPUT_READ_BYTES = 128 << 10, /* minimum room for a read */
    INPUT_FIRST_BYTES = 4 * INPUT_READ_BYTES, /* of the buffer */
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
    INPUT_MORE, /* needs more input; after input_end: no record is left */
    INPUT_TOO_LONG, /* above `line_max` or INPUT_RAW_MAX */
    INPUT_CUT, /* the file ends inside a raw record or a quoted field */
    INPUT_MISQUOTED, /* a quoted field with line feeds has text behind it */
};

struct input {
    uint8_t *data;
    size_t capacity;
    size_t start; /* of the next record */
    size_t end;
    size_t line_max; /* bytes of a record; 0 = raw records */
    bool ended;
    enum input_kind kind;
    uint8_t terminator; /* of a line */
    bool is_skipping; /* inside a record that is dropped */
    struct csv_end csv; /* of the next record; for lines only `at` counts */
    uint64_t count; /* records of this file so far */
    uint64_t feeds; /* line feeds in them */
    uint64_t last_feeds; /* in the latest one */
};

struct input_record {
    struct bytes body; /* borrowed until the next input_room */
    uint32_t vnode; /* of a raw record */
    uint64_t fields; /* of a CSV record */
    bool is_odd; /* of a CSV record: see csv_end_is_odd */
};

/* `line_max` 0 = raw records. Lines end with a line feed, unless the caller then sets
 * `terminator`. */
void input_init(struct input *in, size_t line_max);
void input_init_csv(struct input *in, size_t record_max, struct csv_format format);
void input_close(struct input *in);

/* Room for a read of `size` bytes, at least INPUT_READ_BYTES. */
uint8_t *input_room(struct input *in, size_t *size);
void input_filled(struct input *in, size_t size);

/* Ends the file: the remaining bytes are its last record. */
void input_end(struct input *in);

/* Begins another file. Its records count from 1. */
void input_begin(struct input *in);

enum input_status input_next(struct input *in, struct input_record *record);

/* The next line if all of it has arrived, as most have, and it is not too long. If it
 * returns false, use input_next. Inline, because it runs for every line. */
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

/* Gives back the line of `size` bytes that input_next_line has returned last. */
static inline void input_return_line(struct input *in, size_t size)
{
    in->start -= size + 1;
    in->count--;
}

/* After INPUT_TOO_LONG for a line or CSV record: drops it. It still counts as a record
 * of the file. */
void input_skip(struct input *in);

/* Drops a line that is no record. False if its end has not arrived. */
bool input_drop_line(struct input *in);

/* The bytes after the last record. */
struct bytes input_unread(const struct input *in);

/* The line number in the file where the latest record began, where the next one begins,
 * and where its latest quoted field does. */
uint64_t input_last_line(const struct input *in);
uint64_t input_line(const struct input *in);
uint64_t input_quote_line(const struct input *in);

/* Field `number`, from 1, of a line that is split at each `delimiter`; borrowed. False
 * and empty if the line has fewer. */
bool input_field(struct bytes line, uint64_t number, uint8_t delimiter, struct bytes *field);
