/* The table of source names at its limit: eviction, waiting, and `weft forget source`. */
#include "shuffle/exactly_once/tables/unfinished.h"
#include "tests/sim/commits/cluster.h"

TEST_SET(extended);

enum {
    DONE_MS = 30000,
    CROWD = 48, /* sources that arrive at the same moment */
};

enum kind {
    CHOSEN, /* by a user */
    GENERATED, /* by a pipe */
};

/* The number of names that the running test has made up. */
static size_t names_count;

/* Three nodes, of which the second has a sink. */
static int set_up(void **state)
{
    struct cluster *c = xcalloc(1, sizeof(*c));

    c->settings = commits_settings(3, 4000);
    cluster_open(c, (struct world_options){.nodes = 3, .seed = 1, .link = {.delay_us = 200}});
    (void)world_recv(c->w, 2, "orders");
    assert_true(world_within(c->w, commits_have_begun, 0, 10000));
    world_run(c->w, 2000);
    names_count = 0;
    *state = c;
    return 0;
}

static int tear_down(void **state)
{
    cluster_finish(*state, 3000);
    return cluster_tear_down(state);
}

#define CLUSTER_TEST(name) TEST_WITH(name, set_up, tear_down)

static struct shuffle_names *table_of(const struct cluster *c, uint64_t node)
{
    return &world_node(c->w, node)->commit.decided.named_sources;
}

static const struct shuffle_name *find(const struct cluster *c, uint64_t node, const char *name)
{
    return shuffle_names_find(table_of(c, node), bytes_text("orders"), bytes_text(name));
}

static void make_up_name(enum kind kind, char name[static WORLD_STAGE_BYTES])
{
    (void)snprintf(name, WORLD_STAGE_BYTES,
            kind == GENERATED ? "%024zx" SHUFFLE_DISPOSABLE_SUFFIX : "job-%zu", names_count++);
}

/* No epoch contains the entries that a test has added, so only a snapshot can store them. */
static void store_tables(struct cluster *c, uint64_t nodes)
{
    for (uint64_t node = 1; node <= nodes; node++) {
        struct commit_disk *disk = &world_node(c->w, node)->commit.disk;

        node_leave_fast_path(world_node(c->w, node));
        commit_journal_abandon_file(&disk->journal);
        disk->changed_version++;
    }
}

/* Adds entries to the tables of all nodes, as if their sources had run. An entry with `ended`
 * set to 0 belongs to a source that failed and never returned. */
static void fill(struct cluster *c, enum kind kind, size_t count, uint64_t ended)
{
    char name[WORLD_STAGE_BYTES];

    for (size_t i = 0; i < count; i++) {
        make_up_name(kind, name);
        for (uint64_t node = 1; node <= 3; node++) {
            shuffle_names_set(
                    table_of(c, node), &(struct shuffle_name){.stage = bytes_text("orders"),
                                               .name = bytes_text(name),
                                               .records = 1,
                                               .ended = ended});
        }
    }
    store_tables(c, 3);
}

/* With 0 records, the source runs until the test ends it. */
static size_t start(struct cluster *c, uint64_t node, const char *name, uint64_t records)
{
    return world_checked_source(c->w, &(struct world_source_options){.node = node,
                                              .stage = "orders",
                                              .name = name,
                                              .sinks = 1,
                                              .records = records,
                                              .pace_us = 100000});
}

/* Starts CROWD sources on all nodes, and returns the number of the first one. */
static size_t start_crowd(struct cluster *c, enum kind kind, uint64_t records)
{
    size_t first = world_programs(c->w);
    char name[WORLD_STAGE_BYTES];

    for (size_t i = 0; i < CROWD; i++) {
        make_up_name(kind, name);
        (void)start(c, 1 + i % 3, name, records);
    }
    return first;
}

static void expect_crowd_done(struct cluster *c, size_t first)
{
    for (size_t i = 0; i < CROWD; i++) {
        expect_exit(c->w, first + i, WORLD_DONE, DONE_MS);
    }
}

static size_t count_running(const struct cluster *c, size_t first)
{
    size_t count = 0;

    for (size_t i = 0; i < CROWD; i++) {
        count += world_program(c->w, first + i)->state == WORLD_RUNNING;
    }
    return count;
}

static size_t count_chosen(const struct cluster *c)
{
    const struct shuffle_names *table = table_of(c, 1);
    size_t count = 0;

    for (size_t i = 0; i < table->count; i++) {
        count += !shuffle_name_is_generated(&table->items[i]);
    }
    return count;
}

/* Returns the node's answer. */
static const char *forget(
        struct cluster *c, uint64_t node, const char *name, enum world_program_state expected)
{
    char json[256];
    size_t call;

    (void)snprintf(json, sizeof(json),
            "{\"cmd\":\"forget_source\",\"stage\":\"orders\",\"name\":\"%s\"}", name);
    call = world_call(c->w, node, json);
    expect_exit(c->w, call, expected, DONE_MS);
    return world_program(c->w, call)->text;
}

CLUSTER_TEST(concurrent_sources_share_the_last_free_entries)
{
    struct cluster *c = *state;
    size_t first;

    fill(c, CHOSEN, CONTROL_NAMES_MAX - 4, 0);
    first = start_crowd(c, CHOSEN, 0);
    world_run(c->w, 3000);
    assert_int_equal(count_running(c, first), 4);
    for (size_t i = 0; i < CROWD; i++) {
        world_program(c->w, first + i)->records_max = 100;
        world_set_pace(c->w, first + i, 0);
    }
    expect_crowd_done(c, first);
}

