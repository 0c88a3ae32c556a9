/* A FIFO queue of bytes that never moves its content. It fills one buffer while the other is read,
 * and swaps them when the reader's buffer is empty. A single buffer would be compacted repeatedly
 * under a steady backlog. A zeroed queue is empty, and the caller must bound its size. */
#pragma once

#include "base/byte_queue.h"

struct double_buffer {
    struct byte_queue front; /* To consume bytes that were peeked at, advance its `start`. */
    struct byte_queue back; /* Append to this one. */
};

static inline size_t double_buffer_size(const struct double_buffer *b)
{
    return byte_queue_size(&b->front) + byte_queue_size(&b->back);
}

/* Returns some of the first bytes. The result is empty only if the queue is. */
static inline struct bytes double_buffer_peek(struct double_buffer *b)
{
    if (byte_queue_size(&b->front) == 0) {
        struct byte_queue empty = b->front;

        b->front = b->back;
        b->back = empty;
    }
    return byte_queue_peek(&b->front);
}

static inline void double_buffer_close(struct double_buffer *b)
{
    byte_queue_close(&b->front);
    byte_queue_close(&b->back);
}
