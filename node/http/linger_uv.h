/* Lingering close of HTTP connections, as in nginx.
 *
 * A client without the token gets its response while it may still send the body of its
 * request. If the connection were closed then, the system would answer the next part with
 * a reset, and the client would lose the response. So what it sends is read and discarded
 * until it has ended the connection, for at most ADMIN_LINGER_MS. Of more than
 * ADMIN_LINGERING_MAX such connections the others are closed at once. */
#pragma once

#include <uv.h>

enum {
    ADMIN_LINGERING_MAX = 16,
    ADMIN_LINGER_MS = 10000,
};

struct admin_lingering;

struct admin_linger {
    struct admin_lingering *connections[ADMIN_LINGERING_MAX]; /* or NULL */
    char discarded[64 * 1024]; /* for all reads */
};

/* Reads on at a copy of the descriptor, so that the caller can close `fd`. Its sending
 * side is shut down. */
void admin_linger_start(struct admin_linger *linger, uv_loop_t *loop, int fd);

/* Closes the connections that are out of time. */
void admin_linger_sweep(struct admin_linger *linger, uint64_t now_ms);

/* Closes all. No effect if there are none. */
void admin_linger_close(struct admin_linger *linger);
