#define _GNU_SOURCE /* mremap */

#include "clients/c/port_posix.h"

#include <assert.h>
#include <errno.h>
#include <poll.h>
#include <pthread.h>
#include <stdlib.h>
#include <sys/mman.h>
#include <sys/stat.h>
#include <sys/epoll.h>
#include <sys/socket.h>
#include <unistd.h>

#include "api/client_posix.h"
#include "base/files/descriptor_posix.h"

/* --- sockets --- */

/* Every key could be the id of a node, so the waker is recognized by its events. It alone reports
 * EPOLLIN without EPOLLRDNORM. */
#define SOCKET_INPUT (EPOLLIN | EPOLLRDNORM)
#define WAKER_INPUT EPOLLIN

static enum port_outcome open_socket(const char *path, int *fd, struct error *err)
{
    struct client client;

    switch (client_connect_or_advise(&client, path, err)) {
    case 0:
        *fd = client_release(&client);
        return PORT_CONNECTED;
    case CLIENT_BUSY:
        (void)error_set(err, 0, "the local node is not accepting connections at the moment");
        return PORT_BUSY;
    case ERR_DENIED:
        return PORT_DENIED;
    case ERR_FULL:
        return PORT_NO_MEMORY;
    default:
        return PORT_NO_NODE;
    }
}

static enum port_outcome connect_socket(void *owner, struct port_connection *c, struct error *err)
{
    const struct port *port = owner;
    struct epoll_event event = {.events = SOCKET_INPUT, .data.u64 = c->key};
    enum port_outcome outcome = open_socket(port->path, &c->fd, err);

    if (outcome == PORT_CONNECTED && epoll_ctl(port->fd, EPOLL_CTL_ADD, c->fd, &event) != 0) {
        (void)error_set_system(err, 0, errno, "cannot watch the connection to the node");
        descriptor_close(&c->fd);
        return PORT_NO_MEMORY;
    }
    return outcome;
}

/* A forked child must not change the socket or the epoll set, which it shares with its parent. */
static void close_socket(void *owner, const struct port_connection *c)
{
    const struct port *port = owner;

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
static ptrdiff_t read_socket(void *owner, struct port_connection *c, uint8_t *to, size_t size)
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
        void *owner, const struct port_connection *c, struct bytes head, struct bytes body)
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

static void watch_socket(void *owner, const struct port_connection *c, unsigned events)
{
    const struct port *port = owner;
    struct epoll_event event = {.events = 0, .data.u64 = c->key};

    if ((events & PORT_READABLE) != 0) {
        event.events |= SOCKET_INPUT;
    }
    if ((events & PORT_WRITABLE) != 0) {
        event.events |= EPOLLOUT;
    }
    if (events == 0) {
        event.events = EPOLLONESHOT; /* Otherwise epoll would report a hang-up again and again. */
    }
    (void)epoll_ctl(port->fd, EPOLL_CTL_MOD, c->fd, &event);
}

static size_t wait_for_keys(const struct port *port, uint64_t *keys, int timeout_ms)
{
    struct epoll_event events[PORT_POLL_MAX + 1];
    int count = epoll_wait(port->fd, events, PORT_POLL_MAX + 1, timeout_ms);
    size_t found = 0;

    for (int i = 0; i < count && found < PORT_POLL_MAX; i++) {
        if (events[i].events != WAKER_INPUT) {
            keys[found++] = events[i].data.u64;
        }
    }
    return found;
}

static bool wait_for_sockets(struct port *port, int wake_fd, uint64_t until_ms)
{
    if (!port->has_waker && wake_fd >= 0) {
        struct epoll_event event = {.events = WAKER_INPUT};

        port->has_waker = epoll_ctl(port->fd, EPOLL_CTL_ADD, wake_fd, &event) == 0;
    }
    if (!port->has_waker && wake_fd >= 0) {
        until_ms = MIN(until_ms, client_now_ms() + PORT_BLIND_MS);
    }
    if (port->ready_count == 0) {
        port->ready_count = wait_for_keys(port, port->ready, client_remaining_ms(until_ms));
    }
    return true;
}

