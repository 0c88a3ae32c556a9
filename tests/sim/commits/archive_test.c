/* The archive of evicted source names. The checks of recv.h fail if a record is committed twice. */
#include "node/core/state/state.h"
#include "node/monitor/health/health.h"
#include "tests/repeat.h"
#include "tests/sim/commits/cluster.h"
#include "tests/sim/commits/full_tables.h"

TEST_SET(extended);

enum {
    DONE_MS = 60000,
    RECORDS = 3,
    /* The entries of the table that are not taken by abandoned names. */
    FREE_NAMES = 4,
    POOL_NAMES = 12,
    RUNS = 4,
    TROUBLE_STEPS = 60,
    NAMES_PER_YEAR = 365 * 24 * 60,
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

/* The names look like checksums, and so like generated names, except for their suffix. */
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
        /* With every fourth seed, each eviction condenses another name. */
        size_t old_names = s.seed % 4 == 0 ? COMMIT_ARCHIVE_ENTRIES_MAX : 0;

        begin(c, s.seed, old_names);
        t = trouble_of(c->w, true);
        for (size_t i = 0; i < POOL_NAMES; i++) {
            sources[i] = start(c, 1, i);
            expect_exit(c->w, sources[i], WORLD_DONE, DONE_MS);
        }
        assert_int_equal(archived_at(c, 1), old_names + POOL_NAMES - FREE_NAMES);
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

static bool is_condensed(struct cluster *c, size_t number)
{
    char name[WORLD_STAGE_BYTES];

    (void)snprintf(name, sizeof(name), "old-%zu", number);
    return commit_archive_is_condensed(&commit_at(c->w, 1)->decided.archive,
            &(struct shuffle_name){.stage = bytes_text("archive"), .name = bytes_text(name)});
}

/* Writes one of the names from full_tables_fill_archive that has been condensed. */
static void find_condensed(struct cluster *c, char name[static WORLD_STAGE_BYTES])
{
    size_t number = 0;

    while (!is_condensed(c, number)) {
        assert_true(++number < COMMIT_ARCHIVE_ENTRIES_MAX);
    }
    (void)snprintf(name, WORLD_STAGE_BYTES, "old-%zu", number);
}

static size_t start_named(struct cluster *c, uint64_t node, const char *stage, const char *name)
{
    return world_checked_source(
            c->w, &(struct world_source_options){
                          .node = node, .stage = stage, .name = name, .sinks = 1, .records = 1});
}

static void expect_refused(struct cluster *c, uint64_t node, const char *name)
{
    size_t source = start_named(c, node, "archive", name);

    expect_exit(c->w, source, WORLD_FAILED, DONE_MS);
    assert_contains(world_program(c->w, source)->text, "finished long ago");
}

static size_t start_disposable(struct cluster *c, size_t number)
{
    char name[WORLD_STAGE_BYTES];

    (void)snprintf(name, sizeof(name), "%024zx" SHUFFLE_DISPOSABLE_SUFFIX, number);
    return start_named(c, 1, "orders", name);
}

CLUSTER_TEST(condensed_name_is_refused_until_it_is_forgotten)
{
    struct cluster *c = *state;
    char name[WORLD_STAGE_BYTES];
    char fields[2 * WORLD_STAGE_BYTES];
    size_t source;

    begin(c, 1, COMMIT_ARCHIVE_ENTRIES_MAX);
    (void)world_recv(c->w, 2, "archive");
    run_new(c, 0, FREE_NAMES + 2);
    assert_int_equal(archived_at(c, 3), COMMIT_ARCHIVE_ENTRIES_MAX + 2);
    assert_int_equal(run(c, 3, 0), RECORDS);
    assert_false(warns(c, "archive"));
    find_condensed(c, name);
    expect_refused(c, 1, name);
    expect_refused(c, 3, name);

    /* Node 1 misses the removal, and must not refuse the source because of its stale archive. */
    world_apply(c->w, 1, WORLD_KILL);
    (void)snprintf(fields, sizeof(fields), "\"stage\":\"archive\",\"name\":\"%s\"", name);
    assert_null(strstr(forget(c, fields, WORLD_DONE), "records"));
    world_restart(c->w, 1, true);
    assert_int_equal(archived_at(c, 1), COMMIT_ARCHIVE_ENTRIES_MAX + 2);
    source = start_named(c, 1, "archive", name);
    expect_exit(c->w, source, WORLD_DONE, DONE_MS);
    cluster_finish(c, 3000);
}

/* Filling the archive would take minutes, so the nodes only count it as full. */
static void add_to_groups_bytes(struct cluster *c, size_t bytes)
{
    for (uint64_t node = 1; node <= 3; node++) {
        world_node(c->w, node)->commit.decided.archive.groups_bytes += bytes;
    }
}

CLUSTER_TEST(full_archive_delays_only_the_new_names_of_users)
{
    struct cluster *c = *state;
    size_t waiting;

    begin(c, 1, COMMIT_ARCHIVE_ENTRIES_MAX);
    run_new(c, 0, FREE_NAMES + 1);
    add_to_groups_bytes(c, COMMIT_ARCHIVE_GROUPS_BYTES_MAX - 1);
    assert_true(warns(c, "weft forget source STAGE --all"));
    assert_int_equal(run(c, 3, 0), RECORDS);
    waiting = start(c, 3, 100);
    for (size_t i = 0; i < 2; i++) {
        expect_exit(c->w, start_disposable(c, i), WORLD_DONE, DONE_MS);
    }
    world_run(c->w, 3000);
    assert_int_equal(world_program(c->w, waiting)->state, WORLD_WAITING);
    assert_contains(world_program(c->w, waiting)->state_text, "STAGE --all");
    assert_contains(forget(c, "\"stage\":\"archive\",\"all\":true", WORLD_DONE), ":32000");
    expect_exit(c->w, waiting, WORLD_DONE, DONE_MS);
    assert_int_equal(run(c, 3, 1), RECORDS);
    (void)forget(c, "\"stage\":\"x\",\"all\":true", WORLD_FAILED);
    cluster_finish(c, 3000);
}

/* A long run has the archive of a year with one name a minute. */
CLUSTER_TEST(large_archive_reaches_an_empty_node_and_survives_a_power_failure)
{
    const size_t names = repeat_is_long() ? NAMES_PER_YEAR : COMMIT_ARCHIVE_ENTRIES_MAX + 1000;
    struct cluster *c = *state;
    char name[WORLD_STAGE_BYTES];

    begin(c, 1, names);
    world_apply(c->w, 3, WORLD_KILL);
    run_new(c, 0, FREE_NAMES + 2);
    world_restart(c->w, 3, false);
    assert_int_equal(run(c, 3, 0), RECORDS);
    world_run(c->w, 3000);
    for (uint64_t node = 1; node <= 3; node++) {
        world_apply(c->w, node, WORLD_LOSE);
        world_restart(c->w, node, true);
        assert_int_equal(archived_at(c, node), names + 2);
    }
    find_condensed(c, name);
    expect_refused(c, 3, name);
}

CLUSTER_TEST(disposable_names_leave_no_trace)
{
    struct cluster *c = *state;

    begin(c, 1, 0);
    for (size_t i = 0; i < POOL_NAMES; i++) {
        expect_exit(c->w, start_disposable(c, i), WORLD_DONE, DONE_MS);
    }
    assert_int_equal(archived_at(c, 1), 0);
}

static void set_level(struct cluster *c, uint64_t node, const char *level)
{
    node_leave_fast_path(world_node(c->w, node));
    node_publish(world_node(c->w, node), NODE_LEVEL_KEY, level);
    world_run(c->w, 3000);
}

CLUSTER_TEST(names_are_condensed_when_no_live_node_has_a_lower_level)
{
    struct cluster *c = *state;
    size_t waiting;

    begin(c, 1, COMMIT_ARCHIVE_ENTRIES_MAX - 1);
    set_level(c, 3, "14");
    run_new(c, 0, FREE_NAMES + 1);
    assert_int_equal(run(c, 3, 0), RECORDS);
    waiting = start(c, 2, 100);
    world_run(c->w, 3000);
    assert_contains(world_program(c->w, waiting)->state_text, "upgrade them");
    assert_false(commit_archive_is_extended(&commit_at(c->w, 1)->decided.archive));
    set_level(c, 3, "15");
    expect_exit(c->w, waiting, WORLD_DONE, DONE_MS);
    assert_int_equal(archived_at(c, 1), COMMIT_ARCHIVE_ENTRIES_MAX + 1);
    set_level(c, 1, "14");
    assert_int_equal(leader_at(c->w, 3), 2);
    assert_true(warns(c, "node 1 takes no part in commits"));
    assert_int_equal(run(c, 3, 1), RECORDS);
}

/* Runs a slow source that reports this beginning. */
static void run_with_beginning(struct cluster *c, const char *name, uint64_t beginning)
{
    size_t source = world_checked_source(c->w,
            &(struct world_source_options){
                    .node = 1, .stage = "orders", .name = name, .sinks = 1, .pace_us = 100000});
    struct world_program *program = world_program(c->w, source);

    world_run(c->w, 2000);
    assert_int_equal(program->state, WORLD_RUNNING);
    world_put(
            c->w, program, SHUFFLE_TAG_GRANT, &(struct shuffle_wire_grant){.beginning = beginning});
    program->records_max = program->sent + RECORDS;
    expect_exit(c->w, source, WORLD_DONE, DONE_MS);
    world_run(c->w, 1000);
}

static uint64_t beginning_at(struct cluster *c, uint64_t node, const char *name)
{
    const struct shuffle_name wanted = {.stage = bytes_text("orders"), .name = bytes_text(name)};
    struct shuffle_name archived;
    const struct shuffle_name *entry =
            commit_recall_name(commit_at(c->w, node), &wanted, &archived);

    assert_non_null(entry);
    return entry->beginning;
}

CLUSTER_TEST(beginning_is_stored_at_level_15_and_survives_reruns_and_the_archive)
{
    struct cluster *c = *state;

    begin(c, 1, 0);
    set_level(c, 3, "14");
    run_with_beginning(c, "early", 0x1110);
    assert_int_equal(beginning_at(c, 2, "early"), 0);
    set_level(c, 3, "15");
    run_with_beginning(c, "import", 0x2210);
    run_with_beginning(c, "import", 0);
    run_new(c, 0, FREE_NAMES);
    assert_int_equal(commit_at(c->w, 1)->decided.archive.beginnings_count, 1);
    world_apply(c->w, 3, WORLD_KILL);
    world_restart(c->w, 3, false);
    assert_int_equal(run(c, 3, 0), RECORDS);
    assert_int_equal(beginning_at(c, 3, "import"), 0x2210);
    run_with_beginning(c, "import", 0);
    assert_int_equal(commit_at(c->w, 1)->decided.archive.beginnings_count, 0);
    assert_int_equal(beginning_at(c, 3, "import"), 0x2210);
    cluster_finish(c, 3000);
}
