#include "tests/sim/commits/lasting.h"

#include "tests/sim/commits/progress.h"
#include "tests/sim/commits/split.h"

enum {
    STAGES_MAX = 2,
    SOURCES_MAX = 2, /* The limit for one stage. */
    SINKS_MAX = 3,
    LAYOUT_ATTEMPTS = 30,
    KEYS = 8,
    PACE_US = 700000,
    JOB_RECORDS = 20,
    STEP_MS = 100,
    SYNC_MIN_MS = 300,
    COMMIT_SYNCS = 8, /* A commit that is under way needs no more syncs than this. */
    /* How long a fault of lasting_disturb lasts at most. */
    DISTURBANCE_MS = 30000,
    /* How long a replaced seed is down at most. */
    DOWNTIME_MS = 15000,
    /* How long a story waits for a node without programs to step aside. */
    IDLE_WAIT_MS = 2 * COMMIT_IDLE_MS,
    PATIENCE_MS = 60000,
};

/* A source that is restarted on its node whenever it has ended. */
struct feed {
    uint64_t node;
    uint64_t records; /* The number in each run, or 0 for an endless input. */
    const struct world_program *program; /* NULL before the first run */
    struct progress progress;
};

struct stage {
    char name[WORLD_STAGE_BYTES];
    struct feed feeds[SOURCES_MAX];
    size_t feeds_count;
    struct world_recv *sinks[SINKS_MAX];
    size_t sinks_count;
};

/* One lasting fault, and the stages that have to commit in spite of it. */
struct story {
    struct world *w;
    struct trouble *t;
    struct lasting_counts *counts;
    bool has_partitions;
    double loss;
    struct split_stage layout[STAGES_MAX];
    struct stage stages[STAGES_MAX];
    size_t stages_count;
    uint64_t gap_ms; /* The longest time that a source may wait for a commit. */
};

static uint64_t below(struct trouble *t, uint64_t bound)
{
    return prng_below(t->chance, bound);
}

/* --- faults --- */

static uint64_t any_sync_ms(struct trouble *t)
{
    return below(t, 4) == 0 ? LASTING_SYNC_MAX_MS
                            : SYNC_MIN_MS + below(t, LASTING_SYNC_MAX_MS - SYNC_MIN_MS);
}

static void slow_nodes(struct trouble *t, struct lasting_counts *counts, uint64_t sync_ms)
{
    uint64_t victim = below(t, 2) == 0 ? trouble_victim(t) : 0;

    for (uint64_t node = 1; node <= t->nodes; node++) {
        if (victim == 0 || node == victim) {
            world_slow_disk(t->w, node, sync_ms);
        }
    }
    counts->of[victim == 0 ? LASTING_SLOW_NODES : LASTING_SLOW_NODE]++;
}

/* Considers the directories from the index `first` on. */
static void slow_sinks(
        struct trouble *t, struct lasting_counts *counts, size_t first, uint64_t sync_ms)
{
    const struct recvs *all = recvs_of(t->w);
    bool is_all = below(t, 2) == 0;
    size_t victim = first + (size_t)below(t, all->count - first);

    for (size_t i = first; i < all->count; i++) {
        struct world_recv *r = all->items[i];

        if (is_all || i == victim) {
            world_trace(t->w, r->node, "recv of %s needs %" PRIu64 " ms more for each sync",
                    r->stage, sync_ms);
            r->sync_us = sync_ms * 1000;
        }
    }
    counts->of[is_all ? LASTING_SLOW_SINKS : LASTING_SLOW_SINK]++;
}

static void begin_split(struct trouble *t, struct lasting_counts *counts, const struct split *split)
{
    split_apply(t->w, split);
    counts->of[split_is_one_way(t->w, split) ? LASTING_ONE_WAY_SPLIT : LASTING_TWO_WAY_SPLIT]++;
}

static void set_all(const struct trouble *t, uint64_t *ends_ms, uint64_t end_ms)
{
    for (uint64_t node = 1; node <= t->nodes; node++) {
        ends_ms[node] = end_ms;
    }
}

void lasting_disturb(struct trouble *t, struct lasting_counts *counts)
{
    const struct recvs *all = recvs_of(t->w);
    uint64_t end_ms = world_now_ms(t->w) + 1 + below(t, DISTURBANCE_MS);
    uint64_t kind = below(t, 4);

    if (kind == 0) {
        slow_nodes(t, counts, any_sync_ms(t));
        set_all(t, t->mend_ms, end_ms);
    } else if (kind == 1 && t->nodes > 1) {
        struct split split = split_choose(t);

        begin_split(t, counts, &split);
        set_all(t, t->rejoin_ms, end_ms);
    } else if (kind == 2 && all->count > 0) {
        slow_sinks(t, counts, 0, any_sync_ms(t));
    } else {
        for (size_t i = 0; i < all->count; i++) {
            all->items[i]->sync_us = 0;
        }
    }
}

