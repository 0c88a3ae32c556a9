/* A buffered connection from a handle to its node. If memory for a buffer runs out, nothing more is
 * written, and the connection counts as ended. */
#pragma once

#include "base/byte_queue.h"
#include "base/frames/frame.h"
#include "clients/c/peers/peer_io.h"
#include "shuffle/wire/wire.h"

struct peer_sockets {
    struct peer_io io;
    char stage[SHUFFLE_STAGE_MAX + 1];
};

struct peer_socket {
    const struct peer_sockets *all;
    struct peer_connection connection;
    unsigned events; /* The events that are being watched. */
    bool has_ended; /* The connection has ended. Frames already in `in` can still be read. */
    bool is_out_of_memory;
    struct byte_queue in;
    struct byte_queue out;
};

/* Returns a socket without a connection. */
struct peer_socket peer_socket_of(const struct peer_sockets *all, uint64_t key);

/* Connects and queues ATTACH. Returns the same as `connect` in struct peer_io. */
int peer_socket_open(struct peer_socket *s, struct shuffle_wire_attach attach, struct error *err);

/* Ends the connection, if there is one, and frees the buffers. */
void peer_socket_close(struct peer_socket *s);

static inline bool peer_socket_is_open(const struct peer_socket *s)
{
    return s->connection.fd >= 0;
}

static inline size_t peer_socket_unsent_bytes(const struct peer_socket *s)
{
    return byte_queue_size(&s->out);
}

/* Reserves `size` bytes at the end of the output buffer, or returns NULL. The pointer is valid
 * until the next call. peer_socket_commit() then adds `size` of those bytes to the output. */
uint8_t *peer_socket_reserve(struct peer_socket *s, size_t size);
void peer_socket_commit(struct peer_socket *s, size_t size);

/* Encodes and queues a control frame, which is any frame except DATA. */
void peer_socket_queue(struct peer_socket *s, uint8_t tag, const void *frame);

/* Writes as much output as the connection accepts, and returns the number of bytes. `tail` is
 * empty, or is a large record that is written straight from the caller's memory. The caller must
 * have committed space for it at the end of the buffer. Only the part of `tail` that could not be
 * written is copied into that space. */
size_t peer_socket_write(struct peer_socket *s, struct bytes tail);

/* Watches for writability if output is pending, and for input if `wants_input` is set. */
void peer_socket_watch(struct peer_socket *s, bool wants_input);

/* These read once, and return the number of bytes. peer_socket_read() reads into the input buffer,
 * after making room for at least `size` bytes. peer_socket_read_to() reads up to `size + slack`
 * bytes into `to`, and moves any bytes beyond `size` to the input buffer. */
size_t peer_socket_read(struct peer_socket *s, size_t size);
size_t peer_socket_read_to(struct peer_socket *s, uint8_t *to, size_t size, size_t slack);

/* Removes the next complete frame from the input, or returns false. The frame is valid until the
 * next read. An invalid length ends the connection. */
bool peer_socket_next(struct peer_socket *s, struct frame *frame);

/* The first function returns the unparsed input, and the second discards it. */
struct bytes peer_socket_input(const struct peer_socket *s);
void peer_socket_clear_input(struct peer_socket *s);
