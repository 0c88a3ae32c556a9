/* The simulated network: links, cuts, and datagrams. */
#include "base/macros.h"
#include "sim/internal.h"

enum {
    GOSSIP_PORT = 7741,
    SHUFFLE_PORT = 7742,
    DATAGRAM_MAX_BYTES = 65507, /* The most that UDP can carry. */
};

/* --- links and cuts --------------------------------------------------------------- */

static struct world_pair *pair_of(const struct world *w, uint64_t from, uint64_t to)
{
    return &w->pairs[world_pair(w, from, to)];
}

const struct world_link *world_link_of(const struct world *w, uint64_t from, uint64_t to)
{
    const struct world_pair *pair = pair_of(w, from, to);

    return pair->has_link ? &pair->link : &w->options.link;
}

void world_set_link(struct world *w, uint64_t from, uint64_t to, const struct world_link *link)
{
    if (!world_skips_pair(w, from, to)) {
        pair_of(w, from, to)->link = *link;
        pair_of(w, from, to)->has_link = true;
    }
}

bool world_is_cut_between(const struct world *w, uint64_t from, uint64_t to)
{
    return pair_of(w, from, to)->is_cut;
}

void world_set_cut(struct world *w, uint64_t from, uint64_t to, bool is_cut)
{
    if (from == to || world_is_cut_between(w, from, to) == is_cut ||
            world_skips_pair(w, from, to)) {
        return;
    }
    world_trace(w, from, "%s node %" PRIu64, is_cut ? "can no longer reach" : "can reach", to);
    pair_of(w, from, to)->is_cut = is_cut;
    w->was_split = true;
}

bool world_is_tcp_cut_between(const struct world *w, uint64_t from, uint64_t to)
{
    const struct world_pair *pair = pair_of(w, from, to);

    return pair->is_cut || pair->is_tcp_cut;
}

void world_end_faults(struct world *w)
{
    world_trace(w, 0, "all faults end");
    free(w->pairs);
    w->pairs = xcalloc(w->options.nodes * w->options.nodes, sizeof(w->pairs[0]));
    w->options.link = (struct world_link){.delay_us = 500, .jitter_us = 500};
    for (uint64_t i = 1; i <= w->options.nodes; i++) {
        world_continue(w, w->nodes[i]);
    }
}

/* --- what a link does to a datagram -------------------------------------------------- */

uint64_t world_delay_us(struct world *w, uint64_t from, uint64_t to)
{
    const struct world_link *link = world_link_of(w, from, to);

    return link->delay_us + world_random(w, link->jitter_us);
}

/* Gilbert's loss model: all datagrams inside a burst are lost, and none outside. A burst ends
 * with probability 1/burst, and begins with the probability that yields the average `loss`. */
static bool is_lost(struct world *w, const struct world_link *link, struct world_pair *pair)
{
    double switch_probability;

    if (link->burst <= 1.0 || link->loss >= 1.0) {
        return world_random_bool(w, link->loss);
    }
    switch_probability =
            pair->is_in_burst ? 1.0 / link->burst : link->loss / ((1.0 - link->loss) * link->burst);
    if (world_random_bool(w, switch_probability)) {
        pair->is_in_burst = !pair->is_in_burst;
    }
    return pair->is_in_burst;
}

/* Queues a datagram on a link with limited bandwidth. It has been sent at the pair's new `free_us`.
 * Returns false if the queue is full. */
static bool enqueue_datagram(
        const struct world *w, const struct world_link *link, struct world_pair *pair, size_t size)
{
    uint64_t most = link->queue_bytes > 0 ? link->queue_bytes : (uint64_t)WORLD_QUEUE_BYTES;
    uint64_t from_us = MAX(pair->free_us, w->now_us);
    uint64_t waiting = (from_us - w->now_us) * link->datagram_bytes_per_s / 1000000;

    if (waiting > 0 && waiting + size > most) {
        return false;
    }
    pair->free_us = from_us + size * 1000000 / link->datagram_bytes_per_s;
    return true;
}

