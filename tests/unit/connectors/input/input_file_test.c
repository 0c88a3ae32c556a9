/* Reads compressed and uncompressed files through real pipes and files. */
#include "connectors/input/input_file_posix.h"

#define ZLIB_CONST

#include <fcntl.h>
#include <stdlib.h>
#include <unistd.h>
#include <zlib.h>
#include <zstd.h>

#include "base/macros.h"
#include "base/prng.h"
#include "tests/cmocka.h"

#define BYTES(text) bytes_of(text, sizeof(text) - 1)
#define LINES "madder,1\nindigo,2\nindigo,2\nindigo,2\nweld,3\n"
#define SKIPPABLE "\x53\x2A\x4D\x18\x02\x00\x00\x00xy"
#define FOR_EACH_FORMAT(c)                                                                         \
    for (enum compression c = COMPRESSION_GZIP; (c) <= COMPRESSION_ZSTD; (c)++)

enum {
    BIG_BYTES = 600 << 10, /* several zstd blocks */
    PIPE_BYTES = 4096, /* always fits into an empty pipe */
};

/* Appends one frame with a checksum. */
static void put_frame(struct writer *w, enum compression c, struct bytes text)
{
    uint8_t *to = w->data + w->size;
    size_t room = w->capacity - w->size;

    if (c == COMPRESSION_GZIP) {
        z_stream z = {.next_in = text.data,
                .avail_in = (uInt)text.size,
                .next_out = to,
                .avail_out = (uInt)room};

        assert_int_equal(
                deflateInit2(&z, 1, Z_DEFLATED, 16 + MAX_WBITS, 8, Z_DEFAULT_STRATEGY), Z_OK);
        assert_int_equal(deflate(&z, Z_FINISH), Z_STREAM_END);
        w->size += z.total_out;
        (void)deflateEnd(&z);
    } else {
        ZSTD_CCtx *z = ZSTD_createCCtx();
        size_t size;

        (void)ZSTD_CCtx_setParameter(z, ZSTD_c_checksumFlag, 1);
        size = ZSTD_compress2(z, to, room, text.data, text.size);
        assert_false(ZSTD_isError(size));
        w->size += size;
        (void)ZSTD_freeCCtx(z);
    }
}

struct result {
    int rc;
    struct error err;
    struct bytes text; /* valid until the next read_pipe */
};

/* Writes `file` to a blocking pipe in portions, and reads at most `capacity` bytes at a time.
 * The test would hang if the reader waited for the pipe while it is pending. */
static struct result read_pipe(
        struct bytes file, size_t portion, size_t capacity, bool decompresses)
{
    static uint8_t text[2 * BIG_BYTES];
    struct result r = {.rc = INPUT_FILE_MORE, .text = {text, 0}};
    struct input_file f;
    int fds[2];

    assert_int_equal(pipe(fds), 0);
    input_file_init(&f, fds[0], "t", decompresses);
    while (r.rc == INPUT_FILE_MORE) {
        size_t size = file.size < portion ? file.size : portion;

        if (!input_file_is_pending(&f) && size > 0) {
            assert_int_equal(write(fds[1], file.data, size), size);
            file = bytes_skip(file, size);
        } else if (!input_file_is_pending(&f)) {
            (void)close(fds[1]);
            fds[1] = -1;
        }
        assert_true(r.text.size + capacity <= sizeof(text));
        r.rc = input_file_read(&f, text + r.text.size, capacity, &size, &r.err);
        assert_true(r.rc == INPUT_FILE_MORE || size == 0);
        r.text.size += size;
    }
    input_file_close(&f);
    (void)close(fds[0]);
    if (fds[1] >= 0) {
        (void)close(fds[1]);
    }
    return r;
}

/* However the reads are split, the file gives `text`, and then ends, or fails with `why`. */
static void expect(struct bytes file, struct bytes text, const char *why)
{
    static const size_t sizes[][2] = {
            {1, 4}, {1, 999}, {2, 5}, {3, 9}, {7, 43}, {PIPE_BYTES, PIPE_BYTES}};

    for (size_t i = 0; i < COUNT_OF(sizes); i++) {
        struct result r = read_pipe(file, sizes[i][0], sizes[i][1], true);

        assert_true(bytes_equal(r.text, text));
        assert_int_equal(r.rc, why == NULL ? INPUT_FILE_END : ERR_INVALID);
        if (why != NULL && strstr(r.err.text, why) == NULL) {
            fail_msg("%s", r.err.text);
        }
    }
}

