/* Simulated TCP connections: ordered bytes, resent across cuts, with a bounded buffer at
 * each end. Connections do not compete for bandwidth, unless a test gives their nodes uplinks. */
#include "sim/internal.h"

#include "base/list.h"
#include "base/macros.h"
#include "shuffle/link/congestion.h"

enum {
    SEGMENT_MAX_BYTES = 16 * 1024,
    RETRY_US = 800000, /* The retransmission timeout for a connect or for data. */
};

/* --- byte queues ------------------------------------------------------------- */

void world_bytes_add(struct byte_queue *b, struct bytes more)
{
    if (more.size > 0) {
        uint8_t *room = byte_queue_reserve(b, more.size);

        assert(room != NULL);
        memcpy(room, more.data, more.size);
        b->end += more.size;
    }
}

void world_bytes_drop(struct byte_queue *b, size_t size)
{
    assert(size <= byte_queue_size(b));
    b->start += size;
}

/* --- reachability --------------------------------------------------------------- */

struct world_endpoint *world_peer_endpoint(const struct world_endpoint *end)
{
    return &end->conn->ends[end == &end->conn->ends[0] ? 1 : 0];
}

/* Returns true if the node no longer has the address of this endpoint. */
static bool is_orphaned(const struct world *w, const struct world_endpoint *end)
{
    return w->nodes[end->node]->address != end->address;
}

/* Returns true if bytes from this endpoint reach no host, or a host that does not answer. */
static bool is_unreachable(const struct world *w, const struct world_endpoint *end)
{
    const struct world_endpoint *other = world_peer_endpoint(end);
    uint64_t there = w->at[other->address];

    return is_orphaned(w, end) || there == 0 || world_is_tcp_cut_between(w, end->node, there) ||
           w->nodes[there]->is_lost || w->nodes[there]->is_frozen;
}

static void schedule(struct world *w, uint64_t due_us, world_handler *handler,
        struct world_endpoint *end, size_t bytes)
{
    struct world_event *event = world_at(w, due_us, handler);

    event->end = end;
    event->bytes = bytes;
    end->conn->events++;
}

/* --- connecting ------------------------------------------------------------------ */

static void add_end(struct world_node *n, struct world_endpoint *end)
{
    end->node = n->number;
    end->unsent_limit = SHUFFLE_UNSENT_FIRST_BYTES;
    end->next = n->ends;
    n->ends = end;
}

/* Completes a connection attempt, or retries it later if the network blocks it. */
static void on_answer(struct world *w, const struct world_event *event)
{
    struct world_endpoint *end = event->end;
    struct world_endpoint *other = world_peer_endpoint(end);
    struct world_node *target;

    if (end->state != WORLD_END_CONNECTING) {
        return; /* The node has given up connecting. */
    }
    if (is_unreachable(w, end) || is_unreachable(w, other)) {
        schedule(w, w->now_us + RETRY_US, on_answer, end, 0);
        return;
    }
    target = w->nodes[w->at[other->address]];
    other->node = target->number;
    if (!target->is_up || world_random_bool(w, world_link_of(w, end->node, other->node)->refused)) {
        other->state = WORLD_END_CLOSED;
        end->state = WORLD_END_REFUSED;
    } else {
        other->state = WORLD_END_BACKLOG;
        end->state = WORLD_END_CONNECTED;
        add_end(target, other);
        world_wake(w, target);
    }
    world_wake(w, w->nodes[end->node]);
}

void world_connect(struct world *w, struct world_node *from, uint32_t link, const struct addr *to)
{
    struct world_conn *c = xcalloc(1, sizeof(*c));
    uint64_t address = world_address_of(w, to);
    /* The delay to a free address does not matter. */
    uint64_t target = w->at[address] != 0 ? w->at[address] : from->number;
    uint64_t queued_us =
            w->hooks.queue_delay_us == NULL
                    ? 0
                    : w->hooks.queue_delay_us(w, from->number) + w->hooks.queue_delay_us(w, target);

    c->next = w->conns;
    w->conns = c;
    c->ends[0] = (struct world_endpoint){
            .conn = c, .address = from->address, .link = link, .is_read = true};
    c->ends[1] =
            (struct world_endpoint){.conn = c, .address = address, .node = target, .is_read = true};
    add_end(from, &c->ends[0]);
    schedule(w,
            w->now_us + queued_us + world_delay_us(w, from->number, target) +
                    world_delay_us(w, target, from->number),
            on_answer, &c->ends[0], 0);
}

