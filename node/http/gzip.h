/* gzip for HTTP responses (RFC 1952), with zlib.
 *
 * The body is compressed incrementally as the client reads it, in 90 KiB of memory regardless of
 * its size. A window of 8 KiB holds many rows of JSON, and a larger window saves little. */
#pragma once

#include <zlib.h>

#include "base/bytes.h"

struct admin_gzip {
    z_stream stream;
    bool is_ended; /* All input has been compressed, and all output has been read. */
    struct bytes left; /* The part of `text` that is not compressed yet. */
    char text[16 * 1024]; /* The piece of the body that is being compressed. */
};

/* Returns true if the client accepts gzip. `accept` is its Accept-Encoding header, or NULL. */
bool admin_gzip_is_accepted(const char *accept);

/* Creates a compressor, which the caller frees with admin_gzip_close. */
struct admin_gzip *admin_gzip_open(void);

/* Compresses `left` and returns the number of bytes written to `out`. A result of 0 means that
 * more text is needed or that the stream has ended. Set `is_last` if no more text follows. */
size_t admin_gzip_read(struct admin_gzip *gzip, bool is_last, char *out, size_t size);

/* Frees a compressor. `gzip` may be NULL. */
void admin_gzip_close(struct admin_gzip *gzip);
