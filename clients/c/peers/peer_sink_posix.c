#include "clients/c/peers/peer_sink_posix.h"

#include <errno.h>
#include <stdlib.h>
#include <sys/epoll.h>
#include <sys/socket.h>

enum {
    WINDOW_BYTES = 4 << 20, /* The credit beyond the acknowledged records. */
};

void peer_sink_watch(struct peer_sink *sink)
{
    uint32_t events = 0;
    struct error err;

    if (!peer_inbox_is_full(&sink->inbox)) {
        events |= EPOLLIN;
    }
    if (client_queued_bytes(&sink->socket.client) > 0) {
        events |= EPOLLOUT;
    }
    if (sink->inbox.state != PEER_INBOX_FAILED &&
            peer_socket_watch(&sink->socket, sink->sockets, events, &err) != 0) {
        peer_inbox_fail(&sink->inbox, err.text);
    }
    if (sink->inbox.state == PEER_INBOX_FAILED && sink->socket.client.fd >= 0) {
        peer_socket_close(&sink->socket, sink->sockets);
        sink->changes++;
    }
}

static void queue_grant(struct peer_sink *sink)
{
    sink->granted_records = sink->inbox.received_records;
    peer_socket_queue(&sink->socket, SHUFFLE_TAG_GRANT,
            &(struct shuffle_wire_grant){.taken = sink->granted_records,
                    .limit = sink->inbox.received_bytes + WINDOW_BYTES,
                    .record_max = SHUFFLE_RECORD_MAX});
}

void peer_sink_open(struct peer_sink *sink)
{
    const struct shuffle_wire_attach attach = {
            .role = SHUFFLE_ROLE_SINK, .name = bytes_text(SHUFFLE_HANDLE_OPTION)};
    struct error err;

    if (peer_socket_open(&sink->socket, sink->sockets, attach, &err) != 0) {
        peer_inbox_fail(&sink->inbox, err.text);
        return;
    }
    sink->socket.client.frame_max = 1 + SHUFFLE_DATA_HEAD_BYTES + SHUFFLE_RECORD_MAX;
    queue_grant(sink);
    client_flush(&sink->socket.client);
    peer_sink_watch(sink);
}

void peer_sink_close(struct peer_sink *sink, bool is_inherited)
{
    if (!is_inherited) {
        peer_socket_close(&sink->socket, sink->sockets);
    }
    client_close(&sink->socket.client);
    peer_inbox_close(&sink->inbox);
    free(sink->large);
}

/* --- reading --- */

static void note_frame(struct peer_sink *sink, uint8_t tag)
{
    sink->changes++;
    if (tag == SHUFFLE_TAG_DATA) {
        peer_sources_on_sign_of_life(sink->sources, sink->inbox.sender.node);
    } else if (tag == SHUFFLE_TAG_PEERS) {
        for (size_t i = 0; i < sink->inbox.peers_count; i++) {
            peer_sources_on_sign_of_life(sink->sources, sink->inbox.peers[i]);
        }
    }
}

/* If the receive buffer holds the beginning of a large DATA frame, moves it into a chunk. */
static void begin_large(struct peer_sink *sink)
{
    struct client_buffer *buffer = &sink->socket.client.in;
    struct bytes rest = bytes_of(buffer->data + buffer->start, buffer->end - buffer->start);
    struct frame frame = {.tag = 0};
    size_t frame_bytes;

    (void)frame_peek(rest, &frame, &frame_bytes);
    if (frame.tag != SHUFFLE_TAG_DATA || frame_bytes <= CLIENT_READ_BYTES) {
        return;
    }
    sink->large = peer_inbox_new_chunk(&sink->inbox, frame_bytes - FRAME_HEADER_BYTES);
    if (sink->large != NULL) {
        rest = bytes_skip(rest, FRAME_HEADER_BYTES);
        memcpy(sink->large->data, rest.data, rest.size);
        sink->large_read_bytes = rest.size;
        buffer->start = 0;
        buffer->end = 0;
    }
}

static void read_large(struct peer_sink *sink)
{
    struct peer_chunk *chunk = sink->large;
    ssize_t got = recv(sink->socket.client.fd, chunk->data + sink->large_read_bytes,
            chunk->size - sink->large_read_bytes, 0);

    if (got < 0 && (errno == EAGAIN || errno == EINTR)) {
        return;
    }
    if (got <= 0) {
        peer_inbox_on_disconnect(&sink->inbox);
        return;
    }
    sink->large_read_bytes += (size_t)got;
    if (sink->large_read_bytes == chunk->size) {
        sink->large = NULL;
        peer_inbox_push_data(&sink->inbox, chunk);
        note_frame(sink, SHUFFLE_TAG_DATA);
    }
}

static void read_frames(struct peer_sink *sink)
{
    struct client *c = &sink->socket.client;
    struct error err;
    struct frame frame;
    int rc = client_receive(c, &err);

    while (rc >= 0 && (rc = client_next_frame(c, &frame, &err)) == 1) {
        peer_inbox_on_frame(&sink->inbox, &frame);
        note_frame(sink, frame.tag);
    }
    if (rc < 0) {
        peer_inbox_fail(&sink->inbox, err.text);
    } else if (c->ended) {
        peer_inbox_on_disconnect(&sink->inbox);
    } else {
        begin_large(sink);
    }
}

static bool may_read(const struct peer_sink *sink)
{
    return sink->inbox.state != PEER_INBOX_FAILED && !peer_inbox_is_full(&sink->inbox);
}

void peer_sink_advance(struct peer_sink *sink)
{
    if (sink->large == NULL && may_read(sink)) {
        read_frames(sink);
    }
    if (sink->large != NULL && may_read(sink)) {
        read_large(sink);
    }
    if (sink->inbox.received_records > sink->granted_records) {
        queue_grant(sink);
    }
    client_flush(&sink->socket.client);
    peer_sink_watch(sink);
}