/* --- the stages --- */

static uint32_t any_nodes(struct trouble *t, uint64_t most)
{
    uint32_t nodes = 0;

    for (uint64_t count = 1 + below(t, most); count > 0; count--) {
        nodes |= split_bit(trouble_any_node(t));
    }
    return nodes;
}

static void choose_layout(struct story *s)
{
    s->stages_count = 1 + (size_t)below(s->t, STAGES_MAX);
    for (size_t i = 0; i < s->stages_count; i++) {
        s->layout[i].sources = any_nodes(s->t, SOURCES_MAX);
        s->layout[i].sinks = any_nodes(s->t, SINKS_MAX);
    }
}

static void add_stage(struct story *s, struct stage *stage, const struct split_stage *layout)
{
    for (uint64_t node = 1; node <= s->t->nodes; node++) {
        if ((layout->sources & split_bit(node)) != 0) {
            stage->feeds[stage->feeds_count++] = (struct feed){
                    .node = node, .records = below(s->t, 3) == 0 ? 1 + below(s->t, 10) : 0};
        }
        if ((layout->sinks & split_bit(node)) != 0) {
            stage->sinks[stage->sinks_count] = world_recv_add(s->w, stage->name, 0, 0);
            stage->sinks[stage->sinks_count++]->node = node;
        }
    }
    for (size_t i = 0; s->has_partitions && i < stage->sinks_count; i++) {
        stage->sinks[i]->partition = (uint32_t)i;
        stage->sinks[i]->partitions = (uint32_t)stage->sinks_count;
    }
}

/* Creates the stages of the layout, but starts no program. */
static void add_stages(struct story *s, const char *prefix)
{
    for (size_t i = 0; i < s->stages_count; i++) {
        struct stage *stage = &s->stages[i];

        *stage = (struct stage){.feeds_count = 0};
        (void)snprintf(stage->name, sizeof(stage->name), "%s%zu", prefix, i + 1);
        add_stage(s, stage, &s->layout[i]);
    }
}

static void start_sinks(struct story *s, const struct stage *stage)
{
    for (size_t i = 0; i < stage->sinks_count; i++) {
        struct world_recv *r = stage->sinks[i];

        if (!r->is_running && !world_is_down(s->w, r->node)) {
            world_recv_start(s->w, r, r->node);
        }
    }
}

static const struct world_program *start_source(struct world *w, struct world_source_options o)
{
    size_t source;

    o.sinks = 1;
    o.keys = KEYS;
    source = world_checked_source(w, &o);
    return world_program(w, source);
}

static bool is_running(const struct feed *f)
{
    return f->program != NULL && !world_has_ended(f->program);
}

/* Restarts the programs that have ended, as a service manager does, and lets some time pass. */
static void step(struct story *s)
{
    for (size_t i = 0; i < s->stages_count; i++) {
        struct stage *stage = &s->stages[i];

        start_sinks(s, stage);
        for (size_t k = 0; k < stage->feeds_count; k++) {
            struct feed *f = &stage->feeds[k];

            if (!is_running(f) && !world_is_down(s->w, f->node)) {
                f->program = start_source(s->w, (struct world_source_options){.node = f->node,
                                                        .stage = stage->name,
                                                        .records = f->records,
                                                        .pace_us = PACE_US});
            }
        }
    }
    world_run(s->w, STEP_MS);
}

static void run(struct story *s, uint64_t ms)
{
    for (uint64_t done_ms = 0; done_ms < ms; done_ms += STEP_MS) {
        step(s);
    }
}

/* Begins a story. In a third of them, the programs do not start until the fault has begun. */
static void warm_up(struct story *s)
{
    s->w->options.link.loss = s->loss;
    s->gap_ms = LASTING_GAP_MS;
    if (below(s->t, 3) > 0) {
        run(s, below(s->t, 4000));
    }
}

/* --- progress --- */

static void restart_clocks(struct story *s)
{
    for (size_t i = 0; i < s->stages_count; i++) {
        for (size_t k = 0; k < s->stages[i].feeds_count; k++) {
            struct feed *f = &s->stages[i].feeds[k];

            f->progress = progress_of_node(s->w, s->stages[i].name, f->node);
        }
    }
}

/* Returns the earliest time at which a source has last had records committed. */
static uint64_t check_feeds(struct story *s)
{
    uint64_t earliest_ms = UINT64_MAX;

    for (size_t i = 0; i < s->stages_count; i++) {
        for (size_t k = 0; k < s->stages[i].feeds_count; k++) {
            struct progress *p = &s->stages[i].feeds[k].progress;

            if (progress_update(p) > s->gap_ms) {
                progress_print(p);
                world_fail(s->w, p->node,
                        "has had no record of stage %s committed for %" PRIu64 " ms", p->stage,
                        s->gap_ms);
            }
            earliest_ms = p->since_ms < earliest_ms ? p->since_ms : earliest_ms;
        }
    }
    return earliest_ms;
}

