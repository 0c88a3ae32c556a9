/* Fair queueing: the streams of a connection take turns, by deficit round robin (Shreedhar and
 * Varghese, 1995).
 *
 * Each *flow* is a FIFO queue of blocks. In every round, a flow earns a few KiB, and it sends its
 * first block once it has earned that block's size. Busy flows therefore get equal shares of the
 * bytes, and a small block of an idle flow leaves almost at once.
 *
 * The queue has no limit of its own, because flow control bounds the blocks. */
#pragma once

#include "base/frames/outbox.h"

enum {
    SHUFFLE_FAIR_BUCKETS = 32,
};

struct shuffle_fair_flow;

/* A zeroed struct is an empty queue. */
struct shuffle_fair_queue {
    size_t blocks_count;
    /* The flows in the order of their turns, and the same flows in a hash table by their ids. */
    struct shuffle_fair_flow *first;
    struct shuffle_fair_flow *last;
    struct shuffle_fair_flow *buckets[SHUFFLE_FAIR_BUCKETS];
    struct shuffle_fair_flow *spare; /* Flows that have run empty are kept here for reuse. */
};

/* Frees the queue's memory, including its blocks. */
void shuffle_fair_queue_close(struct shuffle_fair_queue *q);

/* Appends the block to the flow `id`, and takes ownership of it. */
void shuffle_fair_queue_push(struct shuffle_fair_queue *q, uint32_t id, struct block *block);

bool shuffle_fair_queue_has_flow(const struct shuffle_fair_queue *q, uint32_t id);

/* Moves blocks to the outbox in their turns, until it holds `bytes` or the queue is empty. */
void shuffle_fair_queue_fill(struct shuffle_fair_queue *q, struct outbox *out, size_t bytes);

/* Moves all blocks of one flow to the outbox, ahead of their turns. */
void shuffle_fair_queue_flush_flow(struct shuffle_fair_queue *q, struct outbox *out, uint32_t id);
