/* The uplink of a simulated host: one bottleneck that its connections and datagrams share.
 *
 *   send buffers ─► round robin, one segment each ─┬─► bounded queue ─► the link of the pair
 *                                      datagrams ──┘
 *
 * Ideal congestion control keeps the queue three quarters full, and never loses a segment. A
 * datagram is lost if it does not fit into the rest. */
#include "tests/sim/harness.h"

#include "base/macros.h"
#include "shuffle/link/congestion.h"

enum {
    SEGMENT_BYTES = 2 * 1448, /* On a slow link, Linux sends two packets at a time. */
    HEADER_BYTES = 66,
    STALLED_BYTES = 16 * 1024, /* An uplink stops serving a connection with this much overdue. */
    STALLED_US = 200000, /* A stalled connection tries again after this time. */
};

/* --- the queue --- */

static uint64_t duration_us(const struct world *w, uint64_t bytes)
{
    return bytes * 1000000 / w->options.uplink.bytes_per_s;
}

static uint64_t queue_delay_us(const struct world *w, uint64_t node)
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

static bool queue_datagram(struct world *w, uint64_t node, size_t bytes)
{
    uint64_t delay_us = queue_delay_us(w, node);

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

static void start_sending(struct world *w, struct world_endpoint *end);

static void on_retry(struct world *w, const struct world_event *event)
{
    event->end->is_sending = false;
    start_sending(w, event->end);
}

static void send_segment(struct world *w, struct world_node *n, struct world_endpoint *end)
{
    size_t bytes = MIN(end->unsent_bytes, SEGMENT_BYTES);

    if (bytes == 0) {
        return; /* A reset has discarded the output. */
    }
    /* A cut or a full receive buffer keeps the endpoint from sending more. */
    if (end->arrived_bytes + world_count_unacked(w, end) >= STALLED_BYTES) {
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

    while (n->uplink.first != NULL && queue_delay_us(w, n->number) <= target_us) {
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

static void start_sending(struct world *w, struct world_endpoint *end)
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

/* --- sockets --- */

static void queue_bytes(struct world *w, struct world_endpoint *end, size_t bytes)
{
    end->unsent_bytes += bytes;
    start_sending(w, end);
}

/* Linux reports room to a blocked writer only when half of the limit has left. */
static size_t unsent_space(const struct world_endpoint *end)
{
    size_t threshold = end->blocked_us != 0 ? end->unsent_limit / 2 : end->unsent_limit;

    return end->unsent_bytes >= threshold ? 0 : end->unsent_limit - end->unsent_bytes;
}

/* Adjusts the unsent limit at the same points as shuffle/link/tcp_uv.c. */
static void write_link(struct world *w, struct world_node *n, struct world_endpoint *end)
{
    size_t written;

    if (end->blocked_us != 0) {
        end->unsent_limit = shuffle_congestion_adjust_limit(
                end->unsent_limit, (w->now_us - end->blocked_us) / 1000, end->unsent_bytes == 0);
        end->blocked_us = 0;
    }
    written = world_write_link(w, n, end, MIN(end->unsent_limit, WORLD_READ_BYTES));
    if (world_send_space(w, end) == 0) {
        end->blocked_us = w->now_us;
    } else if (written >= end->unsent_limit / 8 * 7 && end->unsent_bytes == 0) {
        end->unsent_limit = shuffle_congestion_adjust_limit(end->unsent_limit, 0, true);
    }
}

void world_add_uplinks(struct world *w)
{
    w->hooks.queue_delay_us = queue_delay_us;
    w->hooks.queue_datagram = queue_datagram;
    w->hooks.queue_bytes = queue_bytes;
    w->hooks.unsent_space = unsent_space;
    w->hooks.write_link = write_link;
}