/* Checks progress whenever the network allows commits, for `ms` and then until every source has had
 * records committed once more. The check is counted only if it has seen these last commits. */
static void watch(struct story *s, uint64_t ms, enum lasting_event check)
{
    uint64_t end_ms = world_now_ms(s->w) + ms;
    bool is_over = false;

    restart_clocks(s);
    while (!is_over) {
        struct split network;

        step(s);
        network = split_of_network(s->w);
        if (!split_allows_commits(s->w, &network, s->layout, s->stages_count)) {
            restart_clocks(s);
            is_over = world_now_ms(s->w) >= end_ms;
        } else if (check_feeds(s) >= end_ms) {
            s->counts->of[check]++;
            is_over = true;
        }
    }
}

/* --- the end of a story --- */

static void print_stage(struct story *s, const struct stage *stage)
{
    struct progress progress = progress_of(s->w, stage->name);

    progress_print(&progress);
}

static bool is_finished(const struct stage *stage)
{
    bool is_so = true;

    for (size_t i = 0; i < stage->feeds_count; i++) {
        is_so &= !is_running(&stage->feeds[i]);
    }
    for (size_t i = 0; i < stage->sinks_count; i++) {
        is_so &= world_recv_is_settled(stage->sinks[i]);
    }
    return is_so;
}

static void finish_stage(struct story *s, const struct stage *stage)
{
    for (size_t i = 0; i < stage->feeds_count; i++) {
        if (is_running(&stage->feeds[i])) {
            world_end_source(s->w, stage->feeds[i].program->number);
        }
    }
    for (uint64_t ms = 0; !is_finished(stage); ms += STEP_MS) {
        if (ms > PATIENCE_MS) {
            print_stage(s, stage);
            world_fail(s->w, 0, "stage %s does not finish after the fault", stage->name);
        }
        start_sinks(s, stage);
        world_run(s->w, STEP_MS);
    }
    for (size_t i = 0; i < stage->sinks_count; i++) {
        world_recv_kill(s->w, stage->sinks[i]);
    }
}

static void finish(struct story *s)
{
    const struct recvs *all = recvs_of(s->w);

    for (size_t i = 0; i < all->count; i++) {
        all->items[i]->sync_us = 0;
    }
    trouble_end(s->t);
    for (size_t i = 0; i < s->stages_count; i++) {
        finish_stage(s, &s->stages[i]);
    }
}

/* --- stories --- */

/* Slows down the disks of nodes, of the story's sinks, or of both. Returns the delay. */
static uint64_t slow_disks(struct story *s, size_t first_sink)
{
    uint64_t sync_ms = any_sync_ms(s->t);
    uint64_t kind = below(s->t, 3);

    if (kind != 0) {
        slow_nodes(s->t, s->counts, sync_ms);
    }
    if (kind != 1) {
        slow_sinks(s->t, s->counts, first_sink, sync_ms);
    }
    s->gap_ms += LASTING_SYNCS * sync_ms;
    return sync_ms;
}

/* Most random layouts could not commit, so the story looks for one that can. The split lasts long
 * enough to show a leadership that returns to the broken link. */
static void check_split(struct story *s)
{
    struct split split = split_choose(s->t);
    size_t first_sink = recvs_of(s->w)->count;
    size_t attempts = 0;

    do {
        choose_layout(s);
    } while (!split_allows_commits(s->w, &split, s->layout, s->stages_count) &&
             ++attempts < LAYOUT_ATTEMPTS);
    add_stages(s, "split");
    warm_up(s);
    begin_split(s->t, s->counts, &split);
    if (below(s->t, 8) == 0) {
        (void)slow_disks(s, first_sink);
    }
    watch(s, 2 * LASTING_GAP_MS, LASTING_CHECKED_SPLIT);
    finish(s);
}

/* The story outlasts the commit that was under way when the disks became slow. */
static void check_slow_disks(struct story *s)
{
    size_t first_sink = recvs_of(s->w)->count;
    uint64_t sync_ms;

    choose_layout(s);
    add_stages(s, "slow");
    warm_up(s);
    sync_ms = slow_disks(s, first_sink);
    watch(s, LASTING_GAP_MS + COMMIT_SYNCS * sync_ms, LASTING_CHECKED_SLOW_DISKS);
    finish(s);
}

/* The job is always the same named source. check.c reports any record that is committed twice. */
static void start_job_source(struct story *s, struct stage *job)
{
    job->feeds[0].program =
            start_source(s->w, (struct world_source_options){.node = job->feeds[0].node,
                                       .stage = job->name,
                                       .name = "once",
                                       .records = JOB_RECORDS});
}

