/* One of the two programs of the benchmark in peers_bench.py.
 *
 *     peers_pair sender|receiver ENDPOINT STAGE stream|echo BYTES RECORDS
 *
 * The sender sends numbered records in bursts. The receiver compares every byte, and returns the
 * last record of each burst. With `stream`, all records form one burst, and the sender prints
 * thousands of records per second. With `echo`, each record is a burst, and the sender prints the
 * median round trip in microseconds.
 *
 * ENDPOINT is the socket of a node. With -DWITH_ZEROMQ, it is the address of the receiver. */
#include <stdbool.h>
#include <stdint.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "clients/c/weft.h"

struct options {
    bool is_sender;
    const char *endpoint;
    const char *stage;
    bool is_echo;
    size_t record_bytes;
    size_t records;
};

static _Noreturn void die(const char *reason)
{
    (void)fprintf(stderr, "peers_pair: %s\n", reason);
    exit(1);
}

#ifdef WITH_ZEROMQ

#include <zmq.h>

enum {
    QUEUE_BYTES = 16 << 20,
    DEFAULT_QUEUE_RECORDS = 1000,
};

struct channel {
    void *context;
    void *socket;
    zmq_msg_t received;
};

static void check(int result)
{
    if (result < 0) {
        die(zmq_strerror(zmq_errno()));
    }
}

/* ZeroMQ limits its queues by records, so large records need a lower limit than the default. */
static void channel_open(struct channel *c, const struct options *o)
{
    int records = (int)(QUEUE_BYTES / o->record_bytes);

    c->context = zmq_ctx_new();
    c->socket = zmq_socket(c->context, ZMQ_DEALER);
    if (records < DEFAULT_QUEUE_RECORDS) {
        check(zmq_setsockopt(c->socket, ZMQ_SNDHWM, &records, sizeof(records)));
        check(zmq_setsockopt(c->socket, ZMQ_RCVHWM, &records, sizeof(records)));
    }
    check(zmq_msg_init(&c->received));
    check(o->is_sender ? zmq_connect(c->socket, o->endpoint) : zmq_bind(c->socket, o->endpoint));
}

static void channel_send(struct channel *c, const void *record, size_t size)
{
    check(zmq_send(c->socket, record, size, 0));
}

static struct weft_record channel_receive(struct channel *c)
{
    check(zmq_msg_recv(&c->received, c->socket, 0));
    return (struct weft_record){
            .data = zmq_msg_data(&c->received), .size = zmq_msg_size(&c->received)};
}

static void channel_close(struct channel *c)
{
    check(zmq_msg_close(&c->received));
    check(zmq_close(c->socket));
    check(zmq_ctx_term(c->context));
}

#else

struct channel {
    struct weft_peers *peers;
    uint64_t other;
};

static void check(const struct channel *c, int result)
{
    if (result != WEFT_OK) {
        die(weft_peers_error(c->peers));
    }
}

static void channel_open(struct channel *c, const struct options *o)
{
    uint64_t nodes[2];
    uint64_t self;
    size_t count;

    c->peers = weft_peers_open(o->endpoint, o->stage);
    check(c, weft_peers_list(c->peers, 2, nodes, 2, &count));
    check(c, weft_peers_id(c->peers, &self));
    c->other = nodes[0] == self ? nodes[1] : nodes[0];
}

static void channel_send(struct channel *c, const void *record, size_t size)
{
    check(c, weft_peers_send_to(c->peers, c->other, record, size));
}

static struct weft_record channel_receive(struct channel *c)
{
    struct weft_message message;

    check(c, weft_peers_recv(c->peers, &message));
    if (message.kind != WEFT_MESSAGE_RECORD || message.from != c->other) {
        die("received a message that is not a record from the other program");
    }
    return message.record;
}

static void channel_close(struct channel *c)
{
    check(c, weft_peers_flush(c->peers));
    weft_peers_close(c->peers);
}

#endif

struct program {
    struct options options;
    struct channel channel;
    uint64_t number; /* The number of the current record. */
    uint8_t *record; /* The current record, which begins with its number. */
};

static void *allocate(size_t bytes)
{
    void *memory = malloc(bytes);

    if (memory == NULL) {
        die("out of memory");
    }
    return memory;
}

static double now_us(void)
{
    struct timespec now;

    (void)clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec * 1e6 + (double)now.tv_nsec / 1e3;
}

/* Sends the current record, or checks that it is the next to arrive. */
static void transfer(struct program *p, bool is_outgoing)
{
    size_t size = p->options.record_bytes;
    struct weft_record received;

    if (is_outgoing) {
        channel_send(&p->channel, p->record, size);
        return;
    }
    received = channel_receive(&p->channel);
    if (received.size != size || memcmp(received.data, p->record, size) != 0) {
        die("received a record that differs from the one that was sent");
    }
}

static double time_burst_us(struct program *p, size_t records)
{
    double start_us = now_us();

    for (size_t i = 0; i < records; i++) {
        p->number++;
        memcpy(p->record, &p->number, sizeof(p->number));
        transfer(p, p->options.is_sender);
    }
    transfer(p, !p->options.is_sender);
    return now_us() - start_us;
}

static int compare_times(const void *left, const void *right)
{
    const double *a = left;
    const double *b = right;

    return (*a > *b) - (*a < *b);
}

static double median_echo_us(struct program *p)
{
    size_t count = p->options.records;
    double *times = allocate(count * sizeof(*times));
    double median;

    for (size_t i = 0; i < count; i++) {
        times[i] = time_burst_us(p, 1);
    }
    qsort(times, count, sizeof(*times), compare_times);
    median = times[count / 2];
    free(times);
    return median;
}

static double measure(struct program *p)
{
    size_t records = p->options.records;

    /* The first burst makes the connections, and lets their windows grow. */
    (void)time_burst_us(p, records / 10 + 1);
    if (p->options.is_echo) {
        return median_echo_us(p);
    }
    return (double)records * 1e3 / time_burst_us(p, records);
}

static struct options parse_options(int argc, char **argv)
{
    struct options o;

    if (argc != 7) {
        die("usage: peers_pair sender|receiver ENDPOINT STAGE stream|echo BYTES RECORDS");
    }
    o = (struct options){
            .is_sender = strcmp(argv[1], "sender") == 0,
            .endpoint = argv[2],
            .stage = argv[3],
            .is_echo = strcmp(argv[4], "echo") == 0,
            .record_bytes = strtoul(argv[5], NULL, 10),
            .records = strtoul(argv[6], NULL, 10),
    };
    if (o.record_bytes < sizeof(uint64_t) || o.records == 0) {
        die("BYTES must be at least 8, and RECORDS at least 1");
    }
    return o;
}

int main(int argc, char **argv)
{
    struct program p = {.options = parse_options(argc, argv)};
    double result;

    p.record = allocate(p.options.record_bytes);
    for (size_t i = 0; i < p.options.record_bytes; i++) {
        p.record[i] = (uint8_t)(i % 251); /* A prime period reveals misplaced pieces. */
    }
    channel_open(&p.channel, &p.options);
    result = measure(&p);
    channel_close(&p.channel);
    free(p.record);
    if (p.options.is_sender) {
        printf("%f\n", result);
    }
    return 0;
}
