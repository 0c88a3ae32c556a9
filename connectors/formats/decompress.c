#include "connectors/formats/decompress.h"

#define ZLIB_CONST

#include <assert.h>
#include <limits.h>
#include <stdlib.h>
#include <string.h>
#include <zlib.h>
#include <zstd.h>
#include <zstd_errors.h>

#include "base/macros.h"
#include "base/text/format.h"
#include "base/xmalloc.h"

enum {
    /* Added to zlib's window size, this selects the gzip header and trailer. */
    GZIP_WRAPPER = 16,
};

/* The extra field of a BGZF block begins with the subfield "BC", whose length is 2. */
static const uint8_t BGZF_FIELD[] = {'B', 'C', 2, 0};

struct decompress_gzip {
    z_stream stream;
    gz_header header; /* zlib stores the header of the current member here. */
    uint8_t extra[sizeof(BGZF_FIELD)];
};

static const struct signature {
    enum compression compression;
    uint8_t bytes[DECOMPRESS_MAGIC_BYTES];
    size_t size;
    uint8_t first_mask; /* the bits of the first byte that are compared */
} signatures[] = {
        {COMPRESSION_GZIP, {0x1F, 0x8B, 0x08}, 3, 0xFF},
        {COMPRESSION_ZSTD, {0x28, 0xB5, 0x2F, 0xFD}, 4, 0xFF},
        /* A skippable frame. The files that pzstd writes begin with one. */
        {COMPRESSION_ZSTD, {0x50, 0x2A, 0x4D, 0x18}, 4, 0xF0},
};

enum compression decompress_detect(struct bytes begin, bool is_last)
{
    for (size_t i = 0; i < COUNT_OF(signatures); i++) {
        const struct signature *s = &signatures[i];
        size_t equal = 0;

        while (equal < s->size && equal < begin.size &&
                (begin.data[equal] & (equal == 0 ? s->first_mask : 0xFF)) == s->bytes[equal]) {
            equal++;
        }
        if (equal == s->size) {
            return s->compression;
        }
        if (equal == begin.size && !is_last) {
            return COMPRESSION_UNDECIDED;
        }
    }
    return COMPRESSION_NONE;
}

const char *decompress_name(enum compression compression)
{
    assert(compression == COMPRESSION_GZIP || compression == COMPRESSION_ZSTD);
    return compression == COMPRESSION_GZIP ? "gzip" : "zstd";
}

/* --- errors --- */

static void fail_memory(struct decompress *d)
{
    d->failure = error_set(
            &d->error, ERR_IO, "cannot be decompressed because there is not enough memory");
}

static void fail_corrupt(struct decompress *d, const char *reason)
{
    d->failure = error_set(&d->error, ERR_INVALID,
            "is corrupt (%s: %s), so any records that were sent from it may be wrong; replace it "
            "with an intact copy",
            decompress_name(d->compression), reason);
}

static void fail_zstd(struct decompress *d, size_t result)
{
    ZSTD_ErrorCode code = ZSTD_getErrorCode(result);

    if (code == ZSTD_error_frameParameter_windowTooLarge) {
        d->failure = error_set(&d->error, ERR_INVALID,
                "was compressed with a zstd window above the limit of %d MiB; decompress it first "
                "with zstd -dc --long=31",
                DECOMPRESS_WINDOW_MIB);
    } else if (code == ZSTD_error_dictionary_wrong) {
        d->failure = error_set(&d->error, ERR_INVALID,
                "was compressed with a zstd dictionary; decompress it first with zstd -dc -D "
                "DICTIONARY");
    } else if (code == ZSTD_error_memory_allocation) {
        fail_memory(d);
    } else {
        fail_corrupt(d,
                code == ZSTD_error_checksum_wrong ? "wrong checksum" : ZSTD_getErrorName(result));
    }
}

/* --- life cycle --- */

void decompress_init(struct decompress *d, enum compression compression)
{
    bool is_ready;

    *d = (struct decompress){.compression = compression};
    if (compression == COMPRESSION_GZIP) {
        d->gzip = xcalloc(1, sizeof(*d->gzip));
        is_ready = inflateInit2(&d->gzip->stream, GZIP_WRAPPER + MAX_WBITS) == Z_OK;
    } else {
        assert(compression == COMPRESSION_ZSTD);
        d->zstd = ZSTD_createDCtx();
        is_ready = d->zstd != NULL && !ZSTD_isError(ZSTD_DCtx_setParameter(
                                              d->zstd, ZSTD_d_windowLogMax, DECOMPRESS_WINDOW_LOG));
    }
    if (!is_ready) {
        fail_memory(d);
    }
}

void decompress_close(struct decompress *d)
{
    if (d->gzip != NULL) {
        (void)inflateEnd(&d->gzip->stream);
        free(d->gzip);
    }
    (void)ZSTD_freeDCtx(d->zstd);
    *d = (struct decompress){0};
}

/* --- frames --- */

static void consume(struct decompress *d, struct bytes *input, size_t size)
{
    *input = bytes_skip(*input, size);
    d->offset += size;
}

