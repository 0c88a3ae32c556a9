/* Counted jobs never overlook a failed source, even if the cluster's table of unfinished sources
 * overflows (shuffle/exactly_once/tables/unfinished.h). */
#include "shuffle/exactly_once/tables/unfinished.h"
#include "tests/sim/commits/cluster.h"

TEST_SET(extended);

enum {
    SINK_NODE = 1,
    SOURCE_NODE = 2,
    CROWD_SIZE = SHUFFLE_UNFINISHED_MAX + 8,
    LIMIT_MS = 60000,
};

static size_t start_source(struct world *w, const char *stage, const char *name, uint64_t pace_ms)
{
    return world_checked_source(w,
            &(struct world_source_options){
                    .node = SOURCE_NODE, .stage = stage, .name = name, .pace_us = 1000 * pace_ms});
}

static struct world_recv *start_sink(struct world *w, const char *stage)
{
    struct world_recv *r = world_recv_add(w, stage, 0, 0);

    r->sources = 1;
    world_recv_start(w, r, SINK_NODE);
    return r;
}

static struct world_recv *open_job(struct cluster *c)
{
    c->settings = commits_settings(3, 8000);
    cluster_open(c, (struct world_options){.nodes = 3, .seed = 1});
    return start_sink(c->w, "job");
}

static bool has_dropped_source_of_job(struct world *w, uint64_t node)
{
    const struct shuffle_names *table = &commit_at(w, node)->decided.unfinished;

    return shuffle_unfinished_dropped_epoch(table, bytes_text("job")) != 0;
}

/* Starts so many sources that the table drops the oldest source of the stage `job`. */
static void start_crowd(struct world *w, const char *stage, size_t crowd[static CROWD_SIZE])
{
    for (size_t i = 0; i < CROWD_SIZE; i++) {
        crowd[i] = start_source(w, stage, NULL, 2000);
    }
    assert_true(world_within(w, has_dropped_source_of_job, SINK_NODE, LIMIT_MS));
}

static void finish(struct world *w, const size_t *sources, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        world_end_source(w, sources[i]);
    }
    for (size_t i = 0; i < count; i++) {
        expect_exit(w, sources[i], WORLD_DONE, LIMIT_MS);
    }
}

static size_t start_victim(struct world *w, const char *name)
{
    size_t victim = start_source(w, "job", name, 200);

    world_run(w, 3000);
    return victim;
}

static void kill_source(struct world *w, size_t source)
{
    world_exit_program(w, world_program(w, source), WORLD_FAILED, bytes_text("killed"));
    world_run(w, 1000);
}

static bool has_exited(struct world *w, uint64_t index)
{
    return !recvs_of(w)->items[index]->is_running;
}

static bool succeeds(struct world *w, size_t index)
{
    assert_true(world_within(w, has_exited, index, LIMIT_MS));
    return recvs_of(w)->items[index]->life.step == LIFECYCLE_ENDED;
}

TEST_WITH(crowded_job_succeeds_although_its_sink_restarts, cluster_set_up, cluster_tear_down)
{
    struct cluster *c = *state;
    struct world_recv *sink = open_job(c);
    size_t crowd[CROWD_SIZE];

    start_crowd(c->w, "job", crowd);
    world_recv_kill(c->w, sink);
    world_run(c->w, 2000);
    world_recv_start(c->w, sink, SINK_NODE);
    world_run(c->w, 5000);
    finish(c->w, crowd, CROWD_SIZE);
    assert_true(succeeds(c->w, 0));
}

TEST_WITH(crowded_job_waits_for_its_failed_named_source, cluster_set_up, cluster_tear_down)
{
    struct cluster *c = *state;
    struct world_recv *sink = open_job(c);
    size_t victim = start_victim(c->w, "victim");
    size_t crowd[CROWD_SIZE];

    start_crowd(c->w, "job", crowd);
    kill_source(c->w, victim);
    world_run(c->w, 5000);
    finish(c->w, crowd, CROWD_SIZE);
    world_run(c->w, 5000);
    assert_true(sink->is_running);
    victim = start_victim(c->w, "victim");
    finish(c->w, &victim, 1);
    assert_true(succeeds(c->w, 0));
}

/* The victim dies while its job has no sink, and another job then displaces it from the table. */
static void hide_victim(struct cluster *c, bool restarts_node)
{
    struct world_recv *sink = open_job(c);
    size_t victim = start_victim(c->w, NULL);
    size_t crowd[CROWD_SIZE];
    size_t last;

    world_recv_kill(c->w, sink);
    if (restarts_node) {
        world_apply(c->w, SINK_NODE, WORLD_KILL);
        world_run(c->w, 500);
        world_restart(c->w, SINK_NODE, true);
    }
    world_run(c->w, 1000);
    kill_source(c->w, victim);
    (void)start_sink(c->w, "other");
    start_crowd(c->w, "other", crowd);
    finish(c->w, crowd, CROWD_SIZE);
    assert_true(succeeds(c->w, 1));

    world_recv_start(c->w, sink, SINK_NODE);
    last = start_victim(c->w, NULL);
    finish(c->w, &last, 1);
}

TEST_WITH(job_fails_if_its_sink_has_missed_a_dropped_source, cluster_set_up, cluster_tear_down)
{
    struct cluster *c = *state;

    hide_victim(c, false);
    assert_false(succeeds(c->w, 0));
}

TEST_WITH(job_fails_if_its_node_has_missed_a_dropped_source, cluster_set_up, cluster_tear_down)
{
    struct cluster *c = *state;

    hide_victim(c, true);
    assert_false(succeeds(c->w, 0));
}
