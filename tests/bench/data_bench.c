/* Records in DATA frames from one process to another, beside raw sockets (bench_raw.h)
 * that carry one frame for each record. At both ends are streams, a pool and its adaptor;
 * of whole nodes, only the local sockets are missing. The source packs records, which are
 * routed by a key of 8 bytes to one sink, or to one of 3 or 16, each on its own node. The
 * sinks count and acknowledge each record. The sizes are those of records without their
 * headers. As for a node, the variable WEFT_SHUFFLE_VNODES sets the number of vnodes. */
#include <assert.h>
#include <signal.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/macros.h"
#include "bench/bench_raw.h"
#include "shuffle/link/tcp_uv.h"
#include "shuffle/streams.h"
#include "shuffle/wire/record.h"
#include "tests/data_payload.h"
#include "tests/unit/shuffle/self_placed.h"
#include "tests/unit/shuffle/streams_defaults.h"

enum {
    CLIENT = 1, /* the source's program, or the sink's */
    TICK_MS = 10,
    SOURCE_ID = 1,
    SINK_ID = 2, /* the first one's */
    SINKS_MAX = 16,
    KEY_BYTES = 8,
    LIMIT_BYTES = 4 << 20, /* that the sink takes unconfirmed */
};

/* Of all nodes of a process. */
static uv_loop_t loop;

struct node {
    struct budget budget;
    struct block_pool blocks;
    struct shuffle_pool pool;
    struct shuffle_tcp tcp;
    struct shuffle_streams streams;
    uv_timer_t timer;
    struct addr bound;
    struct bench_flow flow;
    uint64_t start_ns;
    uint64_t received_bytes;
    bool is_read; /* the source's program may go on */
    bool is_done; /* all was confirmed */
    bool is_down;
};

/* --- a node's two cores --- */

static void take_frame(struct node *node, const struct shuffle_pool_action *action)
{
    bool is_fine = shuffle_streams_receive(&node->streams, uv_now(&loop), action->link,
            action->node, action->tag, action->payload, NULL);

    assert(is_fine);
    (void)is_fine;
}

static void act_pool(struct node *node, const struct shuffle_pool_action *action)
{
    switch (action->type) {
    case SHUFFLE_POOL_FRAME:
        take_frame(node, action);
        break;
    case SHUFFLE_POOL_UP:
        shuffle_streams_on_link_up(
                &node->streams, uv_now(&loop), action->link, action->node, action->outgoing);
        break;
    case SHUFFLE_POOL_DOWN:
        shuffle_streams_on_link_down(&node->streams, uv_now(&loop), action->link);
        node->is_down = true;
        break;
    case SHUFFLE_POOL_CONNECT:
    case SHUFFLE_POOL_CLOSE:
    case SHUFFLE_POOL_FINISH:
    case SHUFFLE_POOL_WRITE:
    case SHUFFLE_POOL_READ:
        shuffle_tcp_perform(&node->tcp, action);
        break;
    default:
        break;
    }
}

static void client(struct node *node, uint8_t tag, const struct writer *payload)
{
    bool is_fine;

    assert(!payload->failed);
    is_fine = shuffle_streams_on_client_frame(
            &node->streams, uv_now(&loop), CLIENT, tag, writer_bytes(payload), NULL);
    assert(is_fine);
    (void)is_fine;
}

/* The sink's program: counts, and at the end says that all is done. */
static void take_records(struct node *node, struct bytes payload)
{
    struct shuffle_wire_data data;
    size_t count = 0;
    bool is_fine =
            shuffle_wire_decode(SHUFFLE_TAG_DATA, payload, &data) &&
            shuffle_records_count(data.records, SHUFFLE_FORMAT_KEYED, SHUFFLE_RECORD_MAX, &count);

    assert(is_fine);
    (void)is_fine;
    if (node->start_ns == 0) {
        node->start_ns = bench_now_ns();
    }
    node->flow.frames += count;
    node->received_bytes += data.records.size;
}

