/* The uplink of a simulated host: one bottleneck that its connections and datagrams share.
 *
 *   send buffers ─► round robin, one segment each ─┬─► bounded queue ─► the link of the pair
 *                                      datagrams ──┘
 *
 * Ideal congestion control keeps the queue three quarters full, and never loses a segment. A
 * datagram is lost if it does not fit into the rest. */
#include "sim/internal.h"

#include "base/macros.h"

enum {
    SEGMENT_BYTES = 2 * 1448, /* On a slow link, Linux sends two packets at a time. */
    HEADER_BYTES = 66,
    STALLED_US = 200000, /* A stalled connection tries again after this time. */
};

/* --- the queue --- */

static uint64_t duration_us(const struct world *w, uint64_t bytes)
{
    return bytes * 1000000 / w->options.uplink.bytes_per_s;
}

uint64_t world_uplink_delay_us(const struct world *w, uint64_t node)
{
    return MAX(w->nodes[node]->uplink.free_us, w->now_us) - w->now_us;
}

/* Adds a packet to the queue, and returns when it will have left. */
static uint64_t enqueue(const struct world *w, struct world_uplink *uplink, size_t bytes)
{
    uint64_t us = duration_us(w, bytes + HEADER_BYTES);

    uplink->busy_us += us;
    uplink->free_us = MAX(uplink->free_us, w->now_us) + us;
    return uplink->free_us;
}

bool world_uplink_send_datagram(struct world *w, uint64_t node, size_t bytes)
{
    uint64_t delay_us = world_uplink_delay_us(w, node);

    if (!world_has_uplinks(w)) {
        return true;
    }
    if (delay_us > 0 && delay_us + duration_us(w, bytes) > w->options.uplink.queue_us) {
        return false;
    }
    (void)enqueue(w, &w->nodes[node]->uplink, bytes);
    return true;
}

/* --- connections take turns --- */

static void push_sender(struct world_uplink *uplink, struct world_endpoint *end)
{
    if (uplink->first == NULL) {
        uplink->first = end;
    } else {
        uplink->last->next_sender = end;
    }
    uplink->last = end;
    end->next_sender = NULL;
    end->is_sending = true;
    end->conn->events++;
}

static struct world_endpoint *pop_sender(struct world_uplink *uplink)
{
    struct world_endpoint *end = uplink->first;

    uplink->first = end->next_sender;
    end->is_sending = false;
    end->conn->events--;
    return end;
}

static void on_retry(struct world *w, const struct world_event *event)
{
    event->end->is_sending = false;
    world_uplink_send(w, event->end);
}

static void send_segment(struct world *w, struct world_node *n, struct world_endpoint *end)
{
    size_t bytes = MIN(end->unsent_bytes, SEGMENT_BYTES);

    if (bytes == 0) {
        return; /* A reset has discarded the output. */
    }
    if (world_is_stalled(w, end)) {
        end->is_sending = true;
        end->conn->events++;
        world_at(w, w->now_us + STALLED_US, on_retry)->end = end;
        return;
    }
    end->unsent_bytes -= bytes;
    world_transmit(w, end, bytes, enqueue(w, &n->uplink, bytes));
    world_wake_writer(w, end);
    if (end->unsent_bytes > 0) {
        push_sender(&n->uplink, end);
    }
}

static void on_room(struct world *w, const struct world_event *event);

static void fill_queue(struct world *w, struct world_node *n)
{
    uint64_t target_us = w->options.uplink.queue_us / 4 * 3;

    while (n->uplink.first != NULL && world_uplink_delay_us(w, n->number) <= target_us) {
        send_segment(w, n, pop_sender(&n->uplink));
    }
    if (n->uplink.first != NULL) {
        world_at(w, n->uplink.free_us - target_us, on_room)->node = n->number;
    }
}

static void on_room(struct world *w, const struct world_event *event)
{
    fill_queue(w, w->nodes[event->node]);
}

void world_uplink_send(struct world *w, struct world_endpoint *end)
{
    struct world_node *n = w->nodes[end->node];

    if (end->is_sending) {
        return;
    }
    push_sender(&n->uplink, end);
    /* If other connections are waiting, on_room is already scheduled. */
    if (n->uplink.first == end) {
        fill_queue(w, n);
    }
}
