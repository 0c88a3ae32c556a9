/* A record, or a whole query, while other programs of the node are attached and idle: the whole
 * node takes part, without sockets. */
#include "bench/growth/growth.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/frames/frame.h"
#include "node/core/node.h"
#include "shuffle/wire/record.h"
#include "tests/unit/shuffle/streams_defaults.h"

enum {
    INTERVAL_MS = 500,
    CREDIT_BYTES = 1 << 20,
    FRAME_BYTES = 256,
    WARM_UP_RECORDS = 100,
    RECORDS = 2000, /* that are timed */
    QUERIES = 400, /* As many again warm the node up, and fill its table of ended streams. */
    PEERS = 9, /* Each stage of peers has so many sources. */
};

/* A node with a source and a sink of the stage `busy`, and sinks of other stages. */
struct programs {
    struct node node;
    uint64_t now_ms;
    uint32_t source;
    uint32_t sink;
    uint32_t grant_flags; /* of the sink */
    uint64_t records; /* sent, and acked by the sink */
    uint64_t written_bytes; /* to the sink */
};

static void write_out(struct programs *p, uint32_t client)
{
    struct bytes pieces[8];
    size_t count;

    while ((count = node_client_output(&p->node, client, pieces, 8)) > 0) {
        size_t bytes = 0;

        for (size_t i = 0; i < count; i++) {
            bytes += pieces[i].size;
        }
        node_client_written(&p->node, client, bytes);
        p->written_bytes += client == p->sink ? bytes : 0;
    }
}

/* As the process does it at the end of a turn of its loop. */
static void end_turn(struct programs *p)
{
    struct node_action action;

    node_turn(&p->node, p->now_ms);
    while (node_next(&p->node, &action)) {
        if (action.type == NODE_LOCAL && action.local.type == LOCAL_WRITE) {
            write_out(p, action.local.client);
        }
        assert(action.type != NODE_LOCAL || action.local.type != LOCAL_CLOSE);
    }
    (void)node_deadline_ms(&p->node);
}

static void send_frame(struct programs *p, uint32_t client, uint8_t tag, const void *frame)
{
    uint8_t bytes[FRAME_BYTES];
    struct writer w = writer_of(bytes + FRAME_HEADER_BYTES, sizeof(bytes) - FRAME_HEADER_BYTES);

    shuffle_wire_encode(&w, tag, frame);
    assert(!w.failed);
    frame_put_header(bytes, tag, w.size);
    node_client_received(&p->node, p->now_ms, client, bytes_of(bytes, FRAME_HEADER_BYTES + w.size));
}

static uint32_t attach(struct programs *p, uint8_t role, const char *stage)
{
    const struct shuffle_wire_attach attach = {
            .role = role, .format = SHUFFLE_FORMAT_WHOLE, .stage = bytes_text(stage)};
    int client = node_client_accepted(&p->node, p->now_ms);

    assert(client >= 0);
    send_frame(p, (uint32_t)client, SHUFFLE_TAG_ATTACH, &attach);
    if (role == SHUFFLE_ROLE_SINK) {
        send_frame(p, (uint32_t)client, SHUFFLE_TAG_GRANT,
                &(struct shuffle_wire_grant){.limit = CREDIT_BYTES});
    }
    end_turn(p);
    return (uint32_t)client;
}

static void start_node(struct programs *p)
{
    const struct addr address = addr_ipv4(127, 0, 0, 1, 7741);
    struct node_options options = {.id = 1,
            .generation = 1,
            .name = "bench",
            .cluster = "bench",
            .version = "0",
            .gossip_addr = address,
            .seed = 1,
            .gossip = gossip_options_default(INTERVAL_MS),
            .pool = shuffle_pool_defaults(),
            .streams = streams_defaults(),
            .checkpoint = {.align_timeout_ms = 8000, .patience = 2},
            .memory_budget_bytes = (size_t)128 << 20};
    int code;

    options.pool.vnodes = options.streams.vnodes;
    p->now_ms = 1000;
    code = node_init(&p->node, &options, p->now_ms, NULL);
    assert(code == 0);
    (void)code;
    node_permit_direct_clients(&p->node);
    node_listening(&p->node, p->now_ms, &address);
    end_turn(p);
    assert(p->node.state == NODE_ACTIVE);
}

static struct programs *new_programs(size_t others)
{
    struct programs *p = bench_alloc(sizeof(*p));