static void finish(struct node *node)
{
    const struct shuffle_wire_done done = {0, node->flow.frames};
    uint8_t text[32];
    struct writer w = writer_of(text, sizeof(text));

    node->flow.ns = bench_now_ns() - node->start_ns;
    shuffle_wire_encode(&w, SHUFFLE_TAG_DONE, &done);
    client(node, SHUFFLE_TAG_DONE, &w);
}

static void take_for_client(struct node *node, uint8_t tag, struct bytes payload)
{
    switch (tag) {
    case SHUFFLE_TAG_DATA:
        take_records(node, payload);
        break;
    case SHUFFLE_TAG_MARK:
        finish(node);
        break;
    case SHUFFLE_TAG_DONE:
        node->is_done = true;
        break;
    default:
        assert(tag != SHUFFLE_TAG_FAIL);
    }
}

static void act_streams(struct node *node, const struct shuffle_streams_action *action)
{
    uint64_t now_ms = uv_now(&loop);

    switch (action->type) {
    case SHUFFLE_STREAMS_WANT:
        shuffle_pool_want(&node->pool, now_ms, action->node);
        break;
    case SHUFFLE_STREAMS_FRAME:
        (void)shuffle_pool_frame(
                &node->pool, now_ms, action->link, action->tag, action->payload, bytes_of(NULL, 0));
        break;
    case SHUFFLE_STREAMS_BLOCK:
        shuffle_pool_block(&node->pool, uv_now(&loop), action->link, action->block);
        break;
    case SHUFFLE_STREAMS_LINK_USED:
        shuffle_pool_stream_open(&node->pool, now_ms, action->link, action->is_used);
        break;
    case SHUFFLE_STREAMS_CLIENT_FRAME:
        take_for_client(node, action->tag, action->payload);
        break;
    case SHUFFLE_STREAMS_CLIENT_BLOCK:
        take_for_client(node, SHUFFLE_TAG_DATA, data_payload(action->block));
        block_free(action->block);
        break;
    case SHUFFLE_STREAMS_CLIENT_READ:
        node->is_read = action->should_read;
        break;
    default:
        break;
    }
}

static void drain(struct node *node)
{
    struct shuffle_pool_action from_pool;
    struct shuffle_streams_action from_streams;
    bool is_quiet;

    do {
        is_quiet = true;
        while (shuffle_pool_next(&node->pool, &from_pool)) {
            act_pool(node, &from_pool);
            is_quiet = false;
        }
        while (self_placed_next(&node->streams, &from_streams)) {
            act_streams(node, &from_streams);
            is_quiet = false;
        }
    } while (!is_quiet);
}

static void on_turn(void *owner)
{
    drain(owner);
}

static void flush(struct node *node)
{
    shuffle_streams_flush(&node->streams, uv_now(&loop));
    drain(node);
}

static void on_timer(uv_timer_t *timer)
{
    struct node *node = timer->data;

    shuffle_pool_tick(&node->pool, uv_now(&loop));
    shuffle_streams_tick(&node->streams, uv_now(&loop));
    drain(node);
}

/* The sinks listen at one port of different addresses. */
static struct addr sink_addr(size_t index, uint16_t port)
{
    return addr_ipv4(127, 0, 0, (uint8_t)(1 + index), port);
}

