/* The simulator: replay, streams under faults, and the trace. */
#include <sys/wait.h>
#include <unistd.h>

#include "tests/sim/expect.h"

TEST_SET(extended);

static const struct world_link quick = {.delay_us = 200, .jitter_us = 300};

static struct world *cluster(size_t nodes, uint64_t seed)
{
    return agreed(&(struct world_options){.nodes = nodes, .seed = seed, .link = quick});
}

static size_t sink_at(struct world *w, uint64_t node, uint32_t sources)
{
    return world_sink(
            w, &(struct world_sink_options){.node = node, .stage = "words", .sources = sources});
}

static size_t source_at(struct world *w, uint64_t node, uint32_t sinks, uint64_t records)
{
    return world_source(
            w, &(struct world_source_options){
                       .node = node, .stage = "words", .sinks = sinks, .records = records});
}

TEST(every_record_comes_once)
{
    struct world *w = cluster(3, 1);
    size_t sinks[] = {sink_at(w, 2, 1), sink_at(w, 3, 1)};
    size_t source = source_at(w, 1, 2, 5000);

    expect_exit(w, source, WORLD_DONE, 20000);
    assert_int_equal(world_program(w, source)->taken, 5000);
    for (size_t i = 0; i < 2; i++) {
        expect_exit(w, sinks[i], WORLD_DONE, 1000);
        assert_true(world_program(w, sinks[i])->taken > 1000);
    }
    assert_int_equal(world_program(w, sinks[0])->taken + world_program(w, sinks[1])->taken, 5000);
    world_free(w);
}

TEST(a_slow_sink_slows_its_source)
{
    struct world *w = cluster(2, 2);
    size_t sink = world_sink(w, &(struct world_sink_options){.node = 2,
                                        .stage = "words",
                                        .sources = 1,
                                        .pace_us = 1000,
                                        .window_bytes = 4096});
    size_t source =
            world_source(w, &(struct world_source_options){
                                    .node = 1, .stage = "words", .sinks = 1, .record_bytes = 1000});

    world_run(w, 10000);
    assert_in_range(world_program(w, sink)->taken, 7000, 10000);
    assert_true(world_program(w, source)->sent < world_program(w, sink)->taken + 4000);
    world_set_pace(w, sink, 0);
    world_end_source(w, source);
    expect_exit(w, source, WORLD_DONE, 5000);
    world_free(w);
}

TEST(the_streams_of_a_killed_node_fail)
{
    struct world *w = cluster(3, 3);
    size_t sink = sink_at(w, 3, 1);
    size_t source = source_at(w, 1, 1, 0);

    assert_true(world_within(w, world_is_running, source, 5000));
    world_run(w, 1000);
    world_apply(w, 3, WORLD_KILL);
    expect_exit(w, source, WORLD_FAILED, 15000);
    assert_true(world_within(w, world_program_has_ended, sink, 10));
    assert_true(world_within(w, world_agrees_down, 3, 15000));
    world_restart(w, 3, false);
    assert_true(world_within(w, world_agrees, 0, 20000));
    world_free(w);
}

TEST(the_streams_of_a_lost_host_fail_after_a_timeout)
{
    struct world *w = cluster(3, 4);
    size_t source;

    (void)sink_at(w, 3, 1);
    source = source_at(w, 1, 1, 0);
    assert_true(world_within(w, world_is_running, source, 5000));
    world_apply(w, 3, WORLD_LOSE);
    world_run(w, 1000);
    assert_true(world_is_running(w, source));
    expect_exit(w, source, WORLD_FAILED, 20000);
    world_free(w);
}

TEST(a_short_cut_loses_nothing)
{
    struct world *w = cluster(3, 5);
    size_t source;

    (void)sink_at(w, 2, 1);
    (void)sink_at(w, 3, 1);
    source = world_source(
            w, &(struct world_source_options){
                       .node = 1, .stage = "words", .sinks = 2, .records = 20000, .pace_us = 200});
    assert_true(world_within(w, world_is_running, source, 5000));
    world_isolate(w, 3);
    world_run(w, 3000);
    world_rejoin(w, 3);
    expect_exit(w, source, WORLD_DONE, 20000);
    world_free(w);
}

TEST(a_pause_within_a_turn_loses_nothing)
{
    struct world *w = cluster(3, 6);
    size_t source;

    (void)sink_at(w, 2, 1);
    source = world_source(
            w, &(struct world_source_options){
                       .node = 1, .stage = "words", .sinks = 1, .records = 20000, .pace_us = 200});
    assert_true(world_within(w, world_is_running, source, 5000));
    for (uint64_t i = 0; i < 10; i++) {
        uint64_t id = 1 + i % 2;

        world_strike(w, id, WORLD_STRIKE_PAUSE, i);
        world_run(w, 200);
        assert_true(world_is_paused(w, id));
        world_apply(w, id, WORLD_RESUME);
        world_run(w, 50);
    }
    expect_exit(w, source, WORLD_DONE, 20000);
    world_free(w);
}

