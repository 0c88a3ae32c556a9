#include "node/http/linger_uv.h"

#include <stdlib.h>
#include <unistd.h>

#include "base/xmalloc.h"

/* Owned by libuv until the close callback. */
struct admin_lingering {
    uv_tcp_t tcp;
    struct admin_linger *linger;
    size_t slot;
    uint64_t deadline_ms;
};

static void on_closed(uv_handle_t *handle)
{
    free(handle->data);
}

static void end(struct admin_lingering *connection)
{
    connection->linger->connections[connection->slot] = NULL;
    uv_close((uv_handle_t *)&connection->tcp, on_closed);
}

static void on_alloc(uv_handle_t *handle, size_t suggested, uv_buf_t *buffer)
{
    struct admin_lingering *connection = handle->data;

    (void)suggested;
    *buffer = uv_buf_init(connection->linger->discarded, sizeof(connection->linger->discarded));
}

static void on_read(uv_stream_t *stream, ssize_t size, const uv_buf_t *buffer)
{
    (void)buffer;
    if (size < 0) {
        end(stream->data);
    }
}

void admin_linger_start(struct admin_linger *linger, uv_loop_t *loop, int fd)
{
    struct admin_lingering *connection;
    size_t slot = 0;
    int copy;

    while (slot < ADMIN_LINGERING_MAX && linger->connections[slot] != NULL) {
        slot++;
    }
    copy = slot < ADMIN_LINGERING_MAX ? dup(fd) : -1;
    if (copy < 0) {
        return;
    }
    connection = xcalloc(1, sizeof(*connection));
    connection->linger = linger;
    connection->slot = slot;
    connection->deadline_ms = uv_now(loop) + ADMIN_LINGER_MS;
    linger->connections[slot] = connection;
    (void)uv_tcp_init(loop, &connection->tcp);
    connection->tcp.data = connection;
    if (uv_tcp_open(&connection->tcp, copy) != 0) {
        (void)close(copy);
        end(connection);
        return;
    }
    (void)uv_read_start((uv_stream_t *)&connection->tcp, on_alloc, on_read);
}

void admin_linger_sweep(struct admin_linger *linger, uint64_t now_ms)
{
    for (size_t slot = 0; slot < ADMIN_LINGERING_MAX; slot++) {
        struct admin_lingering *connection = linger->connections[slot];

        if (connection != NULL && now_ms >= connection->deadline_ms) {
            end(connection);
        }
    }
}

void admin_linger_close(struct admin_linger *linger)
{
    admin_linger_sweep(linger, UINT64_MAX);
}
