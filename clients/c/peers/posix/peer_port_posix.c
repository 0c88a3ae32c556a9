#include "clients/c/peers/posix/peer_port_posix.h"

#include <stdlib.h>
#include <unistd.h>

#include "api/client_posix.h"
#include "clients/c/peers/posix/peer_epoll_posix.h"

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

/* NOLINTNEXTLINE(readability-non-const-parameter): the type is that of struct peer_io. */
static size_t poll_nothing(void *owner, uint64_t *keys, size_t capacity)
{
    (void)owner;
    (void)keys;
    (void)capacity;
    return 0;
}

void peer_port_init(struct peer_port *port)
{
    port->fd = -1;
    port->process = getpid();
    port->io = (struct peer_io){.owner = port,
            .now_ms = read_clock_ms,
            .poll = poll_nothing,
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
    return result == 0 ? peer_epoll_open(port) : result > 0;
}

void peer_port_close(struct peer_port *port)
{
    if (port->close != NULL) {
        port->close(port);
    }
    port->close = NULL;
    port->is_unsettled = false;
    free(port->path);
    port->path = NULL;
}