static void open_node(struct node *node, uint64_t id, const struct addr *at)
{
    struct shuffle_pool_options pool = shuffle_pool_defaults();
    struct shuffle_streams_options streams = streams_defaults();
    const char *vnodes = getenv("WEFT_SHUFFLE_VNODES");

    if (vnodes != NULL) {
        streams.vnodes = (uint32_t)strtoul(vnodes, NULL, 10);
    }
    memset(node, 0, sizeof(*node));
    node->budget.max_bytes = (size_t)256 << 20;
    block_pool_init(&node->blocks, &node->budget, 8 << 20);
    pool.id = id;
    pool.generation = 1;
    pool.cluster = "bench";
    pool.vnodes = streams.vnodes;
    pool.blocks = &node->blocks;
    shuffle_pool_init(&node->pool, &pool, uv_now(&loop));
    streams.id = id;
    streams.generation = 1;
    streams.blocks = &node->blocks;
    streams.budget = &node->budget;
    shuffle_streams_init(&node->streams, &streams, uv_now(&loop));
    node->tcp.owner = node;
    node->tcp.on_turn = on_turn;
    shuffle_tcp_init(&node->tcp, &loop, &node->pool);
    if (shuffle_tcp_listen(&node->tcp, at, &node->bound, NULL) != 0) {
        bench_die("listen");
    }
    (void)uv_timer_init(&loop, &node->timer);
    node->timer.data = node;
    (void)uv_timer_start(&node->timer, on_timer, TICK_MS, TICK_MS);
}

static void close_node(struct node *node)
{
    uv_close((uv_handle_t *)&node->timer, NULL);
    shuffle_tcp_close(&node->tcp);
    (void)uv_run(&loop, UV_RUN_DEFAULT);
    shuffle_streams_close(&node->streams);
    shuffle_pool_close(&node->pool);
    block_pool_close(&node->blocks);
}

static void attach(struct node *node, uint8_t role, uint32_t want)
{
    struct shuffle_wire_attach attach = {.role = role,
            .format = SHUFFLE_FORMAT_KEYED,
            .want = want,
            .stage = bytes_text("words")};

    shuffle_streams_attach(&node->streams, uv_now(&loop), CLIENT, &attach);
    drain(node);
}

/* --- the sink --- */

static void confirm(struct node *node)
{
    const struct shuffle_wire_grant grant = {
            .taken = node->flow.frames, .limit = node->received_bytes + LIMIT_BYTES};
    uint8_t text[32];
    struct writer w = writer_of(text, sizeof(text));

    shuffle_wire_encode(&w, SHUFFLE_TAG_GRANT, &grant);
    client(node, SHUFFLE_TAG_GRANT, &w);
}

static void open_sinks(struct node nodes[], size_t count)
{
    for (size_t i = 0; i < count; i++) {
        struct addr at = sink_addr(i, nodes[0].bound.port);

        open_node(&nodes[i], SINK_ID + i, &at);
        attach(&nodes[i], SHUFFLE_ROLE_SINK, 1);
    }
}

/* False when its source has left. */
static bool serve(struct node *node)
{
    if (!node->is_down && node->flow.ns == 0) {
        confirm(node);
    }
    flush(node);
    return !node->is_down;
}

static void receive(
        struct bench_seat *seat, size_t record_bytes, size_t sinks_count, struct bench_flow *flow)
{
    static struct node nodes[SINKS_MAX];
    size_t open_count = sinks_count;
    uint64_t received_bytes = 0;

    open_sinks(nodes, sinks_count);
    bench_seat_meet(seat, &nodes[0].bound);
    bench_seat_begin(seat);
    while (open_count > 0) {
        (void)uv_run(&loop, UV_RUN_ONCE);
        open_count = 0;
        for (size_t i = 0; i < sinks_count; i++) {
            open_count += serve(&nodes[i]) ? 1 : 0;
        }
    }
    for (size_t i = 0; i < sinks_count; i++) {
        assert(nodes[i].flow.frames > 0);
        flow->frames += nodes[i].flow.frames;
        flow->ns = nodes[i].flow.ns > flow->ns ? nodes[i].flow.ns : flow->ns;
        received_bytes += nodes[i].received_bytes;
    }
    assert(received_bytes == flow->frames * (SHUFFLE_KEYED_HEAD_BYTES + record_bytes));
}

/* --- the source --- */