static size_t poll_sockets(void *owner, uint64_t *keys, size_t capacity)
{
    struct port *port = owner;
    size_t count = port->ready_count;

    assert(capacity == PORT_POLL_MAX);
    if (count == 0 || port->is_tending) {
        return wait_for_keys(port, keys, 0);
    }
    memcpy(keys, port->ready, count * sizeof(*keys));
    port->ready_count = 0;
    return count;
}

/* --- the socket of a single port, which is the port's own descriptor --- */

static enum port_outcome connect_single(void *owner, struct port_connection *c, struct error *err)
{
    struct port *port = owner;
    enum port_outcome outcome = open_socket(port->path, &port->fd, err);

    c->fd = port->fd;
    port->events = POLLIN;
    return outcome;
}

static void close_single(void *owner, const struct port_connection *c)
{
    const struct port *port = owner;

    if (port->process == getpid()) {
        (void)shutdown(c->fd, SHUT_RDWR);
    }
}

static void watch_single(void *owner, const struct port_connection *c, unsigned events)
{
    struct port *port = owner;

    (void)c;
    port->events = (events & PORT_READABLE) != 0 ? POLLIN : 0;
    if ((events & PORT_WRITABLE) != 0) {
        port->events |= POLLOUT;
    }
}

/* A read that finds nothing costs no more than asking. */
static size_t poll_single(void *owner, uint64_t *keys, size_t capacity)
{
    (void)owner;
    assert(capacity > 0);
    keys[0] = 0;
    return 1;
}

static bool wait_for_single(struct port *port, int wake_fd, uint64_t until_ms)
{
    struct pollfd fds[] = {{port->fd, port->events, 0}, {wake_fd, POLLIN, 0}};

    return poll(fds, COUNT_OF(fds), client_remaining_ms(until_ms)) != 0;
}

static struct weft_poll describe_single(const struct port *port, bool is_due)
{
    struct weft_poll what = {port->fd, port->events};

    if (is_due) {
        what.events |= POLLOUT;
    }
    return what;
}

/* --- shared memory --- */

/* A forked child does not inherit the mapping, so it cannot damage its parent's messages. However,
 * a child such as a worker process may need the messages that the program received before the fork.
 * The frames that contain those messages are *pinned*, and a fork handler gives the child a private
 * copy of them. The rest of the child's copy is zero pages, which use no memory. */

enum {
    /* The maximum number of sinks in a process that use shared memory. The rest use sockets. */
    COPIED_MAX = 64,
};

struct mapping {
    uint8_t *memory;
    size_t bytes;
    const atomic_uint *pins;
    uint8_t *copy; /* The child's private copy, which exists only during a fork. */
};

static struct {
    pthread_once_t once;
    pthread_mutex_t lock;
    bool has_handlers;
    size_t count;
    struct mapping items[COPIED_MAX];
    /* NOLINTNEXTLINE(cppcoreguidelines-*): the handlers of a fork have no argument. */
} copied = {.once = PTHREAD_ONCE_INIT, .lock = PTHREAD_MUTEX_INITIALIZER};

static void pin_range(void *owner, size_t offset, size_t size)
{
    struct port *port = owner;
    size_t end = size == 0 ? 0 : offset + size;

    atomic_store_explicit(
            &port->pins[offset / SHUFFLE_SHARED_MIN_BYTES], (unsigned)end, memory_order_release);
}

static void copy_pinned(const struct mapping *m)
{
    /* Disable huge pages, or copying a small frame would allocate megabytes. */
    (void)madvise(m->copy, m->bytes, MADV_NOHUGEPAGE);
    for (size_t start = 0; start < m->bytes; start += SHUFFLE_SHARED_MIN_BYTES) {
        size_t end = atomic_load(&m->pins[start / SHUFFLE_SHARED_MIN_BYTES]);

        if (end > 0) {
            memcpy(m->copy + start, m->memory + start, end - start);
        }
    }
}

static void before_fork(void)
{
    (void)pthread_mutex_lock(&copied.lock);
    for (struct mapping *m = copied.items; m < copied.items + copied.count; m++) {
        m->copy = mmap(NULL, m->bytes, PROT_READ | PROT_WRITE, MAP_PRIVATE | MAP_ANONYMOUS, -1, 0);
        if (m->copy != MAP_FAILED) {
            copy_pinned(m);
        }
    }
}

