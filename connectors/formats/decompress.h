/* Streaming decompression of gzip (RFC 1952) and zstd (RFC 8878) files.
 *
 * A file is a sequence of frames, which gzip calls members, all in the same format. Zero
 * bytes after a frame are padding, and zstd's skippable frames are ignored. Any other data
 * after a frame is an error, because it may contain records that would be lost.
 *
 * bgzip writes a member for every 64 KiB, wherever the lines end, and an empty member to mark the
 * end of the file (BGZF, in the SAM specification). A file without that mark is truncated.
 *
 *     decompress_init(&d, decompress_detect(first_bytes, is_last));
 *     status = decompress_run(&d, &input, is_last, &output, &err);   until END or an error
 *     decompress_close(&d);
 *
 * Memory does not depend on the size of the file or on its compression ratio: gzip needs
 * about 40 KiB, and zstd needs the window of the current frame, up to DECOMPRESS_WINDOW_MIB.
 *
 * A checksum comes at the end of its frame, so damaged data may have been returned by the
 * time the damage is detected. */
#pragma once

#include "base/bytes.h"
#include "base/error.h"
#include "base/writer.h"

enum {
    /* This many bytes are always enough for decompress_detect to decide. */
    DECOMPRESS_MAGIC_BYTES = 4,
    /* The largest zstd window. The zstd command has the same default limit, which
     * includes what `zstd --long` and `zstd --ultra -22` write. */
    DECOMPRESS_WINDOW_LOG = 27,
    DECOMPRESS_WINDOW_MIB = 1 << (DECOMPRESS_WINDOW_LOG - 20),
};

enum compression {
    COMPRESSION_NONE,
    COMPRESSION_GZIP,
    COMPRESSION_ZSTD,
    COMPRESSION_UNDECIDED, /* more bytes are needed to tell */
};

enum decompress_status {
    DECOMPRESS_NEEDS_INPUT,
    DECOMPRESS_AGAIN, /* the next call makes progress without more input */
    DECOMPRESS_END, /* the file is complete, and this call produced no output */
};

struct decompress {
    enum compression compression;
    struct decompress_gzip *gzip;
    struct ZSTD_DCtx_s *zstd;
    bool is_in_frame;
    bool needs_end_mark; /* The latest member is a BGZF block that is not empty. */
    /* The library may hold output that did not fit into the caller's buffer. */
    bool has_output;
    uint64_t offset; /* compressed bytes consumed so far */
    int failure; /* 0, or the code of `error` */
    struct error error;
};

/* Recognizes the format of a file by its first bytes. `is_last` means that no more bytes
 * follow. The result is undecided only while `begin` is a prefix of a magic number, so it is
 * never undecided for a complete line of text. */
enum compression decompress_detect(struct bytes begin, bool is_last);

/* Returns "gzip" or "zstd", which is also the name of the format's command. */
const char *decompress_name(enum compression compression);

/* `compression` is gzip or zstd. */
void decompress_init(struct decompress *d, enum compression compression);

/* Frees the decoder. A struct that is all zeros is accepted too. */
void decompress_close(struct decompress *d);

/* Consumes bytes from the front of `input` and appends their content to `output`, which must
 * not be full. `is_last` means that the file ends with `input`. The caller passes the
 * unconsumed bytes again; with DECOMPRESS_NEEDS_INPUT these are fewer than
 * DECOMPRESS_MAGIC_BYTES.
 *
 * Returns enum decompress_status, or an error whose message continues the file's name. A call
 * that fails produces no output: everything before the damage has been returned by earlier
 * calls. After an error, every call returns that error. */
int decompress_run(struct decompress *d, struct bytes *input, bool is_last, struct writer *output,
        struct error *err);
