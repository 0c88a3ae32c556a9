/* Exactly-once files under random faults (tests/sim/commits/cluster.h), in clusters of 1 to 6
 * nodes: half of them with `expect`, and the others without. The last test causes one fault at the
 * worst moment. */
#include "tests/cmocka.h"
#include "tests/repeat.h"
#include "tests/sim/commits/cluster.h"
#include "tests/sim/expect.h"

TEST_SET(extended);

enum {
    SEEDS = 2,
    NODES_MAX = 6,
    MEMORY_BYTES = 24 << 20, /* in some clusters */
    TROUBLE_MS = 10000, /* before and after a calm period */
};

/* Odd seeds set `expect`. With a `procedure`, the members of the cluster change too, and the
 * procedure takes the place of the calm period. */
static void run_seed(uint64_t seed, void (*procedure)(struct trouble *t))
{
    struct node_options settings;
    struct commits c;
    struct prng chance;
    size_t nodes;

    prng_init(&chance, seed ^ 0x5eed);
    nodes = 1 + (size_t)prng_below(&chance, NODES_MAX);
    settings =
            commits_settings(seed % 2 == 1 ? (uint32_t)nodes : 0, 1000 + prng_below(&chance, 4000));
    if (prng_below(&chance, 4) == 0) {
        commits_limit_memory(&settings, MEMORY_BYTES);
    }
    commits_begin(&c, world_open(&(struct world_options){.nodes = nodes,
                              .seed = seed,
                              .link = {.delay_us = 200, .jitter_us = 300},
                              .buffer_bytes = (size_t)4096 << prng_below(&chance, 6),
                              .has_disk = true,
                              .store_us = prng_below(&chance, 50000),
                              .store_fails = prng_below(&chance, 4) == 0 ? 0.05 : 0.0,
                              .node_template = &settings}));
    c.changes_members = procedure != NULL;
    commits_run(&c, TROUBLE_MS);
    if (procedure != NULL) {
        commits_perform(&c, procedure);
    } else {
        commits_calm(&c);
    }
    commits_run(&c, TROUBLE_MS);
    commits_end(&c);
    world_free(c.w);
    recvs_close(&c.all);
}

TEST(random_faults_leave_each_record_in_one_file)
{
    for (struct seeds s = seeds_from(1, SEEDS); seeds_next(&s);) {
        run_seed(s.seed, NULL);
    }
}

TEST(changes_of_members_leave_each_record_in_one_file)
{
    for (struct seeds s = seeds_from(3, SEEDS); seeds_next(&s);) {
        run_seed(s.seed, s.seed % 4 < 2 ? operator_shrink : operator_recover);
    }
}

/* --- a lost decision --- */

static bool is_placed(struct world *w, uint64_t node)
{
    return epoch_at(w, node) > 0 && commits_have_begun(w, 0);
}

/* The leader has decided an epoch with a new sink, and its connections break before the
 * others know. Their sinks have the former placement then, and refuse a new source. */
TEST(lost_decision_does_not_hold_up_a_source)
{
    struct node_options settings = commits_settings(3, 4000);
    struct recvs all;
    struct world *w = world_open(&(struct world_options){.nodes = 3,
            .seed = 1,
            .link = {.delay_us = 5000},
            .has_disk = true,
            .node_template = &settings});
    uint64_t before;
    size_t source;

    recvs_open(&all, w);
    assert_true(world_within(w, world_agrees, 0, 10000));
    (void)world_recv(w, 2, "orders");
    assert_true(world_within(w, is_placed, 2, 10000));
    before = epoch_at(w, 1);
    (void)world_recv(w, 3, "orders");
    for (int ms = 0; ms < 10000 && epoch_at(w, 1) == before; ms++) {
        world_run(w, 1);
    }
    assert_true(epoch_at(w, 1) > before);
    assert_true(epoch_at(w, 2) == before && epoch_at(w, 3) == before);
    world_break(w, 1, 2);
    world_break(w, 1, 3);
    source = world_checked_source(
            w, &(struct world_source_options){
                       .node = 1, .stage = "orders", .sinks = 2, .records = 100});
    expect_exit(w, source, WORLD_DONE, 10000);
    world_run(w, 1000); /* in which the sinks name their files */
    recvs_check_end(&all);
    world_free(w);
    recvs_close(&all);
}
