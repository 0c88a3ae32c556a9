#include "tests/sim/commits/listed_jobs.h"

#include "base/macros.h"
#include "tests/sim/commits/progress.h"

enum {
    STEP_MS = 150,
    RECORDS_MAX = 20,
    KEYS = 5,
    PACE_US = 50000,
    OTHER_PACE_US = 200000,
    /* Each of these happens in one of so many steps. */
    START_ODDS = 4,
    RERUN_ODDS = 6,
    KILL_ODDS = 40,
    PATIENCE_MS = 60000,
};

static uint64_t below(struct listed_jobs *jobs, uint64_t bound)
{
    return prng_below(jobs->t->chance, bound);
}

static bool is_running(const struct listed_source *source)
{
    return source->program != NULL && !world_has_ended(source->program);
}

static size_t count_finished(const struct listed_jobs *jobs)
{
    size_t count = 0;

    for (size_t i = 0; i < jobs->sources_count; i++) {
        const struct world_program *program = jobs->sources[i].program;

        count += program != NULL && program->state == WORLD_DONE ? 1 : 0;
    }
    return count;
}

/* --- sources --- */

/* Returns NULL if the chosen node cannot be used at present. */
static struct world_program *start_source(
        struct listed_jobs *jobs, struct listed_source *source, uint64_t pace_us)
{
    struct world *w = jobs->t->w;
    const struct world_source_options options = {.node = trouble_any_node(jobs->t),
            .stage = LISTED_STAGE,
            .name = source->name[0] != '\0' ? source->name : NULL,
            .sinks = 1,
            .records = source->records,
            .pace_us = pace_us,
            .keys = KEYS,
            .reports_end = true};
    struct world_program *program;

    if (!operator_may_use(w, options.node)) {
        return NULL;
    }
    program = world_program(w, world_checked_source(w, &options));
    source->program = program;
    return program;
}

static bool fail_after_promise(struct world *w, struct world_program *c)
{
    if (c->has_promised_end) {
        world_exit_program(w, c, WORLD_FAILED, bytes_text("the rerun cannot read its input"));
    }
    return c->has_promised_end;
}

static void start_rerun(struct listed_jobs *jobs, struct listed_source *source)
{
    uint64_t kind = below(jobs, 3);
    struct world_program *program = start_source(jobs, source, PACE_US);

    if (program == NULL) {
        return;
    }
    jobs->reruns_left--;
    if (kind == 0) {
        program->on.step = fail_after_promise;
    } else if (kind == 1) {
        source->records += 1 + below(jobs, RECORDS_MAX);
        program->records_max = source->records;
    }
}

static bool has_attached_sink(const struct listed_jobs *jobs)
{
    for (size_t i = 0; i < jobs->sinks_count; i++) {
        if (jobs->sinks[i]->sink != NULL) {
            return true;
        }
    }
    return false;
}

static void manage_source(struct listed_jobs *jobs, struct listed_source *source)
{
    const struct world_program *previous = source->program;

    if (is_running(source)) {
        return;
    }
    if (previous != NULL && previous->state == WORLD_DONE) {
        if (jobs->reruns_left > 0 && below(jobs, RERUN_ODDS) == 0) {
            start_rerun(jobs, source);
        }
        return;
    }
    if (below(jobs, START_ODDS) > 0 || start_source(jobs, source, PACE_US) == NULL) {
        return;
    }
    if (previous != NULL) {
        jobs->counts[LISTED_SOURCE_RESTARTED]++;
    } else if (has_attached_sink(jobs)) {
        jobs->counts[LISTED_LATE_SOURCE]++;
    }
}

static void kill_source(struct listed_jobs *jobs, const struct listed_source *source)
{
    if (is_running(source)) {
        world_kill_program(jobs->t->w, source->program->number);
    }
}

/* --- sinks --- */

static bool has_succeeded(const struct listed_jobs *jobs, size_t sink)
{
    return jobs->has_started[sink] && world_recv_has_succeeded(jobs->sinks[sink]);
}

/* A sink that has succeeded is needed again while a rerun is unfinished. */
static void manage_sink(struct listed_jobs *jobs, size_t sink)
{
    struct world_recv *r = jobs->sinks[sink];
    size_t finished = count_finished(jobs);

    if (r->is_running || (has_succeeded(jobs, sink) && finished == jobs->sources_count) ||
            below(jobs, START_ODDS) > 0 || !operator_may_use(jobs->t->w, r->node)) {
        return;
    }
    if (!jobs->has_started[sink] && finished > 0) {
        jobs->counts[LISTED_LATE_SINK]++;
    } else if (jobs->has_started[sink] && !has_succeeded(jobs, sink)) {
        jobs->counts[LISTED_SINK_RESTARTED]++;
    }
    jobs->has_started[sink] = true;
    world_recv_start(jobs->t->w, r, r->node);
}

/* --- jobs --- */

static void begin_job(struct listed_jobs *jobs)
{
    char text[LISTED_NAMES_MAX * WORLD_STAGE_BYTES + 1];
    size_t size = 0;

    jobs->number++;
    jobs->sources_count = 1 + (size_t)below(jobs, LISTED_NAMES_MAX);
    jobs->reruns_left = below(jobs, 4);
    for (size_t i = 0; i < jobs->sources_count; i++) {
        struct listed_source *source = &jobs->sources[i];

        *source = (struct listed_source){.records = 1 + below(jobs, RECORDS_MAX)};
        (void)snprintf(source->name, sizeof(source->name), "job%u-%zu", jobs->number, i);
        size += (size_t)snprintf(text + size, sizeof(text) - size, "%s,", source->name);
    }
    for (size_t i = 0; i < jobs->sinks_count; i++) {
        jobs->has_started[i] = false;
        world_recv_list(jobs->sinks[i], text);
    }
}

