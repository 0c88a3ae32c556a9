/* CPU time of gossip, without a socket.
 *
 * First a whole exchange (Syn, SynAck, Ack; both ends together) between two nodes
 * that know the same members, a hundredth of which have a new value at one of them.
 * Then the most expensive datagrams that a remote peer can send, to a node whose
 * tables are full.
 *
 *   gossip_bench [--rounds N] [--json] */
#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "bench/bench.h"
#include "bench/bench_gossip.h"

enum {
    BATCH = BENCH_GOSSIP_LESSON_MAX,
    CATCH_UP_MAX = 1000, /* exchanges */
    MEMBERS_MAX = 4096, /* as the setting's default */
    INVENTED = 40000, /* ids and keys that a hostile datagram draws from */
};

struct bench {
    struct gossip *a;
    struct gossip *b;
    struct bench_teacher teacher;
    double ms[BENCH_ROUNDS_MAX];
    size_t rounds;
    struct bench_settings settings;
};

static double cpu_ms(void)
{
    return (double)bench_cpu_ns() / 1e6;
}

/* The median of the rounds. */
static void print(struct bench *bench, const char *name)
{
    struct bench_row row = {.name = name, .unit = "ms CPU"};

    row.value = bench_median(bench->ms, (int)bench->rounds);
    bench_print(&bench->settings, &row);
}

/* --- one exchange -------------------------------------------------------- */

static void teach_all(struct bench *bench, struct gossip *g, size_t members)
{
    for (size_t i = 0; i < members; i += BATCH) {
        bench_gossip_teach(&bench->teacher, g, i, BATCH, 1, 0);
    }
    assert(g->members.count == members + 1);
}

/* A digest may not have room for all members, so that news take several
 * exchanges; these are not timed. */
static void catch_up(struct bench *bench, size_t first, size_t count, uint64_t version)
{
    int exchanges = 0;

    while (!bench_gossip_knows(bench->b, first, count, version)) {
        assert(exchanges < CATCH_UP_MAX);
        (void)bench_gossip_exchange(bench->a, bench->b);
        exchanges++;
    }
}

/* A hundredth of the members has news at `a` before each exchange. */
static void bench_exchange(struct bench *bench, size_t members)
{
    size_t news = members / 100;
    char name[64];

    assert(members % BATCH == 0);
    bench->a = bench_gossip_new(900001, members + 2);
    bench->b = bench_gossip_new(900002, members + 2);
    teach_all(bench, bench->a, members);
    teach_all(bench, bench->b, members);
    (void)bench_gossip_exchange(bench->a, bench->b);
    for (size_t round = 0; round < bench->rounds; round++) {
        size_t first = round % 100 * news;
        uint64_t from = BENCH_GOSSIP_KEYS * (1 + round / 100);
        double start_ms;

        bench_gossip_teach(&bench->teacher, bench->a, first, news, round + 2, from);
        start_ms = cpu_ms();
        (void)bench_gossip_exchange(bench->a, bench->b);
        bench->ms[round] = cpu_ms() - start_ms;
        catch_up(bench, first, news, from + BENCH_GOSSIP_KEYS);
    }
    assert(bench->b->members.count == members + 2);
    (void)snprintf(name, sizeof(name), "gossip exchange at %zu members", members);
    print(bench, name);
    bench_gossip_free(bench->a);
    bench_gossip_free(bench->b);
}

/* --- a stranger's dearest ------------------------------------------------ */

/* A permutation of 0 to INVENTED - 1: nothing arrives in order. */
static size_t scattered(size_t i)
{
    return i * 7919 % INVENTED;
}

static struct gossip_id invented(size_t i)
{
    return (struct gossip_id){.generation = scattered(i), .addr = addr_ipv4(10, 0, 0, 1, 7946)};
}

static size_t encode_invented_lines(struct bench *bench)
{
    size_t count = 0;
    struct gossip_digest_entry line;

    do {
        line = (struct gossip_digest_entry){.id = invented(count), .heartbeat = 1};
    } while (gossip_encode_digest_entry(&bench->teacher.encoder, &line) && ++count < INVENTED);
    return count;
}

static size_t encode_invented_nodes(struct bench *bench)
{
    size_t count = 0;
    struct gossip_id id;

    (void)gossip_encode_delta(&bench->teacher.encoder);
    do {
        id = invented(count);
    } while (gossip_encode_node(&bench->teacher.encoder, &id, 0, 0) && ++count < INVENTED);
    return count;
}

static size_t encode_invented_keys(struct bench *bench, const struct gossip_id *id)
{
    size_t count = 0;
    struct gossip_entry entry = {.status = KV_SET};
    uint8_t key[3];

    (void)gossip_encode_delta(&bench->teacher.encoder);
    (void)gossip_encode_node(&bench->teacher.encoder, id, 0, 0);
    do {
        size_t number = scattered(count);

        key[0] = (uint8_t)(number & 127);
        key[1] = (uint8_t)(number >> 7 & 127);
        key[2] = (uint8_t)(number >> 14 & 127);
        entry.key = bytes_of(key, sizeof(key));
        entry.version = count + 1;
    } while (gossip_encode_entry(&bench->teacher.encoder, &entry) && ++count < INVENTED);
    return count;
}