TEST(uncompressed_bytes_are_unchanged_even_if_they_begin_like_a_magic_number)
{
    static const char *const texts[] = {"", "a", "(", "P*M", "P*M\n", "\x1F\x8B", "(\xB5/x", LINES};

    for (size_t i = 0; i < COUNT_OF(texts); i++) {
        expect(bytes_text(texts[i]), bytes_text(texts[i]), NULL);
    }
}

TEST(short_first_line_is_returned_without_waiting_for_more)
{
    struct input_file f;
    uint8_t text[16];
    size_t size;
    int fds[2];

    assert_int_equal(pipe(fds), 0);
    assert_int_equal(fcntl(fds[0], F_SETFL, O_NONBLOCK), 0);
    input_file_init(&f, fds[0], "t", true);
    assert_int_equal(input_file_read(&f, text, sizeof(text), &size, NULL), INPUT_FILE_MORE);
    assert_int_equal(size, 0);
    assert_int_equal(write(fds[1], "P\n", 2), 2);
    assert_int_equal(input_file_read(&f, text, sizeof(text), &size, NULL), INPUT_FILE_MORE);
    assert_true(bytes_equal_text(bytes_of(text, size), "P\n"));
    assert_false(input_file_is_pending(&f));
    input_file_close(&f);
    (void)close(fds[0]);
    (void)close(fds[1]);
}

TEST(compressed_bytes_are_unchanged_if_recognition_is_off)
{
    struct bytes file = BYTES("\x1F\x8B\x08 binary");
    struct result r = read_pipe(file, 1, 4, false);

    assert_int_equal(r.rc, INPUT_FILE_END);
    assert_true(bytes_equal(r.text, file));
}

TEST(frames_are_joined_and_padding_is_ignored)
{
    FOR_EACH_FORMAT(c)
    {
        uint8_t file[1024];
        struct writer w = writer_of(file, sizeof(file));

        writer_put(&w, c == COMPRESSION_ZSTD ? BYTES(SKIPPABLE) : BYTES(""));
        put_frame(&w, c, BYTES(""));
        expect(writer_bytes(&w), BYTES(""), NULL);
        put_frame(&w, c, BYTES(LINES));
        writer_put(&w, c == COMPRESSION_ZSTD ? BYTES(SKIPPABLE) : BYTES("\0"));
        put_frame(&w, c, BYTES("last"));
        expect(writer_bytes(&w), BYTES(LINES "last"), NULL);
        writer_put(&w, BYTES("\0\0\0\0\0"));
        expect(writer_bytes(&w), BYTES(LINES "last"), NULL);
    }
}

TEST(every_truncation_inside_a_frame_is_an_error)
{
    FOR_EACH_FORMAT(c)
    {
        uint8_t file[1024];
        struct writer w = writer_of(file, sizeof(file));
        size_t boundary;

        put_frame(&w, c, BYTES(LINES));
        boundary = w.size;
        put_frame(&w, c, BYTES(LINES));
        for (size_t size = DECOMPRESS_MAGIC_BYTES; size < w.size; size++) {
            struct result r = read_pipe(bytes_of(file, size), PIPE_BYTES, PIPE_BYTES, true);

            assert_true(bytes_starts_with(BYTES(LINES LINES), r.text));
            assert_true(size < boundary || r.text.size >= strlen(LINES));
            expect(bytes_of(file, size), bytes_of(LINES LINES, r.text.size),
                    size == boundary ? NULL : "t is truncated");
        }
    }
}

TEST(damage_is_reported_after_the_bytes_before_it)
{
    FOR_EACH_FORMAT(c)
    {
        uint8_t file[1024];
        struct writer w = writer_of(file, sizeof(file));
        size_t size;

        put_frame(&w, c, BYTES(LINES));
        size = w.size;
        writer_put(&w, BYTES("\0more\n"));
        expect(writer_bytes(&w), BYTES(LINES), "t has trailing data");
        file[size - (c == COMPRESSION_GZIP ? 8 : 4)] ^= 1;
        expect(bytes_of(file, size), BYTES(LINES), "wrong checksum");
    }
}

