#include "clients/c/peers/peer_socket_posix.h"

#include <errno.h>
#include <sys/epoll.h>
#include <unistd.h>

#include "clients/c/stream_posix.h"

enum {
    PAYLOAD_BYTES = 256, /* Enough for the ATTACH, GRANT and MARK of a handle. */
};

void peer_socket_queue(struct peer_socket *socket, uint8_t tag, const void *frame)
{
    uint8_t payload[PAYLOAD_BYTES];
    struct writer w = writer_of(payload, sizeof(payload));

    shuffle_wire_encode(&w, tag, frame);
    client_queue_payload(&socket->client, tag, &w);
}

/* A socket without events leaves the set, because epoll would still report its hang-up. */
int peer_socket_watch(struct peer_socket *socket, const struct peer_sockets *all, uint32_t events,
        struct error *err)
{
    struct epoll_event event = {.events = events, .data.u64 = socket->key};
    int operation = EPOLL_CTL_MOD;

    if (events == socket->events) {
        return 0;
    }
    if (events == 0) {
        operation = EPOLL_CTL_DEL;
    } else if (socket->events == 0) {
        operation = EPOLL_CTL_ADD;
    }
    if (epoll_ctl(all->epoll_fd, operation, socket->client.fd, &event) != 0) {
        return error_set_system(err, ERR_IO, errno, "cannot watch the connection to the node");
    }
    socket->events = events;
    return 0;
}

int peer_socket_open(struct peer_socket *socket, const struct peer_sockets *all,
        struct shuffle_wire_attach attach, struct error *err)
{
    int rc = client_connect(&socket->client, all->path, err);

    if (rc == CLIENT_BUSY) {
        return error_set(err, rc, "the local node is not accepting connections at the moment");
    }
    if (rc == 0) {
        rc = peer_socket_watch(socket, all, EPOLLIN, err);
    }
    if (rc != 0) {
        client_close(&socket->client);
        return rc;
    }
    attach.format = WEFT_WHOLE;
    attach.stage = bytes_text(all->stage);
    peer_socket_queue(socket, SHUFFLE_TAG_ATTACH, &attach);
    return 0;
}

void peer_socket_close(struct peer_socket *socket, const struct peer_sockets *all)
{
    (void)peer_socket_watch(socket, all, 0, NULL);
    stream_disconnect(&socket->client, getpid());
}
