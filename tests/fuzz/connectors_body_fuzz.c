/* A request body that passes the check yields the same records in every later pass, and none of them
 * would become two records in a sink's file.
 *
 * The input is one byte that selects the flags and the content type, followed by the body. */
#include <stdlib.h>

#include "base/hash.h"
#include "base/macros.h"
#include "base/text/json_walk.h"
#include "connectors/formats/magic.h"
#include "connectors/listen/body.h"
#include "tests/fuzz/expand.h"

static const struct record_key_options key_options[] = {
        {.kind = RECORD_KEY_LINE},
        {.kind = RECORD_KEY_FIELD, .format = {.delimiter = '\t'}, .field = 2},
        {.kind = RECORD_KEY_CSV, .format = {.delimiter = ','}},
        {.kind = RECORD_KEY_CSV, .format = {.delimiter = ','}, .field = 1},
        {.kind = RECORD_KEY_CSV, .format = {.delimiter = ',', .escape = '\\'}, .numbers = "2,3"},
        {.kind = RECORD_KEY_JSON, .name = "k"},
        {.kind = RECORD_KEY_JSON, .name = "a.b"},
        {.kind = RECORD_KEY_JSON, .name = "a,k"},
};

/* Reads the record and a separator as a file, in which it must be exactly one record. */
static void check_as_file(const struct rows_options *options, struct bytes record)
{
    uint8_t separator = options->ends_with_nul ? '\0' : '\n';
    uint8_t *line = malloc(record.size + 1);
    struct csv_end end = {.format = options->keys.format};
    struct bytes value;
    size_t size;

    assert(line != NULL && memchr(record.data, separator, record.size) == NULL);
    memcpy(line, record.data, record.size);
    line[record.size] = separator;
    if (options->keys.kind == RECORD_KEY_CSV) {
        assert(csv_end_find(&end, bytes_of(line, record.size + 1), &size) && size == record.size);
    }
    if (options->keys.kind == RECORD_KEY_JSON) {
        assert(json_walk_document(record, &value) && memchr(line, '\r', record.size) == NULL);
    }
    free(line);
}

/* Returns a hash of the records and keys, or 0 if one is invalid. */
static uint64_t read_all(const struct rows_options *options, const struct body *body)
{
    struct body_reader reader;
    struct body_record record;
    uint64_t hash = 0;
    int rc;

    body_reader_init(&reader, options, body);
    while ((rc = body_next(&reader, &record, NULL)) == 1) {
        check_as_file(options, record.data);
        assert(!body->has_key || bytes_equal(record.key, body->key));
        hash = (hash * 31 + hash_xxh3(record.data) * 7 + hash_xxh3(record.key)) | 1;
    }
    body_reader_close(&reader);
    return rc == 0 ? hash : 0;
}

static bool has_foreign_format(const struct rows_options *options, const struct body *body)
{
    return magic_find(bytes_of(body->data, body->size), body->has_lines, &options->keys) != NULL;
}

static void try_body(struct bytes input)
{
    struct rows_options options = {.is_raw = false};
    struct body body = {.key = bytes_text("given")};
    struct error err;
    uint64_t first;

    if (input.size == 0) {
        return;
    }
    options.keys = key_options[input.data[0] % COUNT_OF(key_options)];
    options.ends_with_nul = (input.data[0] & 8) != 0 && options.keys.kind != RECORD_KEY_CSV;
    body.has_lines = (input.data[0] & 16) != 0;
    body.has_key = (input.data[0] & 32) != 0;
    body.data = fuzz_copy(bytes_skip(input, 1));
    body.size = input.size - 1;
    first = read_all(&options, &body);
    if (body_check(&options, &body, &err) == 0) {
        assert(first != 0);
    } else {
        assert(first == 0 || has_foreign_format(&options, &body));
    }
    assert(first == 0 || read_all(&options, &body) == first);
    free(body.data);
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    return fuzz_run_expanded(try_body, bytes_of(data, size), FUZZ_EXPANDED_MAX);
}
