/* A sink that joins a running job takes none of its keys, and exits with the job's result. A job
 * also remembers each named source from its beginning, whatever its commit interval is.
 *
 * The job's first sink is on node 2, and its sources are on node 4. */
#include "tests/repeat.h"
#include "tests/sim/commits/cluster.h"

TEST_SET(extended);

enum {
    FIRST = 2,
    LATE = 3,
    SOURCES = 4,
    LIMIT_MS = 60000,
    KEYS = 40,
};

enum fault {
    NO_FAULT,
    KILL_LEADER,
    ISOLATE_LATE_NODE,
    KILL_SOURCE,
    FAULTS_COUNT
};

static struct world *open_world(struct cluster *c, uint64_t seed)
{
    *c = (struct cluster){.settings = commits_settings(SOURCES, 8000)};
    cluster_open(c,
            (struct world_options){
                    .nodes = SOURCES, .seed = seed, .link = {.delay_us = 200, .jitter_us = 20000}});
    return c->w;
}

static struct world_source_options source_options(const char *name)
{
    return (struct world_source_options){
            .node = SOURCES, .stage = "job", .name = name, .pace_us = 10000, .keys = KEYS};
}

static size_t start_source(struct world *w, const char *name)
{
    const struct world_source_options options = source_options(name);
    size_t source = world_checked_source(w, &options);

    assert_true(world_within(w, world_is_running, source, LIMIT_MS));
    return source;
}

static void finish_source(struct world *w, size_t source)
{
    world_end_source(w, source);
    expect_exit(w, source, WORLD_DONE, LIMIT_MS);
}

static struct world_recv *start_sink(struct world *w, uint64_t node, uint32_t interval_ms)
{
    struct world_recv *r = world_recv_add(w, "job", 0, 0);

    r->sources = 1;
    r->interval_ms = interval_ms;
    world_recv_start(w, r, node);
    return r;
}

static size_t count_records(const struct world_recv *r)
{
    size_t count = 0;

    for (size_t i = 0; i < r->directory.files_count; i++) {
        count += r->directory.files[i]->count;
    }
    return count;
}

static bool has_first_record(struct world *w, uint64_t index)
{
    return count_records(recvs_of(w)->items[index]) > 0;
}

static bool have_sinks_exited(struct world *w, uint64_t unused)
{
    (void)unused;
    for (size_t i = 0; i < recvs_of(w)->count; i++) {
        if (recvs_of(w)->items[i]->is_running) {
            return false;
        }
    }
    return true;
}

/* The late sink starts right after the first record, so that it races with gossip. */
static void run_exactly_once_job(uint64_t seed, enum fault fault, uint64_t late_node)
{
    struct cluster c;
    struct world *w = open_world(&c, seed);
    struct world_recv *first = start_sink(w, FIRST, 0);
    size_t source = start_source(w, NULL);
    struct world_recv *late;

    assert_true(world_within(w, has_first_record, 0, LIMIT_MS));
    late = start_sink(w, late_node, 0);
    world_run(w, seed % 40);
    if (fault == KILL_LEADER) {
        assert_int_equal(leader_at(w, FIRST), 1);
        world_apply(w, 1, WORLD_KILL);
    } else if (fault == ISOLATE_LATE_NODE) {
        world_isolate(w, LATE);
        world_run(w, 3000);
        world_rejoin(w, LATE);
    }
    world_run(w, 20000);
    assert_int_equal(late->sink->reason.code, SHUFFLE_WAIT_EARLIER_SOURCES);
    if (fault == KILL_SOURCE) {
        world_exit_program(w, world_program(w, source), WORLD_FAILED, bytes_text("killed"));
    } else {
        finish_source(w, source);
    }
    assert_true(world_within(w, have_sinks_exited, 0, LIMIT_MS));
    assert_int_equal(count_records(late), 0);
    assert_int_equal(world_recv_has_succeeded(first), fault != KILL_SOURCE);
    assert_int_equal(world_recv_has_succeeded(late), fault != KILL_SOURCE);
    cluster_close(&c);
}

