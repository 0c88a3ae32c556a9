/* The event loop of a simulated node, which replaces libuv and the adaptors over it.
 *
 * A turn processes due timers and waiting inputs in random order, and then writes. The
 * core is drained after each input. world_step_node does one step of that, so that a
 * fault can interrupt a turn anywhere. */
#include "sim/internal.h"

#include "base/list.h"
#include "base/macros.h"

enum {
    PIECES_MAX = 64, /* The most buffers that one write gathers. */
};

void world_set_clock(const struct world *w, struct world_node *n)
{
    n->loop_us = w->now_us + n->clock_us;
    node_clock_advanced(&n->core, n->loop_us);
}

/* Checks the invariants, and notes that the core may have actions. Call it after each call into the
 * core. */
static void drain(struct world *w, struct world_node *n)
{
    world_set_clock(w, n);
    n->is_draining = true;
    world_check_node(w, n);
}

void world_wake(struct world *w, struct world_node *n)
{
    uint64_t at_us = w->now_us + world_random(w, WORLD_DELAY_US);

    if (n->is_up && n->phase == WORLD_ASLEEP && at_us < n->wake_us) {
        world_wake_at(w, n, at_us);
    }
}

struct world_program *world_client(const struct world_node *n, uint32_t client)
{
    struct world_program *c = n->first_client;

    while (c != NULL && (!c->is_accepted || c->client != client)) {
        c = c->next;
    }
    return c;
}

/* --- inputs: datagrams and signals --------------------------------------------- */

static void feed_datagram(struct world *w, struct world_node *n, void *unused)
{
    struct world_packet *packet = n->socket[0];
    struct addr from = world_gossip_addr(packet->from_address);

    (void)unused;
    array_remove(n->socket, &n->socket_count, 0, 1, sizeof(*n->socket));
    world_set_clock(w, n);
    if (w->hooks.accepts == NULL || w->hooks.accepts(w, n, packet)) {
        node_datagram(&n->core, world_clock_ms(n), &from, bytes_of(packet->bytes, packet->size));
    }
    free(packet);
}

static void feed_sigterm(struct world *w, struct world_node *n, void *unused)
{
    (void)w;
    (void)unused;
    n->has_sigterm = false;
    node_stop(&n->core, world_clock_ms(n));
}

/* --- inputs: connections ------------------------------------------------------------- */

static bool has_input(const struct world_endpoint *end)
{
    return end->state == WORLD_END_CONNECTED || end->state == WORLD_END_REFUSED ||
           end->state == WORLD_END_BACKLOG ||
           (end->state == WORLD_END_UP && end->is_read &&
                   (byte_queue_size(&end->inbound) > 0 || end->is_at_end || end->is_reset));
}

static void close_link(struct world_node *n, struct world_endpoint *end, const char *why)
{
    end->state = WORLD_END_PEER_CLOSED;
    shuffle_pool_unsent(&n->core.pool, end->link, byte_queue_size(&end->outbound),
            byte_queue_size(&end->outbound) + end->unacked_bytes);
    shuffle_pool_closed(&n->core.pool, world_clock_ms(n), end->link, why);
}

static void accept_link(struct world *w, struct world_node *n, struct world_endpoint *end)
{
    struct addr from = world_shuffle_addr(world_peer_endpoint(end)->address);

    from.port = 40000;
    if (shuffle_pool_accepted(&n->core.pool, world_clock_ms(n), &from, &end->link) != 0) {
        world_close_endpoint(w, end);
        return;
    }
    end->state = WORLD_END_UP;
}

/* Performs one read, which sometimes returns only a few bytes. */
static void read_link(struct world *w, struct world_node *n, struct world_endpoint *end)
{
    size_t most = WORLD_READ_BYTES;
    uint8_t *to = shuffle_pool_room(&n->core.pool, end->link, &most);
    struct bytes waiting = byte_queue_peek(&end->inbound);
    size_t size;

    if (world_random(w, 7) == 0) {
        most = 1 + (size_t)world_random(w, 100 < most ? 100 : most - 1);
    }
    size = MIN(waiting.size, most);
    assert(waiting.data != NULL);
    if (to == NULL) {
        to = n->input = xrealloc(n->input, size);
    }
    memcpy(to, waiting.data, size);
    world_consume_input(w, end, size);
    shuffle_pool_received(&n->core.pool, world_clock_ms(n), end->link, bytes_of(to, size));
}