static struct stage start_job(struct story *s, const char *name, uint64_t node)
{
    struct stage job = {.feeds_count = 1, .sinks_count = 1};

    (void)snprintf(job.name, sizeof(job.name), "%s", name);
    job.feeds[0].node = node;
    job.sinks[0] = world_recv_add(s->w, job.name, 0, 0);
    world_recv_start(s->w, job.sinks[0], node);
    start_job_source(s, &job);
    return job;
}

/* The source is restarted if it fails, which it does if its node misses an epoch. */
static void finish_job(struct story *s, struct stage *job)
{
    for (uint64_t ms = 0; job->feeds[0].program->state != WORLD_DONE; ms += STEP_MS) {
        if (ms > PATIENCE_MS) {
            print_stage(s, job);
            world_fail(s->w, job->feeds[0].node, "does not finish the named source");
        }
        start_sinks(s, job);
        if (!is_running(&job->feeds[0])) {
            start_job_source(s, job);
        }
        world_run(s->w, STEP_MS);
    }
    finish_stage(s, job);
}

/* No sink would clean up the unfinished files that the loss of a host brings back in the directories
 * of finished stages. */
static void sync_directories(struct world *w)
{
    const struct recvs *all = recvs_of(w);

    for (size_t i = 0; i < all->count; i++) {
        world_directory_sync(&all->items[i]->directory);
    }
}

/* All seeds return at once with empty disks, and one of them repeats a job that is finished. */
static void check_replaced_seeds(struct story *s)
{
    struct stage job = start_job(s, "job", trouble_any_node(s->t));
    struct operator_seeds seeds;

    finish_job(s, &job);
    sync_directories(s->w);
    choose_layout(s);
    add_stages(s, "seed");
    warm_up(s);
    if (!operator_choose_seeds(s->t, &seeds)) {
        finish(s);
        return;
    }
    operator_stop_seeds(s->t, &seeds);
    run(s, below(s->t, 2) == 0 ? STEP_MS : 1 + below(s->t, DOWNTIME_MS));
    operator_replace_seeds(s->t, &seeds);
    s->counts->of[LASTING_SEED_REPLACED]++;
    s->counts->of[LASTING_EXPECT_TOO_LOW] += seeds.has_low_expect ? 1 : 0;
    job = start_job(s, "job", seeds.first);
    watch(s, LASTING_GAP_MS / 3, LASTING_CHECKED_SEEDS);
    finish_job(s, &job);
    finish(s);
}

/* Returns a running node that has stepped aside, or 0. */
static uint64_t find_idle_node(struct world *w)
{
    for (uint64_t node = 1; node <= w->options.nodes; node++) {
        const struct node *n = world_node(w, node);

        if (n != NULL && n->commit.presence.state == COMMIT_ASIDE) {
            return node;
        }
    }
    return 0;
}

static bool has_idle_node(struct world *w, uint64_t unused)
{
    (void)unused;
    return find_idle_node(w) != 0;
}

/* The sinks of earlier stages would keep their nodes from stepping aside. */
static void stop_settled_sinks(struct world *w)
{
    const struct recvs *all = recvs_of(w);

    for (size_t i = 0; i < all->count; i++) {
        if (all->items[i]->is_running && world_recv_is_settled(all->items[i])) {
            world_recv_kill(w, all->items[i]);
        }
    }
}

/* A job starts on a node that has stepped aside, while the network is split. In half of the stories
 * another node has just been stopped, which causes an election or a change of the voters. */
static void check_return_during_split(struct story *s)
{
    struct split split = split_choose(s->t);
    uint64_t stopped = trouble_victim(s->t);
    uint64_t node;
    struct stage job;

    stop_settled_sinks(s->w);
    if (!world_within(s->w, has_idle_node, 0, IDLE_WAIT_MS)) {
        return;
    }
    node = find_idle_node(s->w);
    s->stages_count = 0;
    if (stopped != node && below(s->t, 2) == 0) {
        world_apply(s->w, stopped, WORLD_STOP);
        world_run(s->w, trouble_some_ms(s->t));
    }
    begin_split(s->t, s->counts, &split);
    world_run(s->w, trouble_some_ms(s->t));
    job = start_job(s, "return", node);
    world_run(s->w, trouble_some_ms(s->t));
    trouble_end(s->t);
    finish_job(s, &job);
}

void lasting_check(
        struct trouble *t, struct lasting_counts *counts, bool has_partitions, double loss)
{
    struct story s = {
            .w = t->w, .t = t, .counts = counts, .has_partitions = has_partitions, .loss = loss};

    check_split(&s);
    check_slow_disks(&s);
    check_replaced_seeds(&s);
    check_return_during_split(&s);
    counts->of[LASTING_TORN_ENTRY] = t->w->torn_entries;
}
