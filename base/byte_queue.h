/* A growing FIFO buffer of contiguous bytes. A zeroed queue is empty.
 *
 * To append, reserve room, write into it, and advance `end`. To consume, advance `start`. Only a
 * reservation moves bytes, so pointers to consumed bytes stay valid until the next reservation.
 * The caller must bound the size. */
#pragma once

#include <stdlib.h>
#include <string.h>

#include "base/bytes.h"
#include "base/macros.h"

struct byte_queue {
    uint8_t *data;
    size_t start;
    size_t end;
    size_t capacity;
};

static inline size_t byte_queue_size(const struct byte_queue *q)
{
    return q->end - q->start;
}

static inline struct bytes byte_queue_peek(const struct byte_queue *q)
{
    return bytes_skip(bytes_of(q->data, q->end), q->start);
}

/* Returns room for at least `size` bytes at `end`, or NULL if there is no memory.
 *
 * The content moves to the front only if that gains a fair amount of room. A long backlog would
 * otherwise be moved again for every record. */
static inline uint8_t *byte_queue_reserve(struct byte_queue *q, size_t size)
{
    size_t used = byte_queue_size(q);
    size_t capacity = MAX(q->capacity, 1024);

    if (q->start > used / 4 && (used == 0 || q->capacity - q->end < size)) {
        memmove(q->data, q->data + q->start, used);
        q->start = 0;
        q->end = used;
    }
    while (capacity - q->end < size) {
        capacity *= 2;
    }
    if (capacity > q->capacity) {
        uint8_t *data = realloc(q->data, capacity);

        if (data == NULL) {
            return NULL;
        }
        q->data = data;
        q->capacity = capacity;
    }
    return q->data + q->end;
}

/* Frees the memory, and leaves an empty queue. */
static inline void byte_queue_close(struct byte_queue *q)
{
    free(q->data);
    *q = (struct byte_queue){.data = NULL};
}
