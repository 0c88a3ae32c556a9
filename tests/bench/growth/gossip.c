/* An exchange between two nodes without news except heartbeats.
 *
 * Its digests name all members, so time and bytes grow with them until a datagram is
 * full, at about 1,300 members. From there on answers are full too, since the peer must
 * treat members that a digest does not name as unknown, and sends their whole state. */
#include "bench/growth/growth.h"

#include <assert.h>

#include "bench/bench_gossip.h"

enum {
    WORK = 20000, /* members that are looked at in one round, about */
};

static struct gossip *know_all(size_t number, size_t members)
{
    struct gossip *g = bench_gossip_new(number, members + 2);
    struct bench_teacher teacher;
    size_t count;

    bench_teacher_init(&teacher);
    for (size_t first = 0; first < members; first += count) {
        count = members - first;
        if (count > BENCH_GOSSIP_LESSON_MAX) {
            count = BENCH_GOSSIP_LESSON_MAX;
        }
        bench_gossip_teach(&teacher, g, first, count, 1, 0);
    }
    bench_teacher_close(&teacher);
    assert(g->members.count == members + 1);
    return g;
}

/* Both ends together. `bytes` are those of one exchange. */
static double time_exchange(size_t members, size_t *bytes)
{
    struct gossip *a = know_all(900001, members);
    struct gossip *b = know_all(900002, members);
    size_t times = 1 + WORK / members;
    double start_us = growth_cpu_us();
    double us;

    for (size_t i = 0; i < times; i++) {
        *bytes = bench_gossip_exchange(a, b);
    }
    us = growth_cpu_us() - start_us;
    assert(b->members.count == members + 2);
    bench_gossip_free(a);
    bench_gossip_free(b);
    return us / (double)times;
}

static double exchange_us(size_t members)
{
    size_t bytes;

    return time_exchange(members, &bytes);
}

static double exchange_bytes(size_t members)
{
    size_t bytes;

    (void)time_exchange(members, &bytes);
    return (double)bytes;
}

void growth_gossip(const struct bench_settings *settings)
{
    growth_print(settings, &(struct growth){"gossip exchange", "members", "us CPU",
                                   {10, 30, 100, 300, 1000}, exchange_us});
    growth_print(settings, &(struct growth){"gossip exchange", "members", "us CPU",
                                   {10, 30, 100, 300, 1000, 3000, 10000}, exchange_us});
    growth_print(settings, &(struct growth){"bytes of it", "members", "B",
                                   {10, 30, 100, 300, 1000, 3000, 10000}, exchange_bytes});
}
