/* Long records, and records that wait for a slow sink: a byte must cost the same in each
 * of them, and a further record must not depend on how many wait. */
#include "bench/growth/growth.h"

#include <assert.h>
#include <stdlib.h>

#include "bench/growth/node.h"
#include "shuffle/wire/record.h"

enum {
    PEER = 2,
    SINK = 1,
    SOURCE = 2,
    WORK_BYTES = 8 << 20, /* of records in one round, about */
    RECORD_BYTES = 24,
    RECORDS = 200, /* that are timed */
    TURN = 100, /* records in a turn */
};

/* --- length ------------------------------------------------------------------- */

static double byte_ns(double us, size_t times, size_t bytes)
{
    return us * 1e3 / (double)times / (double)bytes;
}

/* From a local source to a peer. */
static double sent_ns(size_t bytes)
{
    struct growth_node *n = growth_node_new();
    size_t times = 1 + WORK_BYTES / bytes / 8;
    double start_us;
    double us;

    growth_node_meet(n, PEER, "words");
    growth_node_attach_source(n, SOURCE, "words", 1);
    growth_node_settle(n);
    start_us = growth_cpu_us();
    for (size_t i = 0; i < times; i++) {
        growth_node_send(n, SOURCE, bytes);
        growth_node_settle(n);
    }
    us = growth_cpu_us() - start_us;
    assert(n->sent_records == times);
    growth_node_free(n);
    return byte_ns(us, times, bytes);
}

/* From a LaminarDB peer to the local sink. */
static double laminar_ns(size_t bytes)
{
    struct growth_node *n = growth_node_new();
    size_t times = 1 + WORK_BYTES / bytes;
    uint8_t *body = bench_alloc(bytes);
    const struct shuffle_wire_vnode_data data = {.vnode = 1, .body = bytes_of(body, bytes)};
    double start_us;
    double us;

    growth_node_attach_sink(n, SINK, "laminar");
    growth_node_settle(n);
    start_us = growth_cpu_us();
    for (size_t i = 0; i < times; i++) {
        bool is_fine = shuffle_streams_on_laminar_data(&n->st, 1, PEER, PEER, &data, NULL);

        assert(is_fine);
        (void)is_fine;
        growth_node_settle(n);
    }
    us = growth_cpu_us() - start_us;
    assert(n->delivered_records == times);
    growth_node_free(n);
    free(body);
    return byte_ns(us, times, bytes);
}

/* --- backlog ------------------------------------------------------------------- */

static void send(struct growth_node *n, size_t records)
{
    for (size_t i = 0; i < records; i++) {
        growth_node_send(n, SOURCE, RECORD_BYTES);
        if (i % TURN == TURN - 1) {
            growth_node_settle(n);
        }
    }
    growth_node_settle(n);
}

/* So many records wait for a local sink that has no credit. */
static struct growth_node *new_backlog(size_t records)
{
    struct growth_node *n = growth_node_new();

    n->is_slow = true;
    growth_node_attach_sink(n, SINK, "words");
    growth_node_attach_source(n, SOURCE, "words", 1);
    send(n, records);
    assert(n->st.sinks->streams->received_records == records);
    return n;
}

static double enqueued_us(size_t waiting)
{
    struct growth_node *n = new_backlog(waiting);
    double start_us = growth_cpu_us();
    double us;

    for (size_t i = 0; i < RECORDS; i++) {
        growth_node_send(n, SOURCE, RECORD_BYTES);
        growth_node_settle(n);
    }
    us = growth_cpu_us() - start_us;
    assert(n->delivered_records == 0);
    growth_node_free(n);
    return us / RECORDS;
}

/* The sink takes one record after another. */
static double acked_us(size_t waiting)
{
    struct growth_node *n = new_backlog(waiting + RECORDS);
    double start_us = growth_cpu_us();
    double us;

    for (size_t i = 0; i < RECORDS; i++) {
        growth_node_ack(n, SINK, i, RECORD_BYTES);
        growth_node_settle(n);
    }
    us = growth_cpu_us() - start_us;
    assert(n->delivered_records == RECORDS);
    growth_node_free(n);
    return us / RECORDS;
}

/* A connection is replaced, and all records that the peer has not acked are sent again. */
static double resent_us(size_t waiting)
{
    struct growth_node *n = growth_node_new();
    double start_us;
    double us;

    growth_node_meet(n, PEER, "words");
    growth_node_attach_source(n, SOURCE, "words", 1);
    growth_node_settle(n);
    n->is_slow = true;
    send(n, waiting);
    assert(n->sent_records == waiting);
    start_us = growth_cpu_us();
    shuffle_streams_on_link_down(&n->st, 1, PEER);
    growth_node_settle(n);
    shuffle_streams_on_link_up(&n->st, 1, PEER, PEER, true);
    growth_node_settle(n);
    us = growth_cpu_us() - start_us;
    assert(n->sent_records == 2 * waiting);
    growth_node_free(n);
    return us;
}

void growth_records(const struct bench_settings *settings)
{
    growth_print(settings, &(struct growth){"byte of a long record", "in it", "ns CPU",
                                   {24, 256, 4096, 64 << 10, SHUFFLE_RECORD_COMMON_MAX}, sent_ns});
    growth_print(settings, &(struct growth){"byte from LaminarDB", "in the record", "ns CPU",
                                   {1 << 10, 16 << 10, 256 << 10, 4 << 20, 16 << 20}, laminar_ns});
    growth_print(settings, &(struct growth){"record behind a backlog", "of others", "us CPU",
                                   {10, 100, 1000, 10000}, enqueued_us});
    growth_print(settings, &(struct growth){"ack before a backlog", "of others", "us CPU",
                                   {10, 100, 1000, 10000}, acked_us});
    growth_print(settings, &(struct growth){"repeating a backlog", "records", "us CPU",
                                   {100, 1000, 10000, 100000}, resent_us});
}
