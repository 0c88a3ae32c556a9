#include "clients/c/peers/posix/peer_port_posix.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

#include "api/client_posix.h"
#include "base/files/descriptor_posix.h"
#include "clients/c/weft.h"

/* --- sockets --- */

/* Every key could be the id of a node, so the waker is recognized by its events. It alone reports
 * EPOLLIN without EPOLLRDNORM. */
#define SOCKET_INPUT (EPOLLIN | EPOLLRDNORM)
#define WAKER_INPUT EPOLLIN

static int connect_socket(void *owner, struct peer_connection *c, struct error *err)
{
    const struct peer_port *port = owner;
    struct epoll_event event = {.events = SOCKET_INPUT, .data.u64 = c->key};
    struct client client;
    int rc = client_connect_or_advise(&client, port->path, err);

    if (rc == CLIENT_BUSY) {
        return error_set(
                err, WEFT_AGAIN, "the local node is not accepting connections at the moment");
    }
    if (rc == ERR_FULL) {
        return PEER_NO_MEMORY;
    }
    if (rc != 0) {
        return PEER_NODE_DOWN;
    }
    if (epoll_ctl(port->fd, EPOLL_CTL_ADD, client.fd, &event) != 0) {
        rc = error_set_system(
                err, PEER_NO_MEMORY, errno, "cannot watch the connection to the node");
        client_close(&client);
        return rc;
    }
    c->fd = client_release(&client);
    return WEFT_OK;
}

/* A forked child must not change the socket or the epoll set, which it shares with its parent. */
static void close_socket(void *owner, const struct peer_connection *c)
{
    const struct peer_port *port = owner;

    if (port->process == getpid()) {
        (void)epoll_ctl(port->fd, EPOLL_CTL_DEL, c->fd, NULL);
        (void)shutdown(c->fd, SHUT_RDWR);
    }
    (void)close(c->fd);
    if (c->area_fd >= 0) {
        (void)close(c->area_fd);
    }
}

static ptrdiff_t result_of(ssize_t size)
{
    if (size < 0 && (errno == EAGAIN || errno == EINTR)) {
        return 0;
    }
    return size > 0 ? size : -1;
}

/* Reads from the socket, and saves any shared memory descriptor that the node has passed. The
 * descriptor may arrive before the frame that offers the memory. */
static ptrdiff_t read_socket(void *owner, struct peer_connection *c, uint8_t *to, size_t size)
{
    _Alignas(struct cmsghdr) char control[CMSG_SPACE(sizeof(int))];
    struct iovec part = {.iov_len = size};
    struct msghdr message = {.msg_iov = &part, .msg_iovlen = 1};
    const struct cmsghdr *header;
    ptrdiff_t got;

    (void)owner;
    part.iov_base = to;
    if (c->area_fd < 0) {
        message.msg_control = control;
        message.msg_controllen = CMSG_LEN(sizeof(int));
    }
    got = result_of(recvmsg(c->fd, &message, MSG_CMSG_CLOEXEC));
    header = CMSG_FIRSTHDR(&message);
    if (got > 0 && header != NULL && header->cmsg_type == SCM_RIGHTS &&
            header->cmsg_len == CMSG_LEN(sizeof(int))) {
        memcpy(&c->area_fd, CMSG_DATA(header), sizeof(int));
    }
    return got;
}

static ptrdiff_t write_socket(
        void *owner, const struct peer_connection *c, struct bytes head, struct bytes body)
{
    struct iovec parts[] = {{(void *)head.data, head.size}, {(void *)body.data, body.size}};
    ptrdiff_t size = result_of(
            sendmsg(c->fd, &(struct msghdr){.msg_iov = parts, .msg_iovlen = 2}, MSG_NOSIGNAL));

    (void)owner;
    if (size < 0) {
        /* The caller drops this output, so prevent later writes from corrupting the stream. */
        (void)shutdown(c->fd, SHUT_WR);
    }
    return size;
}

static void watch_socket(void *owner, const struct peer_connection *c, unsigned events)
{
    const struct peer_port *port = owner;
    struct epoll_event event = {.events = 0, .data.u64 = c->key};

    if ((events & PEER_IO_READABLE) != 0) {
        event.events |= SOCKET_INPUT;
    }
    if ((events & PEER_IO_WRITABLE) != 0) {
        event.events |= EPOLLOUT;
    }
    if (events == 0) {
        event.events = EPOLLONESHOT; /* Otherwise epoll would report a hang-up again and again. */
    }
    (void)epoll_ctl(port->fd, EPOLL_CTL_MOD, c->fd, &event);
}

