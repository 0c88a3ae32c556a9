#include "connectors/formats/input.h"

#include <assert.h>
#include <stdlib.h>

#include "base/reader.h"
#include "base/xmalloc.h"
#include "base/text/block.h"

void input_init(struct input *in, size_t line_max)
{
    *in = (struct input){.line_max = line_max,
            .kind = line_max == 0 ? INPUT_RAW : INPUT_LINES,
            .terminator = '\n',
            .data = xmalloc(INPUT_FIRST_BYTES),
            .capacity = INPUT_FIRST_BYTES};
}

void input_init_csv(struct input *in, size_t record_max, struct csv_format format)
{
    input_init(in, record_max);
    in->kind = INPUT_CSV;
    in->csv.format = format;
}

void input_close(struct input *in)
{
    free(in->data);
    *in = (struct input){0};
}

uint8_t *input_room(struct input *in, size_t *size)
{
    /* Reuse the front of the buffer, which is likely to be in the CPU cache. */
    if (in->start > 0) {
        memmove(in->data, in->data + in->start, in->end - in->start);
        in->end -= in->start;
        in->start = 0;
    }
    if (in->capacity - in->end < INPUT_READ_BYTES) {
        in->capacity *= 2;
        in->data = xrealloc(in->data, in->capacity);
    }
    *size = in->capacity - in->end;
    return in->data + in->end;
}

void input_filled(struct input *in, size_t size)
{
    assert(size <= in->capacity - in->end);
    in->end += size;
}

void input_end(struct input *in)
{
    in->ended = true;
}

void input_begin(struct input *in)
{
    assert(in->start == in->end);
    in->start = 0;
    in->end = 0;
    in->ended = false;
    in->is_skipping = false;
    in->count = 0;
    in->newlines = 0;
    in->last_newlines = 0;
    csv_end_next(&in->csv);
}

bool input_drop_line(struct input *in)
{
    const uint8_t *start = in->data + in->start;
    const uint8_t *end = in->data + in->end;
    const uint8_t *found = block_search(start, end, '\n');

    in->start = found == end ? in->end : (size_t)(found - in->data) + 1;
    in->newlines += found != end;
    return found != end;
}

struct bytes input_unread(const struct input *in)
{
    return bytes_of(in->data + in->start, in->end - in->start);
}

uint64_t input_last_line(const struct input *in)
{
    return in->count + in->newlines - in->last_newlines;
}

uint64_t input_line(const struct input *in)
{
    return in->count + in->newlines + 1;
}

uint64_t input_quote_line(const struct input *in)
{
    return input_line(in) + in->csv.newlines_before_quote;
}

static enum input_status emit_record(
        struct input *in, struct input_record *record, size_t head, size_t size, size_t tail)
{
    record->body = (struct bytes){in->data + in->start + head, size};
    in->start += head + size + tail;
    in->count++;
    return INPUT_RECORD;
}

/* Returns true if the next record is complete. Sets `size` to its length, or else to the number
 * of bytes that have arrived. */
static bool find_end(struct input *in, size_t *size)
{
    struct bytes text = input_unread(in);
    const uint8_t *found;

    if (in->kind == INPUT_CSV) {
        return csv_end_find(&in->csv, text, size);
    }
    found = memchr(text.data + in->csv.at, in->terminator, text.size - in->csv.at);
    *size = found == NULL ? text.size : (size_t)(found - text.data);
    in->csv.at = *size;
    return found != NULL;
}

/* Handles the uncommon cases: a record that is incomplete, too long, or being skipped. A skipped
 * record is discarded as it is parsed. The scanner does not parse an incomplete byte-order mark,
 * which therefore stays in the buffer. */
static enum input_status check_unfinished(struct input *in, bool has_end, size_t *size)
{
    if (*size > in->line_max && !in->is_skipping) {
        return INPUT_TOO_LONG;
    }
    if (has_end) {
        return INPUT_RECORD;
    }
    if (in->is_skipping && in->csv.at > 0) {
        in->start = in->end;
        csv_end_drop(&in->csv);
        *size = 0;
    }
    if (!in->ended || (*size == 0 && !in->is_skipping)) {
        return INPUT_MORE;
    }
    return in->csv.state == CSV_QUOTED ? INPUT_TRUNCATED : INPUT_RECORD;
}

/* Reads the next line or CSV record. */
static enum input_status next_text(struct input *in, struct input_record *record)
{
    size_t size;
    bool has_end = find_end(in, &size);

    if (!has_end || size > in->line_max) {
        enum input_status status = check_unfinished(in, has_end, &size);

        if (status != INPUT_RECORD) {
            return status;
        }
    }
    if (in->csv.is_misquoted && !in->is_skipping) {
        return INPUT_MISQUOTED;
    }
    if (in->kind == INPUT_CSV) {
        in->newlines += in->csv.newlines;
        in->last_newlines = in->csv.newlines;
        record->fields = in->csv.delimiters + 1;
        record->has_irregular_quotes = csv_end_has_irregular_quotes(&in->csv);
        csv_end_next(&in->csv);
    }
    in->csv.at = 0;
    return emit_record(in, record, 0, size, has_end);
}

static enum input_status next_raw(struct input *in, struct input_record *record)
{
    struct reader r = reader_of(input_unread(in));
    uint32_t vnode = reader_u32le(&r);
    uint32_t size = reader_u32le(&r);

    if (!r.failed && size > INPUT_RAW_MAX) {
        return INPUT_TOO_LONG;
    }
    if (r.failed || r.rest.size < size) {
        return in->ended && in->start < in->end ? INPUT_TRUNCATED : INPUT_MORE;
    }
    record->vnode = vnode;
    return emit_record(in, record, INPUT_RAW_HEAD_BYTES, size, 0);
}

void input_skip(struct input *in)
{
    in->is_skipping = true;
}

enum input_status input_next(struct input *in, struct input_record *record)
{
    enum input_status status;

    if (in->kind == INPUT_RAW) {
        return next_raw(in, record);
    }
    status = next_text(in, record);
    if (status == INPUT_RECORD && in->is_skipping) {
        in->is_skipping = false;
        status = next_text(in, record);
    }
    return status;
}
