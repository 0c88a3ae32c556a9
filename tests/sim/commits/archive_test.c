/* The archive of evicted source names. The checks of recv.h fail if a record is committed twice. */
#include "node/core/state/state.h"
#include "node/monitor/health/health.h"
#include "tests/repeat.h"
#include "tests/sim/commits/cluster.h"
#include "tests/sim/commits/full_tables.h"

enum {
    DONE_MS = 60000,
    RECORDS = 3,
    /* The entries of the table that are not taken by abandoned names. */
    FREE_NAMES = 4,
    POOL_NAMES = 12,
    RUNS = 4,
    TROUBLE_STEPS = 60,
};

#define CLUSTER_TEST(name) TEST_WITH(name, cluster_set_up, cluster_tear_down)

/* Opens three nodes, of which the second has a sink. Their table is so full of abandoned names that
 * a finished name is soon evicted. */
static void begin(struct cluster *c, uint64_t seed, size_t archived_names)
{
    char name[WORLD_STAGE_BYTES];

    c->settings = commits_settings(3, 4000);
    cluster_open(c, (struct world_options){.nodes = 3, .seed = seed});
    c->workers[0] = world_recv(c->w, 2, "orders");
    assert_true(world_within(c->w, commits_have_begun, 0, 10000));
    world_run(c->w, 2000);
    for (size_t i = 0; i < CONTROL_NAMES_MAX - FREE_NAMES; i++) {
        (void)snprintf(name, sizeof(name), "%zu", i);
        for (uint64_t node = 1; node <= 3; node++) {
            shuffle_names_set(&world_node(c->w, node)->commit.decided.named_sources,
                    &(struct shuffle_name){.stage = bytes_text("x"), .name = bytes_text(name)});
        }
    }
    full_tables_fill_archive(c->w, archived_names);
}

/* The names look like checksums, and so like the names that release 0.15 generates. */
static size_t start(struct cluster *c, uint64_t node, size_t number)
{
    char name[WORLD_STAGE_BYTES];

    (void)snprintf(name, sizeof(name), "%032zx", number);
    return world_checked_source(c->w, &(struct world_source_options){.node = node,
                                              .stage = "orders",
                                              .name = name,
                                              .sinks = 1,
                                              .records = RECORDS,
                                              .reports_end = number % 2 == 0});
}

/* Runs the source to its end, and returns how many of its records had been committed before. */
static uint64_t run(struct cluster *c, uint64_t node, size_t number)
{
    size_t source = start(c, node, number);

    expect_exit(c->w, source, WORLD_DONE, DONE_MS);
    return world_program(c->w, source)->base;
}

static void run_new(struct cluster *c, size_t first, size_t count)
{
    for (size_t i = first; i < first + count; i++) {
        assert_int_equal(run(c, 1, i), 0);
    }
}

static size_t archived_at(struct cluster *c, uint64_t node)
{
    return commit_at(c->w, node)->decided.archive.count;
}

static const char *forget(struct cluster *c, const char *fields, enum world_program_state expected)
{
    char json[256];
    size_t call;

    (void)snprintf(json, sizeof(json), "{\"cmd\":\"forget_source\",%s}", fields);
    call = world_call(c->w, 3, json);
    expect_exit(c->w, call, expected, DONE_MS);
    return world_program(c->w, call)->text;
}

static bool warns(struct cluster *c, const char *text)
{
    struct error reason;

    assert_true(node_is_healthy(world_node(c->w, 3), &reason));
    return strstr(reason.text, text) != NULL;
}

static void start_at_random(struct cluster *c, struct trouble *t, size_t sources[POOL_NAMES])
{
    size_t number = (size_t)prng_below(t->chance, POOL_NAMES);
    uint64_t node = trouble_any_node(t);
    const struct world_program *earlier = world_program(c->w, sources[number]);

    if (world_node(c->w, node) != NULL && earlier->state != WORLD_WAITING &&
            earlier->state != WORLD_RUNNING) {
        sources[number] = start(c, node, number);
    }
}

static void restart_sink(struct cluster *c)
{
    if (!c->workers[0]->is_running && world_node(c->w, 2) != NULL) {
        world_recv_start(c->w, c->workers[0], 2);
    }
}

