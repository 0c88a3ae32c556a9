/* Action queue: a FIFO that holds the decisions of a core until its driver performs them.
 *
 * Actions are popped in the order in which they were pushed. The bytes that an action points to are
 * stored with actions_copy. Copies never move, and their memory is reused whenever the queue runs
 * empty, so a steady flow of actions allocates nothing.
 *
 * The queue is unbounded, because the driver empties it after each call to the core. If memory runs
 * out, the process exits (see xmalloc.h): a decision that has been made cannot be dropped. */
#pragma once

#include "base/bytes.h"

struct actions_block;

struct actions {
    size_t item_bytes;
    uint8_t *items; /* The pending items start at `head`, which is 0 if there are none. */
    size_t head;
    size_t count;
    size_t capacity;
    /* The copied bytes, as a list that starts with the newest and largest block. */
    struct actions_block *kept;
    /* The last item has been popped, so the next copy may reuse the memory of `kept`. */
    bool has_run_empty;
};

/* Initializes an empty queue for items of `item_bytes` bytes. Does not allocate. */
void actions_init(struct actions *q, size_t item_bytes);
void actions_close(struct actions *q);

/* Copies bytes that an action is about to refer to, and returns the copy, aligned to 8 bytes. The
 * copy is valid until the first actions_copy after the queue has run empty. */
void *actions_copy(struct actions *q, const void *data, size_t size);

static inline struct bytes actions_copy_bytes(struct actions *q, struct bytes b)
{
    return bytes_of(actions_copy(q, b.data, b.size), b.size);
}

/* Appends an uninitialized item. The caller must fill it in before the next call on the queue. */
void *actions_push(struct actions *q);

/* Removes and returns the oldest item, or returns NULL if the queue is empty. The item is valid
 * until the next push, and the bytes that it refers to until the next actions_copy. */
void *actions_pop(struct actions *q);
