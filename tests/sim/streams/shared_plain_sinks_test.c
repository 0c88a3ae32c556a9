/* Several plain sinks of one node share its keys, while they join, pause and are killed, and
 * checkpoints run. sim/check.c checks that no record arrives twice or out of order, that
 * sources count no record as confirmed that is missing, and that cuts are consistent. */
#include "tests/cmocka.h"
#include "tests/repeat.h"
#include "tests/sim/harness.h"

TEST_SET(extended);

enum {
    NODES = 3, /* nodes 1 and 2 have sinks, and any a source */
    SINKS = 4, /* of one node */
    KEYS = 200,
    RECORDS = 3000,
    STEPS = 40,
    WAIT_MS = 60000,
};

static const char stage[] = "words";

static struct world *open_cluster(uint64_t seed)
{
    struct world *w = world_open(&(struct world_options){
            .nodes = NODES, .seed = seed, .link = {.delay_us = 200, .jitter_us = 300}});

    assert_true(world_within(w, world_agrees, 0, WAIT_MS));
    return w;
}

static size_t start_sink(struct world *w, uint64_t node, uint32_t sources)
{
    return world_sink(w, &(struct world_sink_options){.node = node,
                                 .stage = stage,
                                 .sources = sources,
                                 .pace_us = prng_below(world_rng(w), 300)});
}

/* One of SINKS that follow, whose number may be fixed. */
static size_t start_worker(struct world *w, uint64_t node, bool is_fixed)
{
    return world_sink(w, &(struct world_sink_options){.node = node,
                                 .stage = stage,
                                 .number = is_fixed ? SINKS : 0,
                                 .pace_us = prng_below(world_rng(w), 300)});
}

static size_t start_source(struct world *w, uint64_t node, uint64_t records)
{
    return world_source(w, &(struct world_source_options){.node = node,
                                   .stage = stage,
                                   .sinks = 1,
                                   .records = records,
                                   .pace_us = 500,
                                   .keys = KEYS});
}

static void finish(struct world *w, size_t program, enum world_program_state state)
{
    assert_true(world_within(w, world_program_has_ended, program, WAIT_MS));
    assert_int_equal(world_program(w, program)->state, state);
}

/* Writes the sink of each key of the source, which has only one. Returns how many there are. */
static size_t find_owners(struct world *w, size_t source, size_t owners[static KEYS])
{
    size_t count = 0;

    memset(owners, 0xFF, KEYS * sizeof(owners[0]));
    for (size_t number = 0; number < world_programs(w); number++) {
        const struct world_program *sink = world_program(w, number);
        bool has_keys = false;

        for (size_t i = 0; i < sink->records_count; i++) {
            size_t *owner = &owners[sink->records[i].number % KEYS];

            if (sink->records[i].source == source) {
                assert_true(*owner == SIZE_MAX || *owner == number);
                *owner = number;
                has_keys = true;
            }
        }
        count += has_keys ? 1 : 0;
    }
    return count;
}

/* The same for a new source that succeeds. */
static size_t send_all_keys(struct world *w, size_t owners[static KEYS])
{
    size_t source = start_source(w, NODES, RECORDS);

    finish(w, source, WORLD_DONE);
    return find_owners(w, source, owners);
}

TEST(each_key_has_one_sink_and_all_end_with_the_input)
{
    struct world *w = open_cluster(1);
    size_t owners[KEYS];

    for (size_t i = 0; i < 2 * SINKS; i++) {
        (void)start_sink(w, 1 + i % 2, 1);
    }
    world_run(w, 2000);
    assert_int_equal(send_all_keys(w, owners), 2 * SINKS);
    for (size_t sink = 0; sink < 2 * SINKS; sink++) {
        finish(w, sink, WORLD_DONE);
    }
    world_free(w);
}

TEST(only_the_keys_of_a_sink_that_joins_or_leaves_move)
{
    struct world *w = open_cluster(1);
    size_t before[KEYS];
    size_t after[KEYS];
    size_t joined;

    for (size_t i = 0; i < SINKS; i++) {
        (void)start_sink(w, 1, 0);
    }
    world_run(w, 2000);
    assert_int_equal(send_all_keys(w, before), SINKS);
    joined = start_sink(w, 1, 0);
    assert_int_equal(send_all_keys(w, after), SINKS + 1);
    for (size_t key = 0; key < KEYS; key++) {
        assert_true(after[key] == before[key] || after[key] == joined);
    }
    world_kill_program(w, 0);
    assert_int_equal(send_all_keys(w, before), SINKS);
    for (size_t key = 0; key < KEYS; key++) {
        assert_true(after[key] == before[key] || after[key] == 0);
    }
    world_free(w);
}