TEST(a_node_exits_within_eight_seconds_of_sigterm)
{
    struct world *w = cluster(3, 7);

    world_apply(w, 2, WORLD_STOP);
    assert_true(world_within(w, world_is_down, 2, 8000));
    assert_true(world_within(w, world_agrees, 0, 12 * 500));
    world_free(w);
}

static uint64_t fingerprint_of(uint64_t seed)
{
    struct world *w = world_open(&(struct world_options){.nodes = 4,
            .seed = seed,
            .link = {.loss = 0.1, .doubled = 0.1, .delay_us = 100, .jitter_us = 20000}});
    uint64_t fingerprint;

    world_observe(w);
    (void)world_within(w, world_agrees, 0, 20000);
    (void)sink_at(w, 2, 1);
    (void)source_at(w, 1, 1, 5000);
    world_run(w, 3000);
    world_apply(w, 3, WORLD_KILL);
    world_set(w, 4, "key", "v");
    world_run(w, 5000);
    world_restart(w, 3, false);
    world_run(w, 5000);
    fingerprint = world_fingerprint(w);
    world_free(w);
    return fingerprint;
}

TEST(equal_seeds_give_equal_runs)
{
    assert_true(fingerprint_of(8) == fingerprint_of(8));
    assert_true(fingerprint_of(8) != fingerprint_of(9) || getenv("WEFT_SEED") != NULL);
}

/* --- cutting a run down -------------------------------------------------------- */

/* Returns the output of a world in which nodes 1 and 2 have faults. It runs in a child
 * process, which may exit. */
static void read_run(const struct world_options *options, char *text, size_t text_size)
{
    FILE *out = tmpfile();
    pid_t child;
    size_t size;
    int status;

    assert_non_null(out);
    child = fork();
    assert_true(child >= 0);
    if (child == 0) {
        struct world_options o = *options;
        struct world *w;

        o.out = out;
        w = world_open(&o);
        world_run(w, 5000);
        world_apply(w, 1, WORLD_KILL);
        world_apply(w, 2, WORLD_PAUSE);
        world_run(w, 15000);
        world_print_nodes(w);
        (void)fflush(out);
        _exit(0);
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_true(WIFEXITED(status) && WEXITSTATUS(status) == 0);
    rewind(out);
    size = fread(text, 1, text_size - 1, out);
    text[size] = '\0';
    (void)fclose(out);
}

static bool says(const char *text, const char *what)
{
    return strstr(text, what) != NULL;
}

TEST(a_run_with_an_end_prints_each_node_there)
{
    char text[8192];

    assert_int_equal(setenv("WEFT_UNTIL", "4000", 1), 0);
    read_run(&(struct world_options){.nodes = 3, .seed = 10, .link = quick}, text, sizeof(text));
    assert_int_equal(unsetenv("WEFT_UNTIL"), 0);
    assert_true(says(text, "  4000.000 ms  node 1 is active, generation 17"));
    assert_true(says(text, "  4000.000 ms  node 3 is active, generation 17"));
    assert_true(says(text, ", 3 live members of 3, leader 1, "));
    assert_false(says(text, "is down"));
    assert_false(says(text, "20000.000 ms"));
}

TEST(without_an_end_a_run_goes_on)
{
    char text[8192];

    read_run(&(struct world_options){.nodes = 3, .seed = 10, .link = quick}, text, sizeof(text));
    assert_true(says(text, " 20000.000 ms  node 1 is down\n"));
    assert_true(says(text, "node 2 is active and paused"));
    assert_true(says(text, "node 3 is active, "));
}

TEST(faults_and_trace_are_restricted_to_chosen_nodes)
{
    char text[65536];

    read_run(&(struct world_options){.nodes = 3,
                     .seed = 10,
                     .link = quick,
                     .traces = true,
                     .only = (const bool[]){[2] = true, [3] = false}},
            text, sizeof(text));
    assert_true(says(text, "ms  node 2 is paused\n"));
    assert_true(says(text, "ms  node 2 is active and paused"));
    assert_false(says(text, "is killed"));
    assert_false(says(text, "ms  node 1 "));
    assert_false(says(text, "node 3 starts"));
}

TEST(tracing_does_not_change_the_run)
{
    uint64_t fingerprints[2];

    for (size_t i = 0; i < 2; i++) {
        FILE *out = tmpfile();
        struct world *w;

        assert_non_null(out);
        w = world_open(&(struct world_options){
                .nodes = 3, .seed = 11, .link = quick, .out = out, .traces = i == 1});
        world_observe(w);
        world_run(w, 5000);
        fingerprints[i] = world_fingerprint(w);
        world_free(w);
        (void)fclose(out);
    }
    assert_true(fingerprints[0] == fingerprints[1]);
}