TEST(late_exactly_once_sink_gets_no_keys_and_shares_the_result)
{
    for (struct seeds s = seeds_from(1, 16); seeds_next(&s);) {
        run_exactly_once_job(s.seed, s.seed % FAULTS_COUNT, s.seed % 3 == 0 ? FIRST : LATE);
    }
}

/* The new sink and the source start together, so the sink may or may not be in time. */
TEST(sink_that_races_with_the_source_shares_no_key)
{
    unsigned late_runs = 0;

    for (struct seeds s = seeds_from(1, 12); seeds_next(&s);) {
        struct cluster c;
        struct world *w = open_world(&c, s.seed);
        const struct world_source_options options = source_options(NULL);
        struct world_recv *sinks[2] = {start_sink(w, FIRST, 0), NULL};
        size_t owners[KEYS] = {0};
        size_t source;

        world_run(w, 3000);
        source = world_checked_source(w, &options);
        world_run(w, 15 * (s.seed % 12));
        sinks[1] = start_sink(w, LATE, 0);
        world_run(w, 6000);
        finish_source(w, source);
        assert_true(world_within(w, have_sinks_exited, 0, LIMIT_MS));
        for (size_t i = 0; i < 2; i++) {
            for (size_t f = 0; f < sinks[i]->directory.files_count; f++) {
                const struct world_file *file = sinks[i]->directory.files[f];

                for (size_t k = 0; k < file->count; k++) {
                    size_t *owner = &owners[file->records[k].number % KEYS];

                    assert_true(*owner == 0 || *owner == i + 1);
                    *owner = i + 1;
                }
            }
        }
        late_runs += count_records(sinks[1]) == 0 ? 1 : 0;
        cluster_close(&c);
    }
    assert_true(late_runs > 0);
}

TEST(late_sink_takes_over_from_a_lost_one)
{
    struct cluster c;
    struct world *w = open_world(&c, 1);
    struct world_recv *first = start_sink(w, FIRST, 0);
    size_t source = start_source(w, "only");
    struct world_recv *late;

    world_run(w, 2000);
    late = start_sink(w, LATE, 0);
    world_run(w, 5000);
    assert_int_equal(count_records(late), 0);
    world_recv_kill(w, first);
    assert_true(world_within(w, has_first_record, 1, LIMIT_MS));
    finish_source(w, source);
    assert_true(world_within(w, have_sinks_exited, 0, LIMIT_MS));
    assert_true(world_recv_has_succeeded(late));
    cluster_close(&c);
}

static struct world_program *start_printing_sink(struct world *w, uint64_t node, uint32_t sources)
{
    return world_program(
            w, world_sink(w, &(struct world_sink_options){
                                     .node = node, .stage = "job", .sources = sources}));
}

/* Odd seeds start the late sink between the job's two sources. */
TEST(late_at_most_once_sink_gets_no_keys)
{
    for (struct seeds s = seeds_from(1, 12); seeds_next(&s);) {
        struct node_options settings = commits_settings(SOURCES, 8000);
        struct world *w = agreed(&(struct world_options){.nodes = SOURCES,
                .seed = s.seed,
                .link = {.delay_us = 200, .jitter_us = 20000},
                .has_disk = true,
                .node_template = &settings});
        const struct world_source_options options = source_options(NULL);
        struct world_program *first = start_printing_sink(w, FIRST, 2);
        size_t source = world_source(w, &options);
        struct world_program *late;

        assert_true(world_within(w, world_is_running, source, LIMIT_MS));
        world_run(w, 100);
        if (s.seed % 2 == 1) {
            finish_source(w, source);
            world_run(w, 2000);
        }
        late = start_printing_sink(w, s.seed % 3 == 0 ? FIRST : LATE, 2);
        if (s.seed % 4 == 0) {
            world_apply(w, 1, WORLD_KILL);
        }
        if (s.seed % 2 == 0) {
            world_run(w, 30000);
            finish_source(w, source);
        }
        source = world_source(w, &options);
        world_run(w, 10000);
        finish_source(w, source);
        expect_exit(w, first->number, WORLD_DONE, LIMIT_MS);
        if (s.seed % 2 == 0) {
            expect_exit(w, late->number, WORLD_DONE, LIMIT_MS);
        }
        assert_true(first->records_count > 0);
        assert_int_equal(late->records_count, 0);
        world_free(w);
    }
}

