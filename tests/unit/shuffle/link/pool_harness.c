#include "tests/unit/shuffle/link/pool_harness.h"

#include <inttypes.h>

void net_init(struct net *net)
{
    memset(net, 0, sizeof(*net));
    net->now_ms = 1000;
    net->pipe_max = 256 * 1024;
    net->fake_peer_address = addr_ipv4(10, 9, 9, 9, 99);
    net->silent_address = addr_ipv4(10, 8, 8, 8, 88);
}

struct shuffle_pool_options net_options(uint64_t id)
{
    struct shuffle_pool_options options = shuffle_pool_defaults();

    options.id = id;
    options.generation = 100 * id;
    options.cluster = "weft";
    options.vnodes = 256;
    options.seed = id;
    return options;
}

struct shuffle_pool *net_add_with(
        struct net *net, int index, struct shuffle_pool_options options, size_t budget_bytes)
{
    struct net_node *node = &net->nodes[index];

    memset(node, 0, sizeof(*node));
    node->exists = true;
    node->budget.max_bytes = budget_bytes;
    block_pool_init(&node->blocks, &node->budget, 1 << 20);
    options.blocks = &node->blocks;
    shuffle_pool_init(&node->pool, &options, net->now_ms);
    node->address = addr_ipv4(10, 0, 0, (uint8_t)options.id, 7742);
    node->is_listening = true;
    node->pool.listening = node->address;
    net->kv[options.id] = (struct shuffle_remote_facts){
            .id = options.id,
            .generation = options.generation,
            .speaks_weft = true,
            .address = node->address,
    };
    return &node->pool;
}

struct shuffle_pool *net_add(struct net *net, int index)
{
    return net_add_with(net, index, net_options((uint64_t)index + 1), (size_t)128 * 1024 * 1024);
}

int net_hello(
        struct shuffle_pool *pool, uint64_t now_ms, uint64_t peer, uint64_t id, struct error *err)
{
    uint8_t payload[SHUFFLE_HELLO_BYTES];
    struct writer w = writer_of(payload, sizeof(payload));
    struct outbox_frame frame = {.kind = OUTBOX_BULK, .tag = SHUFFLE_TAG_HELLO};

    writer_u64le(&w, id);
    frame.body = writer_bytes(&w);
    return shuffle_pool_send(pool, now_ms, peer, &frame, err);
}

void net_barrier(struct shuffle_pool *pool, uint64_t now_ms, const uint64_t peers[],
        size_t peers_count, const struct shuffle_wire_barrier *barrier)
{
    for (size_t i = 0; i < peers_count; i++) {
        shuffle_pool_barrier(pool, now_ms, peers[i], barrier);
    }
}

static void net_log(struct net *net, int index, const char *format, ...)
        __attribute__((format(printf, 3, 4)));

static void net_log(struct net *net, int index, const char *format, ...)
{
    char *log = net->nodes[index].log;
    size_t used = strlen(log);
    va_list arguments;

    if (used > 0 && used + 1 < NET_LOG_BYTES) {
        log[used++] = ' ';
        log[used] = '\0';
    }
    va_start(arguments, format);
    (void)vsnprintf(log + used, NET_LOG_BYTES - used, format, arguments);
    va_end(arguments);
}

const char *net_take_log(struct net *net, int index)
{
    static char said[NET_LOG_BYTES];

    memcpy(said, net->nodes[index].log, sizeof(said));
    net->nodes[index].log[0] = '\0';
    return said;
}

/* The wire of a node's link, and the side; NULL after it has closed. */
static struct wire *net_wire(struct net *net, int index, uint32_t link, int *side)
{
    for (int i = 0; i < net->wires_count; i++) {
        for (*side = 0; *side < 2; (*side)++) {
            if (net->wires[i].node[*side] == index && net->wires[i].link[*side] == link &&
                    link != 0) {
                return &net->wires[i];
            }
        }
    }
    return NULL;
}

static struct wire *net_new_wire(struct net *net, int from, uint32_t link, int to)
{
    struct wire *wire = &net->wires[net->wires_count++];

    assert_true(net->wires_count <= NET_WIRES_MAX);
    wire->node[0] = from;
    wire->node[1] = to;
    wire->link[0] = link;
    return wire;
}

