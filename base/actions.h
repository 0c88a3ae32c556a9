/* Action queue: what a core has decided, as data, until its driver fetches it.
 *
 * Actions leave in the order in which they were pushed. The bytes that an action
 * points at are copied when it is queued. Copies do not move, and their memory is reused
 * whenever the queue runs empty, so a steady flow allocates nothing.
 *
 * The queue is unbounded: the driver of a core empties it after each call. It
 * aborts if memory runs out, since a decision that has been taken cannot be
 * dropped. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

struct actions_block;

struct actions {
    size_t item_bytes;
    uint8_t *items; /* a ring */
    size_t head;
    size_t count;
    size_t capacity;
    struct actions_block *kept; /* the latest block; older ones are smaller */
    bool has_run_empty; /* only the popped item still refers to `kept` */
};

/* Items have `item_bytes` each. Allocates nothing yet. */
void actions_init(struct actions *q, size_t item_bytes);
void actions_close(struct actions *q);

/* Copies bytes that the next actions refer to, aligned for any type. The copy is valid
 * until the queue has run empty and more is copied. */
void *actions_copy(struct actions *q, const void *data, size_t size);

/* Appends an item. Fill it in before the next call on the queue. */
void *actions_push(struct actions *q);

/* Removes the oldest item, valid until the next push; NULL if there is none. The
 * bytes that it refers to are valid until the next actions_copy. */
void *actions_pop(struct actions *q);