/* --- resets ---------------------------------------------------------------------------- */

static void drop_output(struct world_endpoint *end)
{
    world_bytes_drop(&end->outbound, byte_queue_size(&end->outbound));
    end->unsent_bytes = 0;
    end->arrived_bytes = 0;
    end->unacked_bytes = 0;
}

static void on_reset(struct world *w, const struct world_event *event)
{
    if (is_unreachable(w, world_peer_endpoint(event->end))) {
        return; /* The reset is lost, and the endpoint's next data will provoke another. */
    }
    drop_output(event->end);
    event->end->is_reset = true;
    if (event->end->state != WORLD_END_CLOSED) {
        world_wake(w, w->nodes[event->end->node]);
    }
}

/* Sends a reset to `to`, because the other host does not know the connection. */
static void send_reset(struct world *w, struct world_endpoint *to)
{
    drop_output(to);
    if (to->state != WORLD_END_CLOSED) {
        schedule(w, w->now_us + world_delay_us(w, world_peer_endpoint(to)->node, to->node),
                on_reset, to, 0);
    }
}

/* --- bytes ----------------------------------------------------------------------------- */

size_t world_count_unacked(const struct world *w, const struct world_endpoint *end)
{
    return is_unreachable(w, world_peer_endpoint(end)) ? end->unacked_bytes : 0;
}

size_t world_send_space(const struct world *w, const struct world_endpoint *end)
{
    size_t used = byte_queue_size(&end->outbound) + world_count_unacked(w, end);
    size_t space = used < w->options.buffer_bytes ? w->options.buffer_bytes - used : 0;

    return w->hooks.unsent_space == NULL ? space : MIN(space, w->hooks.unsent_space(end));
}

void world_wake_writer(struct world *w, const struct world_endpoint *end)
{
    if (end->has_output && end->state == WORLD_END_UP &&
            (w->hooks.unsent_space == NULL || world_send_space(w, end) > 0)) {
        world_wake(w, w->nodes[end->node]);
    }
}

/* Moves the bytes that have arrived into the peer's receive buffer, as far as they fit. */
static void deliver(struct world *w, struct world_endpoint *end)
{
    struct world_endpoint *other = world_peer_endpoint(end);
    struct bytes bytes = byte_queue_peek(&end->outbound);

    bytes.size = MIN(bytes.size, end->arrived_bytes);
    bytes.size = MIN(bytes.size, w->options.buffer_bytes - byte_queue_size(&other->inbound));
    world_bytes_add(&other->inbound, bytes);
    world_bytes_drop(&end->outbound, bytes.size);
    end->arrived_bytes -= bytes.size;
    other->is_at_end = end->has_ended && byte_queue_size(&end->outbound) == 0;
    world_wake(w, w->nodes[other->node]);
    /* The acknowledgement is lost if the opposite direction is cut. */
    if (is_unreachable(w, other)) {
        end->unacked_bytes += bytes.size;
        return;
    }
    end->unacked_bytes = 0;
    world_wake_writer(w, end);
}

/* Data that is blocked by a cut is retransmitted before any later data. */
static void on_arrival(struct world *w, const struct world_event *event)
{
    struct world_endpoint *end = event->end;
    const struct world_endpoint *other = world_peer_endpoint(end);

    end->arrived_bytes += event->bytes;
    if (w->now_us < end->retry_at_us) {
        return;
    }
    if (is_unreachable(w, end)) {
        end->retry_at_us = w->now_us + RETRY_US;
        schedule(w, end->retry_at_us, on_arrival, end, 0);
        return;
    }
    if (is_orphaned(w, other) || other->state == WORLD_END_CLOSED || other->is_reset) {
        send_reset(w, end);
    } else {
        deliver(w, end);
    }
}

