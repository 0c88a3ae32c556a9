/* The pool's peers as rows for `weft info`.
 *
 * There is an outgoing row for each peer that this node has sent to or tried to
 * reach, and an incoming row for each accepted connection whose peer has identified
 * itself. */
#pragma once

#include "shuffle/link/pool.h"

struct shuffle_info {
    uint64_t id;
    struct addr address; /* ADDR_NONE if unknown */
    enum shuffle_dialect dialect;
    bool is_encrypted;
    bool outgoing;
    const char *state; /* one word; static */
    size_t queued_bytes;
    uint64_t frames;
    uint64_t bytes;
    uint64_t reconnects;
    const char *last_error; /* a message, or ""; borrowed from the pool */
};

/* The row at `index`: outgoing ones by ascending id, then incoming ones. False
 * after the last. */
bool shuffle_info_at(const struct shuffle_pool *pool, size_t index, struct shuffle_info *row);

/* When the latest bytes came from the peer on any of its connections; 0 if there is
 * none. */
uint64_t shuffle_info_received_ms(const struct shuffle_pool *pool, uint64_t peer);