static int net_listener(const struct net *net, const struct addr *at)
{
    for (int i = 0; i < NET_NODES_MAX; i++) {
        if (net->nodes[i].exists && net->nodes[i].is_listening &&
                addr_equal(&net->nodes[i].address, at)) {
            return i;
        }
    }
    if (addr_equal(at, &net->fake_peer_address)) {
        return FAKE_PEER;
    }
    return NO_LISTENER;
}

static void net_connect(struct net *net, int index, const struct shuffle_pool_action *action)
{
    int to = net_listener(net, &action->address);
    struct wire *wire = net_new_wire(net, index, action->link, to);
    struct shuffle_pool *pool = &net->nodes[index].pool;

    if (addr_equal(&action->address, &net->silent_address)) {
        return;
    }
    if (to == NO_LISTENER ||
            (to >= 0 && shuffle_pool_accepted(&net->nodes[to].pool, net->now_ms,
                                &net->nodes[index].address, &wire->link[1]) != 0)) {
        shuffle_pool_connect_failed(pool, net->now_ms, action->link, true, "connection refused");
        return;
    }
    shuffle_pool_connected(pool, net->now_ms, action->link);
}

static void net_perform(struct net *net, int index, const struct shuffle_pool_action *action)
{
    struct net_node *node = &net->nodes[index];
    int side;
    struct wire *wire = net_wire(net, index, action->link, &side);

    switch (action->type) {
    case SHUFFLE_POOL_CONNECT:
        net_connect(net, index, action);
        break;
    case SHUFFLE_POOL_CLOSE:
        if (wire != NULL) {
            wire->pipe[side].ended = true;
            wire->link[side] = 0;
        }
        break;
    case SHUFFLE_POOL_FINISH:
        wire->pipe[side].ended = true;
        break;
    case SHUFFLE_POOL_WRITE:
        wire->dirty[side] = true;
        break;
    case SHUFFLE_POOL_READ:
        wire->unread[side] = !action->on;
        break;
    case SHUFFLE_POOL_RESOLVE:
        node->resolves++;
        if (!net->ignores_resolve) {
            (void)shuffle_pool_update_remote(&node->pool, net->now_ms, &net->kv[action->node]);
        }
        break;
    case SHUFFLE_POOL_UP:
        net_log(net, index, "up:%" PRIu64 "%s%s", action->node, action->outgoing ? ">" : "<",
                action->dialect == SHUFFLE_WEFT_DIALECT ? "weft" : "laminar");
        break;
    case SHUFFLE_POOL_DOWN:
        net_log(net, index, "down:%" PRIu64 "%s%s", action->node, action->outgoing ? ">" : "<",
                shuffle_close_reason_word(action->reason));
        break;
    case SHUFFLE_POOL_UNREACHABLE:
        net_log(net, index, "unreachable:%" PRIu64 ":%d", action->node, action->code);
        break;
    case SHUFFLE_POOL_FRAME:
    case SHUFFLE_POOL_LAMINAR:
        node->frames++;
        node->payload_bytes += action->payload.size;
        node->last = *action;
        if (node->frames < 200) {
            net_log(net, index, "%02x:%" PRIu64 ":%zu", action->tag, action->node,
                    action->payload.size);
        }
        break;
    case SHUFFLE_POOL_BARRIER_SENT:
        net_log(net, index, "barrier:%" PRIu64 ":%d", action->node, action->code);
        break;
    case SHUFFLE_POOL_CONTACT:
    case SHUFFLE_POOL_INTRODUCED:
    case SHUFFLE_POOL_ANSWERED:
        net->nodes[index].contacts++;
        break;
    case SHUFFLE_POOL_REFUSED:
        net_log(net, index, "refused:%s:%" PRIx64,
                shuffle_drop_name((enum shuffle_drop)action->code), action->key);
        break;
    }
}

bool net_drain(struct net *net, int index)
{
    struct net_node *node = &net->nodes[index];
    struct shuffle_pool_action action;
    bool did = false;

    while (shuffle_pool_next(&node->pool, &action)) {
        net_perform(net, index, &action);
        did = true;
        if (node->budget.used_bytes > node->used_max) {
            node->used_max = node->budget.used_bytes;
        }
    }
    shuffle_pool_check(&node->pool);
    return did;
}

