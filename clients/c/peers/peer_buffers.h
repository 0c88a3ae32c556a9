/* A bounded cache of large buffers, which all handles and threads of a process share.
 *
 * malloc returns the pages of a large buffer to the kernel when it is freed, and faulting them in
 * again costs more than filling them. The buffer that was freed last is reused first, because it is
 * the most likely to be in the processor's cache. When the cache is full, the oldest one is freed.
 *
 * No function blocks. If the cache stays locked, for example in a forked child, it is bypassed. */
#pragma once

#include <stdatomic.h>

#include "shuffle/wire/in_process.h"

enum {
    PEER_BUFFERS_MIN_BYTES = 16 << 10, /* Smaller buffers are not cached. */
    PEER_BUFFERS_MAX = 256,
    PEER_BUFFERS_TOTAL_BYTES = 32 << 20,
    PEER_BUFFERS_IDLE_MS = 2000,
};

/* Initialize this with zeros. */
struct peer_buffers {
    atomic_bool is_locked;
    atomic_bool is_open; /* A closed cache keeps nothing. */
    bool was_used; /* The cache has been used since `trim_ms` was set. */
    uint64_t trim_ms;
    size_t count;
    size_t total_bytes;
    struct shuffle_buffer items[PEER_BUFFERS_MAX]; /* The oldest is first. */
};

void peer_buffers_open(struct peer_buffers *cache);

/* Frees the cached buffers. The other functions can still be called. */
void peer_buffers_close(struct peer_buffers *cache);

/* Returns a buffer of at least `bytes`, and at most an eighth more. Its `memory` is NULL if malloc
 * fails. For this function and the next, `cache` may be NULL. */
struct shuffle_buffer peer_buffers_allocate(struct peer_buffers *cache, size_t bytes);

/* Caches or frees a buffer, whose `memory` may be NULL. */
void peer_buffers_free(struct peer_buffers *cache, struct shuffle_buffer buffer);

/* Returns the supply with which a node allocates from the cache. */
struct shuffle_supply peer_buffers_supply(struct peer_buffers *cache);

/* Empties a cache that has been unused for PEER_BUFFERS_IDLE_MS. Returns when to call this again,
 * or UINT64_MAX if the cache is empty. */
uint64_t peer_buffers_trim(struct peer_buffers *cache, uint64_t now_ms);