enum hostile {
    HOSTILE_LINES, /* a digest of invented members */
    HOSTILE_NODES, /* a delta about invented members */
    HOSTILE_BOTH,
    HOSTILE_KEYS, /* a delta of tiny keys of one member */
    HOSTILE_BEHIND, /* a digest that is one version behind everything */
    HOSTILES,
};

static size_t encode_after(struct bench *bench, const struct gossip *g)
{
    size_t count = 0;

    for (size_t i = 0; i < g->members.count; i++) {
        struct gossip_digest_entry line = {.id = g->members.list[i]->id, .max_version = 1};

        count += gossip_encode_digest_entry(&bench->teacher.encoder, &line) ? 1 : 0;
    }
    return count;
}

static size_t encode_hostile(struct bench *bench, enum hostile kind, struct gossip *g, size_t round)
{
    struct gossip_encoder *e = &bench->teacher.encoder;
    size_t items = 0;

    gossip_encode_begin(e, GOSSIP_V1,
            kind == HOSTILE_LINES || kind == HOSTILE_BEHIND ? GOSSIP_SYN
            : kind == HOSTILE_BOTH                          ? GOSSIP_SYN_ACK
                                                            : GOSSIP_ACK,
            kind == HOSTILE_LINES || kind == HOSTILE_BEHIND ? bytes_text("weft")
                                                            : bytes_of(NULL, 0),
            bench->teacher.datagram);
    switch (kind) {
    case HOSTILE_LINES:
        return encode_invented_lines(bench);
    case HOSTILE_BEHIND:
        return encode_after(bench, g);
    case HOSTILE_NODES:
        return encode_invented_nodes(bench);
    case HOSTILE_BOTH:
        /* An answer without an entry for its receiver is rejected. */
        (void)gossip_encode_digest_entry(e, &(struct gossip_digest_entry){.id = g->self->id});
        for (size_t i = 0; i < 12000; i++) {
            struct gossip_digest_entry line = {.id = invented(i)};

            items += gossip_encode_digest_entry(e, &line) ? 1 : 0;
        }
        return items + encode_invented_nodes(bench);
    case HOSTILE_KEYS:
        return encode_invented_keys(bench, &g->members.list[round % MEMBERS_MAX]->id);
    case HOSTILES:
        break;
    }
    return 0;
}

/* Was every datagram so far read to its end, and none taken for a stray one? */
static bool has_read_all(const struct gossip *g)
{
    const struct gossip_counters *c = &g->counters;
    uint64_t dropped =
            c->refused[GOSSIP_REFUSED_STRAY] + c->refused[GOSSIP_REFUSED_FOREIGN_CLUSTER];

    for (int i = 0; i < GOSSIP_DROP_COUNT; i++) {
        dropped += c->malformed[i];
    }
    return dropped == 0;
}

/* Keys of one stranger after another, until there is no room for more. */
static void fill_with_keys(struct bench *bench, struct gossip *g)
{
    for (size_t i = 0; g->counters.refused[GOSSIP_REFUSED_REMOTE_FULL] == 0; i++) {
        (void)encode_hostile(bench, HOSTILE_KEYS, g, i);
        bench_gossip_deliver(&bench->teacher, g);
    }
}

static void bench_hostile(struct bench *bench, enum hostile kind)
{
    static const char *const NAMES[HOSTILES] = {"invented members, digest",
            "invented members, delta", "invented members, both", "tiny keys of one member",
            "everything from version 1"};
    struct gossip *g = bench_gossip_new(900001, MEMBERS_MAX);
    char name[64];
    size_t items = 0;
    size_t bytes = 0;

    (void)encode_hostile(bench, HOSTILE_LINES, g, 0);
    bench_gossip_deliver(&bench->teacher, g);
    assert(g->members.count == MEMBERS_MAX + 1);
    if (kind == HOSTILE_BEHIND) {
        fill_with_keys(bench, g);
    }
    for (size_t round = 0; round < bench->rounds; round++) {
        struct addr from = addr_ipv4(10, 99, 99, 99, 7946);
        struct bytes datagram;
        double start_ms;

        items = encode_hostile(bench, kind, g, round);
        datagram = gossip_encode_finish(&bench->teacher.encoder);
        bytes = datagram.size;
        start_ms = cpu_ms();
        gossip_receive(g, 0, &from, datagram);
        bench->ms[round] = cpu_ms() - start_ms;
        bench_gossip_drop_actions(g);
        assert(kind != HOSTILE_KEYS ||
                kv_state_count_newer(&g->members.list[round]->state, 0) == items);
    }
    assert(items > 0 && has_read_all(g));
    (void)snprintf(name, sizeof(name), "%s, %zu in %zu KiB", NAMES[kind], items, bytes / 1024);
    print(bench, name);
    bench_gossip_free(g);
}

int main(int argc, char **argv)
{
    static struct bench bench;

    bench.settings.rounds = 99;
    bench_parse(&bench.settings, argc, argv);
    bench.rounds = (size_t)bench.settings.rounds;
    bench_teacher_init(&bench.teacher);
    bench_exchange(&bench, 1000);
    bench_exchange(&bench, 10000);
    bench.rounds = bench.rounds < 9 ? bench.rounds : 9;
    for (int kind = 0; kind < HOSTILES; kind++) {
        bench_hostile(&bench, (enum hostile)kind);
    }
    bench_teacher_close(&bench.teacher);
    return 0;
}
