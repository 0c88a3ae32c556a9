/* Gossip of a whole cluster: CPU time and sent bytes of a node per second, with the
 * default settings. They are means over all rounds of a second, since an exchange
 * of 10,000 members takes several gossip rounds, the last of which is short.
 * The counters are those of a cluster that has run for a month, and the bytes include
 * what encryption, UDP and IPv4 would add.
 *
 * Whole gossip cores exchange their datagrams in virtual time. They are WHOLE of
 * MEMBERS; the others are played by a few cores with a table of heartbeats, which
 * answer and send Syns in the name of all of them. Only the calls of the whole
 * nodes are timed. The heartbeats in a table are as old as those that a member of a
 * real cluster knows: `cluster_bench 1000 1000` plays none, and must give the same
 * figures.
 *
 * Played members do not gossip with each other. So the heartbeats of whole nodes
 * spread more slowly than in a real cluster, and with fewer than about 10 whole
 * nodes of 10,000 some are declared dead, which is asserted not to happen.
 *
 * The longest silence is how long a whole node has not seen the heartbeat of a
 * running member rise. The failure detector allows 8 intervals, 4 s. At the end one
 * whole node dies, and the others must all notice.
 *
 *   cluster_bench [--rounds N] [--json] [MEMBERS [WHOLE]] */
#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "base/hash.h"
#include "bench/bench.h"
#include "bench/bench_gossip.h"
#include "gossip/sealing.h"

enum {
    INTERVAL_MS = 500,
    FANOUT = 3,
    WHOLE = 50,
    PLAYERS = 8,
    QUEUE_MAX = 4096, /* datagrams under way */
    BEAT_MS = 20, /* a heartbeat also rises with each datagram */
    AGE_MAX_MS = 1500, /* of a heartbeat in a player's table */
    SETTLE_ROUNDS = 6, /* seconds before the first measured one */
    DETECTION_MAX_MS = 60000,
    MONTH_S = 30 * 24 * 3600,
    OVERHEAD_BYTES = GOSSIP_ENVELOPE_BYTES + 8 + 20, /* of each datagram */
};

struct packet {
    struct addr from;
    struct addr to;
    size_t size;
    uint8_t bytes[GOSSIP_SMALL_BYTES];
};

/* Members 1 to `whole_count` are whole nodes, the others up to `members` played. */
struct cluster {
    size_t members;
    size_t whole_count;
    struct gossip **whole;
    const struct gossip *killed; /* a whole node, or NULL */
    struct gossip *players[PLAYERS];
    size_t played; /* the player whose table was updated last */
    struct packet *queue;
    size_t first;
    size_t count;
    uint64_t now_ms;
    uint64_t cpu_ns;
    struct prng chance;
};

/* --- nodes -------------------------------------------------------------- */

/* Returns for how long a member has run when the benchmark begins. */
static uint64_t uptime_s(size_t number)
{
    return MONTH_S + hash_xxh3(bytes_of(&number, sizeof(number))) % (MONTH_S / 2);
}

/* Advances the counters as if each member had written or deleted a KV entry every second. */
static void age_counters(struct gossip *g)
{
    for (size_t i = 0; i < g->members.count; i++) {
        struct gossip_member *m = g->members.list[i];
        uint64_t age_s = uptime_s(bench_gossip_number(&m->id.addr));

        m->heartbeat = age_s * 1000 / BEAT_MS;
        kv_state_raise_max_version(&m->state, age_s);
        m->state.last_gc_version = age_s - age_s % 3600;
    }
}

static struct gossip *make(struct bench_teacher *t, size_t number, const struct cluster *c)
{
    struct gossip *g = bench_gossip_new(number, c->members);
    size_t first = 1;

    bench_gossip_publish(g);
    while (first <= c->members) {
        size_t left = c->members + 1 - first;
        size_t count = left < BENCH_GOSSIP_LESSON_MAX ? left : (size_t)BENCH_GOSSIP_LESSON_MAX;

        bench_gossip_teach(t, g, first, count, 1, 0);
        first += count;
    }
    assert(g->members.count == c->members);
    age_counters(g);
    return g;
}