static size_t wait_for_keys(const struct peer_port *port, uint64_t *keys, int timeout_ms)
{
    struct epoll_event events[PEER_IO_POLL_MAX + 1];
    int count = epoll_wait(port->fd, events, PEER_IO_POLL_MAX + 1, timeout_ms);
    size_t found = 0;

    for (int i = 0; i < count && found < PEER_IO_POLL_MAX; i++) {
        if (events[i].events != WAKER_INPUT) {
            keys[found++] = events[i].data.u64;
        }
    }
    return found;
}

static void wait_for_sockets(struct peer_port *port, int wake_fd, uint64_t until_ms)
{
    if (!port->has_waker && wake_fd >= 0) {
        struct epoll_event event = {.events = WAKER_INPUT};

        port->has_waker = epoll_ctl(port->fd, EPOLL_CTL_ADD, wake_fd, &event) == 0;
    }
    if (!port->has_waker) {
        until_ms = MIN(until_ms, client_now_ms() + PEER_PORT_BLIND_MS);
    }
    if (port->ready_count == 0) {
        port->ready_count = wait_for_keys(port, port->ready, client_remaining_ms(until_ms));
    }
}

static size_t poll_sockets(void *owner, uint64_t *keys, size_t capacity)
{
    struct peer_port *port = owner;
    size_t count = port->ready_count;

    assert(capacity == PEER_IO_POLL_MAX);
    if (count == 0 || port->is_tending) {
        return wait_for_keys(port, keys, 0);
    }
    memcpy(keys, port->ready, count * sizeof(*keys));
    port->ready_count = 0;
    return count;
}

/* --- life cycle --- */

/* NOLINTNEXTLINE(cppcoreguidelines-avoid-non-const-global-variables): handles share no owner. */
static peer_port_open_function *_Atomic open_embedded;

bool weft_internal_register_port(unsigned version, peer_port_open_function *open)
{
    if (version != PEER_PORT_VERSION) {
        return false;
    }
    open_embedded = open;
    return true;
}

static uint64_t read_clock_ms(void *owner)
{
    (void)owner;
    return client_now_ms();
}

static uint8_t *map_area(void *owner, struct peer_connection *c, size_t bytes)
{
    const struct peer_port *port = owner;
    bool holds_messages = c->key == 0 && bytes >= SHUFFLE_SHARED_MIN_BYTES;
    uint8_t *memory;

    if (c->area_fd < 0) {
        return NULL;
    }
    memory = peer_mapping_open(c->area_fd, bytes, holds_messages ? &port->pins : NULL);
    (void)close(c->area_fd);
    c->area_fd = -1;
    return memory;
}

static void pin_range(void *owner, size_t offset, size_t size)
{
    struct peer_port *port = owner;

    peer_mapping_pin(&port->pins, offset, size);
}

static void unmap_area(void *owner, uint8_t *memory, size_t bytes)
{
    const struct peer_port *port = owner;

    if (port->process == getpid()) {
        peer_mapping_close(memory, bytes);
    }
}

void peer_port_init(struct peer_port *port)
{
    port->fd = -1;
    port->process = getpid();
    port->wait = wait_for_sockets;
    port->io = (struct peer_io){.owner = port,
            .now_ms = read_clock_ms,
            .connect = connect_socket,
            .close = close_socket,
            .read = read_socket,
            .write = write_socket,
            .watch = watch_socket,
            .poll = poll_sockets,
            .map = map_area,
            .pin = pin_range,
            .unmap = unmap_area};
}

bool peer_port_open(struct peer_port *port, const char *path)
{
    peer_port_open_function *open = open_embedded;
    int result = 0;

    port->path = strdup(path);
    if (port->path == NULL) {
        return false;
    }
    if (open != NULL) {
        result = open(port);
    }
    if (result == 0) {
        port->fd = epoll_create1(EPOLL_CLOEXEC);
    }
    return port->fd >= 0;
}

void peer_port_close(struct peer_port *port)
{
    if (port->close != NULL) {
        port->close(port);
    }
    port->close = NULL;
    descriptor_close(&port->fd);
    port->is_unsettled = false;
    free(port->path);
    port->path = NULL;
}
