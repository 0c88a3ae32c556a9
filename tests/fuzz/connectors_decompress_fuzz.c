/* A gzip or zstd file gives the same content whether it is decompressed in one piece or in
 * portions of any size, and splitting a damaged file does not hide the damage.
 *
 * The input is the size of a read, the size of the output buffer, and the file. */
#include <string.h>

#include "connectors/formats/decompress.h"
#include "tests/fuzz/fuzz.h"

enum {
    CONTENT_MAX = 1 << 18, /* decompression stops here, which bounds the time */
};

static size_t smaller(size_t a, size_t b)
{
    return a < b ? a : b;
}

/* Returns the last status of decompress_run. */
static int run(struct bytes file, size_t portion, size_t room, struct writer *content)
{
    struct bytes input = bytes_of(file.data, 0);
    int rc = DECOMPRESS_NEEDS_INPUT;
    struct decompress d;

    decompress_init(&d, decompress_detect(file, true));
    while (rc >= 0 && rc != DECOMPRESS_END && content->size < CONTENT_MAX) {
        struct writer output = writer_of(
                content->data + content->size, smaller(room, CONTENT_MAX - content->size));

        if (rc == DECOMPRESS_NEEDS_INPUT) {
            size_t size = smaller(portion, file.size);

            assert(input.size < DECOMPRESS_MAGIC_BYTES && size > 0);
            input.size += size;
            file = bytes_skip(file, size);
        }
        rc = decompress_run(&d, &input, file.size == 0, &output, NULL);
        assert(output.size == 0 || (rc >= 0 && rc != DECOMPRESS_END));
        content->size += output.size;
    }
    decompress_close(&d);
    return rc;
}

int LLVMFuzzerTestOneInput(const uint8_t *data, size_t size)
{
    struct reader r = reader_of(bytes_of(data, size));
    size_t portion = 1 + (size_t)reader_u8(&r);
    size_t room = 1 + (size_t)reader_u8(&r);
    struct writer whole = writer_of(malloc(CONTENT_MAX), CONTENT_MAX);
    struct writer parts = writer_of(malloc(CONTENT_MAX), CONTENT_MAX);

    assert(whole.data != NULL && parts.data != NULL);
    if (!r.failed && decompress_detect(r.rest, true) != COMPRESSION_NONE) {
        int whole_rc = run(r.rest, SIZE_MAX, SIZE_MAX, &whole);
        int parts_rc = run(r.rest, portion, room, &parts);

        assert(memcmp(whole.data, parts.data, smaller(whole.size, parts.size)) == 0);
        /* zstd checks the window of an empty frame only if the frame arrives in portions. */
        assert(whole_rc >= 0 || parts_rc != DECOMPRESS_END);
        assert(parts_rc != DECOMPRESS_END || whole.size == parts.size);
    }
    free(whole.data);
    free(parts.data);
    return 0;
}
