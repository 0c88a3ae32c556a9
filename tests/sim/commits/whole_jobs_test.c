/* A job succeeds if, and only if, every source that began in it has finished.
 *
 * Each run has a steady source and a victim. The seed chooses the kind of sinks, whether the victim
 * has a name, what happens to it, and when the sinks and their nodes restart. */
#include "tests/repeat.h"
#include "tests/sim/commits/cluster.h"

TEST_SET(extended);

enum {
    STEADY_NODE = 3,
    VICTIM_NODE = 4,
    LIMIT_MS = 60000,
    OUTAGE_MS = 20000, /* The sinks have given a source up after this time. */
};

enum sinks {
    ONE_SINK,
    SHARED_SINK,
    TWO_NODES,
    PARTITIONS,
    SINKS_COUNT
};
enum fault {
    NO_FAULT,
    KILL_PROGRAM,
    KILL_NODE,
    PAUSE_NODE,
    ISOLATE_NODE,
    FAULTS_COUNT
};
enum restart {
    NO_RESTART,
    AFTER_FAULT,
    DURING_FAULT,
    RESTARTS_COUNT
};
enum remedy {
    RUN_AGAIN,
    FORGET,
    REMEDIES_COUNT
};

struct job {
    struct cluster c;
    struct prng prng;
    enum sinks sinks;
};

static unsigned choose(struct job *job, unsigned count)
{
    return (unsigned)prng_below(&job->prng, count);
}

static size_t start_source(struct world *w, uint64_t node, const char *name)
{
    size_t source = world_checked_source(
            w, &(struct world_source_options){
                       .node = node, .stage = "job", .name = name, .pace_us = 200000, .keys = 5});

    assert_true(world_within(w, world_is_running, source, LIMIT_MS));
    return source;
}

static void finish_source(struct world *w, size_t source)
{
    world_end_source(w, source);
    expect_exit(w, source, WORLD_DONE, LIMIT_MS);
}

static void start_sinks(struct job *job)
{
    for (size_t i = 0; i < job->c.all.count; i++) {
        world_recv_start(job->c.w, job->c.all.items[i], job->sinks == SHARED_SINK ? 1 : 1 + i);
    }
}

static void stop_sinks(struct job *job)
{
    for (size_t i = 0; i < job->c.all.count; i++) {
        world_recv_kill(job->c.w, job->c.all.items[i]);
    }
    if (choose(job, 2) == 0) {
        world_apply(job->c.w, 1, WORLD_KILL);
        world_run(job->c.w, 500);
        world_restart(job->c.w, 1, true);
    }
    world_run(job->c.w, 1 + choose(job, 1000));
}

static bool has_running_sinks(struct world *w, uint64_t count)
{
    for (size_t i = 0; i < recvs_of(w)->count; i++) {
        count -= recvs_of(w)->items[i]->is_running ? 1 : 0;
    }
    return count == 0;
}

static void inject(struct world *w, enum fault fault, struct world_program *victim)
{
    if (fault == KILL_PROGRAM) {
        world_exit_program(w, victim, WORLD_FAILED, bytes_text("killed"));
    } else if (fault == ISOLATE_NODE) {
        world_isolate(w, VICTIM_NODE);
    } else if (fault != NO_FAULT) {
        world_apply(w, VICTIM_NODE, fault == KILL_NODE ? WORLD_KILL : WORLD_PAUSE);
    }
}

/* Checks that the sinks wait for the victim and say so, and then ends that wait. */
static void apply_remedy(struct job *job, enum remedy remedy)
{
    struct world *w = job->c.w;

    world_run(w, 4000);
    assert_true(has_running_sinks(w, job->c.all.count));
    assert_int_equal(job->c.all.items[0]->sink->reason.code, SHUFFLE_WAIT_UNFINISHED_SOURCE);
    if (remedy == RUN_AGAIN) {
        finish_source(w, start_source(w, STEADY_NODE, "victim"));
    } else {
        expect_exit(w,
                world_call(
                        w, 2, "{\"cmd\":\"forget_source\",\"stage\":\"job\",\"name\":\"victim\"}"),
                WORLD_DONE, LIMIT_MS);
    }
}

/* Runs the sources, and returns whether all of them have finished. */
static bool run_sources(struct job *job)
{
    struct world *w = job->c.w;
    enum fault fault = choose(job, FAULTS_COUNT);
    enum restart restart = choose(job, RESTARTS_COUNT);
    enum remedy remedy = choose(job, REMEDIES_COUNT);
    bool has_name = choose(job, 2) == 0;
    size_t steady = start_source(w, STEADY_NODE, choose(job, 2) == 0 ? "steady" : NULL);
    size_t victim = start_source(w, VICTIM_NODE, has_name ? "victim" : NULL);

    world_run(w, 3000 + choose(job, 1000));
    if (restart == DURING_FAULT) {
        stop_sinks(job);
    }
    inject(w, fault, world_program(w, victim));
    world_run(w, choose(job, OUTAGE_MS));
    if (restart == AFTER_FAULT) {
        stop_sinks(job);
    }
    if (restart != NO_RESTART) {
        start_sinks(job);
    }
    world_run(w, OUTAGE_MS);
    finish_source(w, steady);
    if (fault == NO_FAULT) {
        finish_source(w, victim);
    } else if (has_name) {
        apply_remedy(job, remedy);
    }
    return fault == NO_FAULT || (has_name && remedy == RUN_AGAIN);
}

TEST(job_succeeds_only_if_all_its_sources_have_finished)
{
    for (struct seeds s = seeds_from(1, abridged(16, 40)); seeds_next(&s);) {
        struct job job = {.c.settings = commits_settings(VICTIM_NODE, 8000)};
        bool is_whole;

        prng_init(&job.prng, s.seed);
        job.sinks = choose(&job, SINKS_COUNT);
        cluster_open(&job.c, (struct world_options){.nodes = VICTIM_NODE, .seed = s.seed});
        for (uint32_t i = 0; i < (job.sinks == ONE_SINK ? 1U : 2U); i++) {
            bool is_fixed = job.sinks == PARTITIONS;

            world_recv_add(job.c.w, "job", is_fixed ? i : 0, is_fixed ? 2 : 0)->sources = 1;
        }
        start_sinks(&job);
        is_whole = run_sources(&job);
        assert_true(world_within(job.c.w, has_running_sinks, 0, LIMIT_MS));
        for (size_t i = 0; i < job.c.all.count; i++) {
            assert_int_equal(job.c.all.items[i]->life.step == LIFECYCLE_ENDED, is_whole);
        }
        cluster_close(&job.c);
    }
}