static void begin(struct cluster *c, size_t members, size_t whole_count)
{
    struct bench_teacher teacher;

    *c = (struct cluster){.members = members,
            .whole_count = whole_count,
            .whole = bench_alloc(whole_count * sizeof(struct gossip *)),
            .queue = bench_alloc(QUEUE_MAX * sizeof(struct packet))};
    prng_init(&c->chance, members);
    bench_teacher_init(&teacher);
    for (size_t i = 0; i < whole_count; i++) {
        c->whole[i] = make(&teacher, i + 1, c);
        c->whole[i]->next_round_ms = i * INTERVAL_MS / whole_count;
    }
    for (size_t i = 0; i < PLAYERS && whole_count < members; i++) {
        c->players[i] = make(&teacher, members - i, c);
        c->players[i]->options.late_intervals = 0;
    }
    bench_teacher_close(&teacher);
}

static void end(struct cluster *c)
{
    for (size_t i = 0; i < c->whole_count; i++) {
        bench_gossip_free(c->whole[i]);
    }
    for (size_t i = 0; i < PLAYERS && c->players[i] != NULL; i++) {
        bench_gossip_free(c->players[i]);
    }
    free(c->whole);
    free(c->queue);
}

/* --- datagrams ---------------------------------------------------------- */

static void send_all(struct cluster *c, struct gossip *g, const struct addr *from)
{
    struct gossip_action action;

    while (gossip_next(g, &action)) {
        struct packet *p = &c->queue[(c->first + c->count) % QUEUE_MAX];

        if (action.kind == GOSSIP_SEND) {
            assert(c->count < QUEUE_MAX);
            assert(action.datagram.size <= GOSSIP_SMALL_BYTES);
            p->from = *from;
            p->to = action.to;
            p->size = action.datagram.size;
            memcpy(p->bytes, action.datagram.data, p->size);
            c->count++;
        }
    }
}

static void deliver(struct cluster *c, const struct packet *p)
{
    size_t number = bench_gossip_number(&p->to);
    bool is_whole = number <= c->whole_count;
    struct gossip *g = is_whole ? c->whole[number - 1] : c->players[number % PLAYERS];
    uint64_t start_ns = bench_cpu_ns();

    if (g == c->killed) {
        return;
    }
    gossip_receive(g, c->now_ms, &p->from, bytes_of(p->bytes, p->size));
    if (!is_whole) {
        g->self->heartbeat--; /* it is played too, and must not run ahead */
    }
    send_all(c, g, &p->to);
    c->cpu_ns += is_whole ? bench_cpu_ns() - start_ns : 0;
}

static void deliver_all(struct cluster *c)
{
    while (c->count > 0) {
        struct packet p = c->queue[c->first];

        c->first = (c->first + 1) % QUEUE_MAX;
        c->count--;
        deliver(c, &p);
    }
}

/* --- played members ------------------------------------------------------- */

/* What one of them knows of the others now. */
static void play(struct cluster *c)
{
    const struct gossip *g = c->players[++c->played % PLAYERS];

    for (size_t i = 0; i < g->members.count; i++) {
        struct gossip_member *m = g->members.list[i];
        size_t number = bench_gossip_number(&m->id.addr);
        uint64_t age_ms = prng_below(&c->chance, AGE_MAX_MS);
        uint64_t beat = (uptime_s(number) * 1000 + AGE_MAX_MS + c->now_ms - age_ms) / BEAT_MS;

        if (number > c->whole_count && beat > m->heartbeat) {
            m->heartbeat = beat;
        }
    }
}

/* Each of all members starts as many exchanges as this node, with random ones. */
static void play_syns(struct cluster *c, const struct gossip *to)
{
    for (size_t i = 0; i < FANOUT; i++) {
        size_t number = 1 + prng_below(&c->chance, c->members);
        struct gossip *g = c->players[number % PLAYERS];

        if (number > c->whole_count) {
            struct addr from = bench_gossip_addr(number);
            struct gossip_pending_syn syn = {.to = to->self->id.addr, .is_compact = true};

            gossip_update_clock(g, c->now_ms);
            (void)gossip_send_syn(g, &syn);
            send_all(c, g, &from);
            deliver_all(c);
        }
    }
}

/* --- time --------------------------------------------------------------- */

static struct gossip *first_due(const struct cluster *c)
{
    struct gossip *first = c->whole[0];

    for (size_t i = 1; i < c->whole_count; i++) {
        if (c->whole[i] != c->killed &&
                gossip_deadline_ms(c->whole[i]) < gossip_deadline_ms(first)) {
            first = c->whole[i];
        }
    }
    return first;
}

static void tick(struct cluster *c, struct gossip *g)
{
    uint64_t rounds = g->counters.rounds;
    uint64_t start_ns;

    if (c->whole_count < c->members) {
        play(c);
    }
    start_ns = bench_cpu_ns();
    gossip_tick(g, c->now_ms);
    send_all(c, g, &g->self->id.addr);
    c->cpu_ns += bench_cpu_ns() - start_ns;
    deliver_all(c);
    if (g->counters.rounds > rounds) {
        play_syns(c, g);
    }
}

