/* The key-value state: a node's own keys, and copies of them at others. The cost of one
 * key must hardly depend on how many there are. */
#include "bench/growth/growth.h"

#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/frames/frame.h"
#include "base/macros.h"
#include "bench/bench_gossip.h"
#include "node/core/node.h"
#include "tests/unit/shuffle/streams_defaults.h"

enum {
    STATE_BYTES = 64 << 20, /* the highest kv.max_node_state */
    CHANGES = 100, /* of one key each, that are timed */
    GRACE_MS = 1000,
};

/* Keys are set in an order of which the tree could take no advantage. */
static void set(struct gossip *g, size_t number, uint64_t round)
{
    char key[32];
    char value[32];
    int code;

    (void)snprintf(key, sizeof(key), "%08x", (unsigned)((uint32_t)number * UINT32_C(2654435761)));
    (void)snprintf(
            value, sizeof(value), "value %llu of key %zu", (unsigned long long)round, number);
    code = gossip_kv_set(g, bytes_text(key), bytes_text(value), NULL);
    assert(code == 0);
    (void)code;
}

static void set_all(struct gossip *g, size_t keys)
{
    for (size_t i = 0; i < keys; i++) {
        set(g, i, 0);
    }
    assert(g->self->state.visible >= keys);
}

static struct gossip *new_gossip(size_t number)
{
    struct gossip *g = bench_gossip_new(number, 4);

    g->own_budget.max_bytes = STATE_BYTES;
    return g;
}

static double set_us(size_t keys)
{
    struct gossip *g = new_gossip(1);
    double start_us = growth_cpu_us();
    double us;

    set_all(g, keys);
    bench_gossip_drop_actions(g);
    us = growth_cpu_us() - start_us;
    bench_gossip_free(g);
    return us;
}

static double set_bytes(size_t keys)
{
    struct gossip *g = new_gossip(1);
    double before = growth_memory_bytes();
    double bytes;

    set_all(g, keys);
    bytes = growth_memory_bytes() - before;
    bench_gossip_free(g);
    return bytes;
}

/* --- copies --------------------------------------------------------------------- */

/* `b` gets all keys of `a`. */
static void copy(struct gossip *a, struct gossip *b)
{
    const struct gossip_member *m;

    do {
        (void)bench_gossip_exchange(a, b);
        m = gossip_members_find(&b->members, &a->self->id);
    } while (m == NULL || m->state.max_version < a->self->state.max_version);
    assert(m->state.visible == a->self->state.visible);
}

static double copy_us(size_t keys)
{
    struct gossip *a = new_gossip(1);
    struct gossip *b = new_gossip(2);
    double start_us;
    double us;

    set_all(a, keys);
    start_us = growth_cpu_us();
    copy(a, b);
    us = growth_cpu_us() - start_us;
    bench_gossip_free(a);
    bench_gossip_free(b);
    return us;
}

static double change_us(size_t keys)
{
    struct gossip *a = new_gossip(1);
    struct gossip *b = new_gossip(2);
    double start_us;
    double us;

    set_all(a, keys);
    copy(a, b);
    start_us = growth_cpu_us();
    for (size_t i = 0; i < CHANGES; i++) {
        set(a, i * 7919 % keys, i + 1);
        copy(a, b);
    }
    us = growth_cpu_us() - start_us;
    bench_gossip_free(a);
    bench_gossip_free(b);
    return us / CHANGES;
}

/* Every second key expires. */
static double expiry_us(size_t keys)
{
    struct gossip *g = new_gossip(1);
    double start_us;
    double us;
    bool any;

    for (size_t i = 0; i < keys; i++) {
        char key[32];

        (void)snprintf(key, sizeof(key), "brief %zu", i);
        set(g, i, 0);
        (void)gossip_kv_set_with_ttl(g, 0, bytes_text(key), bytes_text(key), NULL);
    }
    assert(g->self->state.visible >= 2 * keys);
    start_us = growth_cpu_us();
    any = kv_state_collect(&g->self->state, GRACE_MS, GRACE_MS);
    us = growth_cpu_us() - start_us;
    assert(any && g->self->state.visible < 2 * keys);
    (void)any;
    bench_gossip_free(g);
    return us;
}

/* --- programs that ask a node ------------------------------------------------------ */

