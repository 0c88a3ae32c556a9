#include "shuffle/link/fair_queue.h"

#include <stdlib.h>

#include "base/list.h"
#include "base/xmalloc.h"

enum {
    QUANTUM_BYTES = 8 << 10, /* What a flow earns in each round. */
};

struct shuffle_fair_flow {
    uint32_t id;
    size_t earned_bytes;
    struct block_list blocks;
    struct shuffle_fair_flow *next; /* The flow with the next turn, or the next spare one. */
    struct shuffle_fair_flow *next_in_bucket;
};

static void free_flows(struct shuffle_fair_flow *flow)
{
    while (flow != NULL) {
        struct shuffle_fair_flow *next = flow->next;

        block_list_free(&flow->blocks);
        free(flow);
        flow = next;
    }
}

void shuffle_fair_queue_close(struct shuffle_fair_queue *q)
{
    free_flows(q->first);
    free_flows(q->spare);
}

static struct shuffle_fair_flow *find_flow(const struct shuffle_fair_queue *q, uint32_t id)
{
    struct shuffle_fair_flow *flow = q->buckets[id % SHUFFLE_FAIR_BUCKETS];

    while (flow != NULL && flow->id != id) {
        flow = flow->next_in_bucket;
    }
    return flow;
}

static void give_last_turn(struct shuffle_fair_queue *q, struct shuffle_fair_flow *flow)
{
    flow->next = NULL;
    if (q->first == NULL) {
        q->first = flow;
    } else {
        q->last->next = flow;
    }
    q->last = flow;
}

static struct shuffle_fair_flow *add_flow(struct shuffle_fair_queue *q, uint32_t id)
{
    struct shuffle_fair_flow **bucket = &q->buckets[id % SHUFFLE_FAIR_BUCKETS];
    struct shuffle_fair_flow *flow = q->spare;

    if (flow == NULL) {
        flow = xmalloc(sizeof(*flow));
    } else {
        q->spare = flow->next;
    }
    *flow = (struct shuffle_fair_flow){.id = id, .next_in_bucket = *bucket};
    *bucket = flow;
    give_last_turn(q, flow);
    return flow;
}

void shuffle_fair_queue_push(struct shuffle_fair_queue *q, uint32_t id, struct block *block)
{
    struct shuffle_fair_flow *flow = find_flow(q, id);

    if (flow == NULL) {
        flow = add_flow(q, id);
    }
    block_list_push(&flow->blocks, block);
    q->blocks_count++;
}

bool shuffle_fair_queue_has_flow(const struct shuffle_fair_queue *q, uint32_t id)
{
    return find_flow(q, id) != NULL;
}

static void send_block(
        struct shuffle_fair_queue *q, struct shuffle_fair_flow *flow, struct outbox *out)
{
    outbox_push_block(out, block_list_pop(&flow->blocks));
    q->blocks_count--;
}

static void take_turn(struct shuffle_fair_queue *q, struct outbox *out)
{
    struct shuffle_fair_flow *flow = q->first;

    q->first = flow->next;
    flow->earned_bytes += QUANTUM_BYTES;
    while (flow->blocks.head != NULL && flow->blocks.head->size <= flow->earned_bytes) {
        flow->earned_bytes -= flow->blocks.head->size;
        send_block(q, flow, out);
    }
    if (flow->blocks.head != NULL) {
        give_last_turn(q, flow);
        return;
    }
    LIST_UNLINK(
            shuffle_fair_flow, &q->buckets[flow->id % SHUFFLE_FAIR_BUCKETS], flow, next_in_bucket);
    flow->next = q->spare;
    q->spare = flow;
}

void shuffle_fair_queue_fill(struct shuffle_fair_queue *q, struct outbox *out, size_t bytes)
{
    while (q->first != NULL && out->queued_bytes < bytes) {
        take_turn(q, out);
    }
}

/* The empty flow is removed in its next turn. */
void shuffle_fair_queue_flush_flow(struct shuffle_fair_queue *q, struct outbox *out, uint32_t id)
{
    struct shuffle_fair_flow *flow = find_flow(q, id);

    while (flow != NULL && flow->blocks.head != NULL) {
        send_block(q, flow, out);
    }
}
