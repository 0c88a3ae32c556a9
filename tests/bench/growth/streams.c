/* Streams: many sources with one sink, many sources on one node, and one source with
 * many sinks. A record must cost the same however many streams are idle. */
#include "bench/growth/growth.h"

#include <assert.h>
#include <stdio.h>

#include "bench/growth/node.h"
#include "shuffle/wire/record.h"

enum {
    PEER = 2,
    LINK = 5000, /* that the peer made */
    CLIENT = 1,
    RECORD_BYTES = 24,
    RECORDS = 200, /* that are timed */
};

/* --- streams at one sink ---------------------------------------------------- */

static void open_streams(struct growth_node *n, size_t count)
{
    uint8_t packed[SHUFFLE_SINK_BYTES];
    struct writer w = writer_of(packed, sizeof(packed));
    struct shuffle_wire_open open = {.format = SHUFFLE_FORMAT_WHOLE, .stage = bytes_text("words")};

    shuffle_wire_put_sink(&w, &(struct shuffle_sink_id){GROWTH_SELF, 1, 1});
    open.sinks.packed = writer_bytes(&w);
    open.placement_id = shuffle_placement_id(n->st.options.vnodes, &open.sinks);
    for (uint32_t i = 1; i <= count; i++) {
        open.stream = i;
        open.source = (struct shuffle_source_id){PEER, 1, i};
        growth_node_receive(n, PEER, LINK, SHUFFLE_TAG_OPEN, &open);
    }
    growth_node_settle(n);
    assert(n->st.instreams_count == count);
}

static struct growth_node *new_sink(void)
{
    struct growth_node *n = growth_node_new();

    growth_node_meet(n, PEER, "");
    growth_node_attach_sink(n, CLIENT, "words");
    growth_node_settle(n);
    return n;
}

static double opening_us(size_t streams)
{
    struct growth_node *n = new_sink();
    double start_us = growth_cpu_us();
    double us;

    open_streams(n, streams);
    for (uint32_t i = 1; i <= streams; i++) {
        growth_node_receive(n, PEER, LINK, SHUFFLE_TAG_MARK,
                &(struct shuffle_wire_mark){.stream = i, .flags = SHUFFLE_FLAG_DRAIN});
    }
    growth_node_settle(n);
    us = growth_cpu_us() - start_us;
    assert(n->st.instreams_count == 0);
    growth_node_free(n);
    return us;
}

static double opening_bytes(size_t streams)
{
    struct growth_node *n = new_sink();
    double before = growth_memory_bytes();
    double bytes;

    open_streams(n, streams);
    bytes = growth_memory_bytes() - before;
    growth_node_free(n);
    return bytes;
}

static double receiving_us(size_t streams)
{
    static const uint8_t record[RECORD_BYTES] = {RECORD_BYTES - SHUFFLE_WHOLE_HEAD_BYTES};
    struct growth_node *n = new_sink();
    double start_us;
    double us;

    open_streams(n, streams);
    start_us = growth_cpu_us();
    for (uint64_t i = 0; i < RECORDS; i++) {
        growth_node_receive(n, PEER, LINK, SHUFFLE_TAG_DATA,
                &(struct shuffle_wire_data){.stream = (uint32_t)(1 + i % streams),
                        .first = i / streams,
                        .records = bytes_of(record, sizeof(record))});
        growth_node_settle(n);
    }
    us = growth_cpu_us() - start_us;
    assert(n->delivered_records == RECORDS);
    growth_node_free(n);
    return us / RECORDS;
}

/* --- sources on one node, and sinks of one source ------------------------------ */

static double send_us(struct growth_node *n, size_t sources)
{
    double start_us = growth_cpu_us();

    for (size_t i = 0; i < RECORDS; i++) {
        growth_node_send(n, (uint32_t)(1 + i % sources), RECORD_BYTES);
        growth_node_settle(n);
    }
    return (growth_cpu_us() - start_us) / RECORDS;
}

static double sources_us(size_t sources)
{
    struct growth_node *n = growth_node_new();
    double us;

    growth_node_meet(n, PEER, "words");
    for (uint32_t i = 1; i <= sources; i++) {
        growth_node_attach_source(n, i, "words", 1);
    }
    growth_node_settle(n);
    us = send_us(n, sources);
    assert(n->st.stages->established_count == sources);
    assert(n->sent_records == RECORDS);
    growth_node_free(n);
    return us;
}

static struct growth_node *new_source(size_t sinks)
{
    struct growth_node *n = growth_node_new();

    for (uint64_t i = 0; i < sinks; i++) {
        growth_node_meet(n, PEER + i, "words");
    }
    growth_node_settle(n);
    return n;
}

static double sinks_us(size_t sinks)
{
    struct growth_node *n = new_source(sinks);
    double us;

    growth_node_attach_source(n, CLIENT, "words", (uint32_t)sinks);
    growth_node_settle(n);
    us = send_us(n, 1);
    assert(n->st.sources->streams_count == sinks);
    growth_node_free(n);
    return us;
}

/* It takes over the placement of another source. */
static double start_us(size_t sinks)
{
    struct growth_node *n = new_source(sinks);
    double begin_us;
    double us;

    growth_node_attach_source(n, CLIENT + 1, "words", (uint32_t)sinks);
    growth_node_settle(n);
    begin_us = growth_cpu_us();
    growth_node_attach_source(n, CLIENT, "words", (uint32_t)sinks);
    growth_node_settle(n);
    us = growth_cpu_us() - begin_us;
    assert(n->st.stages->established_count == 2);
    growth_node_free(n);
    return us;
}

void growth_streams(const struct bench_settings *settings)
{
    growth_print(settings, &(struct growth){"opening streams", "at one sink", "us CPU",
                                   {16, 64, 256, 1024, 4096}, opening_us});
    growth_print(settings, &(struct growth){"memory of streams", "at one sink", "B",
                                   {16, 64, 256, 1024, 4096}, opening_bytes});
    growth_print(settings, &(struct growth){"record of a stream", "at one sink", "us CPU",
                                   {16, 64, 256, 1024, 4096}, receiving_us});
    growth_print(settings, &(struct growth){"record of a source", "on one node", "us CPU",
                                   {1, 8, 64, 1024}, sources_us});
    growth_print(settings, &(struct growth){"record to a sink", "of one stage", "us CPU",
                                   {1, 10, 100, 1000}, sinks_us});
    growth_print(settings,
            &(struct growth){"starting a source", "sinks", "us CPU", {1, 10, 100, 1000}, start_us});
}