static void feed_link(struct world *w, struct world_node *n, void *about)
{
    struct world_endpoint *end = about;

    switch (end->state) {
    case WORLD_END_CONNECTED:
        end->state = WORLD_END_UP;
        shuffle_pool_connected(&n->core.pool, world_clock_ms(n), end->link);
        break;
    case WORLD_END_REFUSED:
        end->state = WORLD_END_PEER_CLOSED;
        shuffle_pool_connect_failed(
                &n->core.pool, world_clock_ms(n), end->link, true, "connection refused");
        break;
    case WORLD_END_BACKLOG:
        accept_link(w, n, end);
        break;
    case WORLD_END_UP:
        if (byte_queue_size(&end->inbound) > 0) {
            read_link(w, n, end);
        } else {
            close_link(n, end, end->is_reset ? "connection reset by peer" : NULL);
        }
        break;
    case WORLD_END_CONNECTING:
    case WORLD_END_PEER_CLOSED:
    case WORLD_END_CLOSED:
        assert(false);
    }
}

/* --- inputs: programs ------------------------------------------------------------------- */

static void accept_client(struct world *w, struct world_node *n, void *about)
{
    struct world_program *c = about;
    int number = node_client_accepted(&n->core, world_clock_ms(n));

    if (number < 0) {
        world_cut_off(w, c);
        return;
    }
    c->is_accepted = true;
    c->is_read = true;
    c->client = (uint32_t)number;
}

static void feed_client(struct world *w, struct world_node *n, void *about)
{
    struct world_program *c = about;
    struct bytes bytes = byte_queue_peek(&c->to_node);

    if (bytes.size == 0 || !c->is_read) {
        LIST_UNLINK(world_program, &n->first_client, c, next);
        node_client_gone(&n->core, world_clock_ms(n), c->client);
        return;
    }
    bytes.size = MIN(bytes.size, WORLD_READ_BYTES);
    if (world_random(w, 7) == 0) {
        bytes.size = 1 + (size_t)world_random(w, bytes.size - 1);
    }
    memcpy(w->scratch, bytes.data, bytes.size);
    world_bytes_drop(&c->to_node, bytes.size);
    world_schedule(w, c, w->now_us + world_random(w, WORLD_DELAY_US));
    node_client_received(&n->core, world_clock_ms(n), c->client, bytes_of(w->scratch, bytes.size));
}

/* --- choosing an input --------------------------------------------------------------------- */

struct input {
    void (*feed)(struct world *w, struct world_node *n, void *about);
    void *about;
    size_t count; /* The inputs that are waiting. */
};

/* Offers an input to a reservoir sample, which chooses each waiting input with equal
 * probability. */
static void offer(struct world *w, struct input *input, bool is_waiting,
        void (*feed)(struct world *, struct world_node *, void *), void *about)
{
    if (is_waiting && world_random(w, input->count++) == 0) {
        input->feed = feed;
        input->about = about;
    }
}

/* A node sees that a client has closed even if it does not read from it. */
static struct input choose_input(struct world *w, struct world_node *n)
{
    struct input i = {.count = 0};

    offer(w, &i, n->socket_count > 0, feed_datagram, NULL);
    offer(w, &i, n->has_sigterm, feed_sigterm, NULL);
    for (struct world_endpoint *end = n->ends; end != NULL; end = end->next) {
        offer(w, &i, has_input(end), feed_link, end);
    }
    for (struct world_program *c = n->first_client; c != NULL; c = c->next) {
        offer(w, &i, !c->is_accepted, accept_client, c);
        offer(w, &i,
                c->is_accepted &&
                        (world_has_ended(c) || (c->is_read && byte_queue_size(&c->to_node) > 0)),
                feed_client, c);
    }
    return i;
}

/* Passes one randomly chosen input to the core. Returns false if no input is waiting. */
static bool feed_one(struct world *w, struct world_node *n)
{
    struct input input = choose_input(w, n);

    if (input.count == 0) {
        return false;
    }
    input.feed(w, n, input.about);
    drain(w, n);
    return true;
}

/* --- output ----------------------------------------------------------------------------------- */

/* Concatenates the pieces into one buffer, up to `room` bytes. */
static struct bytes join_pieces(
        struct world *w, const struct bytes *pieces, size_t count, size_t room)
{
    size_t size = 0;

    room = MIN(room, WORLD_READ_BYTES);
    for (size_t i = 0; i < count && size < room; i++) {
        size_t more = MIN(pieces[i].size, room - size);

        memcpy(w->scratch + size, pieces[i].data, more);
        size += more;
    }
    return bytes_of(w->scratch, size);
}