/* Starts some of the programs that the job needs. Returns true if the job has ended. */
static bool manage_job(struct listed_jobs *jobs)
{
    bool has_ended;

    for (size_t i = 0; i < jobs->sources_count; i++) {
        manage_source(jobs, &jobs->sources[i]);
    }
    has_ended = count_finished(jobs) == jobs->sources_count;
    for (size_t i = 0; i < jobs->sinks_count; i++) {
        manage_sink(jobs, i);
        has_ended &= has_succeeded(jobs, i);
    }
    if (has_ended) {
        jobs->counts[LISTED_JOB_ENDED]++;
        jobs->counts[LISTED_PARTITIONED_JOB_ENDED] += jobs->sinks[0]->partitions > 0 ? 1 : 0;
        jobs->counts[LISTED_BESIDE_OTHER_SOURCE] += is_running(&jobs->other) ? 1 : 0;
    }
    return has_ended;
}

/* The sinks are on nodes that are running, because a job could not begin on the others. */
void listed_jobs_begin(struct listed_jobs *jobs, struct trouble *t)
{
    uint32_t partitions;

    *jobs = (struct listed_jobs){.t = t};
    jobs->sinks_count = 1 + (size_t)below(jobs, LISTED_SINKS_MAX);
    partitions = below(jobs, 3) == 0 ? (uint32_t)jobs->sinks_count : 0;
    for (uint32_t i = 0; i < jobs->sinks_count; i++) {
        jobs->sinks[i] = world_recv_add(t->w, LISTED_STAGE, partitions > 0 ? i : 0, partitions);
        do {
            jobs->sinks[i]->node = trouble_any_node(t);
        } while (world_is_down(t->w, jobs->sinks[i]->node));
    }
    if (below(jobs, 2) == 0) {
        (void)snprintf(jobs->other.name, sizeof(jobs->other.name), "other");
    }
    begin_job(jobs);
}

static void step(struct listed_jobs *jobs)
{
    if (manage_job(jobs)) {
        begin_job(jobs);
    }
    if (!is_running(&jobs->other) && below(jobs, RERUN_ODDS) == 0) {
        (void)start_source(jobs, &jobs->other, OTHER_PACE_US);
    }
    if (below(jobs, KILL_ODDS) == 0) {
        kill_source(jobs, &jobs->sources[below(jobs, jobs->sources_count)]);
    }
    if (below(jobs, KILL_ODDS) == 0) {
        world_recv_kill(jobs->t->w, jobs->sinks[below(jobs, jobs->sinks_count)]);
    }
}

void listed_jobs_run(struct listed_jobs *jobs, struct world *w, uint64_t ms)
{
    for (uint64_t done_ms = 0; done_ms < ms; done_ms += STEP_MS) {
        if (jobs->sinks_count > 0) {
            step(jobs);
        }
        world_run(w, MIN(ms - done_ms, (uint64_t)STEP_MS));
    }
}

/* --- the end --- */

/* Starts sinks without a list, and returns true once nothing is left for them to do. */
static bool manage_followers(struct listed_jobs *jobs)
{
    bool is_settled = !is_running(&jobs->other);

    if (!is_settled && jobs->other.program->state == WORLD_RUNNING) {
        world_end_source(jobs->t->w, jobs->other.program->number);
    }
    for (size_t i = 0; i < jobs->sinks_count; i++) {
        struct world_recv *r = jobs->sinks[i];

        if (!r->is_running) {
            world_recv_list(r, NULL);
            world_recv_start(jobs->t->w, r, r->node);
        }
        is_settled &= world_recv_is_settled(r);
    }
    return is_settled;
}

static void await(struct listed_jobs *jobs, bool (*manage)(struct listed_jobs *), const char *what)
{
    struct world *w = jobs->t->w;

    for (uint64_t ms = 0; !manage(jobs); ms += STEP_MS) {
        if (ms > PATIENCE_MS) {
            struct progress progress = progress_of(w, LISTED_STAGE);

            progress_print(&progress);
            world_fail(w, 0, "%s does not end after the faults", what);
        }
        world_run(w, STEP_MS);
    }
}

static void count_reruns(struct listed_jobs *jobs)
{
    for (size_t i = 0; i < world_programs(jobs->t->w); i++) {
        const struct world_program *p = world_program(jobs->t->w, i);

        if (!p->has_promised_end) {
            continue;
        }
        if (p->state != WORLD_DONE) {
            jobs->counts[LISTED_FAILED_RERUN]++;
        } else {
            jobs->counts[p->sent == p->base ? LISTED_EMPTY_RERUN : LISTED_LONGER_RERUN]++;
        }
    }
}

void listed_jobs_end(struct listed_jobs *jobs)
{
    if (jobs->sinks_count == 0) {
        return;
    }
    await(jobs, manage_job, "the listed job");
    await(jobs, manage_followers, "the source beside the listed jobs");
    for (size_t i = 0; i < jobs->sinks_count; i++) {
        world_recv_kill(jobs->t->w, jobs->sinks[i]);
    }
    count_reruns(jobs);
}
