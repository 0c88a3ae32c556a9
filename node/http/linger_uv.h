/* Lingering close of HTTP connections, as in nginx.
 *
 * A client without the token gets its response while it may still be sending the body of its
 * request. If the connection were closed then, the kernel would answer the next data with a
 * reset, and the client would lose the response. The server therefore reads and discards input
 * until the client closes the connection, for at most ADMIN_LINGER_MS. Connections in excess of
 * ADMIN_LINGERING_MAX are closed immediately. */
#pragma once

#include <uv.h>

enum {
    ADMIN_LINGERING_MAX = 16,
    ADMIN_LINGER_MS = 10000,
};

struct admin_lingering;

struct admin_linger {
    struct admin_lingering *connections[ADMIN_LINGERING_MAX]; /* Unused slots are NULL. */
    char discarded[64 * 1024]; /* All connections read into this buffer. */
};

/* Keeps reading from a duplicate of `fd`, so that the caller can close `fd` itself. The sending
 * side of the connection has already been shut down. */
void admin_linger_start(struct admin_linger *linger, uv_loop_t *loop, int fd);

/* Closes the connections that have lingered for ADMIN_LINGER_MS. */
void admin_linger_sweep(struct admin_linger *linger, uint64_t now_ms);

/* Closes all lingering connections. */
void admin_linger_close(struct admin_linger *linger);
