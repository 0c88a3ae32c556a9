/* Bare TCP, as the limit for any system. Each message follows its length. Small ones are collected,
 * large ones are written from the program's memory, and all are compared in the read buffer. */
#include <errno.h>
#include <string.h>
#include <sys/socket.h>

#include "loopback.h"
#include "transport.h"

enum {
    INPUTS = PROGRAMS - 1,
    SMALL_BYTES = 16 << 10,
    BATCH_BYTES = 256 << 10,
};

_Static_assert(INPUTS == 2, "await_events polls exactly two inputs");

struct connection {
    int fd;
    size_t size;
    char buffer[RECORD_MAX_BYTES + 2 * BATCH_BYTES];
};

static struct connection inputs[INPUTS];
static struct connection outputs[PROGRAMS + 1];

void transport_open(unsigned self)
{
    int listener = loopback_listen(mesh_port("LISTEN", self));

    for (unsigned n = 1; n <= PROGRAMS; n++) {
        outputs[n].fd = n == self ? -1 : loopback_connect(mesh_port("CONNECT", n));
    }
    for (size_t i = 0; i < INPUTS; i++) {
        inputs[i].fd = accept(listener, NULL, NULL);
    }
}

static void read_messages(struct connection *c)
{
    ssize_t got = read(c->fd, c->buffer + c->size, BATCH_BYTES);
    const char *at = c->buffer;
    size_t length;

    if (got <= 0) {
        c->fd = -1; /* That program has finished. */
        return;
    }
    c->size += (size_t)got;
    while (c->size >= sizeof(length)) {
        memcpy(&length, at, sizeof(length));
        if (c->size < sizeof(length) + length) {
            break;
        }
        mesh_on_message(at + sizeof(length), length);
        at += sizeof(length) + length;
        c->size -= sizeof(length) + length;
    }
    memmove(c->buffer, at, c->size);
}

/* Waits for input, or for room in `output` unless that is -1. Returns false after the timeout. */
static bool await_events(int output, int timeout_ms)
{
    struct pollfd fds[] = {
            {inputs[0].fd, POLLIN, 0}, {inputs[1].fd, POLLIN, 0}, {output, POLLOUT, 0}};
    bool has_event = poll(fds, INPUTS + 1, timeout_ms) > 0;

    for (size_t i = 0; i < INPUTS; i++) {
        if (fds[i].revents != 0) {
            read_messages(&inputs[i]);
        }
    }
    return has_event;
}

static void write_all(int fd, const char *data, size_t size, int flags)
{
    while (size > 0) {
        ssize_t written = send(fd, data, size, flags | MSG_DONTWAIT);

        if (written < 0) {
            mesh_require(errno == EAGAIN, "cannot write");
            (void)await_events(fd, -1);
            continue;
        }
        data += written;
        size -= (size_t)written;
    }
}

static void flush(struct connection *c, int flags)
{
    write_all(c->fd, c->buffer, c->size, flags);
    c->size = 0;
}

void transport_send(unsigned to, const void *record, size_t size)
{
    struct connection *c = &outputs[to];

    memcpy(c->buffer + c->size, &size, sizeof(size));
    c->size += sizeof(size);
    if (size > SMALL_BYTES) {
        flush(c, MSG_MORE);
        write_all(c->fd, record, size, 0);
        return;
    }
    memcpy(c->buffer + c->size, record, size);
    c->size += size;
    if (c->size >= BATCH_BYTES) {
        flush(c, 0);
    }
}

void transport_send_barrier(unsigned to, struct stamp stamp)
{
    transport_send(to, &stamp, sizeof(stamp));
    flush(&outputs[to], 0);
}

void transport_receive(bool may_wait)
{
    if (!may_wait) {
        while (await_events(-1, 0)) {
        }
        return;
    }
    for (unsigned n = 1; n <= PROGRAMS; n++) {
        flush(&outputs[n], 0);
    }
    (void)await_events(-1, -1);
}

void transport_close(void)
{
    for (unsigned n = 1; n <= PROGRAMS; n++) {
        (void)close(outputs[n].fd);
    }
}