/* The job's last source is so short that it could end before a checkpoint has added the late sink.
 * It runs beside the first sink, whose node knows the placement without asking. */
TEST(source_that_waits_for_two_sinks_includes_a_late_one)
{
    for (struct seeds s = seeds_from(1, 4); seeds_next(&s);) {
        struct node_options settings = commits_settings(SOURCES, 8000);
        struct world *w = agreed(&(struct world_options){.nodes = SOURCES,
                .seed = s.seed,
                .link = {.delay_us = 200, .jitter_us = 20000},
                .has_disk = true,
                .node_template = &settings});
        struct world_source_options options = {.node = FIRST, .stage = "job", .records = 10};
        struct world_program *first = start_printing_sink(w, FIRST, 2);
        struct world_program *late;

        expect_exit(w, world_source(w, &options), WORLD_DONE, LIMIT_MS);
        late = start_printing_sink(w, LATE, 1);
        options.sinks = 2;
        expect_exit(w, world_source(w, &options), WORLD_DONE, LIMIT_MS);
        expect_exit(w, first->number, WORLD_DONE, LIMIT_MS);
        expect_exit(w, late->number, WORLD_DONE, LIMIT_MS);
        assert_int_equal(first->records_count, 20);
        world_free(w);
    }
}

/* Odd seeds start the source before the sink. Both nodes crash long before the first commit. */
TEST(job_waits_for_a_named_source_that_was_lost_before_its_first_commit)
{
    for (struct seeds s = seeds_from(1, 6); seeds_next(&s);) {
        struct cluster c;
        struct world *w = open_world(&c, s.seed);
        const struct world_source_options options = source_options("early");
        struct world_recv *sink = NULL;
        size_t source;

        if (s.seed % 2 == 0) {
            sink = start_sink(w, FIRST, 600000);
            world_run(w, 3000);
        }
        source = world_checked_source(w, &options);
        if (sink == NULL) {
            world_run(w, 3000);
            sink = start_sink(w, FIRST, 600000);
        }
        assert_true(world_within(w, world_is_running, source, LIMIT_MS));
        world_run(w, s.seed % 2 == 0 ? 50 : 2500);
        assert_true(count_records(sink) > 0);
        world_apply(w, SOURCES, WORLD_KILL);
        world_apply(w, FIRST, WORLD_KILL);
        world_run(w, 500);
        world_restart(w, SOURCES, true);
        world_restart(w, FIRST, true);
        world_recv_start(w, sink, FIRST);
        finish_source(w, start_source(w, "other"));
        assert_false(world_within(w, have_sinks_exited, 0, 20000));
        finish_source(w, start_source(w, "early"));
        assert_true(world_within(w, have_sinks_exited, 0, LIMIT_MS));
        assert_true(world_recv_has_succeeded(sink));
        cluster_close(&c);
    }
}

/* --- sinks that arrive after their job --- */

static struct world_recv *start_listing_sink(struct world *w, uint64_t node, uint32_t workers)
{
    struct world_recv *r = world_recv_add(w, "job", 0, 0);

    world_recv_list(r, "a,");
    r->workers = workers;
    world_recv_start(w, r, node);
    return r;
}

