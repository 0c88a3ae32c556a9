/* The sending side of a handle: a lazy pool with one source for each peer.
 *
 * Each source has its own connection and buffer, so a slow peer holds up no other. peer_link.h
 * makes the decisions, and this file performs them. No function waits. */
#pragma once

#include "clients/c/packer.h"
#include "clients/c/peers/peer_inbox.h"
#include "clients/c/peers/peer_link.h"
#include "clients/c/peers/peer_socket_posix.h"

enum {
    /* The most peers that a handle remembers. It then forgets a peer without a connection. */
    PEER_SOURCES_MAX = 4096,
};

struct peer_source {
    struct peer_socket socket;
    struct peer_link link;
    struct packer packer; /* Its open frame is at the end of the socket's queue. */
    uint64_t number; /* Counts the connections of the pool. */
};

/* Initialize this with zeros, except for the first two fields. */
struct peer_sources {
    const struct peer_sockets *sockets;
    struct peer_inbox *inbox; /* Receives the messages of the kind RESET. */
    struct peer_source *items[PEER_SOURCES_MAX]; /* Sorted by the peers' ids. */
    size_t count;
    uint64_t last_number;
    uint64_t sent_bytes;
    uint64_t changes; /* Counts the events after which a call that waits should try again. */
    bool has_unsent; /* A source may have bytes in its buffer. */
    bool has_forgotten_break; /* A forgotten peer was owed LOST, so every new peer is sent one. */
    struct error loss; /* The first loss since the last flush, or an empty text. */
};

/* `is_inherited` is set in a forked child, which only frees its copies. */
void peer_sources_close(struct peer_sources *pool, bool is_inherited);

/* The fast path: adds a record that needs no escape to the peer's open frame, or returns false. */
bool peer_sources_append(struct peer_sources *pool, uint64_t node, struct bytes record);

/* Sends a record or a barrier, and returns an enum weft_result. After WEFT_AGAIN, try again when
 * `changes` has risen, or at `*retry_ms`, which this function may lower. */
int peer_sources_send(struct peer_sources *pool, uint64_t node, enum shuffle_envelope_kind kind,
        struct bytes content, uint64_t *retry_ms, struct error *err);

/* Writes as much of all buffers as their sockets accept. */
void peer_sources_write(struct peer_sources *pool);

/* Reads and writes the socket of one peer, for which epoll has reported an event. */
void peer_sources_advance(struct peer_sources *pool, uint64_t node);

void peer_sources_on_sign_of_life(struct peer_sources *pool, uint64_t node);

/* Finishes the streams that have messages and a number up to `last_number`. Returns WEFT_AGAIN
 * until they have ended, and then WEFT_ERROR if there is a loss to report. */
int peer_sources_finish(struct peer_sources *pool, uint64_t last_number, struct error *err);