bool world_plan_delivery(struct world *w, uint64_t from, uint64_t to, size_t size, uint64_t *due_us,
        uint64_t *again_us)
{
    const struct world_link *link = world_link_of(w, from, to);
    struct world_pair *pair = pair_of(w, from, to);
    uint64_t from_us = w->now_us;

    if ((w->hooks.queue_datagram != NULL && !w->hooks.queue_datagram(w, from, size)) ||
            (link->datagram_max_bytes > 0 && size > link->datagram_max_bytes) ||
            is_lost(w, link, pair)) {
        return false;
    }
    if (link->datagram_bytes_per_s > 0) {
        if (!enqueue_datagram(w, link, pair, size)) {
            return false;
        }
        from_us = pair->free_us;
    }
    if (w->hooks.queue_delay_us != NULL) {
        from_us += w->hooks.queue_delay_us(w, from);
    }
    *due_us = from_us + world_delay_us(w, from, to);
    if (world_random_bool(w, link->reordered)) {
        *due_us += link->reorder_us;
    }
    *again_us = world_random_bool(w, link->doubled) ? from_us + world_delay_us(w, from, to) : 0;
    return true;
}

/* --- addresses ------------------------------------------------------------------------ */

static struct addr addr_of(uint64_t address, uint16_t port)
{
    return addr_ipv4(10, (uint8_t)(address >> 16), (uint8_t)(address >> 8), (uint8_t)address, port);
}

struct addr world_gossip_addr(uint64_t address)
{
    return addr_of(address, GOSSIP_PORT);
}

struct addr world_shuffle_addr(uint64_t address)
{
    return addr_of(address, SHUFFLE_PORT);
}

uint64_t world_address_of(const struct world *w, const struct addr *addr)
{
    uint64_t address =
            (uint64_t)addr->octets[1] << 16 | (uint64_t)addr->octets[2] << 8 | addr->octets[3];

    return addr->family == ADDR_IPV4 && addr->octets[0] == 10 && address <= 2 * w->options.nodes
                   ? address
                   : 0;
}

/* --- datagrams --------------------------------------------------------------------------- */

static void on_arrival(struct world *w, const struct world_event *event)
{
    struct world_packet *packet = event->packet;
    uint64_t target = w->at[packet->to_address];
    struct world_node *n = w->nodes[target];

    if (target == 0 || !n->is_up || n->is_frozen || world_is_cut_between(w, packet->from, target) ||
            n->socket_count == WORLD_SOCKET_MAX) {
        free(packet);
        return;
    }
    n->socket[n->socket_count++] = packet;
    world_wake(w, n);
}

static void schedule_arrival(struct world *w, const struct world_node *from, uint64_t to_address,
        struct bytes datagram, uint64_t due_us)
{
    struct world_packet *packet = xmalloc(sizeof(*packet) + datagram.size);

    packet->from = from->number;
    packet->from_address = from->source_address != 0 ? from->source_address : from->address;
    packet->to_address = to_address;
    packet->size = datagram.size;
    memcpy(packet->bytes, datagram.data, datagram.size);
    world_at(w, due_us, on_arrival)->packet = packet;
}

void world_send(
        struct world *w, struct world_node *from, const struct addr *to, struct bytes datagram)
{
    uint64_t address = world_address_of(w, to);
    uint64_t target = w->at[address]; /* No node has address 0. */
    uint64_t due_us;
    uint64_t again_us;

    if (datagram.size == 0 || datagram.size > DATAGRAM_MAX_BYTES) {
        world_fail(w, from->number, "sends a datagram of %zu bytes", datagram.size);
    }
    from->traffic.packets++;
    from->traffic.bytes += datagram.size;
    if (target == 0 || to->port != GOSSIP_PORT ||
            !world_plan_delivery(w, from->number, target, datagram.size, &due_us, &again_us)) {
        return;
    }
    schedule_arrival(w, from, address, datagram, due_us);
    if (again_us != 0) {
        schedule_arrival(w, from, address, datagram, again_us);
    }
}
