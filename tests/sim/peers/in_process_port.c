#include "tests/sim/peers/in_process_port.h"

#include "base/macros.h"

static struct world_node *node_of(const struct library *l)
{
    return world_node_at(l->w, l->node);
}

static bool is_attached(const struct world_program *c)
{
    return c->is_accepted && !c->is_cut_off;
}

/* Returns the node's time. A call of the program happens between two turns of the node. */
static uint64_t begin_event(const struct library *l)
{
    world_set_clock(l->w, node_of(l));
    return world_clock_ms(node_of(l));
}

static enum port_outcome connect_directly(
        void *owner, struct port_connection *connection, struct error *err)
{
    struct library *l = owner;
    enum port_outcome outcome = library_connect(l, connection, err);
    struct world_program *c = l->connections[connection->key];
    int number;

    if (outcome != PORT_CONNECTED) {
        return outcome;
    }
    number = node_client_accepted(&node_of(l)->core, begin_event(l));
    assert(number >= 0);
    c->client = (uint32_t)number;
    c->is_accepted = true;
    c->is_read = true;
    c->takes_output = true;
    node_client_supply(&node_of(l)->core, c->client, connection->supply);
    world_settle(l->w, node_of(l));
    return PORT_CONNECTED;
}

static void close_directly(void *owner, const struct port_connection *connection)
{
    struct library *l = owner;
    struct world_program *c = l->connections[connection->key];

    if (is_attached(c)) {
        world_cut_off(l->w, c);
        node_client_gone(&node_of(l)->core, begin_event(l), c->client);
        world_settle(l->w, node_of(l));
    }
    library_disconnect(l, connection);
}

static bool has_buffer(const struct library *l, const struct world_program *c)
{
    return is_attached(c) && node_client_has_buffer(&node_of(l)->core, c->client);
}

/* A node that stops leaves its last output in the program's socket. */
static ptrdiff_t read_directly(
        void *owner, struct port_connection *connection, uint8_t *to, size_t size)
{
    struct library *l = owner;
    const struct world_program *c = l->connections[connection->key];

    if (!is_attached(c)) {
        return library_read(l, connection, to, size);
    }
    size = node_client_take_output(&node_of(l)->core, c->client, to, size);
    connection->has_buffer = has_buffer(l, c);
    if (size > 0) {
        world_settle(l->w, node_of(l));
    }
    return (ptrdiff_t)size;
}

static bool take_directly(
        void *owner, struct port_connection *connection, struct shuffle_filled_buffer *filled)
{
    struct library *l = owner;
    const struct world_program *c = l->connections[connection->key];
    bool is_taken = has_buffer(l, c);

    if (is_taken) {
        *filled = node_client_take_buffer(&node_of(l)->core, c->client);
        world_settle(l->w, node_of(l));
    }
    connection->has_buffer = has_buffer(l, c);
    return is_taken;
}

static size_t feed(const struct library *l, const struct world_program *c, struct bytes input)
{
    size_t done = 0;

    while (done < input.size && is_attached(c) && c->is_read) {
        size_t size = MIN(input.size - done, SHUFFLE_CLIENT_READ_MAX);

        node_client_received(
                &node_of(l)->core, begin_event(l), c->client, bytes_of(input.data + done, size));
        world_settle(l->w, node_of(l));
        done += size;
    }
    return done;
}

static ptrdiff_t write_directly(
        void *owner, const struct port_connection *connection, struct bytes head, struct bytes body)
{
    const struct library *l = owner;
    const struct world_program *c = l->connections[connection->key];

    assert(body.size == 0);
    return is_attached(c) ? (ptrdiff_t)feed(l, c, head) : -1;
}

static size_t lend_directly(void *owner, const struct port_connection *connection,
        struct shuffle_lent_frame *const *frames, size_t count)
{
    const struct library *l = owner;
    const struct world_program *c = l->connections[connection->key];
    size_t taken = 0;

    for (; taken < count && is_attached(c) && c->is_read; taken++) {
        node_client_lend(&node_of(l)->core, begin_event(l), c->client, frames[taken]);
        world_settle(l->w, node_of(l));
    }
    for (; taken < count && !is_attached(c); taken++) {
        frames[taken]->end(frames[taken]);
    }
    return taken;
}

static bool is_ready(const struct library *l, const struct world_program *c, unsigned events)
{
    if (!is_attached(c)) {
        return true;
    }
    return ((events & PORT_WRITABLE) != 0 && c->is_read) ||
           ((events & PORT_READABLE) != 0 &&
                   !outbox_is_empty(&node_of(l)->core.local.clients[c->client].out));
}

static size_t poll_directly(void *owner, uint64_t *keys, size_t capacity)
{
    const struct library *l = owner;
    size_t count = 0;

    for (uint64_t key = 0; key <= l->w->options.nodes && count < capacity; key++) {
        if (l->connections[key] != NULL && is_ready(l, l->connections[key], l->events[key])) {
            keys[count++] = key;
        }
    }
    return count;
}

void in_process_port_install(struct port_io *io)
{
    io->connect = connect_directly;
    io->close = close_directly;
    io->read = read_directly;
    io->write = write_directly;
    io->poll = poll_directly;
    io->lend = lend_directly;
    io->take = take_directly;
}