    start_node(p);
    for (size_t i = 0; i < others; i++) {
        char stage[32];

        (void)snprintf(stage, sizeof(stage), "idle-%zu", i);
        (void)attach(p, SHUFFLE_ROLE_SINK, stage);
    }
    p->sink = attach(p, SHUFFLE_ROLE_SINK, "busy");
    p->source = attach(p, SHUFFLE_ROLE_SOURCE, "busy");
    return p;
}

static void free_programs(struct programs *p)
{
    node_close(&p->node);
    free(p);
}

/* Sends a record, and acks it. */
static void pass_record(struct programs *p)
{
    static const uint8_t record[] = {4, 0, 0, 0, 'w', 'e', 'f', 't'};
    uint64_t before = p->written_bytes;

    send_frame(p, p->source, SHUFFLE_TAG_DATA,
            &(struct shuffle_wire_data){
                    .first = p->records++, .records = bytes_of(record, sizeof(record))});
    end_turn(p);
    assert(p->written_bytes > before);
    send_frame(p, p->sink, SHUFFLE_TAG_GRANT,
            &(struct shuffle_wire_grant){.taken = p->records,
                    .limit = CREDIT_BYTES + p->records * sizeof(record),
                    .flags = p->grant_flags});
    end_turn(p);
}

static double record_us(size_t others)
{
    struct programs *p = new_programs(others);
    double start_us;
    double us;

    for (int i = 0; i < WARM_UP_RECORDS; i++) {
        pass_record(p);
    }
    start_us = growth_cpu_us();
    for (int i = 0; i < RECORDS; i++) {
        pass_record(p);
    }
    us = growth_cpu_us() - start_us;
    free_programs(p);
    return us / RECORDS;
}

/* --- queries --- */

static uint32_t attach_handle(struct programs *p, uint8_t role, const char *stage)
{
    static const char to_self[] = "\0001:" SHUFFLE_HANDLE_OPTION;
    const struct shuffle_wire_attach attach = {.role = role,
            .format = SHUFFLE_FORMAT_WHOLE,
            .stage = bytes_text(stage),
            .name = role == SHUFFLE_ROLE_SINK ? bytes_text(SHUFFLE_HANDLE_OPTION)
                                              : bytes_of(to_self, sizeof(to_self) - 1)};
    uint32_t client = node_direct_client_accepted(&p->node, p->now_ms);

    send_frame(p, client, SHUFFLE_TAG_ATTACH, &attach);
    end_turn(p);
    return client;
}

static void open_stage(struct programs *p, size_t number, size_t sources)
{
    char stage[32];

    (void)snprintf(stage, sizeof(stage), "query-%zu", number);
    p->grant_flags = SHUFFLE_GRANT_PER_SENDER | SHUFFLE_GRANT_REPORTS | SHUFFLE_GRANT_EXITING;
    p->sink = attach_handle(p, SHUFFLE_ROLE_SINK, stage);
    send_frame(p, p->sink, SHUFFLE_TAG_GRANT,
            &(struct shuffle_wire_grant){.limit = CREDIT_BYTES, .flags = p->grant_flags});
    for (size_t i = 0; i < sources; i++) {
        p->source = attach_handle(p, SHUFFLE_ROLE_SOURCE, stage);
    }
    p->records = 0;
}

/* Opens a stage, passes a record through it, and closes it. A millisecond passes meanwhile. */
static void run_query(struct programs *p, size_t number)
{
    open_stage(p, number, 1);
    pass_record(p);
    node_client_gone(&p->node, p->now_ms, p->source);
    node_client_gone(&p->node, p->now_ms, p->sink);
    end_turn(p);
    node_tick(&p->node, ++p->now_ms);
    end_turn(p);
}

static double query_us(size_t stages)
{
    struct programs *p = bench_alloc(sizeof(*p));
    double start_us = 0;
    double us;

    start_node(p);
    for (size_t i = 0; i < stages; i++) {
        open_stage(p, i, PEERS);
    }
    for (size_t i = 0; i < (size_t)2 * QUERIES; i++) {
        if (i == QUERIES) {
            start_us = growth_cpu_us();
        }
        run_query(p, stages + i);
    }
    us = growth_cpu_us() - start_us;
    assert(p->node.streams.instreams_count == stages * PEERS);
    free_programs(p);
    return us / QUERIES;
}

void growth_programs(const struct bench_settings *settings)
{
    growth_print(settings, &(struct growth){"record beside programs", "attached and idle", "us CPU",
                                   {1, 32, 256, LOCAL_LONG_LIVED_MAX - 2}, record_us});
    growth_print(settings, &(struct growth){"query beside stages", "idle among nine peers",
                                   "us CPU", {1, 10, 100, 1000}, query_us});
}