static void run_until(struct cluster *c, uint64_t end_ms)
{
    for (;;) {
        struct gossip *g = first_due(c);
        uint64_t due_ms = gossip_deadline_ms(g);

        if (due_ms >= end_ms) {
            return;
        }
        c->now_ms = due_ms > c->now_ms ? due_ms : c->now_ms;
        tick(c, g);
    }
}

/* --- figures ------------------------------------------------------------ */

static uint64_t sent_bytes(const struct cluster *c)
{
    uint64_t bytes = 0;

    for (size_t i = 0; i < c->whole_count; i++) {
        const struct gossip_counters *counters = &c->whole[i]->counters;

        bytes += counters->sent_bytes + counters->sent_packets * OVERHEAD_BYTES;
    }
    return bytes;
}

static uint64_t longest_silence_ms(const struct cluster *c)
{
    uint64_t longest_ms = 0;

    for (size_t i = 0; i < c->whole_count; i++) {
        const struct gossip *g = c->whole[i];

        assert(gossip_live_count(g) == c->members - 1);
        for (size_t j = 0; j < g->members.count; j++) {
            uint64_t silence_ms = 0;

            assert(!g->members.list[j]->was_declared_dead);
            (void)gossip_member_silence_ms(g->members.list[j], c->now_ms, &silence_ms);
            longest_ms = silence_ms > longest_ms ? silence_ms : longest_ms;
        }
    }
    return longest_ms;
}

static bool is_death_known(const struct cluster *c)
{
    for (size_t i = 0; i < c->whole_count; i++) {
        const struct gossip *g = c->whole[i];

        if (g != c->killed && gossip_members_find(&g->members, &c->killed->self->id)->is_live) {
            return false;
        }
    }
    return true;
}

/* Kills the last whole node. Returns the time until no other one takes it for live. */
static uint64_t detection_ms(struct cluster *c)
{
    uint64_t start_ms = c->now_ms;
    uint64_t end_ms = start_ms;

    c->killed = c->whole[c->whole_count - 1];
    while (!is_death_known(c)) {
        assert(end_ms < start_ms + DETECTION_MAX_MS);
        end_ms += INTERVAL_MS / 5;
        run_until(c, end_ms);
    }
    return end_ms - start_ms;
}

static void tell(const struct bench_settings *settings, size_t members, const char *what,
        double value, const char *unit)
{
    char name[96];
    struct bench_row row = {.name = name, .value = value, .unit = unit};

    (void)snprintf(name, sizeof(name), "gossip of %zu members, %s", members, what);
    bench_print(settings, &row);
}

static void bench_cluster(const struct bench_settings *settings, size_t members, size_t whole)
{
    const double node_seconds = (double)whole * settings->rounds;
    struct cluster c;
    uint64_t silence_ms = 0;
    uint64_t settled_bytes;

    begin(&c, members, whole);
    run_until(&c, (uint64_t)SETTLE_ROUNDS * 1000);
    c.cpu_ns = 0;
    settled_bytes = sent_bytes(&c);
    for (int round = 0; round < settings->rounds; round++) {
        uint64_t longest_ms;

        run_until(&c, (uint64_t)(SETTLE_ROUNDS + round + 1) * 1000);
        longest_ms = longest_silence_ms(&c);
        silence_ms = longest_ms > silence_ms ? longest_ms : silence_ms;
    }
    tell(settings, members, "of a core", (double)c.cpu_ns / 1e7 / node_seconds, "%");
    tell(settings, members, "bytes a second",
            (double)(sent_bytes(&c) - settled_bytes) / node_seconds, "B");
    tell(settings, members, "longest silence", (double)silence_ms, "ms");
    tell(settings, members, "a death is known after", (double)detection_ms(&c), "ms");
    end(&c);
}

int main(int argc, char **argv)
{
    static struct bench_settings settings = {.rounds = 9};

    bench_parse(&settings, argc, argv);
    if (settings.numbers_count > 0) {
        bench_cluster(&settings, settings.numbers[0],
                settings.numbers_count > 1 ? settings.numbers[1] : (size_t)WHOLE);
        return 0;
    }
    bench_cluster(&settings, 1000, WHOLE);
    bench_cluster(&settings, 10000, WHOLE);
    return 0;
}
