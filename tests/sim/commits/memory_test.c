/* No stage stands still: with little memory, whatever other programs at the same nodes keep,
 * and when sources attach while an epoch is being decided. */
#include "tests/repeat.h"
#include "tests/sim/expect.h"
#include "tests/sim/commits/recv.h"

TEST_SET(extended);

enum {
    SEEDS = 10,
    BUDGET_BYTES = 17 << 20, /* the least memory_budget */
    SOURCES_MAX = 4,
    SOURCE_BYTES = 6 << 20, /* more than a node can keep */
    SOURCE_RECORDS_MAX = 40000,
    ENDING_MS = 60000,
};

static const char committing[] = "orders";
static const char plain[] = "words";
static const char stuck[] = "lines"; /* its sink hangs */

struct run {
    struct world *w;
    struct recvs all;
    struct world_source_options options[SOURCES_MAX];
    size_t programs[SOURCES_MAX];
    size_t count;
};

static uint64_t below(struct run *r, uint64_t bound)
{
    return prng_below(world_rng(r->w), bound);
}

static uint64_t any_node(struct run *r)
{
    return 1 + below(r, r->w->options.nodes);
}

/* --- programs --- */

static void start_sinks(struct run *r)
{
    uint64_t sure = any_node(r);

    for (uint64_t node = 1; node <= r->w->options.nodes; node++) {
        if (node == sure || below(r, 2) == 0) {
            (void)world_recv(r->w, node, committing);
            (void)world_sink(r->w, &(struct world_sink_options){.node = node, .stage = plain});
        }
    }
}

/* Its records fill all windows and queues on the way. */
static void start_stuck_stage(struct run *r)
{
    size_t sink =
            world_sink(r->w, &(struct world_sink_options){.node = any_node(r), .stage = stuck});

    (void)world_source(r->w, &(struct world_source_options){.node = any_node(r),
                                     .stage = stuck,
                                     .sinks = 1,
                                     .record_bytes = (size_t)16 << below(r, 12)});
    world_run(r->w, below(r, 50));
    world_hang_program(r->w, sink, true);
}

static void start_idle_source(struct run *r)
{
    (void)world_source(r->w, &(struct world_source_options){.node = any_node(r),
                                     .stage = plain,
                                     .sinks = 1,
                                     .pace_us = UINT64_C(3600) * 1000 * 1000});
}

static void start_source(struct run *r, size_t at)
{
    r->programs[at] = world_source(r->w, &r->options[at]);
    if (r->options[at].stage == committing) {
        world_recv_check_source(r->w, r->programs[at]);
    }
}

static void add_source(struct run *r)
{
    size_t bytes = (size_t)32 << below(r, 11);
    uint64_t records = SOURCE_BYTES / bytes;

    r->options[r->count] = (struct world_source_options){.node = any_node(r),
            .stage = below(r, 3) == 0 ? plain : committing,
            .sinks = 1,
            .records = records < SOURCE_RECORDS_MAX ? records : SOURCE_RECORDS_MAX,
            .record_bytes = bytes,
            .keys = 1 + below(r, 1000)};
    start_source(r, r->count++);
}

/* The command is killed, and starts again at once or later. */
static void lose_sink(struct run *r)
{
    struct world_recv *recv = r->all.items[below(r, r->all.count)];

    world_recv_kill(r->w, recv);
    world_run(r->w, below(r, 2) * below(r, 3000));
    (void)world_recv(r->w, recv->node, recv->stage);
}

/* --- the end --- */

/* A source that finds no memory is refused, and may be started again. */
static bool was_refused(const struct world_program *p)
{
    return p->state == WORLD_FAILED && p->sent == 0 &&
           strstr(p->text, "shuffle.memory_budget") != NULL;
}

static bool are_done(struct run *r)
{
    bool all = true;

    for (size_t i = 0; i < r->count; i++) {
        const struct world_program *p = world_program(r->w, r->programs[i]);

        all = all && p->state == WORLD_DONE;
        if (was_refused(p)) {
            start_source(r, i);
        }
    }
    for (size_t i = 0; i < r->all.count; i++) {
        all = all && world_recv_is_settled(r->all.items[i]);
    }
    return all;
}

static void end(struct run *r)
{
    uint64_t end_ms = world_now_ms(r->w) + ENDING_MS;

    while (!are_done(r)) {
        if (world_now_ms(r->w) > end_ms) {
            world_print_nodes(r->w);
            world_fail(r->w, 0, "a source has not ended within %d s", ENDING_MS / 1000);
        }
        world_run(r->w, 200);
    }
    recvs_check_end(&r->all);
    world_free(r->w);
    recvs_close(&r->all);
}

static void begin(struct run *r, const struct world_options *options)
{
    *r = (struct run){.w = world_open(options)};
    recvs_open(&r->all, r->w);
    assert_true(world_within(r->w, world_agrees, 0, 30000));
}

static void run_seed(uint64_t seed)
{
    struct node_options settings = *harness_settings(500, NULL);
    struct prng chance;
    struct run r;

    prng_init(&chance, seed ^ 0x5eed);
    settings.memory_budget_bytes = BUDGET_BYTES;
    settings.pool.max_frame_bytes = 1 << 20;
    settings.streams.max_frame_bytes = 1 << 20;
    settings.streams.window_bytes = (size_t)(256 << 10) << prng_below(&chance, 5);
    begin(&r, &(struct world_options){.nodes = 1 + prng_below(&chance, 3),
                      .seed = seed,
                      .link = {.delay_us = 200, .jitter_us = 300},
                      .has_disk = true,
                      .store_us = prng_below(&chance, 20000),
                      .node_template = &settings});
    start_sinks(&r);
    world_run(r.w, 3000);
    if (below(&r, 2) == 0) {
        start_stuck_stage(&r);
    } else {
        start_idle_source(&r);
    }
    for (size_t i = 1 + below(&r, SOURCES_MAX); i > 0; i--) {
        add_source(&r);
        world_run(r.w, below(&r, 2) * below(&r, 300));
        if (below(&r, 3) == 0) {
            lose_sink(&r);
        }
    }
    end(&r);
}

TEST(every_stage_goes_on_with_little_memory)
{
    for (struct seeds s = seeds_from(1, SEEDS); seeds_next(&s);) {
        run_seed(s.seed);
    }
}

/* Node 1 has no other part in the epochs, and has answered before its source attaches. */
TEST(source_that_attaches_during_an_epoch_does_not_delay_it)
{
    struct run r;

    begin(&r, &(struct world_options){.nodes = 2,
                      .seed = 1,
                      .link = {.delay_us = 200},
                      .has_disk = true,
                      .store_us = 20000});
    (void)world_recv(r.w, 2, committing);
    world_run(r.w, 3000);
    r.options[0] = (struct world_source_options){
            .node = 2, .stage = committing, .sinks = 1, .pace_us = 100};
    r.options[1] =
            (struct world_source_options){.node = 1, .stage = committing, .sinks = 1, .records = 1};
    start_source(&r, 0);
    for (size_t i = 0; i < 20; i++) {
        start_source(&r, 1);
        expect_exit(r.w, r.programs[1], WORLD_DONE, 3000);
    }
    world_free(r.w);
    recvs_close(&r.all);
}
