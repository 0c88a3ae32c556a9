#include "bench/bench_gossip.h"

#include <assert.h>
#include <inttypes.h>
#include <stdio.h>
#include <stdlib.h>

#include "bench/bench.h"
#include "tests/unit/gossip/calls.h"

void bench_teacher_init(struct bench_teacher *t)
{
    gossip_encoder_init(&t->encoder);
}

void bench_teacher_close(struct bench_teacher *t)
{
    gossip_encoder_close(&t->encoder);
}

struct addr bench_gossip_addr(size_t number)
{
    return addr_ipv4(10, (uint8_t)(number >> 16), (uint8_t)(number >> 8), (uint8_t)number, 7946);
}

size_t bench_gossip_number(const struct addr *addr)
{
    return (size_t)addr->octets[1] << 16 | (size_t)addr->octets[2] << 8 | addr->octets[3];
}

/* Ids have 32 scattered bits, like those that nodes choose. The nodes have started within an
 * hour. */
static struct gossip_id id_of(size_t number, char name[static BENCH_GOSSIP_NAME_BYTES])
{
    const uint64_t hour_ms = 3600000;

    snprintf(name, BENCH_GOSSIP_NAME_BYTES, "node-%" PRIu32, (uint32_t)(number * 0x9e3779b1));
    return (struct gossip_id){.node_id = bytes_text(name),
            .generation = 1767225600000 + number * 1299709 % hour_ms,
            .addr = bench_gossip_addr(number)};
}

struct gossip *bench_gossip_new(size_t number, size_t members_max)
{
    struct gossip *g = bench_alloc(sizeof(*g));
    struct gossip_options options = gossip_options_default(500);
    char name[BENCH_GOSSIP_NAME_BYTES];
    int code;

    options.cluster = bytes_text("weft");
    options.self = id_of(number, name);
    options.members_max = members_max;
    options.seed = number;
    code = gossip_init(g, &options, 0, NULL);
    assert(code == 0);
    (void)code;
    return g;
}

void bench_gossip_free(struct gossip *g)
{
    gossip_close(g);
    free(g);
}

void bench_gossip_drop_actions(struct gossip *g)
{
    struct gossip_action action;

    while (gossip_next(g, &action)) {
        /* of no interest here */
    }
}

void bench_gossip_deliver(struct bench_teacher *t, struct gossip *g)
{
    struct addr from = addr_ipv4(10, 99, 99, 99, 7946);

    gossip_receive(g, 0, &from, gossip_encode_finish(&t->encoder));
    bench_gossip_drop_actions(g);
}

/* A Syn introduces the members. */
static void introduce(struct bench_teacher *t, size_t first, size_t count, uint64_t heartbeat)
{
    gossip_encode_begin(&t->encoder, GOSSIP_V0, GOSSIP_SYN, bytes_text("weft"), t->datagram);
    for (size_t i = first; i < first + count; i++) {
        char name[BENCH_GOSSIP_NAME_BYTES];
        struct gossip_digest_entry line = {.id = id_of(i, name), .heartbeat = heartbeat};
        bool fits = gossip_encode_digest_entry(&t->encoder, &line);

        assert(fits);
        (void)fits;
    }
}

static const char *const KEYS[BENCH_GOSSIP_KEYS] = {"weft:gossip", "shuffle:addr", "weft:protocol"};

/* The value that a member writes with this version. It writes the keys in turn. */
static struct bytes value_of(
        size_t number, uint64_t version, char value[static BENCH_GOSSIP_VALUE_BYTES])
{
    if (version % BENCH_GOSSIP_KEYS == 1) {
        return bytes_text(GOSSIP_COMPACT_LEVEL);
    }
    snprintf(value, BENCH_GOSSIP_VALUE_BYTES, "10.0.%zu.%zu:%d", number >> 8 & 255, number & 255,
            (int)version - 1);
    return bytes_text(value);
}

void bench_gossip_publish(struct gossip *g)
{
    size_t number = bench_gossip_number(&g->self->id.addr);
    char value[BENCH_GOSSIP_VALUE_BYTES];

    for (size_t i = 0; i < BENCH_GOSSIP_KEYS; i++) {
        int code = gossip_kv_set(g, bytes_text(KEYS[i]), value_of(number, i + 1, value), NULL);

        assert(code == 0);
        (void)code;
    }
}

static void encode_keys(struct bench_teacher *t, size_t number, uint64_t from)
{
    char name[BENCH_GOSSIP_NAME_BYTES];
    char value[BENCH_GOSSIP_VALUE_BYTES];
    struct gossip_id id = id_of(number, name);
    bool fits = gossip_encode_node(&t->encoder, &id, 0, from);

    for (size_t i = 0; i < BENCH_GOSSIP_KEYS; i++) {
        struct gossip_entry entry = {.key = bytes_text(KEYS[i]),
                .version = from + i + 1,
                .value = value_of(number, from + i + 1, value),
                .status = KV_SET};

        fits = fits && gossip_encode_entry(&t->encoder, &entry);
    }
    assert(fits);
}

void bench_gossip_teach(struct bench_teacher *t, struct gossip *g, size_t first, size_t count,
        uint64_t heartbeat, uint64_t from)
{
    assert(count <= BENCH_GOSSIP_LESSON_MAX);
    introduce(t, first, count, heartbeat);
    bench_gossip_deliver(t, g);
    gossip_encode_begin(&t->encoder, GOSSIP_V0, GOSSIP_ACK, bytes_of(NULL, 0), t->datagram);
    (void)gossip_encode_delta(&t->encoder);
    for (size_t i = first; i < first + count; i++) {
        encode_keys(t, i, from);
    }
    bench_gossip_deliver(t, g);
    assert(bench_gossip_knows(g, first, count, from + BENCH_GOSSIP_KEYS));
}

bool bench_gossip_knows(const struct gossip *g, size_t first, size_t count, uint64_t version)
{
    for (size_t i = first; i < first + count; i++) {
        char name[BENCH_GOSSIP_NAME_BYTES];
        struct gossip_id id = id_of(i, name);
        const struct gossip_member *m = gossip_members_find(&g->members, &id);

        if (m == NULL || m->state.max_version < version || m->state.visible != BENCH_GOSSIP_KEYS) {
            return false;
        }
    }
    return true;
}

/* The next datagram of `from` reaches `to`; false: there is none. */
static bool carry_one(struct gossip *from, struct gossip *to, size_t *bytes)
{
    struct gossip_action action;

    while (gossip_next(from, &action)) {
        if (action.kind == GOSSIP_SEND) {
            *bytes += action.datagram.size;
            gossip_receive(to, 0, &from->self->id.addr, action.datagram);
            return true;
        }
    }
    return false;
}

/* The node that has just received something sends first, since a node stores only one
 * answer. */
size_t bench_gossip_exchange(struct gossip *a, struct gossip *b)
{
    size_t bytes = 0;
    int code;

    /* A node remembers only of seeds and members that they can read more than one span. */
    if (a->seed_count == 0) {
        gossip_seeds(a, &b->self->id.addr, 1);
    }
    code = gossip_test_send_syn(a, 0, &b->self->id.addr);
    assert(code == 0);
    (void)code;
    for (;;) {
        if (carry_one(a, b, &bytes)) {
            struct gossip *receiver = b;

            b = a;
            a = receiver;
        } else if (!carry_one(b, a, &bytes)) {
            return bytes;
        }
    }
}