/* Runs a sink with a new directory, and returns whether it would accept the job's result. */
static bool counts_as_late(struct world *w, uint64_t node)
{
    const struct world_recv *r = start_listing_sink(w, node, 0);

    assert_true(world_within(w, have_sinks_exited, 0, LIMIT_MS));
    assert_true(r->has_list);
    return !r->was_told_of_earlier_end;
}

TEST(sink_is_late_only_for_a_minute_and_only_on_another_node)
{
    for (struct seeds s = seeds_from(1, 6); seeds_next(&s);) {
        struct cluster c;
        struct world *w = open_world(&c, s.seed);

        (void)start_listing_sink(w, FIRST, 0);
        finish_source(w, start_source(w, "a"));
        assert_true(counts_as_late(w, LATE));
        assert_false(counts_as_late(w, FIRST));
        if (s.seed % 3 == 0) {
            world_apply(w, FIRST, WORLD_STOP);
        } else if (s.seed % 3 == 1) {
            world_apply(w, LATE, WORLD_KILL);
            world_run(w, 500);
            world_restart(w, LATE, true);
        }
        world_run(w, 40000);
        assert_true(counts_as_late(w, LATE));
        world_run(w, 25000);
        assert_false(counts_as_late(w, LATE));
        cluster_close(&c);
    }
}

/* The sink waits for news of its job, because its node has not served the list. */
TEST(sink_that_is_too_late_ends_beside_an_endless_source_and_takes_no_record)
{
    for (struct seeds s = seeds_from(1, 4); seeds_next(&s);) {
        struct cluster c;
        struct world *w = open_world(&c, s.seed);
        const struct world_source_options endless = source_options(NULL);
        const struct world_recv *late;

        (void)start_listing_sink(w, FIRST, 0);
        finish_source(w, start_source(w, "a"));
        world_run(w, 65000);
        (void)world_checked_source(w, &endless);
        late = start_listing_sink(w, LATE, 0);
        assert_true(world_within(w, have_sinks_exited, 0, 10000));
        assert_int_equal(count_records(late), 0);
        cluster_close(&c);
    }
}

/* --- a fixed number of workers --- */

static size_t count_all_records(struct world_recv *const sinks[static 3])
{
    return count_records(sinks[0]) + count_records(sinks[1]) + count_records(sinks[2]);
}

TEST(fixed_number_of_workers_get_records_only_while_all_are_attached)
{
    for (struct seeds s = seeds_from(1, 6); seeds_next(&s);) {
        struct cluster c;
        struct world *w = open_world(&c, s.seed);
        const struct world_source_options options = source_options("a");
        size_t source = world_checked_source(w, &options);
        struct world_recv *sinks[3];
        size_t count;

        for (size_t i = 0; i < 3; i++) {
            world_run(w, 3000);
            assert_false(world_is_running(w, source));
            sinks[i] = start_listing_sink(w, FIRST, 3);
        }
        world_run(w, 5000 + 170 * s.seed % 1000);
        for (size_t i = 0; i < 3; i++) {
            assert_true(count_records(sinks[i]) > 0);
        }
        world_recv_kill(w, sinks[s.seed % 3]);
        world_run(w, 3000);
        count = count_all_records(sinks);
        world_run(w, 5000);
        assert_int_equal(count_all_records(sinks), count);

        world_recv_start(w, sinks[s.seed % 3], FIRST);
        finish_source(w, source);
        assert_true(world_within(w, have_sinks_exited, 0, LIMIT_MS));
        assert_true(count_all_records(sinks) > count);

        /* The job is complete, so a worker that is run again does not wait for the others. */
        world_recv_start(w, sinks[0], FIRST);
        assert_true(world_within(w, have_sinks_exited, 0, LIMIT_MS));
        for (size_t i = 0; i < 3; i++) {
            assert_true(world_recv_has_succeeded(sinks[i]));
        }
        cluster_finish(&c, 1000);
    }
}
