/* gzip for HTTP responses (RFC 1952), with zlib.
 *
 * A text is compressed in pieces, while its client takes it. That takes 90 KiB of memory,
 * whatever the text's size: a window of 8 KiB holds many rows of JSON, and larger ones save
 * little more. */
#pragma once

#include <zlib.h>

#include "base/bytes.h"

struct admin_gzip {
    z_stream stream;
    bool is_ended; /* all is compressed and was read */
    struct bytes left; /* of `text` */
    char text[16 * 1024]; /* the piece that is being compressed */
};

/* True if a client takes gzip. `accept` is its header Accept-Encoding, or NULL. */
bool admin_gzip_is_accepted(const char *accept);

/* Close it with admin_gzip_close. */
struct admin_gzip *admin_gzip_open(void);

/* Compresses `left` and returns the number of bytes in `out`. 0: it needs more text, or is
 * ended. `is_last`: no text follows. */
size_t admin_gzip_read(struct admin_gzip *gzip, bool is_last, char *out, size_t size);

/* No effect on NULL. */
void admin_gzip_close(struct admin_gzip *gzip);
