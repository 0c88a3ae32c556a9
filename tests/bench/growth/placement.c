/* Finding the owner of a key, which must not depend on the number of sinks; and
 * computing the placement. */
#include "bench/growth/growth.h"

#include <assert.h>

#include "base/hash.h"
#include "shuffle/tables/key_owners.h"

enum {
    KEYS = 1 << 16,
    VNODES = 256,
    SINKS_MAX = 1000,
};

static double place(struct shuffle_placement *p, struct shuffle_owner_tables *tables, size_t count)
{
    uint8_t packed[SINKS_MAX * SHUFFLE_SINK_BYTES];
    struct writer w = writer_of(packed, sizeof(packed));
    struct shuffle_wire_sinks sinks = {.epoch = 1};
    double start_us;

    for (size_t i = 0; i < count; i++) {
        shuffle_wire_put_sink(
                &w, &(struct shuffle_sink_id){
                            .node = i + 1, .generation = 1767225600000 + i, .number = 1});
    }
    assert(!w.failed);
    sinks.packed = writer_bytes(&w);
    start_us = growth_cpu_us();
    shuffle_placement_init(p, tables, &sinks);
    assert(p->sinks_count == count);
    return growth_cpu_us() - start_us;
}

static double placement_us(size_t sinks)
{
    struct shuffle_owner_tables tables = {.vnodes = VNODES};
    struct shuffle_placement p;
    double us = place(&p, &tables, sinks);

    shuffle_placement_close(&p);
    shuffle_owner_tables_close(&tables);
    return us;
}

static double owner_ns(size_t sinks)
{
    struct shuffle_owner_tables tables = {.vnodes = VNODES};
    struct shuffle_placement p;
    size_t sum = 0;
    double start_us;
    double us;

    (void)place(&p, &tables, sinks);
    start_us = growth_cpu_us();
    for (uint64_t key = 0; key < KEYS; key++) {
        sum += shuffle_placement_owner(&p, hash_xxh3(bytes_of(&key, sizeof(key))));
    }
    us = growth_cpu_us() - start_us;
    assert(sum < (size_t)KEYS * sinks);
    shuffle_placement_close(&p);
    shuffle_owner_tables_close(&tables);
    return us * 1e3 / KEYS;
}

void growth_placement(const struct bench_settings *settings)
{
    growth_print(settings, &(struct growth){"owner of a key", "sinks", "ns CPU",
                                   {1, 3, 10, 30, 100, 300, SINKS_MAX}, owner_ns});
    growth_print(settings, &(struct growth){"placement", "sinks", "us CPU",
                                   {1, 3, 10, 30, 100, 300, SINKS_MAX}, placement_us});
}
