/* A connection of a handle to its node. All connections of a handle are in one epoll set, so that a
 * call or an event loop waits for a single descriptor. */
#pragma once

#include "api/client_posix.h"
#include "api/socket_path_posix.h"
#include "shuffle/wire/wire.h"

/* What the connections of a handle have in common. */
struct peer_sockets {
    char *path;
    char stage[SHUFFLE_STAGE_MAX + 1];
    int epoll_fd;
};

struct peer_socket {
    struct client client; /* Its descriptor is -1 while there is no connection. */
    uint64_t key; /* Identifies the socket in epoll's events: a peer's id, or 0 for the sink. */
    uint32_t events; /* The events that epoll watches. The socket is in the set unless this is 0. */
};

/* Connects, queues ATTACH, and watches for input. Returns the same as client_connect. */
int peer_socket_open(struct peer_socket *socket, const struct peer_sockets *all,
        struct shuffle_wire_attach attach, struct error *err);

/* Ends the connection, if there is one. A forked child must use client_close instead. */
void peer_socket_close(struct peer_socket *socket, const struct peer_sockets *all);

/* Encodes and queues a frame without records. */
void peer_socket_queue(struct peer_socket *socket, uint8_t tag, const void *frame);

/* Changes the events that epoll watches. Only a socket that is not in the set yet can fail. */
int peer_socket_watch(struct peer_socket *socket, const struct peer_sockets *all, uint32_t events,
        struct error *err);
