/* A struct port_io whose connections are buffers, and whose clock the test sets. */
#pragma once

#include <stdlib.h>

#include "base/macros.h"
#include "clients/c/peers/peer_calls.h"

enum {
    FAKE_KEYS = 8, /* The sink has the key 0, and the other keys are the ids of peers. */
    FAKE_THREADS = 8,
};

struct fake_pipe {
    uint8_t *data;
    size_t start;
    size_t end;
};

struct fake_connection {
    unsigned opened; /* Counts the connections with this key. */
    unsigned events; /* 0 while it is closed. */
    bool has_ended;
    bool is_full;
    struct fake_pipe to_handle;
    struct fake_pipe to_node;
};

struct fake_node {
    uint64_t now_ms;
    bool is_busy; /* It accepts no connection. */
    struct fake_connection connections[FAKE_KEYS];
    struct peer_thread threads[FAKE_THREADS]; /* The program's threads, by their ids. */
};

static inline void fake_pipe_put(struct fake_pipe *pipe, struct bytes bytes)
{
    if (pipe->start == pipe->end) {
        pipe->start = pipe->end = 0;
    }
    if (bytes.size > 0) {
        uint8_t *data = realloc(pipe->data, pipe->end + bytes.size);

        if (data == NULL) {
            abort();
        }
        memcpy(data + pipe->end, bytes.data, bytes.size);
        pipe->data = data;
        pipe->end += bytes.size;
    }
}

/* Removes up to `size` bytes, which are valid until the next fake_pipe_put. */
static inline struct bytes fake_pipe_take(struct fake_pipe *pipe, size_t size)
{
    struct bytes rest = bytes_skip(bytes_of(pipe->data, pipe->end), pipe->start);

    rest.size = MIN(rest.size, size);
    pipe->start += rest.size;
    return rest;
}

static inline struct fake_connection *fake_find(void *node, const struct port_connection *c)
{
    return &((struct fake_node *)node)->connections[c->key];
}

static inline uint64_t fake_now_ms(void *node)
{
    return ((struct fake_node *)node)->now_ms;
}

static inline enum port_outcome fake_connect(
        void *node, struct port_connection *c, struct error *err)
{
    struct fake_connection *fake = fake_find(node, c);

    if (((struct fake_node *)node)->is_busy) {
        (void)error_set(err, 0, "no connection");
        return PORT_BUSY;
    }
    (void)fake_pipe_take(&fake->to_handle, SIZE_MAX);
    fake->opened++;
    fake->events = PORT_READABLE;
    fake->has_ended = false;
    c->fd = 0;
    return PORT_CONNECTED;
}

static inline void fake_watch(void *node, const struct port_connection *c, unsigned events)
{
    fake_find(node, c)->events = events;
}

static inline void fake_close(void *node, const struct port_connection *c)
{
    fake_watch(node, c, 0);
}

static inline ptrdiff_t fake_read(void *node, struct port_connection *c, uint8_t *to, size_t size)
{
    struct bytes got = fake_pipe_take(&fake_find(node, c)->to_handle, size);

    if (got.size == 0) {
        return fake_find(node, c)->has_ended ? -1 : 0;
    }
    memcpy(to, got.data, got.size);
    return (ptrdiff_t)got.size;
}

static inline ptrdiff_t fake_write(
        void *node, const struct port_connection *c, struct bytes head, struct bytes body)
{
    struct fake_connection *fake = fake_find(node, c);

    if (fake->is_full) {
        return 0;
    }
    fake_pipe_put(&fake->to_node, head);
    fake_pipe_put(&fake->to_node, body);
    return (ptrdiff_t)(head.size + body.size);
}

static inline size_t fake_poll(void *node, uint64_t *keys, size_t capacity)
{
    size_t count = 0;

    for (size_t key = 0; key < MIN(FAKE_KEYS, capacity); key++) {
        const struct fake_connection *fake = &((struct fake_node *)node)->connections[key];
        bool has_input = fake->has_ended || fake->to_handle.start < fake->to_handle.end;

        if (((fake->events & PORT_READABLE) != 0 && has_input) ||
                ((fake->events & PORT_WRITABLE) != 0 && !fake->is_full)) {
            keys[count++] = key;
        }
    }
    return count;
}

static inline void fake_node_open(struct fake_node *node, struct peer_handle *h, unsigned options)
{
    const struct port_io io = {.owner = node,
            .now_ms = fake_now_ms,
            .connect = fake_connect,
            .close = fake_close,
            .read = fake_read,
            .write = fake_write,
            .watch = fake_watch,
            .poll = fake_poll};

    memset(h, 0, sizeof(*h));
    *node = (struct fake_node){.now_ms = 1000};
    for (size_t i = 0; i < FAKE_THREADS; i++) {
        node->threads[i] = peer_handle_new_caller();
    }
    peer_handle_init(h, &io, NULL, "mesh", options);
    peer_sink_open(&h->sink);
}

static inline void fake_node_close(struct fake_node *node, struct peer_handle *h)
{
    peer_handle_close(h);
    for (size_t key = 0; key < FAKE_KEYS; key++) {
        free(node->connections[key].to_handle.data);
        free(node->connections[key].to_node.data);
    }
}

static inline void fake_wake(void *sleeper)
{
    (void)sleeper;
}

/* Makes a call with a timeout of 0. */
static inline int fake_call(struct peer_handle *h, struct peer_call *call)
{
    struct fake_node *node = h->sockets.io.owner;

    call->thread = MAX(call->thread, 1);
    call->caller = &node->threads[call->thread];
    call->outcome.wake = fake_wake;
    if (call->kind == PEER_CALL_RECEIVE) {
        peer_handle_begin_receive(h, call->thread);
    }
    return peer_calls_begin(h, call);
}