TEST(joining_sink_waits_until_earlier_records_are_written)
{
    struct world *w = open_cluster(1);
    size_t first = start_sink(w, 1, 0);
    size_t source = start_source(w, NODES, 0);
    size_t second;

    world_run(w, 2000);
    world_hang_program(w, first, true);
    world_run(w, 100);
    second = start_sink(w, 1, 0);
    world_run(w, 1000);
    assert_int_equal(world_program(w, second)->taken, 0);
    world_hang_program(w, first, false);
    world_run(w, 1000);
    assert_true(world_program(w, second)->taken > 0);
    world_end_source(w, source);
    finish(w, source, WORLD_DONE);
    world_free(w);
}

TEST(killed_sink_with_records_fails_the_source_and_others_go_on)
{
    struct world *w = open_cluster(1);
    size_t killed = start_sink(w, 1, 0);
    size_t other = start_sink(w, 1, 0);
    size_t source = start_source(w, NODES, 0);
    size_t owners[KEYS];

    world_run(w, 2000);
    world_hang_program(w, killed, true);
    world_run(w, 100);
    world_kill_program(w, killed);
    finish(w, source, WORLD_FAILED);
    assert_non_null(strstr(world_program(w, source)->text, "the sink of words on node 1 exited"));
    assert_int_equal(send_all_keys(w, owners), 1);
    assert_int_equal(world_program(w, other)->lost_sources, 1);
    world_free(w);
}

static void disturb(struct world *w, size_t *sink, uint64_t node, bool is_fixed)
{
    uint64_t kind = prng_below(world_rng(w), 4);

    if (world_program_has_ended(w, *sink)) {
        *sink = start_worker(w, node, is_fixed);
    } else if (kind == 0) {
        world_kill_program(w, *sink);
    } else {
        world_hang_program(w, *sink, kind == 1);
    }
}

/* No key of a source has been at two sinks of one node. */
static void check_fixed_owners(struct world *w)
{
    for (size_t source = 0; source < world_programs(w); source++) {
        size_t owners[2][KEYS] = {{0}};

        for (size_t number = 0; number < world_programs(w); number++) {
            const struct world_program *sink = world_program(w, number);

            for (size_t i = 0; i < sink->records_count; i++) {
                size_t *owner = &owners[sink->node - 1][sink->records[i].number % KEYS];

                if (sink->records[i].source == source) {
                    assert_true(*owner == 0 || *owner == number + 1);
                    *owner = number + 1;
                }
            }
        }
    }
}

static void run_seed(uint64_t seed)
{
    struct world *w = open_cluster(seed);
    struct prng *chance = world_rng(w);
    bool is_fixed = seed % 2 == 1;
    size_t sinks[2 * SINKS];
    size_t owners[KEYS];
    size_t source;

    for (size_t i = 0; i < 2 * SINKS; i++) {
        sinks[i] = start_worker(w, 1 + i % 2, is_fixed);
    }
    source = start_source(w, NODES, 0);
    for (int step = 0; step < STEPS; step++) {
        size_t i = (size_t)prng_below(chance, 2 * SINKS);

        if (prng_below(chance, 2) == 0) {
            (void)world_barrier(w, 1);
        }
        world_run(w, prng_below(chance, prng_below(chance, 2) == 0 ? 3 : 300));
        disturb(w, &sinks[i], 1 + i % 2, is_fixed);
        if (world_program_has_ended(w, source)) {
            source = start_source(w, 1 + prng_below(chance, NODES), 0);
        }
    }
    world_run(w, 10);
    for (size_t i = 0; i < 2 * SINKS; i++) {
        if (world_program_has_ended(w, sinks[i])) {
            sinks[i] = start_worker(w, 1 + i % 2, is_fixed);
        }
        world_hang_program(w, sinks[i], false);
    }
    world_end_source(w, source);
    assert_true(world_within(w, world_program_has_ended, source, WAIT_MS));
    world_run(w, WAIT_MS);
    assert_int_equal(send_all_keys(w, owners), 2 * SINKS);
    finish(w, world_barrier(w, 1), WORLD_DONE);
    if (is_fixed) {
        check_fixed_owners(w);
    }
    world_check_end(w);
    world_free(w);
}

TEST(random_sinks_lose_no_record_in_silence)
{
    for (struct seeds s = seeds_from(1, abridged(4, 10)); seeds_next(&s);) {
        run_seed(s.seed);
    }
}
