#include "clients/c/peers/posix/peer_epoll_posix.h"

#include <assert.h>
#include <errno.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

#include "api/client_posix.h"
#include "base/files/descriptor_posix.h"
#include "base/macros.h"
#include "clients/c/weft.h"

/* Every key could be the id of a node, so the waker is recognized by its events. It alone reports
 * EPOLLIN without EPOLLRDNORM. */
#define SOCKET_INPUT (EPOLLIN | EPOLLRDNORM)
#define WAKER_INPUT EPOLLIN

struct waiting {
    bool has_waker; /* The descriptor that interrupts a wait is in the epoll set. */
    /* The keys that the latest wait has found ready, which save the next poll a system call. The
     * wait runs without the handle's lock, so it writes the keys only while their count is 0. */
    uint64_t ready[PEER_IO_POLL_MAX];
    atomic_size_t ready_count;
};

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
    struct waiting *w = port->state;

    if (!w->has_waker && wake_fd >= 0) {
        struct epoll_event event = {.events = WAKER_INPUT};

        w->has_waker = epoll_ctl(port->fd, EPOLL_CTL_ADD, wake_fd, &event) == 0;
    }
    if (!w->has_waker) {
        until_ms = MIN(until_ms, client_now_ms() + PEER_PORT_BLIND_MS);
    }
    if (w->ready_count == 0) {
        w->ready_count = wait_for_keys(port, w->ready, client_remaining_ms(until_ms));
    }
}

static size_t poll_sockets(void *owner, uint64_t *keys, size_t capacity)
{
    const struct peer_port *port = owner;
    struct waiting *w = port->state;
    size_t count = w->ready_count;

    assert(capacity == PEER_IO_POLL_MAX);
    if (count == 0 || port->is_tending) {
        return wait_for_keys(port, keys, 0);
    }
    memcpy(keys, w->ready, count * sizeof(*keys));
    w->ready_count = 0;
    return count;
}

static void close_port(struct peer_port *port)
{
    descriptor_close(&port->fd);
    free(port->state);
}

bool peer_epoll_open(struct peer_port *port)
{
    port->state = calloc(1, sizeof(struct waiting));
    port->fd = port->state == NULL ? -1 : epoll_create1(EPOLL_CLOEXEC);
    port->io.connect = connect_socket;
    port->io.close = close_socket;
    port->io.read = read_socket;
    port->io.write = write_socket;
    port->io.watch = watch_socket;
    port->io.poll = poll_sockets;
    port->wait = wait_for_sockets;
    port->close = close_port;
    return port->fd >= 0;
}