void pipe_write(struct pipe *pipe, struct bytes bytes)
{
    if (pipe->size + bytes.size > pipe->capacity) {
        pipe->capacity = (pipe->size + bytes.size) * 2;
        pipe->bytes = realloc(pipe->bytes, pipe->capacity);
        assert_non_null(pipe->bytes);
    }
    if (bytes.size > 0) {
        memcpy(pipe->bytes + pipe->size, bytes.data, bytes.size);
    }
    pipe->size += bytes.size;
}

bool net_write(struct net *net, struct wire *wire, int side)
{
    struct net_node *node = &net->nodes[wire->node[side]];
    struct pipe *pipe = &wire->pipe[side];
    size_t room = net->pipe_max - (pipe->size - pipe->taken);
    struct bytes pieces[16];
    size_t count = shuffle_pool_output(&node->pool, wire->link[side], pieces, 16, room);
    size_t bytes = 0;

    for (size_t i = 0; i < count; i++) {
        pipe_write(pipe, pieces[i]);
        bytes += pieces[i].size;
    }
    shuffle_pool_written(&node->pool, net->now_ms, wire->link[side], bytes);
    wire->dirty[side] = shuffle_pool_has_output(&node->pool, wire->link[side]);
    return bytes > 0;
}

/* Passes one read to the pool at `side`. */
static bool net_read(struct net *net, struct wire *wire, int side)
{
    struct net_node *node = &net->nodes[wire->node[side]];
    struct pipe *pipe = &wire->pipe[1 - side];
    size_t size = pipe->size - pipe->taken;

    if (wire->unread[side]) {
        return false;
    }
    if (size > 0) {
        /* in memory of its exact size, so that the sanitizer detects a read beyond
         * it */
        uint8_t *read;

        size = size < 128 * 1024 ? size : 128 * 1024;
        read = malloc(size);
        assert_non_null(read);
        memcpy(read, pipe->bytes + pipe->taken, size);
        pipe->taken += size;
        shuffle_pool_received(&node->pool, net->now_ms, wire->link[side], bytes_of(read, size));
        net_drain(net, wire->node[side]);
        free(read);
        return true;
    }
    if (pipe->ended && !pipe->end_taken) {
        pipe->end_taken = true;
        shuffle_pool_closed(&node->pool, net->now_ms, wire->link[side], NULL);
        net_drain(net, wire->node[side]);
        return true;
    }
    return false;
}

static bool net_turn_side(struct net *net, struct wire *wire, int side)
{
    bool did = false;

    if (wire->node[side] < 0) {
        return false;
    }
    if (wire->link[side] != 0 && wire->dirty[side]) {
        did = net_write(net, wire, side);
    }
    if (wire->link[side] != 0) {
        did = net_read(net, wire, side) || did;
    }
    return did;
}

void net_run(struct net *net)
{
    bool did = true;

    while (did) {
        did = false;
        for (int i = 0; i < NET_NODES_MAX; i++) {
            did = (net->nodes[i].exists && net_drain(net, i)) || did;
        }
        for (int i = 0; i < net->wires_count; i++) {
            did = net_turn_side(net, &net->wires[i], 0) || did;
            did = net_turn_side(net, &net->wires[i], 1) || did;
        }
    }
}

static uint64_t net_deadline_ms(const struct net *net)
{
    uint64_t deadline_ms = UINT64_MAX;

    for (int i = 0; i < NET_NODES_MAX; i++) {
        if (net->nodes[i].exists) {
            uint64_t ms = net->nodes[i].pool.deadline_ms;

            deadline_ms = ms < deadline_ms ? ms : deadline_ms;
        }
    }
    return deadline_ms;
}

void net_advance(struct net *net, uint64_t ms)
{
    uint64_t until_ms = net->now_ms + ms;
    int in_place = 0;

    net_run(net);
    while (net->now_ms < until_ms) {
        uint64_t next_ms = net_deadline_ms(net);

        in_place = next_ms <= net->now_ms ? in_place + 1 : 0;
        assert_in_range(in_place, 0, 3);
        next_ms = next_ms < net->now_ms ? net->now_ms : next_ms;
        net->now_ms = next_ms < until_ms ? next_ms : until_ms;
        for (int i = 0; i < NET_NODES_MAX; i++) {
            if (net->nodes[i].exists) {
                shuffle_pool_tick(&net->nodes[i].pool, net->now_ms);
            }
        }
        net_run(net);
    }
}