static struct node *new_node(void)
{
    struct node *n = bench_alloc(sizeof(*n));
    const struct addr addr = addr_ipv4(10, 0, 0, 1, 7742);
    struct node_options options = {.id = 1,
            .generation = 1,
            .name = "a",
            .cluster = "weft",
            .version = "0",
            .gossip_addr = addr_ipv4(10, 0, 0, 1, 7741),
            .gossip = gossip_options_default(500),
            .pool = shuffle_pool_defaults(),
            .streams = streams_defaults(),
            .checkpoint = {.align_timeout_ms = 8000, .patience = 2},
            .memory_budget_bytes = 128 << 20};
    int code;

    options.gossip.node_state_max_bytes = STATE_BYTES;
    code = node_init(n, &options, 1, NULL);
    assert(code == 0);
    (void)code;
    node_listening(n, 1, &addr);
    return n;
}

static void end_turn(struct node *n)
{
    struct node_action action;

    node_turn(n, 1);
    while (node_next(n, &action)) {
        /* of no interest here */
    }
}

/* Reads what the node has for the program; returns its bytes. */
static size_t read_answer(struct node *n, uint32_t client)
{
    struct bytes piece;
    size_t bytes = 0;

    end_turn(n);
    while (node_client_output(n, client, &piece, 1) > 0) {
        bytes += piece.size;
        node_client_written(n, client, piece.size);
    }
    return bytes;
}

static uint32_t ask(struct node *n, const char *json)
{
    int client = node_client_accepted(n, 1);
    uint8_t frame[128];
    struct writer w = writer_of(frame, sizeof(frame));

    assert(client >= 0);
    frame_put_header(frame, SHUFFLE_TAG_CALL, 4 + strlen(json));
    w.size = FRAME_HEADER_BYTES;
    shuffle_wire_encode(
            &w, SHUFFLE_TAG_CALL, &(struct shuffle_wire_call){.id = 1, .json = bytes_text(json)});
    assert(!w.failed);
    node_client_received(n, 1, (uint32_t)client, writer_bytes(&w));
    return (uint32_t)client;
}

static double answer_us(size_t keys, const char *json)
{
    struct node *n = new_node();
    double start_us;
    double us;
    size_t bytes;

    set_all(&n->gossip, keys);
    end_turn(n);
    start_us = growth_cpu_us();
    bytes = read_answer(n, ask(n, json));
    us = growth_cpu_us() - start_us;
    assert(bytes > keys * sizeof("{\"node\":\"1\",\"key\":\"01234567\"}"));
    (void)bytes;
    node_close(n);
    free(n);
    return us;
}

static double list_us(size_t keys)
{
    return answer_us(keys, "{\"cmd\":\"kv_ls\",\"prefix\":\"\"}");
}

static double watch_us(size_t keys)
{
    return answer_us(keys, "{\"cmd\":\"kv_watch\",\"prefix\":\"\"}");
}

/* A change until the program that watches has it. */
static double watched_us(size_t keys)
{
    struct node *n = new_node();
    double start_us;
    uint32_t client;
    double us;

    set_all(&n->gossip, keys);
    client = ask(n, "{\"cmd\":\"kv_watch\",\"prefix\":\"\"}");
    (void)read_answer(n, client);
    start_us = growth_cpu_us();
    for (size_t i = 0; i < CHANGES; i++) {
        size_t bytes;

        set(&n->gossip, i * 7919 % keys, i + 1);
        bytes = read_answer(n, client);
        assert(bytes > 0);
        (void)bytes;
    }
    us = growth_cpu_us() - start_us;
    node_close(n);
    free(n);
    return us / CHANGES;
}

void growth_keys(const struct bench_settings *settings)
{
    const struct growth rows[] = {
            {"setting keys", "own", "us CPU", {10, 100, 1000, 10000, 100000}, set_us},
            {"memory of keys", "own", "B", {10, 100, 1000, 10000, 100000}, set_bytes},
            {"keys to a new node", "keys", "us CPU", {10, 100, 1000, 10000, 100000}, copy_us},
            {"one key to a node", "keys", "us CPU", {10, 100, 1000, 10000, 100000}, change_us},
            {"expiry of keys", "of twice as many", "us CPU", {10, 100, 1000, 10000, 100000},
                    expiry_us},
            {"kv ls", "keys", "us CPU", {10, 100, 1000, 10000, 100000}, list_us},
            {"kv watch", "keys", "us CPU", {10, 100, 1000, 10000, 100000}, watch_us},
            {"one key to kv watch", "keys", "us CPU", {10, 100, 1000, 10000, 100000}, watched_us},
    };

    for (size_t i = 0; i < COUNT_OF(rows); i++) {
        growth_print(settings, &rows[i]);
    }
}