TEST(zstd_window_is_accepted_up_to_the_limit)
{
    /* A frame header with the window's exponent, and a last block of two raw bytes. */
    uint8_t file[] = {
            0x28, 0xB5, 0x2F, 0xFD, 0, (DECOMPRESS_WINDOW_LOG - 10) << 3, 0x11, 0, 0, 'a', '\n'};

    assert_true(
            bytes_equal_text(read_pipe(bytes_of(file, sizeof(file)), 99, 99, true).text, "a\n"));
    file[5]++;
    expect(bytes_of(file, sizeof(file)), BYTES(""), "above the limit of 128 MiB");
}

/* The first half is hard to compress, and the second half expands a thousandfold. */
static struct bytes big_text(void)
{
    static uint8_t text[BIG_BYTES];
    struct prng prng;

    prng_init(&prng, 1);
    for (size_t i = 0; i < sizeof(text) / 2; i++) {
        text[i] = (uint8_t)prng_below(&prng, 200);
    }
    return bytes_of(text, sizeof(text));
}

TEST(large_file_is_returned_in_portions_of_the_callers_size)
{
    static uint8_t file[BIG_BYTES];
    struct bytes text = big_text();

    FOR_EACH_FORMAT(c)
    {
        struct writer w = writer_of(file, sizeof(file));

        put_frame(&w, c, text);
        for (size_t capacity = PIPE_BYTES; capacity < BIG_BYTES; capacity *= 32) {
            struct result r = read_pipe(writer_bytes(&w), PIPE_BYTES, capacity, true);

            assert_int_equal(r.rc, INPUT_FILE_END);
            assert_true(bytes_equal(r.text, text));
        }
    }
}

TEST(preview_is_complete_only_for_a_whole_intact_file)
{
    FOR_EACH_FORMAT(c)
    {
        char path[] = "/tmp/weft-input-file-XXXXXX";
        int fd = mkstemp(path);
        uint8_t file[1024];
        uint8_t text[1024];
        struct writer w = writer_of(file, sizeof(file));
        struct input_file_preview p;

        put_frame(&w, c, BYTES(LINES));
        assert_int_equal(write(fd, file, w.size), w.size);
        p = input_file_peek(path, true, text, sizeof(text));
        assert_true(p.is_complete && p.compression == c);
        assert_true(bytes_equal_text(bytes_of(text, p.size), LINES));
        p = input_file_peek(path, true, text, 6);
        assert_false(p.is_complete);
        assert_true(bytes_equal_text(bytes_of(text, p.size), "madder"));
        p = input_file_peek(path, false, text, sizeof(text));
        assert_true(p.is_complete && p.compression == COMPRESSION_NONE);
        assert_true(bytes_equal(bytes_of(text, p.size), writer_bytes(&w)));
        assert_int_equal(ftruncate(fd, (off_t)w.size - 1), 0);
        assert_false(input_file_peek(path, true, text, sizeof(text)).is_complete);
        (void)close(fd);
        assert_int_equal(unlink(path), 0);
        p = input_file_peek(path, true, text, sizeof(text));
        assert_true(p.size == 0 && !p.is_complete);
    }
}

/* Appends a member with the extra field of bgzip. The size in that field is not used. */
static void put_bgzf_block(struct writer *w, struct bytes text)
{
    uint8_t member[256];
    struct writer plain = writer_of(member, sizeof(member));

    put_frame(&plain, COMPRESSION_GZIP, text);
    writer_put(w, BYTES("\x1F\x8B\x08\x04\0\0\0\0\0\xFF\x06\0BC\x02\0\0\0"));
    writer_put(w, bytes_skip(writer_bytes(&plain), 10));
}

TEST(bgzip_file_without_its_last_block_is_truncated)
{
    uint8_t file[1024];
    struct writer w = writer_of(file, sizeof(file));

    put_bgzf_block(&w, BYTES("a\nb"));
    expect(writer_bytes(&w), BYTES("a\nb"), "is truncated: it lacks the end-of-file block");
    put_bgzf_block(&w, BYTES(""));
    expect(writer_bytes(&w), BYTES("a\nb"), NULL);
    put_frame(&w, COMPRESSION_GZIP, BYTES("c"));
    expect(writer_bytes(&w), BYTES("a\nbc"), NULL);
    put_bgzf_block(&w, BYTES("d"));
    expect(writer_bytes(&w), BYTES("a\nbcd"), "is truncated");
}
