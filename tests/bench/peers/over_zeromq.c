/* ZeroMQ over TCP, with CURVE if $CURVE_KEY is set. Its queues have no limit. */
#include <stdio.h>
#include <stdlib.h>
#include <zmq.h>

#include "transport.h"

enum {
    KEY_BYTES = 41, /* A key is text, and this size includes its terminator. */
};

static void *context;
static void *sockets[PROGRAMS + 1];
static void *input;

static void check(int result)
{
    if (result < 0) {
        mesh_require(false, zmq_strerror(zmq_errno()));
    }
}

static void use_curve(void *socket, const char *secret)
{
    char public[KEY_BYTES];

    check(zmq_curve_public(public, secret));
    check(zmq_setsockopt(socket, ZMQ_CURVE_SECRETKEY, secret, KEY_BYTES));
    if (socket == input) {
        check(zmq_setsockopt(socket, ZMQ_CURVE_SERVER, &(int){1}, sizeof(int)));
        return;
    }
    check(zmq_setsockopt(socket, ZMQ_CURVE_PUBLICKEY, public, KEY_BYTES));
    check(zmq_setsockopt(socket, ZMQ_CURVE_SERVERKEY, public, KEY_BYTES));
}

void transport_open(unsigned self)
{
    const char *secret = getenv("CURVE_KEY");

    context = zmq_ctx_new();
    input = zmq_socket(context, ZMQ_PULL);
    for (unsigned n = 1; n <= PROGRAMS; n++) {
        char address[32];

        sockets[n] = n == self ? input : zmq_socket(context, ZMQ_PUSH);
        check(zmq_setsockopt(sockets[n], ZMQ_SNDHWM, &(int){0}, sizeof(int)));
        check(zmq_setsockopt(sockets[n], ZMQ_RCVHWM, &(int){0}, sizeof(int)));
        if (secret != NULL) {
            use_curve(sockets[n], secret);
        }
        (void)snprintf(address, sizeof(address), "tcp://127.0.0.1:%u",
                mesh_port(n == self ? "LISTEN" : "CONNECT", n));
        check(n == self ? zmq_bind(input, address) : zmq_connect(sockets[n], address));
    }
}

void transport_send(unsigned to, const void *record, size_t size)
{
    check(zmq_send(sockets[to], record, size, 0));
}

void transport_send_barrier(unsigned to, struct stamp stamp)
{
    transport_send(to, &stamp, sizeof(stamp));
}

void transport_receive(bool may_wait)
{
    zmq_msg_t message;

    check(zmq_msg_init(&message));
    while (zmq_msg_recv(&message, input, may_wait ? 0 : ZMQ_DONTWAIT) >= 0) {
        mesh_on_message(zmq_msg_data(&message), zmq_msg_size(&message));
        if (may_wait) {
            break;
        }
    }
    check(zmq_msg_close(&message));
}

void transport_close(void)
{
    for (unsigned n = 1; n <= PROGRAMS; n++) {
        check(zmq_close(sockets[n]));
    }
    check(zmq_ctx_term(context));
}