/* What the gossip would say of a sink. */
static void tell_of_sink(struct node *node, uint64_t id, const struct addr *at)
{
    uint64_t now_ms = uv_now(&loop);
    struct shuffle_member_sink sink = {.stage = bytes_text("words"), .number = 1};
    struct shuffle_remote_facts peer = {
            .id = id, .generation = 1, .speaks_weft = true, .address = *at};
    struct shuffle_member member = {.id = id,
            .generation = 1,
            .live = true,
            .active = true,
            .speaks_weft = true,
            .sinks = &sink,
            .sinks_count = 1};

    (void)shuffle_pool_update_remote(&node->pool, now_ms, &peer);
    shuffle_streams_update_member(&node->streams, now_ms, &member);
}

/* A DATA frame's payload as a program packs it, and how many records it has. */
static uint8_t *pack(size_t record_bytes, size_t *count, size_t *size)
{
    size_t whole = SHUFFLE_KEYED_HEAD_BYTES + record_bytes;
    uint8_t *payload;

    *count = whole > SHUFFLE_PACK_BYTES ? 1 : SHUFFLE_PACK_BYTES / whole;
    *size = SHUFFLE_DATA_HEAD_BYTES + *count * whole;
    payload = bench_alloc(*size);
    for (size_t i = 0; i < *count; i++) {
        struct writer w = writer_of(payload + SHUFFLE_DATA_HEAD_BYTES + i * whole, whole);

        writer_u32le(&w, (uint32_t)record_bytes);
        writer_u32le(&w, 0);
        writer_u32le(&w, KEY_BYTES);
        assert(!w.failed);
    }
    return payload;
}

/* Each record has another key, its number. */
static void set_keys(uint8_t *payload, size_t record_bytes, size_t count, uint64_t number)
{
    uint8_t *at = payload + SHUFFLE_DATA_HEAD_BYTES + SHUFFLE_KEYED_HEAD_BYTES;

    for (size_t i = 0; i < count; i++) {
        memcpy(at, &number, KEY_BYTES);
        at += SHUFFLE_KEYED_HEAD_BYTES + record_bytes;
        number++;
    }
}

static void say_end(struct node *node, uint64_t sent)
{
    const struct shuffle_wire_mark mark = {.records_before = sent, .flags = SHUFFLE_FLAG_DRAIN};
    uint8_t text[64];
    struct writer w = writer_of(text, sizeof(text));

    shuffle_wire_encode(&w, SHUFFLE_TAG_MARK, &mark);
    client(node, SHUFFLE_TAG_MARK, &w);
}

static void tell_of_sinks(struct node *node, size_t count, uint16_t port)
{
    for (size_t i = 0; i < count; i++) {
        struct addr at = sink_addr(i, port);

        tell_of_sink(node, SINK_ID + i, &at);
    }
}

static void send_records(struct bench_seat *seat, size_t record_bytes, size_t sinks_count,
        uint64_t ms, struct bench_flow *flow)
{
    const struct addr at = addr_ipv4(127, 0, 0, 1, 0);
    static struct node node;
    size_t count;
    size_t size;
    uint8_t *payload = pack(record_bytes, &count, &size);
    uint64_t sent = 0;
    uint64_t end_ns;

    open_node(&node, SOURCE_ID, &at);
    bench_seat_meet(seat, &node.bound);
    bench_seat_begin(seat);
    end_ns = bench_now_ns() + ms * 1000000;
    tell_of_sinks(&node, sinks_count, seat->addrs[BENCH_RECEIVER].port);
    attach(&node, SHUFFLE_ROLE_SOURCE, (uint32_t)sinks_count);
    while (bench_now_ns() < end_ns) {
        /* As much as one read of its socket brings. */
        for (size_t given = 0; node.is_read && given < (128 << 10); given += size) {
            struct writer head = writer_of(payload, SHUFFLE_DATA_HEAD_BYTES);
            struct writer whole = {payload, size, size, false};

            set_keys(payload, record_bytes, count, sent);
            shuffle_wire_encode_data_head(&head, 0, sent);
            client(&node, SHUFFLE_TAG_DATA, &whole);
            sent += count;
            drain(&node);
        }
        flush(&node);
        (void)uv_run(&loop, node.is_read ? UV_RUN_NOWAIT : UV_RUN_ONCE);
    }
    say_end(&node, sent);
    flow->frames = sent;
    while (!node.is_done) {
        flush(&node);
        (void)uv_run(&loop, UV_RUN_ONCE);
    }
    shuffle_pool_leave(&node.pool, uv_now(&loop));
    drain(&node);
    while (node.pool.links_count > 0) {
        (void)uv_run(&loop, UV_RUN_ONCE);
    }
    close_node(&node);
    free(payload);
}