CLUSTER_TEST(generated_names_do_not_evict_512_chosen_names)
{
    struct cluster *c = *state;

    fill(c, CHOSEN, COMMIT_USER_NAMES_KEPT, 2);
    fill(c, GENERATED, CONTROL_NAMES_MAX - COMMIT_USER_NAMES_KEPT, 3);
    expect_crowd_done(c, start_crowd(c, GENERATED, 1));
    assert_int_equal(count_chosen(c), COMMIT_USER_NAMES_KEPT);
}

CLUSTER_TEST(chosen_names_beyond_512_are_evicted_oldest_first)
{
    struct cluster *c = *state;

    fill(c, CHOSEN, COMMIT_USER_NAMES_KEPT, 3);
    fill(c, CHOSEN, 10, 2);
    fill(c, GENERATED, CONTROL_NAMES_MAX - COMMIT_USER_NAMES_KEPT - 10, 2);
    expect_crowd_done(c, start_crowd(c, GENERATED, 1));
    assert_int_equal(count_chosen(c), COMMIT_USER_NAMES_KEPT);
    assert_non_null(find(c, 1, "job-0"));
    assert_null(find(c, 1, "job-512"));
}

CLUSTER_TEST(forgetting_an_abandoned_name_lets_a_waiting_source_start)
{
    struct cluster *c = *state;
    size_t source;

    fill(c, CHOSEN, CONTROL_NAMES_MAX, 0);
    source = start(c, 3, "fresh", 3);
    world_run(c->w, 3000);
    assert_int_equal(world_program(c->w, source)->state, WORLD_WAITING);
    (void)forget(c, 2, "job-7", WORLD_DONE);
    expect_exit(c->w, source, WORLD_DONE, DONE_MS);
}

CLUSTER_TEST(name_of_a_running_source_is_not_forgotten)
{
    struct cluster *c = *state;
    size_t source;

    source = start(c, 3, "import", 0);
    world_run(c->w, 2000);
    assert_non_null(strstr(forget(c, 2, "import", WORLD_FAILED), "node 3"));
    assert_int_equal(world_program(c->w, source)->state, WORLD_RUNNING);
    world_kill_program(c->w, source);
    (void)forget(c, 2, "import", WORLD_DONE);
    assert_non_null(strstr(forget(c, 2, "import", WORLD_FAILED), "has no source"));
}

CLUSTER_TEST(node_that_missed_the_removal_of_the_last_name_learns_it)
{
    struct cluster *c = *state;

    expect_exit(c->w, start(c, 3, "import", 3), WORLD_DONE, DONE_MS);
    world_run(c->w, 1000);
    world_apply(c->w, 1, WORLD_KILL);
    (void)forget(c, 2, "import", WORLD_DONE);
    world_restart(c->w, 1, true);
    assert_non_null(find(c, 1, "import"));
    world_run(c->w, 10000);
    assert_null(find(c, 1, "import"));
}

/* Its node is cut off and declared dead, so the name counts as free. */
CLUSTER_TEST(source_whose_name_was_forgotten_meanwhile_fails)
{
    struct cluster *c = *state;
    size_t source;

    source = start(c, 3, "import", 0);
    world_run(c->w, 2000);
    for (int is_cut = 1; is_cut >= 0; is_cut--) {
        for (uint64_t node = 1; node <= 2; node++) {
            world_set_cut(c->w, 3, node, is_cut);
            world_set_cut(c->w, node, 3, is_cut);
        }
        world_run(c->w, 15000);
        (void)forget(c, 2, "import", is_cut ? WORLD_DONE : WORLD_FAILED);
    }
    expect_exit(c->w, source, WORLD_FAILED, DONE_MS);
}

/* A node that has been away receives the whole table in one message. */
CLUSTER_TEST(largest_table_reaches_a_new_node)
{
    const uint8_t position[SHUFFLE_POSITION_MAX] = {0};
    char name[SHUFFLE_STAGE_MAX + 1];
    struct cluster *c = *state;

    world_apply(c->w, 3, WORLD_KILL);
    for (size_t i = 0; i < CONTROL_NAMES_MAX; i++) {
        (void)snprintf(name, sizeof(name), "%064zu", i);
        for (uint64_t node = 1; node <= 2; node++) {
            shuffle_names_set(
                    table_of(c, node), &(struct shuffle_name){.stage = bytes_text(name),
                                               .name = bytes_text(name),
                                               .generation = UINT64_MAX,
                                               .number = UINT32_MAX,
                                               .records = UINT64_MAX,
                                               .ended = 2,
                                               .position = bytes_of(position, sizeof(position)),
                                               .position_at = UINT64_MAX,
                                               .beginning = UINT64_MAX});
            shuffle_unfinished_add(&world_node(c->w, node)->commit.decided.unfinished,
                    &(struct shuffle_name){.stage = bytes_text(name),
                            .name = bytes_text(name),
                            .node = UINT64_MAX,
                            .generation = UINT64_MAX,
                            .number = INT32_MAX,
                            .began = UINT64_MAX});
        }
    }
    store_tables(c, 2);
    expect_exit(c->w, start(c, 1, "first", 3), WORLD_DONE, DONE_MS);
    world_restart(c->w, 3, false);
    expect_exit(c->w, start(c, 3, "second", 3), WORLD_DONE, DONE_MS);
    assert_int_equal(table_of(c, 3)->count, CONTROL_NAMES_MAX);
}