void net_report(struct net *net, int index, uint64_t id)
{
    (void)shuffle_pool_update_remote(&net->nodes[index].pool, net->now_ms, &net->kv[id]);
}

void net_report_all(struct net *net)
{
    for (int i = 0; i < NET_NODES_MAX; i++) {
        for (uint64_t id = 1; id <= NET_NODES_MAX; id++) {
            if (net->nodes[i].exists && net->kv[id].id != 0) {
                net_report(net, i, id);
            }
        }
    }
}

void net_kill(struct net *net, int index)
{
    struct net_node *node = &net->nodes[index];
    struct shuffle_pool_action action;

    for (int i = 0; i < net->wires_count; i++) {
        for (int side = 0; side < 2; side++) {
            if (net->wires[i].node[side] == index) {
                net->wires[i].pipe[side].ended = true;
                net->wires[i].link[side] = 0;
            }
        }
    }
    while (shuffle_pool_next(&node->pool, &action)) {
    }
    shuffle_pool_close(&node->pool);
    block_pool_close(&node->blocks);
    assert_int_equal(node->budget.used_bytes, 0);
    node->exists = false;
}

void net_close(struct net *net)
{
    for (int i = 0; i < NET_NODES_MAX; i++) {
        if (net->nodes[i].exists) {
            net_kill(net, i);
        }
    }
    while (net->wires_count > 0) {
        struct wire *wire = &net->wires[--net->wires_count];

        free(wire->pipe[0].bytes);
        free(wire->pipe[1].bytes);
    }
}

void net_expect_log(struct net *net, int index, const char *expected)
{
    net_run(net);
    assert_string_equal(net_take_log(net, index), expected);
}

void net_want(struct net *net, int index, uint64_t peer)
{
    shuffle_pool_want(&net->nodes[index].pool, net->now_ms, peer);
    net_run(net);
}

/* --- simulated peers --- */

struct wire *peer_connects_from(struct net *net, int index, struct addr from)
{
    struct wire *wire = net_new_wire(net, FAKE_PEER, 1, index);

    if (shuffle_pool_accepted(&net->nodes[index].pool, net->now_ms, &from, &wire->link[1]) != 0) {
        wire->pipe[1].ended = true;
    }
    return wire;
}

struct wire *peer_connects(struct net *net, int index)
{
    return peer_connects_from(net, index, addr_ipv4(10, 7, 7, 7, 777));
}

struct wire *peer_accepts(struct net *net)
{
    for (int i = net->wires_count; i > 0; i--) {
        if (net->wires[i - 1].node[1] == FAKE_PEER) {
            return &net->wires[i - 1];
        }
    }
    return NULL;
}

static int stranger_side(const struct wire *wire)
{
    return wire->node[0] == FAKE_PEER ? 0 : 1;
}

void stranger_says_bytes(struct net *net, struct wire *wire, struct bytes bytes)
{
    pipe_write(&wire->pipe[stranger_side(wire)], bytes);
    net_run(net);
}

void peer_writes(struct net *net, struct wire *wire, const char *hex)
{
    uint8_t bytes[512];

    stranger_says_bytes(net, wire, hex_decode(hex, bytes, sizeof(bytes)));
}

void stranger_ends(struct net *net, struct wire *wire)
{
    wire->pipe[stranger_side(wire)].ended = true;
    net_run(net);
}

const char *peer_received(const struct wire *wire)
{
    static char hex[2048];
    const struct pipe *pipe = &wire->pipe[1 - stranger_side(wire)];

    hex[0] = '\0';
    for (size_t i = 0; i < pipe->size && i * 2 + 3 < sizeof(hex); i++) {
        (void)snprintf(hex + i * 2, 3, "%02x", pipe->bytes[i]);
    }
    return hex;
}

bool peer_is_closed(const struct wire *wire)
{
    return wire->link[1 - stranger_side(wire)] == 0;
}
