/* Compressed HTTP responses: which clients get them, and that they are whole. */
#include "node/http/gzip.h"

#include <string.h>

#include "base/macros.h"
#include "tests/cmocka.h"

enum {
    TEXT_BYTES = 300000,
    PIECE_BYTES = 1000,
};

TEST(only_clients_that_name_gzip_get_it)
{
    static const char *const yes[] = {"gzip", "deflate, GZIP", "br;q=1,gzip",
            "gzip, deflate, br, zstd", " gzip ; q=0.05", "identity,gzip;q=1"};
    static const char *const no[] = {"", ",", "*", "br", "gzip;q=0", "gzipped", "gzip; q=0.000, br",
            "deflate, x-gzip", "gz", "br;gzip"};

    for (size_t i = 0; i < COUNT_OF(yes); i++) {
        assert_true(admin_gzip_is_accepted(yes[i]));
    }
    for (size_t i = 0; i < COUNT_OF(no); i++) {
        assert_false(admin_gzip_is_accepted(no[i]));
    }
    assert_false(admin_gzip_is_accepted(NULL));
}

static void fill(char text[static TEXT_BYTES])
{
    uint32_t state = 1;

    for (size_t i = 0; i < TEXT_BYTES; i++) {
        state = state * 1103515245 + 12345;
        text[i] = "0123456789abcdef"[state >> 28];
    }
}

/* Compresses the text in pieces, into reads of `size` bytes. */
static size_t compress_text(const char *text, char *packed, size_t size)
{
    struct admin_gzip *gzip = admin_gzip_open();
    size_t given = 0;
    size_t taken = 0;

    while (!gzip->is_ended) {
        if (gzip->left.size == 0 && given < TEXT_BYTES) {
            gzip->left = bytes_of(text + given, PIECE_BYTES);
            given += PIECE_BYTES;
        }
        taken += admin_gzip_read(gzip, given == TEXT_BYTES, packed + taken, size);
        assert_in_range(taken, 0, TEXT_BYTES - size);
    }
    assert_int_equal(admin_gzip_read(gzip, true, packed, size), 0);
    admin_gzip_close(gzip);
    return taken;
}

TEST(text_is_whole_however_it_is_read)
{
    static const size_t sizes[] = {1, 7, 4096, 50000};
    static char text[TEXT_BYTES];
    static char packed[TEXT_BYTES];
    static char unpacked[TEXT_BYTES + 1];

    fill(text);
    for (size_t i = 0; i < COUNT_OF(sizes); i++) {
        size_t size = compress_text(text, packed, sizes[i]);
        z_stream stream = {.next_in = (Bytef *)packed,
                .avail_in = (uInt)size,
                .next_out = (Bytef *)unpacked,
                .avail_out = sizeof(unpacked)};

        assert_int_equal(inflateInit2(&stream, 15 + 16), Z_OK);
        assert_int_equal(inflate(&stream, Z_FINISH), Z_STREAM_END);
        assert_int_equal(stream.total_out, TEXT_BYTES);
        assert_int_equal(stream.avail_in, 0);
        assert_memory_equal(unpacked, text, TEXT_BYTES);
        assert_int_equal(inflateEnd(&stream), Z_OK);
    }
}
