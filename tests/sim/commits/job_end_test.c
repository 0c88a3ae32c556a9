/* The sink of a job ends only when no source is running, however often it has attached.
 *
 * The sink on node 2 waits for one source. That source has finished, but two others are running on
 * nodes 3 and 4. Odd seeds give the sink a fixed partition. */
#include "tests/repeat.h"
#include "tests/sim/commits/commits.h"
#include "tests/sim/expect.h"

TEST_SET(extended);

enum {
    SINK = 2,
    SURVIVOR = 3,
    OTHER = 4,
    LIMIT_MS = 30000,
};

struct job {
    struct world *w;
    struct world_recv *sink;
    size_t sources[2];
};

static size_t start_source(struct world *w, uint64_t node, const char *name, uint64_t records)
{
    size_t source = world_checked_source(w, &(struct world_source_options){.node = node,
                                                    .stage = "job",
                                                    .name = name,
                                                    .records = records,
                                                    .pace_us = 100000,
                                                    .keys = 5});

    assert_true(world_within(w, world_is_running, source, LIMIT_MS));
    return source;
}

static bool has_sink_exited(struct world *w, uint64_t index)
{
    return !recvs_of(w)->items[index]->is_running;
}

static void run_job(uint64_t seed, void (*disturb)(struct job *job))
{
    struct node_options settings = commits_settings(OTHER, 8000);
    struct world *w = agreed(&(struct world_options){.nodes = OTHER,
            .seed = seed,
            .link = {.delay_us = 200, .jitter_us = 20000},
            .has_disk = true,
            .node_template = &settings});
    struct job job = {.w = w};
    struct recvs all;

    recvs_open(&all, w);
    job.sink = world_recv_add(w, "job", 0, (uint32_t)(seed % 2));
    job.sink->sources = 1;
    world_recv_start(w, job.sink, SINK);
    job.sources[0] = start_source(w, SURVIVOR, "survivor", 0);
    job.sources[1] = start_source(w, OTHER, "other", 0);
    expect_exit(w, start_source(w, 1, "finished", 3), WORLD_DONE, LIMIT_MS);
    world_run(w, 500);

    disturb(&job);
    assert_false(world_within(w, has_sink_exited, 0, 15000));
    world_end_source(w, job.sources[0]);
    if (!world_program_has_ended(w, job.sources[1])) {
        world_end_source(w, job.sources[1]);
    } else if (world_program(w, job.sources[1])->state == WORLD_FAILED) {
        world_end_source(w, start_source(w, 1, "other", 0));
    }
    expect_exit(w, job.sources[0], WORLD_DONE, LIMIT_MS);
    assert_true(world_within(w, has_sink_exited, 0, 2000));
    assert_int_equal(job.sink->life.step, LIFECYCLE_ENDED);

    /* A sink that resumes the finished run finds out that no source is left. */
    world_recv_start(w, job.sink, SINK);
    assert_true(world_within(w, has_sink_exited, 0, 4000));
    assert_int_equal(job.sink->life.step, LIFECYCLE_ENDED);
    world_free(w);
    recvs_close(&all);
}

static void run_jobs(void (*disturb)(struct job *job))
{
    for (struct seeds s = seeds_from(1, 2); seeds_next(&s);) {
        run_job(s.seed, disturb);
    }
}

static void kill_other_node(struct job *job)
{
    world_apply(job->w, OTHER, WORLD_KILL);
}

TEST(sink_that_rolls_back_waits_for_the_running_source)
{
    run_jobs(kill_other_node);
}

static void restart_sink(struct job *job)
{
    world_recv_kill(job->w, job->sink);
    world_run(job->w, 100);
    world_recv_start(job->w, job->sink, SINK);
}

TEST(restarted_sink_waits_for_the_running_sources)
{
    run_jobs(restart_sink);
}

static void restart_sink_node(struct job *job)
{
    world_apply(job->w, SINK, WORLD_KILL);
    world_run(job->w, 500);
    world_restart(job->w, SINK, true);
    restart_sink(job);
}

TEST(sink_on_a_restarted_node_waits_for_the_running_sources)
{
    run_jobs(restart_sink_node);
}

static void restart_sink_during_outage(struct job *job)
{
    world_isolate(job->w, SURVIVOR);
    restart_sink(job);
    world_end_source(job->w, job->sources[1]);
    world_run(job->w, 8000);
    world_rejoin(job->w, SURVIVOR);
}

TEST(restarted_sink_waits_for_a_source_that_is_cut_off)
{
    run_jobs(restart_sink_during_outage);
}