size_t world_write_link(
        struct world *w, struct world_node *n, struct world_endpoint *end, size_t most)
{
    struct bytes pieces[PIECES_MAX];
    size_t count = shuffle_pool_output(&n->core.pool, end->link, pieces, PIECES_MAX, most);
    struct bytes bytes = join_pieces(w, pieces, count, world_send_space(w, end));

    world_write(w, end, bytes);
    shuffle_pool_written(&n->core.pool, world_clock_ms(n), end->link, bytes.size);
    end->has_output = shuffle_pool_has_output(&n->core.pool, end->link);
    return bytes.size;
}

/* Writes to one connection. Returns false if no connection has both output and buffer space. */
static bool write_one_link(struct world *w, struct world_node *n)
{
    struct world_endpoint *end = n->ends;

    while (end != NULL && (end->state != WORLD_END_UP || !end->has_output ||
                                  (!end->is_reset && world_send_space(w, end) == 0))) {
        end = end->next;
    }
    if (end == NULL) {
        return false;
    }
    if (end->is_reset) {
        close_link(n, end, "broken pipe");
        drain(w, n);
        return true;
    }
    if (w->hooks.write_link != NULL) {
        w->hooks.write_link(w, n, end);
    } else {
        (void)world_write_link(w, n, end, WORLD_READ_BYTES);
    }
    drain(w, n);
    world_count_effect(w, n);
    return true;
}

/* Returns the free space in a program's receive buffer. The buffer grows to hold a larger frame
 * that the program has begun to read. */
static size_t receive_space(const struct world_program *c)
{
    size_t most = WORLD_LOCAL_BYTES;
    struct frame frame;
    size_t size;

    (void)frame_peek(byte_queue_peek(&c->from_node), &frame, &size);
    most = MAX(most, size);
    return byte_queue_size(&c->from_node) < most ? most - byte_queue_size(&c->from_node) : 0;
}

static bool write_client(struct world *w, struct world_node *n, struct world_program *c)
{
    struct bytes pieces[PIECES_MAX];
    size_t room = receive_space(c);
    size_t count;
    struct bytes bytes;

    if (room == 0) {
        return false;
    }
    count = node_client_output(&n->core, c->client, pieces, PIECES_MAX);
    bytes = join_pieces(w, pieces, count, room);
    if (bytes.size == 0) {
        return false;
    }
    world_bytes_add(&c->from_node, bytes);
    node_client_written(&n->core, c->client, bytes.size);
    drain(w, n);
    world_schedule(w, c, w->now_us + world_random(w, WORLD_DELAY_US));
    return true;
}

/* Writes to one program. Returns false if no program can receive any output now. */
static bool write_one_client(struct world *w, struct world_node *n)
{
    for (struct world_program *c = n->first_client; c != NULL; c = c->next) {
        if (c->is_accepted && !c->takes_output && !world_has_ended(c) && write_client(w, n, c)) {
            world_count_effect(w, n);
            return true;
        }
    }
    return false;
}

/* Delivers the output that the node has queued for its clients, just before it exits. */
static void flush_clients(struct world *w, struct world_node *n)
{
    for (struct world_program *c = n->first_client; c != NULL; c = c->next) {
        while (c->is_accepted && write_client(w, n, c)) {
        }
    }
}

/* --- actions of the core -------------------------------------------------------------------- */

static void perform_pool(
        struct world *w, struct world_node *n, const struct shuffle_pool_action *action)
{
    struct world_endpoint *end = n->ends;

    if (action->type == SHUFFLE_POOL_CONNECT) {
        world_connect(w, n, action->link, &action->address);
        return;
    }
    while (end != NULL && (end->link != action->link || end->state == WORLD_END_BACKLOG)) {
        end = end->next;
    }
    if (end == NULL) {
        return;
    }
    switch (action->type) {
    case SHUFFLE_POOL_CLOSE:
        world_close_endpoint(w, end);
        break;
    case SHUFFLE_POOL_FINISH:
        world_shutdown_output(w, end);
        break;
    case SHUFFLE_POOL_WRITE:
        end->has_output = true;
        break;
    case SHUFFLE_POOL_READ:
        end->is_read = action->on;
        break;
    default:
        world_fail(w, n->number, "let an action of type %d out", (int)action->type);
    }
}

static void perform_local(struct world *w, struct world_node *n, const struct local_action *action)
{
    struct world_program *c = world_client(n, action->client);

    if (c != NULL && action->type == LOCAL_READ) {
        c->is_read = action->on;
    } else if (c != NULL && action->type == LOCAL_CLOSE) {
        world_cut_off(w, c);
    } /* LOCAL_WRITE is performed at the end of the turn */
}

