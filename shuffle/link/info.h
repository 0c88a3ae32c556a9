/* Connection status: the pool's remotes and links as rows for `weft info`.
 *
 * There is an outgoing row for each remote that this node has sent to or tried to
 * reach, and an incoming row for each accepted connection whose remote has identified
 * itself. */
#pragma once

#include "shuffle/link/pool.h"

struct shuffle_info {
    uint64_t id;
    struct addr address; /* ADDR_NONE if unknown */
    enum shuffle_dialect dialect;
    bool is_encrypted;
    const char *cipher; /* NULL while there is no connection. */
    bool outgoing;
    const char *state; /* a static string, such as "up" or "backoff" */
    size_t queued_bytes;
    uint64_t frames;
    uint64_t bytes;
    uint64_t reconnects;
    const char *last_error; /* a message, or ""; borrowed from the pool */
    /* Usually NULL. If the two nodes disagree on shuffle.vnodes, this points into `last_error`, at
     * the text that states both values. */
    const char *vnodes_mismatch;
};

/* Fills in the row at `index`, or returns false if there is no such row. Outgoing rows come
 * first, by ascending id, followed by the incoming rows. */
bool shuffle_info_at(const struct shuffle_pool *pool, size_t index, struct shuffle_info *row);

/* Returns when data last arrived from the remote on any connection, or 0 if it has no
 * connection. */
uint64_t shuffle_info_received_ms(const struct shuffle_pool *pool, uint64_t node);

/* Returns true if this generation of the remote has announced in a Close that it is leaving. */
bool shuffle_info_has_left(const struct shuffle_pool *pool, uint64_t id, uint64_t generation);