/* --- rounds --- */

struct context {
    size_t sinks_count; /* 0: raw sockets */
    size_t record_bytes;
    uint64_t ms;
};

static void run(struct bench_seat *seat, const void *context)
{
    const struct context *what = context;
    struct bench_flow flow = {0};

    (void)uv_loop_init(&loop);
    if (what->sinks_count == 0) {
        bench_raw(seat, what->record_bytes, what->ms, &flow);
    } else if (seat->number == BENCH_SENDER) {
        send_records(seat, what->record_bytes, what->sinks_count, what->ms, &flow);
    } else {
        receive(seat, what->record_bytes, what->sinks_count, &flow);
    }
    bench_seat_end(seat, &flow, sizeof(flow));
}

static double rate_of(size_t sinks_count, size_t record_bytes, uint64_t ms)
{
    struct context what = {sinks_count, record_bytes, ms};
    struct bench_flow flows[BENCH_ENDS];

    bench_fleet(BENCH_ENDS, run, &what, flows, sizeof(flows[0]));
    assert(flows[BENCH_RECEIVER].frames > 0);
    assert(sinks_count == 0 || flows[BENCH_RECEIVER].frames == flows[BENCH_SENDER].frames);
    return bench_flow_rate(&flows[BENCH_RECEIVER]);
}

static void print_row(
        const struct bench_settings *settings, const char *name, double ours[], const double raw[])
{
    double baseline[BENCH_ROUNDS_MAX];
    struct bench_row row = {.name = name, .unit = "k/s", .beside = "raw"};

    for (int i = 0; i < settings->rounds; i++) {
        baseline[i] = raw[i];
    }
    row.value = bench_median(ours, settings->rounds) / 1e3;
    row.baseline = bench_median(baseline, settings->rounds) / 1e3;
    bench_print(settings, &row);
}

static void run_size(const struct bench_settings *settings, size_t bytes)
{
    static const size_t sinks[] = {1, 3, SINKS_MAX};
    double ours[3][BENCH_ROUNDS_MAX];
    double raw[BENCH_ROUNDS_MAX];
    char size[BENCH_NAME_BYTES];
    char name[BENCH_NAME_BYTES + 32];

    (void)bench_name_size(size, "records", bytes);
    for (int i = 0; i < settings->rounds; i++) {
        raw[i] = rate_of(0, bytes, settings->ms);
        for (size_t k = 0; k < 3; k++) {
            ours[k][i] = rate_of(sinks[k], bytes, settings->ms);
        }
    }
    print_row(settings, size, ours[0], raw);
    for (size_t k = 1; k < 3; k++) {
        (void)snprintf(name, sizeof(name), "%s, %zu sinks", size, sinks[k]);
        print_row(settings, name, ours[k], raw);
    }
}

int main(int argc, char **argv)
{
    static const size_t sizes[] = {64, 1024, 24 * 1024, 64 * 1024};
    struct bench_settings settings = {.rounds = 9, .ms = 200};

    (void)signal(SIGPIPE, SIG_IGN);
    bench_parse(&settings, argc, argv);
    if (settings.numbers_count == 0) {
        memcpy(settings.numbers, sizes, sizeof(sizes));
        settings.numbers_count = COUNT_OF(sizes);
    }
    for (size_t i = 0; i < settings.numbers_count; i++) {
        run_size(&settings, settings.numbers[i]);
    }
    return 0;
}
