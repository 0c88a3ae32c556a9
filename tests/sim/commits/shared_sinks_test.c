/* Several `recv --commit-to` of one node share its keys, while they are killed and paused at any
 * time. The network has no faults here: tests/sim/commits/random_test.c has those too.
 * tests/sim/commits/check.c checks that a key has one of them in an epoch, and that each record
 * is in one file. */
#include "tests/cmocka.h"
#include "tests/repeat.h"
#include "tests/sim/commits/commits.h"

TEST_SET(extended);

enum {
    SEEDS = 10,
    NODES = 3,
    SINKS = 4, /* of nodes 1 and 2; node 3 has the source */
    TROUBLE_MS = 10000,
    ENDING_MS = 60000,
};

static const char stage[] = "orders";

struct story {
    struct world *w;
    struct recvs all;
    struct prng chance;
    struct world_recv *sinks[2 * SINKS];
    size_t placements[2]; /* sinks of each node */
};

static void start_all(struct story *s)
{
    for (size_t i = 0; i < 2 * SINKS; i++) {
        if (i % SINKS < s->placements[i / SINKS] &&
                (s->sinks[i] == NULL || !s->sinks[i]->is_running)) {
            s->sinks[i] = world_recv_beside(s->w, 1 + i / SINKS, stage, i % SINKS);
        }
    }
}

/* A sink is killed, paused, or continues. Each starts again when it has ended. */
static void disturb(struct story *s)
{
    struct world_recv *r = s->sinks[prng_below(&s->chance, 2 * SINKS)];

    if (r != NULL && prng_below(&s->chance, 2) == 0) {
        world_recv_kill(s->w, r);
    } else if (r != NULL) {
        world_recv_hang(s->w, r, prng_below(&s->chance, 3) == 0);
    }
    if (prng_below(&s->chance, 2) == 0) {
        start_all(s);
    }
}

static bool are_settled(struct world *w, uint64_t source)
{
    const struct recvs *all = recvs_of(w);
    size_t settled = 0;

    while (settled < all->count && world_recv_is_settled(all->items[settled])) {
        settled++;
    }
    return settled == all->count && world_program_has_ended(w, source);
}

/* After the last fault, all sinks attach, and the source ends. */
static void end(struct story *s, size_t source)
{
    for (size_t i = 0; i < 2 * SINKS; i++) {
        if (s->sinks[i] != NULL) {
            world_recv_hang(s->w, s->sinks[i], false);
        }
    }
    start_all(s);
    world_run(s->w, 1000);
    world_end_source(s->w, source);
    assert_true(world_within(s->w, are_settled, source, ENDING_MS));
    assert_int_equal(world_program(s->w, source)->state, WORLD_DONE);
    recvs_check_end(&s->all);
}

/* How many sinks have files. */
static size_t count_writers(const struct story *s)
{
    size_t count = 0;

    for (size_t i = 0; i < 2 * SINKS; i++) {
        count += s->sinks[i] != NULL && s->sinks[i]->directory.now.count > 0;
    }
    return count;
}

static void run_seed(uint64_t seed)
{
    struct node_options settings = commits_settings(seed % 2 == 1 ? NODES : 0, 2000);
    struct story s = {.w = world_open(&(struct world_options){.nodes = NODES,
                              .seed = seed,
                              .link = {.delay_us = 200, .jitter_us = 300},
                              .has_disk = true,
                              .store_us = 5000,
                              .node_template = &settings})};
    size_t source;

    prng_init(&s.chance, seed);
    s.placements[0] = SINKS;
    s.placements[1] = (size_t)prng_below(&s.chance, SINKS + 1);
    recvs_open(&s.all, s.w);
    assert_true(world_within(s.w, world_agrees, 0, 10000));
    start_all(&s);
    source = world_checked_source(
            s.w, &(struct world_source_options){.node = NODES,
                         .stage = stage,
                         .sinks = 1,
                         .pace_us = 500 + prng_below(&s.chance, 5000),
                         .record_bytes = (size_t)16 << prng_below(&s.chance, 8),
                         .keys = 100});
    for (uint64_t end_ms = world_now_ms(s.w) + TROUBLE_MS; world_now_ms(s.w) < end_ms;) {
        world_run(s.w, 1 + prng_below(&s.chance, 1000));
        disturb(&s);
    }
    end(&s, source);
    assert_true(count_writers(&s) >= SINKS);
    world_free(s.w);
    recvs_close(&s.all);
}

TEST(each_key_of_an_epoch_has_one_sink)
{
    for (struct seeds s = seeds_from(1, SEEDS); seeds_next(&s);) {
        run_seed(s.seed);
    }
}