void world_transmit(struct world *w, struct world_endpoint *end, size_t bytes, uint64_t from_us)
{
    uint64_t to = world_peer_endpoint(end)->node;
    uint64_t bytes_per_s = world_link_of(w, end->node, to)->bytes_per_s;
    uint64_t due_us;

    end->free_us = MAX(end->free_us, from_us);
    if (bytes_per_s > 0) {
        end->free_us += bytes * 1000000 / bytes_per_s;
    }
    due_us = end->free_us + world_delay_us(w, end->node, to);
    end->due_us = MAX(end->due_us, due_us);
    schedule(w, end->due_us, on_arrival, end, bytes);
}

/* Without an uplink, the data leaves at once, in segments of random size that may split frames. */
void world_write(struct world *w, struct world_endpoint *end, struct bytes bytes)
{
    world_bytes_add(&end->outbound, bytes);
    if (w->hooks.queue_bytes != NULL) {
        w->hooks.queue_bytes(w, end, bytes.size);
        return;
    }
    while (bytes.size > 0) {
        size_t most = world_random(w, 3) == 0 ? 64 : SEGMENT_MAX_BYTES;
        size_t size = 1 + (size_t)world_random(w, most - 1);

        size = MIN(size, bytes.size);
        world_transmit(w, end, size, w->now_us);
        bytes = bytes_skip(bytes, size);
    }
}

void world_shutdown_output(struct world *w, struct world_endpoint *end)
{
    if (!end->has_ended) {
        end->has_ended = true;
        world_transmit(w, end, 0, w->now_us);
    }
}

void world_consume_input(struct world *w, struct world_endpoint *end, size_t bytes)
{
    struct world_endpoint *other = world_peer_endpoint(end);

    world_bytes_drop(&end->inbound, bytes);
    if (other->arrived_bytes > 0) {
        schedule(w, w->now_us + world_delay_us(w, end->node, other->node), on_arrival, other, 0);
    }
}

/* --- closing ----------------------------------------------------------------------- */

static void remove_end(struct world *w, struct world_endpoint *end)
{
    LIST_UNLINK(world_endpoint, &w->nodes[end->node]->ends, end, next);
    if (end->state == WORLD_END_CONNECTING) {
        world_peer_endpoint(end)->state = WORLD_END_CLOSED;
    }
    end->state = WORLD_END_CLOSED;
}

/* Output is still delivered, but unread input causes a reset. */
void world_close_endpoint(struct world *w, struct world_endpoint *end)
{
    bool is_unread = byte_queue_size(&end->inbound) > 0;

    remove_end(w, end);
    byte_queue_close(&end->inbound);
    if (is_unread) {
        drop_output(end);
        send_reset(w, world_peer_endpoint(end));
    } else if (!end->is_reset) {
        world_shutdown_output(w, end);
    }
}

void world_discard_endpoint(struct world *w, struct world_endpoint *end)
{
    remove_end(w, end);
    drop_output(end);
    byte_queue_close(&end->inbound);
}

void world_free_conns(struct world *w)
{
    struct world_conn **at = &w->conns;

    while (*at != NULL) {
        struct world_conn *c = *at;

        if (c->events > 0 || c->ends[0].state != WORLD_END_CLOSED ||
                c->ends[1].state != WORLD_END_CLOSED) {
            at = &c->next;
            continue;
        }
        *at = c->next;
        for (size_t i = 0; i < 2; i++) {
            byte_queue_close(&c->ends[i].outbound);
            byte_queue_close(&c->ends[i].inbound);
        }
        free(c);
    }
}

void world_break(struct world *w, uint64_t a, uint64_t b)
{
    if (world_skips_pair(w, a, b)) {
        return;
    }
    world_trace(w, a, "and node %" PRIu64 ": their connections break", b);
    for (struct world_conn *c = w->conns; c != NULL; c = c->next) {
        uint64_t x = c->ends[0].node;
        uint64_t y = c->ends[1].node;

        for (size_t i = 0; i < 2; i++) {
            if (((x == a && y == b) || (x == b && y == a)) && c->ends[i].state == WORLD_END_UP) {
                schedule(w, w->now_us, on_reset, &c->ends[i], 0);
            }
        }
    }
}