static void begin_member(struct decompress_gzip *g)
{
    memset(g->extra, 0, sizeof(g->extra));
    g->header = (gz_header){.extra = g->extra, .extra_max = sizeof(g->extra)};
    (void)inflateReset(&g->stream);
    (void)inflateGetHeader(&g->stream, &g->header);
}

static void step_gzip(struct decompress *d, struct bytes *input, struct writer *output)
{
    z_stream *z = &d->gzip->stream;
    uInt offered = (uInt)MIN(input->size, UINT_MAX);
    uInt room = (uInt)MIN(output->capacity - output->size, UINT_MAX);
    int rc;

    z->next_in = input->data;
    z->avail_in = offered;
    z->next_out = output->data + output->size;
    z->avail_out = room;
    rc = inflate(z, Z_NO_FLUSH);
    consume(d, input, offered - z->avail_in);
    output->size += room - z->avail_out;
    d->has_output = rc != Z_STREAM_END && z->avail_out == 0;
    if (rc == Z_STREAM_END) {
        d->is_in_frame = false;
        d->needs_end_mark =
                z->total_out > 0 && memcmp(d->gzip->extra, BGZF_FIELD, sizeof(BGZF_FIELD)) == 0;
    } else if (rc == Z_MEM_ERROR) {
        fail_memory(d);
    } else if (rc != Z_OK && rc != Z_BUF_ERROR) {
        const char *reason = z->msg == NULL ? "invalid data" : z->msg;

        fail_corrupt(d, strcmp(reason, "incorrect data check") == 0 ? "wrong checksum" : reason);
    }
}

/* When zstd fails, it does not report the output that the same call has written. So each step
 * either decodes a block into zstd's own window, or copies a decoded block out of it. */
static void step_zstd(struct decompress *d, struct bytes *input, struct writer *output)
{
    ZSTD_inBuffer in = {input->data, d->has_output ? 0 : input->size, 0};
    ZSTD_outBuffer out = {
            output->data + output->size, d->has_output ? output->capacity - output->size : 0, 0};
    size_t result = ZSTD_decompressStream(d->zstd, &out, &in);

    if (ZSTD_isError(result)) {
        fail_zstd(d, result);
        return;
    }
    consume(d, input, in.pos);
    output->size += out.pos;
    d->is_in_frame = result != 0;
    d->has_output = d->is_in_frame && out.pos == out.size;
}

/* Skips padding and enters the next frame. Returns false if more input is needed first. */
static bool step_between_frames(struct decompress *d, struct bytes *input)
{
    char size[FORMAT_TEXT_BYTES];
    enum compression next;

    while (input->size > 0 && input->data[0] == 0) {
        consume(d, input, 1);
    }
    next = decompress_detect(*input, false);
    if (next == d->compression) {
        d->is_in_frame = true;
        if (d->gzip != NULL) {
            begin_member(d->gzip);
        }
    } else if (next != COMPRESSION_UNDECIDED) {
        d->failure = error_set(&d->error, ERR_INVALID,
                "has trailing data that is not in %s format after its first %s bytes; remove that "
                "data, or send it as a separate file",
                decompress_name(d->compression), format_count(d->offset, size));
    }
    return next != COMPRESSION_UNDECIDED;
}

/* Returns false if more input is needed. */
static bool step(struct decompress *d, struct bytes *input, struct writer *output)
{
    if (!d->is_in_frame) {
        return step_between_frames(d, input);
    }
    if (input->size == 0 && !d->has_output) {
        return false;
    }
    if (d->compression == COMPRESSION_GZIP) {
        step_gzip(d, input, output);
    } else {
        step_zstd(d, input, output);
    }
    return true;
}

/* Fails if the file must not end here. */
static void check_end(struct decompress *d, size_t unconsumed)
{
    char size[FORMAT_TEXT_BYTES];

    if (d->is_in_frame || unconsumed > 0) {
        d->failure = error_set(&d->error, ERR_INVALID,
                "is truncated: its %s data ends unexpectedly after %s bytes; check that it was "
                "written or copied completely",
                decompress_name(d->compression), format_count(d->offset + unconsumed, size));
    } else if (d->needs_end_mark) {
        d->failure = error_set(&d->error, ERR_INVALID,
                "is truncated: it lacks the end-of-file block that bgzip writes; check that it was "
                "written or copied completely, and if so, decompress it first with gzip -dc");
    }
}

int decompress_run(struct decompress *d, struct bytes *input, bool is_last, struct writer *output,
        struct error *err)
{
    size_t size_before = output->size;
    bool needs_input = false;

    assert(output->size < output->capacity);
    while (d->failure == 0 && !needs_input && output->size < output->capacity) {
        needs_input = !step(d, input, output);
    }
    if (needs_input && !is_last) {
        return DECOMPRESS_NEEDS_INPUT;
    }
    if (needs_input) {
        check_end(d, input->size);
    }
    if (output->size > size_before) {
        return DECOMPRESS_AGAIN;
    }
    return d->failure == 0 ? DECOMPRESS_END : error_set(err, d->failure, "%s", d->error.text);
}