CLUSTER_TEST(finished_names_never_send_again_under_random_faults)
{
    struct cluster *c = *state;

    for (struct seeds s = seeds_from(1, RUNS); seeds_next(&s);) {
        size_t sources[POOL_NAMES];
        struct trouble t;

        begin(c, s.seed, 0);
        t = trouble_of(c->w, true);
        for (size_t i = 0; i < POOL_NAMES; i++) {
            sources[i] = start(c, 1, i);
            expect_exit(c->w, sources[i], WORLD_DONE, DONE_MS);
        }
        assert_int_equal(archived_at(c, 1), POOL_NAMES - FREE_NAMES);
        for (size_t step = 0; step < TROUBLE_STEPS; step++) {
            start_at_random(c, &t, sources);
            world_run(c->w, prng_below(t.chance, 3));
            if (step % 4 == 0) {
                trouble_begin(&t);
            }
            world_run(c->w, 500);
            trouble_end_some(&t);
            restart_sink(c);
        }
        trouble_end(&t);
        for (size_t i = 0; i < POOL_NAMES; i++) {
            world_run(c->w, 1000);
            restart_sink(c);
        }
        for (size_t i = 0; i < POOL_NAMES; i++) {
            struct shuffle_name archived;
            const struct shuffle_name wanted = {.stage = bytes_text("orders"),
                    .name = bytes_text(world_program(c->w, sources[i])->name)};
            const struct shuffle_name *entry =
                    commit_recall_name(commit_at(c->w, 1), &wanted, &archived);

            assert_non_null(entry);
            assert_int_equal(entry->records, RECORDS);
        }
        cluster_finish(c, 3000);
    }
}

CLUSTER_TEST(full_archive_admits_reruns_and_delays_new_names_until_a_stage_is_forgotten)
{
    struct cluster *c = *state;
    size_t waiting;

    begin(c, 1, COMMIT_ARCHIVE_NAMES_MAX - 1);
    assert_true(warns(c, "weft forget source STAGE --all"));
    run_new(c, 0, FREE_NAMES + 1);
    assert_int_equal(run(c, 3, 0), RECORDS);
    waiting = start(c, 3, 100);
    world_run(c->w, 3000);
    assert_int_equal(world_program(c->w, waiting)->state, WORLD_WAITING);
    assert_non_null(strstr(world_program(c->w, waiting)->state_text, "STAGE --all"));
    assert_non_null(strstr(forget(c, "\"stage\":\"archive\",\"all\":true", WORLD_DONE), ":31999"));
    expect_exit(c->w, waiting, WORLD_DONE, DONE_MS);
    assert_false(warns(c, "--all"));
    assert_int_equal(run(c, 3, 1), RECORDS);
    (void)forget(c, "\"stage\":\"x\",\"all\":true", WORLD_FAILED);
    cluster_finish(c, 3000);
}

CLUSTER_TEST(largest_archive_reaches_an_empty_node_and_survives_a_power_failure)
{
    struct cluster *c = *state;

    begin(c, 1, COMMIT_ARCHIVE_NAMES_MAX - POOL_NAMES);
    world_apply(c->w, 3, WORLD_KILL);
    run_new(c, 0, FREE_NAMES + 2);
    world_restart(c->w, 3, false);
    assert_int_equal(run(c, 3, 0), RECORDS);
    world_run(c->w, 3000);
    for (uint64_t node = 1; node <= 3; node++) {
        world_apply(c->w, node, WORLD_LOSE);
        world_restart(c->w, node, true);
        assert_int_equal(archived_at(c, node), COMMIT_ARCHIVE_NAMES_MAX - POOL_NAMES + 2);
    }
}

CLUSTER_TEST(disposable_names_leave_no_trace)
{
    struct cluster *c = *state;
    char name[WORLD_STAGE_BYTES];

    begin(c, 1, 0);
    for (size_t i = 0; i < POOL_NAMES; i++) {
        const struct world_source_options options = {
                .node = 1, .stage = "orders", .name = name, .sinks = 1, .records = 1};

        (void)snprintf(name, sizeof(name), "%024zx" SHUFFLE_DISPOSABLE_SUFFIX, i);
        expect_exit(c->w, world_checked_source(c->w, &options), WORLD_DONE, DONE_MS);
    }
    assert_int_equal(archived_at(c, 1), 0);
}

static void set_level(struct cluster *c, uint64_t node, const char *level)
{
    node_leave_fast_path(world_node(c->w, node));
    node_publish(world_node(c->w, node), NODE_LEVEL_KEY, level);
    world_run(c->w, 3000);
}

CLUSTER_TEST(archive_begins_when_no_live_node_has_a_lower_level)
{
    struct cluster *c = *state;

    begin(c, 1, 0);
    set_level(c, 3, "13");
    run_new(c, 0, FREE_NAMES + 1);
    assert_int_equal(archived_at(c, 1), 0);
    set_level(c, 3, "14");
    run_new(c, 100, 1);
    assert_int_equal(archived_at(c, 1), 1);
    set_level(c, 1, "13");
    assert_int_equal(leader_at(c->w, 3), 2);
    assert_true(warns(c, "node 1 takes no part in commits"));
    assert_int_equal(run(c, 3, 1), RECORDS);
}
