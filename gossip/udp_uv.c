#include "gossip/udp_uv.h"

#include <assert.h>

#include "base/addr_posix.h"

enum {
    SOCKET_BUFFER_BYTES = 4 * 1024 * 1024, /* The size to request. The kernel may grant less. */
    TURN_NS = GOSSIP_UDP_UV_TURN_MS * 1000 * 1000,
};

void gossip_udp_uv_init(struct gossip_udp_uv *self, uv_loop_t *loop)
{
    int code = uv_udp_init(loop, &self->socket);

    assert(code == 0); /* Cannot fail, because no socket is created yet. */
    assert(self->on_datagram != NULL);
    self->socket.data = self;
    self->counters = (struct gossip_udp_uv_counters){.sent = 0};
    self->bound.family = ADDR_NONE;
    self->turn_began_ns = 0;
}

/* libuv calls this before it reads each datagram. After GOSSIP_UDP_UV_TURN_MS of reading, this
 * function provides no buffer, which makes libuv return to the event loop. The socket stays
 * readable, so reading resumes in the next iteration. */
static void on_alloc(uv_handle_t *handle, size_t suggested, uv_buf_t *buffer)
{
    struct gossip_udp_uv *self = handle->data;
    uint64_t now_ns = uv_hrtime();

    (void)suggested;
    if (self->turn_began_ns == 0) {
        self->turn_began_ns = now_ns;
    }
    *buffer = now_ns - self->turn_began_ns < TURN_NS
                      ? uv_buf_init((char *)self->datagram, sizeof(self->datagram))
                      : uv_buf_init(NULL, 0);
}

static void receive_datagram(struct gossip_udp_uv *self, struct bytes datagram,
        const struct sockaddr *from, unsigned flags)
{
    struct addr addr;

    if ((flags & UV_UDP_PARTIAL) != 0 || !addr_posix_from_sockaddr(from, &addr)) {
        self->counters.receive_refused++;
        return;
    }
    addr = addr_unmap(&addr);
    self->on_datagram(self->owner, &addr, datagram);
}

/* `from` is NULL if there was nothing to read, or if on_alloc provided no buffer. */
static void on_received(uv_udp_t *socket, ssize_t size, const uv_buf_t *buffer,
        const struct sockaddr *from, unsigned flags)
{
    struct gossip_udp_uv *self = socket->data;

    if (from != NULL) {
        receive_datagram(self, bytes_of(buffer->base, (size_t)size), from, flags);
        return;
    }
    self->turn_began_ns = 0;
    self->counters.receive_errors += size < 0 && buffer->base != NULL ? 1 : 0;
}

/* Hands the socket to libuv and starts receiving. uv_udp_open enables SO_REUSEADDR, which is turned
 * off again here so that no other socket can share the port. */
static int use_socket(struct gossip_udp_uv *self, int fd)
{
    int code = uv_udp_open(&self->socket, fd);
    int off = 0;

    (void)setsockopt(fd, SOL_SOCKET, SO_REUSEADDR, &off, sizeof(off));
    return code == 0 ? uv_udp_recv_start(&self->socket, on_alloc, on_received) : code;
}

int gossip_udp_uv_open(struct gossip_udp_uv *self, const struct addr *at, struct error *err)
{
    int buffer_bytes = SOCKET_BUFFER_BYTES;
    int fd = addr_posix_listen_udp(at, &self->bound, err);
    char text[ADDR_TEXT_BYTES];
    int code;

    if (fd < 0) {
        return fd;
    }
    code = use_socket(self, fd);
    if (code != 0) {
        return error_set(err, ERR_IO, "cannot listen on UDP %s: %s", addr_format(at, text),
                uv_strerror(code));
    }
    /* Enlarge the receive buffer to absorb bursts of large datagrams. */
    (void)uv_recv_buffer_size((uv_handle_t *)&self->socket, &buffer_bytes);
    return 0;
}

void gossip_udp_uv_send(struct gossip_udp_uv *self, const struct addr *to, struct bytes datagram)
{
    struct sockaddr_storage storage;
    struct addr there = self->bound.family == ADDR_IPV6 ? addr_map(to) : *to;
    uv_buf_t buffer = uv_buf_init((char *)datagram.data, (unsigned)datagram.size);
    int code;

    assert(self->bound.family != ADDR_NONE);
    (void)addr_posix_to_sockaddr(&there, &storage);
    code = uv_udp_try_send(&self->socket, &buffer, 1, (struct sockaddr *)&storage);
    if (code >= 0) {
        self->counters.sent++;
    } else if (code == UV_EAGAIN) {
        self->counters.send_dropped++;
    } else {
        self->counters.send_errors++;
    }
}

void gossip_udp_uv_close(struct gossip_udp_uv *self)
{
    if (!uv_is_closing((uv_handle_t *)&self->socket)) {
        uv_close((uv_handle_t *)&self->socket, NULL);
    }
}
