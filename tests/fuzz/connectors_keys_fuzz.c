/* CSV and JSON Lines in portions of any size give the same records, keys and errors as
 * in one piece.
 *
 * The input is the kind of file, the key's field, the size of a read, and the bytes. */
#include <string.h>

#include "base/macros.h"
#include "base/writer.h"
#include "connectors/formats/input.h"
#include "connectors/formats/json_error.h"
#include "base/text/record_key.h"
#include "tests/fuzz/fuzz.h"

enum {
    RECORD_MAX = 200,
    INPUT_MAX = 4096,
};

/* Each record with its key, in order. */
struct result {
    uint8_t bytes[1 << 16];
    struct writer w;
    enum input_status last;
};

static void add_record(
        struct result *result, struct record_key_finder *keys, const struct input_record *input)
{
    struct bytes record = input->body;
    /* Of its exact size, so that the sanitizer detects a read after it. */
    uint8_t *copy = fuzz_copy(record);
    struct bytes key;
    enum record_key_status status =
            record_key_find(keys, bytes_of(copy, record.size), input->fields, &key);

    writer_u32le(&result->w, (uint32_t)record.size);
    writer_u8(&result->w, (uint8_t)status);
    if (status <= RECORD_KEY_MISSING) {
        assert(key.size <= 3 * (record.size + 1));
        assert(status < RECORD_KEY_MISSING || key.size == 0);
        writer_put(&result->w, key);
    }
    if (status == RECORD_KEY_NOT_OBJECT) {
        struct bytes line = bytes_line(bytes_of(copy, record.size));
        struct error err;

        assert(json_error_explain(line, &err) == ERR_INVALID);
    }
    assert(!result->w.failed);
    free(copy);
}

static void take_header(struct record_key_finder *keys, struct bytes record)
{
    struct error err;
    bool is_first;

    if (record_key_take_header(keys, record, &is_first, &err) != 0) {
        struct record_key_options first_field = keys->options;

        first_field.name = NULL;
        first_field.field = 1;
        record_key_close(keys);
        record_key_init(keys, &first_field);
    }
}

static void take(struct input *in, struct record_key_finder *keys, struct result *result)
{
    struct input_record record;

    while ((result->last = input_next(in, &record)) == INPUT_RECORD) {
        if (in->count == 1 && record_key_has_header(&keys->options)) {
            take_header(keys, record.body);
        } else {
            add_record(result, keys, &record);
        }
    }
    writer_u32le(&result->w, (uint32_t)input_line(in));
}

/* Reads all of it, at most `cut` bytes at a time, until an error. */
static void read_all(struct result *result, const struct record_key_options *options,
        struct bytes bytes, size_t cut)
{
    struct record_key_finder keys;
    struct input in;

    result->w = writer_of(result->bytes, sizeof(result->bytes));
    result->last = INPUT_MORE;
    record_key_init(&keys, options);
    if (options->kind == RECORD_KEY_CSV) {
        input_init_csv(&in, RECORD_MAX, options->format);
    } else {
        input_init(&in, RECORD_MAX);
    }
    while (bytes.size > 0 && result->last == INPUT_MORE) {
        size_t n = bytes.size < cut ? bytes.size : cut;
        size_t room;
        size_t told_size = result->w.size;

        memcpy(input_room(&in, &room), bytes.data, n);
        input_filled(&in, n);
        bytes = bytes_skip(bytes, n);
        take(&in, &keys, result);
        if (bytes.size > 0 && result->last == INPUT_MORE) {
            result->w.size -= sizeof(uint32_t); /* the line number at the end */
            assert(result->w.size >= told_size);
        }
    }
    if (result->last == INPUT_MORE) {
        input_end(&in);
        take(&in, &keys, result);
    }
    input_close(&in);
    record_key_close(&keys);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    static const struct record_key_options KINDS[] = {
            {.kind = RECORD_KEY_CSV, .format.delimiter = ',', .name = "b"},
            {.kind = RECORD_KEY_CSV, .format.delimiter = ';', .field = 1},
            {.kind = RECORD_KEY_CSV, .format.delimiter = ',', .field = 2},
            {.kind = RECORD_KEY_FIELD, .format.delimiter = ',', .field = 2},
            {.kind = RECORD_KEY_JSON, .name = "b"},
            {.kind = RECORD_KEY_JSON, .name = "a.b,b"},
            {.kind = RECORD_KEY_CSV, .format = {',', 0}, .numbers = "2,1,2"},
            {.kind = RECORD_KEY_CSV, .format = {',', '\\'}, .name = "b"},
    };
    struct reader r = reader_of(bytes_of(data, size));
    size_t kind = fuzz_below(&r, COUNT_OF(KINDS));
    size_t cut = 1 + (size_t)reader_u8(&r);
    struct result *whole = malloc(sizeof(*whole));
    struct result *parts = malloc(sizeof(*parts));

    assert(whole != NULL && parts != NULL);
    if (!r.failed && r.rest.size <= INPUT_MAX) {
        read_all(whole, &KINDS[kind], r.rest, INPUT_MAX);
        read_all(parts, &KINDS[kind], r.rest, cut);
        assert(whole->last == parts->last && whole->w.size == parts->w.size);
        assert(memcmp(whole->bytes, parts->bytes, whole->w.size) == 0);
    }
    free(whole);
    free(parts);
    return 0;
}
