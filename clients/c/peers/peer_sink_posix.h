/* The connection of a handle's sink: reads its frames into the inbox, and acknowledges the records
 * that have entered it. No function waits. */
#pragma once

#include "clients/c/peers/peer_sources_posix.h"

/* Initialize this with zeros, except for the first two fields and the socket's descriptor. */
struct peer_sink {
    const struct peer_sockets *sockets;
    struct peer_sources *sources; /* The pool is told which peers are alive. */
    struct peer_socket socket;
    struct peer_inbox inbox;
    struct peer_chunk *large; /* A large DATA frame that is being read in place, or NULL. */
    size_t large_read_bytes;
    uint64_t granted_records;
    uint64_t changes; /* Counts the frames that have arrived, and the end of the connection. */
};

/* Attaches the sink, or fails the inbox. */
void peer_sink_open(struct peer_sink *sink);

/* `is_inherited` is set in a forked child, which only frees its copies. */
void peer_sink_close(struct peer_sink *sink, bool is_inherited);

/* Reads once, unless the inbox is full, and sends the acknowledgement. */
void peer_sink_advance(struct peer_sink *sink);

/* Updates the events that epoll watches. Call this when a full inbox may have room again. */
void peer_sink_watch(struct peer_sink *sink);
