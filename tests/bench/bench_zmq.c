#include "bench/bench_zmq.h"

#include <assert.h>
#include <string.h>

#include <zmq.h>

enum {
    LAST_BYTES = 1, /* of the message that ends the run */
    LINGER_MS = 10000,
};

static void *open_socket(void *context, int type)
{
    void *socket = zmq_socket(context, type);
    int linger_ms = LINGER_MS;

    if (socket == NULL || zmq_setsockopt(socket, ZMQ_LINGER, &linger_ms, sizeof(linger_ms)) != 0) {
        bench_die("zmq");
    }
    return socket;
}

static void keep(void *data, void *hint)
{
    (void)data;
    (void)hint;
}

static void send_frames(void *socket, const struct addr *to, size_t payload_bytes, uint64_t ms)
{
    uint8_t *payload = bench_alloc(payload_bytes);
    char endpoint[ADDR_TEXT_BYTES + 8] = "tcp://";
    uint64_t end_ns;

    (void)addr_format(to, endpoint + strlen(endpoint));
    if (zmq_connect(socket, endpoint) != 0) {
        bench_die("zmq_connect");
    }
    end_ns = bench_now_ns() + ms * 1000000;
    while (bench_now_ns() < end_ns) {
        for (int i = 0; i < 16; i++) {
            zmq_msg_t message;

            (void)zmq_msg_init_data(&message, payload, payload_bytes, keep, NULL);
            if (zmq_msg_send(&message, socket, 0) < 0) {
                bench_die("zmq_msg_send");
            }
        }
    }
    (void)zmq_send(socket, payload, LAST_BYTES, 0);
}

static void receive_frames(void *socket, size_t payload_bytes, struct bench_flow *flow)
{
    uint64_t start_ns = 0;

    for (;;) {
        zmq_msg_t message;
        size_t size;

        (void)zmq_msg_init(&message);
        if (zmq_msg_recv(&message, socket, 0) < 0) {
            bench_die("zmq_msg_recv");
        }
        size = zmq_msg_size(&message);
        (void)zmq_msg_close(&message);
        if (size == LAST_BYTES) {
            break;
        }
        assert(size == payload_bytes);
        start_ns = start_ns == 0 ? bench_now_ns() : start_ns;
        flow->frames++;
    }
    flow->ns = bench_now_ns() - start_ns;
}

void bench_zmq(struct bench_seat *seat, size_t payload_bytes, uint64_t ms, struct bench_flow *flow)
{
    bool sends = seat->number == BENCH_SENDER;
    void *context = zmq_ctx_new();
    void *socket = open_socket(context, sends ? ZMQ_PUSH : ZMQ_PULL);
    struct addr bound = {.family = ADDR_NONE};
    char endpoint[ADDR_TEXT_BYTES + 8];
    size_t size = sizeof(endpoint);

    assert(payload_bytes > LAST_BYTES);
    if (!sends && (zmq_bind(socket, "tcp://127.0.0.1:*") != 0 ||
                          zmq_getsockopt(socket, ZMQ_LAST_ENDPOINT, endpoint, &size) != 0 ||
                          !addr_parse(bytes_text(endpoint + strlen("tcp://")), &bound))) {
        bench_die("zmq_bind");
    }
    bench_seat_meet(seat, &bound);
    bench_seat_begin(seat);
    if (sends) {
        send_frames(socket, &seat->addrs[BENCH_RECEIVER], payload_bytes, ms);
    } else {
        receive_frames(socket, payload_bytes, flow);
    }
    (void)zmq_close(socket);
    (void)zmq_ctx_term(context);
}
