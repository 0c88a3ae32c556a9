/* The input of `weft send` in portions of any size gives the same records as in one
 * piece. Together they are the whole input, except lines that are too long, which are
 * skipped.
 *
 * The input is the longest line, the size of a read, and the bytes. */
#include <string.h>

#include "base/writer.h"
#include "connectors/formats/input.h"
#include "tests/fuzz/fuzz.h"

/* The records in order, each after its length. */
struct result {
    uint8_t bytes[1 << 16];
    size_t size;
    size_t body_bytes;
    uint64_t count;
    uint64_t skipped;
    uint64_t line; /* of the next record, or of the quote that is not closed */
    enum input_status last;
};

static void add_record(struct result *result, const struct input_record *record)
{
    struct writer w = writer_of(result->bytes + result->size, sizeof(result->bytes) - result->size);

    writer_u32le(&w, record->vnode);
    writer_u32le(&w, (uint32_t)record->body.size);
    writer_put(&w, record->body);
    assert(!w.failed);
    result->size += w.size;
    result->body_bytes += record->body.size;
    result->count++;
}

/* `by_line`: first the lines that input_next_line finds, as `weft send` does. */
static void take(struct input *in, struct result *result, bool by_line)
{
    struct input_record record = {.vnode = 0};
    struct bytes field;

    while (by_line && input_next_line(in, &record.body)) {
        add_record(result, &record);
    }
    while ((result->last = input_next(in, &record)) == INPUT_RECORD ||
            (result->last == INPUT_TOO_LONG && in->kind != INPUT_RAW)) {
        if (result->last == INPUT_TOO_LONG) {
            input_skip(in);
            result->skipped++;
            continue;
        }
        add_record(result, &record);
        (void)csv_plain_field(record.body, 1 + result->count % 4, ' ', &field);
        fuzz_touch(field);
    }
    assert(in->count + in->is_skipping == result->count + result->skipped);
}

/* Reads all of it, at most `cut` bytes at a time, until an error. */
static void read_all(struct result *result, size_t line_max, bool is_csv, struct bytes bytes,
        size_t cut, bool by_line)
{
    struct input in;

    *result = (struct result){.last = INPUT_MORE};
    if (is_csv) {
        input_init_csv(&in, line_max, (struct csv_format){.delimiter = ','});
    } else {
        input_init(&in, line_max);
    }
    while (bytes.size > 0 && result->last == INPUT_MORE) {
        size_t n = bytes.size < cut ? bytes.size : cut;
        size_t room;
        uint8_t *to = input_room(&in, &room);

        assert(room >= INPUT_READ_BYTES && n <= room);
        memcpy(to, bytes.data, n);
        input_filled(&in, n);
        bytes = bytes_skip(bytes, n);
        take(&in, result, by_line);
    }
    if (result->last == INPUT_MORE) {
        input_end(&in);
        take(&in, result, by_line);
    }
    result->line =
            result->last == INPUT_TRUNCATED && is_csv ? input_quote_line(&in) : input_line(&in);
    input_close(&in);
}

/* The records do not depend on where reads are cut, nor on input_next_line. */
static void compare(size_t line_max, bool is_csv, struct bytes bytes, size_t cut)
{
    struct result *whole = malloc(sizeof(*whole));
    struct result *parts = malloc(sizeof(*parts));

    assert(whole != NULL && parts != NULL);
    read_all(whole, line_max, is_csv, bytes, 4096, false);
    read_all(parts, line_max, is_csv, bytes, cut, true);
    assert(whole->last == parts->last && whole->count == parts->count);
    assert(whole->skipped == parts->skipped && whole->line == parts->line);
    assert(whole->size == parts->size);
    assert(memcmp(whole->bytes, parts->bytes, whole->size) == 0);
    assert(whole->body_bytes <= bytes.size);
    free(whole);
    free(parts);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct reader r = reader_of(bytes_of(data, size));
    size_t line_max = reader_u8(&r);
    size_t cut = 1 + (size_t)reader_u8(&r);

    if (!r.failed && r.rest.size <= 4096) {
        compare(line_max, false, r.rest, cut);
        if (line_max > 0) {
            compare(line_max, true, r.rest, cut);
        }
    }
    return 0;
}
