/* Pooled memory blocks that hold whole frames between a stream and the network.
 *
 * Bytes are copied once, into a block; then the block itself moves, from a stream
 * to a connection's outbox, to the kernel, and back to its pool. The frame header
 * is written last, into the room in front of the body, when the size is known:
 *
 *   | free head room | head | body ........ | free |
 *                    ^start                 ^start + size
 *
 * The holder of the pointer owns the block and may use `next` for a list. A stream also
 * keeps its blocks until the receiver has acknowledged them, to send them again after a
 * broken connection: then a block has two owners, and the last one frees it.
 *
 * What a block of the smallest class contained is wiped when the block is freed: control
 * frames are that short, and one may have a key of the cluster.
 *
 * A pool keeps freed blocks by size class (powers of two, 4 KiB to 1 MiB), at most
 * `kept_max_bytes` of them. Larger blocks are allocated and freed each time; their
 * pages cost memory only once they are written. The capacity of all blocks in use
 * counts against the pool's budget. When the budget is exhausted, `block_new`
 * returns NULL and the caller waits, rejects or drops. */
#pragma once

#include <string.h>

#include "base/budget.h"
#include "base/bytes.h"

enum {
    BLOCK_HEAD_BYTES = 64, /* room in front of the body */
    BLOCK_CLASSES = 9, /* 4 KiB … 1 MiB */
    BLOCK_CLASS_MIN_BYTES = 4096,
    BLOCK_CLASS_MAX_BYTES = 1024 * 1024,
};

struct block_pool;

struct block {
    struct block *next; /* for the owner's list */
    struct block_pool *pool;
    struct budget *budget; /* against which it counts */
    size_t capacity; /* of the body, in bytes */
    size_t start; /* offset of head and body in `memory` */
    size_t size; /* of head and body together */
    size_t copied_bytes; /* for the outbox: what counts against its bound */
    uint32_t frames; /* whole frames in it, set by the writer */
    uint32_t records; /* records in these frames, set by the owner */
    uint32_t owners;
    struct block *next_kept; /* of a stream's unacknowledged blocks */
    uint64_t first_record; /* with `next_kept`: its number in the stream */
    size_t frame_start; /* and the frame as it was sent */
    size_t frame_size;
    uint8_t memory[]; /* BLOCK_HEAD_BYTES + capacity */
};

struct block_pool {
    struct budget *budget;
    size_t kept_max_bytes;
    size_t kept_bytes;
    size_t out_count; /* blocks in use */
    struct block *kept[BLOCK_CLASSES];
};

/* `budget` outlives the pool and may be shared. */
void block_pool_init(struct block_pool *pool, struct budget *budget, size_t kept_max_bytes);

/* All blocks have been freed: asserted. */
void block_pool_close(struct block_pool *pool);

/* An empty block with room for `body_bytes` behind the head room; NULL if the
 * budget or the system has no memory. */
struct block *block_new(struct block_pool *pool, size_t body_bytes);

/* Returns it to its pool, unless it has another owner. `b` may be NULL. */
void block_free(struct block *b);

/* Counts the block against another budget, which has room for it: asserted. */
void block_charge(struct block *b, struct budget *budget);

/* Copies a block of up to `max_bytes` into a smaller one of that pool and frees it, if
 * there is memory; returns the copy or the block. */
struct block *block_shrink(struct block_pool *pool, struct block *b, size_t max_bytes);

/* Free room behind the body. This and the next functions are inline because they
 * run for every frame and every record. */
static inline size_t block_room(const struct block *b)
{
    return BLOCK_HEAD_BYTES + b->capacity - b->start - b->size;
}

/* The end of the body. Write there, then call `block_grow`. */
static inline uint8_t *block_end(struct block *b)
{
    return b->memory + b->start + b->size;
}

static inline void block_grow(struct block *b, size_t bytes)
{
    assert(bytes <= block_room(b));
    b->size += bytes;
}

/* Copies behind the body. It must fit: asserted. */
static inline void block_append(struct block *b, struct bytes bytes)
{
    uint8_t *end = block_end(b);

    block_grow(b, bytes.size);
    if (bytes.size > 0) {
        memcpy(end, bytes.data, bytes.size);
    }
}

/* Copies in front of the head. The head room must suffice: asserted. */
void block_prepend(struct block *b, struct bytes bytes);

/* Makes one frame of head and body: writes length and tag in front. */
void block_frame(struct block *b, uint8_t tag);

/* Head and body, valid as long as the block. */
struct bytes block_bytes(const struct block *b);

/* Drops the first `bytes`, which have been written. */
void block_skip(struct block *b, size_t bytes);

/* A FIFO queue of blocks. Zero-initialised, it is empty. */
struct block_list {
    struct block *head;
    struct block *tail;
};

void block_list_push(struct block_list *list, struct block *b);
struct block *block_list_pop(struct block_list *list); /* NULL if empty */

/* Frees all blocks. */
void block_list_free(struct block_list *list);

/* Moves all blocks of `from` behind those of `to`. */
void block_list_move(struct block_list *to, struct block_list *from);