static void after_fork_in_parent(void)
{
    for (const struct mapping *m = copied.items; m < copied.items + copied.count; m++) {
        if (m->copy != MAP_FAILED) {
            (void)munmap(m->copy, m->bytes);
        }
    }
    (void)pthread_mutex_unlock(&copied.lock);
}

static void after_fork_in_child(void)
{
    for (const struct mapping *m = copied.items; m < copied.items + copied.count; m++) {
        if (m->copy != MAP_FAILED) {
            (void)mremap(m->copy, m->bytes, m->bytes, MREMAP_MAYMOVE | MREMAP_FIXED, m->memory);
        }
    }
    copied.count = 0;
    (void)pthread_mutex_unlock(&copied.lock);
}

static void install_handlers(void)
{
    copied.has_handlers =
            pthread_atfork(before_fork, after_fork_in_parent, after_fork_in_child) == 0;
}

static bool copy_at_fork(struct mapping mapping)
{
    bool has_room;

    (void)pthread_mutex_lock(&copied.lock);
    has_room = copied.count < COPIED_MAX;
    if (has_room) {
        copied.items[copied.count++] = mapping;
    }
    (void)pthread_mutex_unlock(&copied.lock);
    return has_room;
}

/* `pins` is NULL unless the memory will contain received messages. */
static uint8_t *map_file(int fd, size_t bytes, const atomic_uint *pins)
{
    struct stat file;
    void *memory;

    (void)pthread_once(&copied.once, install_handlers);
    if (!copied.has_handlers || bytes > SHUFFLE_AREA_MAX_BYTES || fstat(fd, &file) != 0 ||
            file.st_size != (off_t)bytes) {
        return NULL;
    }
    memory = mmap(NULL, bytes, PROT_READ | PROT_WRITE, MAP_SHARED, fd, 0);
    if (memory == MAP_FAILED) {
        return NULL;
    }
    if (madvise(memory, bytes, MADV_DONTFORK) != 0 ||
            (pins != NULL && !copy_at_fork((struct mapping){memory, bytes, pins, NULL}))) {
        (void)munmap(memory, bytes);
        return NULL;
    }
    return memory;
}

static uint8_t *map_area(void *owner, struct port_connection *c, size_t bytes)
{
    const struct port *port = owner;
    bool holds_messages = c->key == 0 && bytes >= SHUFFLE_SHARED_MIN_BYTES;
    uint8_t *memory = map_file(c->area_fd, bytes, holds_messages ? port->pins : NULL);

    descriptor_close(&c->area_fd);
    return memory;
}

static void unmap_area(void *owner, uint8_t *memory, size_t bytes)
{
    const struct port *port = owner;

    if (port->process != getpid()) {
        return;
    }
    (void)pthread_mutex_lock(&copied.lock);
    for (size_t i = 0; i < copied.count; i++) {
        if (copied.items[i].memory == memory) {
            copied.items[i] = copied.items[--copied.count];
        }
    }
    (void)pthread_mutex_unlock(&copied.lock);
    (void)munmap(memory, bytes);
}

/* --- life cycle --- */

/* NOLINTNEXTLINE(cppcoreguidelines-avoid-non-const-global-variables): handles share no owner. */
static port_open_function *_Atomic open_embedded;

bool weft_internal_register_port(unsigned version, port_open_function *open)
{
    if (version != PORT_VERSION) {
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

void port_init(struct port *port)
{
    port->fd = -1;
    port->process = getpid();
    port->wait = wait_for_sockets;
    port->io = (struct port_io){.owner = port,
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

/* Stores the path, and returns the same as a port_open_function. */
static int try_embedded(struct port *port, const char *path)
{
    port_open_function *open = open_embedded;

    port->path = strdup(path);
    if (port->path == NULL) {
        return -1;
    }
    return open == NULL ? 0 : open(port);
}

bool port_open(struct port *port, const char *path)
{
    if (try_embedded(port, path) == 0) {
        port->fd = epoll_create1(EPOLL_CLOEXEC);
    }
    return port->fd >= 0;
}

bool port_open_single(struct port *port, const char *path)
{
    port->is_single = true;
    port->io.connect = connect_single;
    port->io.close = close_single;
    port->io.watch = watch_single;
    port->io.poll = poll_single;
    port->wait = wait_for_single;
    port->describe = describe_single;
    return try_embedded(port, path) >= 0;
}

void port_close(struct port *port)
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