static void perform_simulated(
        struct world *w, struct world_node *n, const struct node_action *action)
{
    static const char *const urgencies[] = {[LOG_ERROR] = "error",
            [LOG_WARN] = "warning",
            [LOG_INFO] = "notice",
            [LOG_DEBUG] = "debug"};

    switch (action->type) {
    case NODE_SEND:
        world_send(w, n, &action->to, action->datagram);
        break;
    case NODE_POOL:
        perform_pool(w, n, &action->pool);
        break;
    case NODE_LOCAL:
        perform_local(w, n, &action->local);
        break;
    case NODE_LOG:
        world_trace(w, n->number, "%s: %s", urgencies[action->urgency], action->text);
        break;
    case NODE_STORE_GENERATION:
        n->settings.generation = action->generation;
        n->store.generation = w->options.has_disk ? action->generation : 0;
        break;
    case NODE_STORE_DECISION:
        world_trace(w, n->number, "keeps that epoch %" PRIu64 " is %s", action->decision.epoch,
                action->decision.is_committed ? "committed" : "aborted");
        world_write_store(w, n, action);
        break;
    case NODE_STORE_RESERVATION:
    case NODE_STORE_COMMITS:
    case NODE_STORE_VALUES:
        world_write_store(w, n, action);
        break;
    case NODE_STORE_KEYS:
        node_stored(&n->core, world_clock_ms(n), NODE_STORE_KEYS, NULL);
        break;
    case NODE_READY:
        world_trace(w, n->number, "is active");
        break;
    case NODE_DRAINING_BEGAN:
        world_trace(w, n->number, "drains");
        break;
    case NODE_STOPPED:
        world_trace(w, n->number, "has ended with %d", action->exit_code);
        flush_clients(w, n);
        world_end_process(w, n, WORLD_STOP);
        break;
    }
}

static void drain_one(struct world *w, struct world_node *n)
{
    struct node_action action;

    if (!node_next(&n->core, &action)) {
        n->is_draining = false;
        node_check_fast_path(&n->core);
        shuffle_streams_check_skipped(&n->core.streams);
        world_check_node(w, n);
        return;
    }
    perform_simulated(w, n, &action);
    if (n->is_up) {
        world_count_effect(w, n);
    }
}

/* --- the turn ------------------------------------------------------------------------------------ */

/* Returns the world time at which the node's timer is due. */
static uint64_t timer_us(const struct world *w, const struct world_node *n)
{
    uint64_t now_us = w->now_us + n->clock_us;

    if (n->due_ms == UINT64_MAX) {
        return UINT64_MAX;
    }
    return n->due_ms * 1000 <= now_us ? w->now_us + 1 : n->due_ms * 1000 - n->clock_us;
}

static void fall_asleep(struct world *w, struct world_node *n)
{
    n->phase = WORLD_ASLEEP;
    n->due_ms = node_deadline_ms(&n->core);
    world_wake_at(w, n, choose_input(w, n).count > 0 ? w->now_us + 1 : timer_us(w, n));
}

bool world_step_node(struct world *w, struct world_node *n)
{
    if (n->is_draining) {
        drain_one(w, n);
        return true;
    }
    switch (n->phase) {
    case WORLD_ASLEEP:
        /* A process that was stopped in epoll_wait sees its sockets first. */
        n->loop_us = w->now_us + n->clock_us;
        n->phase = world_random(w, 1) == 0 ? WORLD_TIMERS : WORLD_INPUTS;
        break;
    case WORLD_TIMERS:
        if (n->due_ms <= world_clock_ms(n)) {
            world_set_clock(w, n);
            node_tick(&n->core, world_clock_ms(n));
            drain(w, n);
        }
        n->phase = WORLD_INPUTS;
        break;
    case WORLD_INPUTS:
        if (!feed_one(w, n)) {
            world_set_clock(w, n);
            node_turn(&n->core, world_clock_ms(n));
            drain(w, n);
            n->phase = WORLD_WRITES;
        }
        break;
    case WORLD_WRITES:
        if (!write_one_client(w, n) && !write_one_link(w, n)) {
            fall_asleep(w, n);
            return false;
        }
        break;
    }
    return true;
}

void world_settle(struct world *w, struct world_node *n)
{
    node_leave_fast_path(&n->core); /* The call may have gone straight to a control core. */
    drain(w, n);
    while (n->is_up && !n->is_paused && n->is_draining) {
        drain_one(w, n);
    }
    world_wake(w, n);
}
