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

static size_t count_finished(const struct listed_job *job)
{
    size_t count = 0;

    for (size_t i = 0; i < job->sources_count; i++) {
        const struct world_program *program = job->sources[i].program;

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

static void start_rerun(
        struct listed_jobs *jobs, struct listed_job *job, struct listed_source *source)
{
    uint64_t kind = below(jobs, 3);
    struct world_program *program = start_source(jobs, source, PACE_US);

    if (program == NULL) {
        return;
    }
    job->reruns_left--;
    if (kind == 0) {
        program->on.step = fail_after_promise;
    } else if (kind == 1) {
        source->records += 1 + below(jobs, RECORDS_MAX);
        program->records_max = source->records;
    }
}

static bool has_attached_sink(const struct listed_job *job)
{
    for (size_t i = 0; i < job->sinks_count; i++) {
        if (job->sinks[i]->sink != NULL) {
            return true;
        }
    }
    return false;
}

static void manage_source(
        struct listed_jobs *jobs, struct listed_job *job, struct listed_source *source)
{
    const struct world_program *previous = source->program;

    if (is_running(source)) {
        return;
    }
    if (previous != NULL && previous->state == WORLD_DONE) {
        if (job->reruns_left > 0 && below(jobs, RERUN_ODDS) == 0) {
            start_rerun(jobs, job, source);
        }
        return;
    }
    if (below(jobs, START_ODDS) > 0 || start_source(jobs, source, PACE_US) == NULL) {
        return;
    }
    if (previous != NULL) {
        jobs->counts[LISTED_SOURCE_RESTARTED]++;
    } else if (has_attached_sink(job)) {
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

static bool has_succeeded(const struct listed_job *job, size_t sink)
{
    return job->has_started[sink] && world_recv_has_succeeded(job->sinks[sink]);
}

/* A sink that has succeeded is needed again while a rerun is unfinished. */
static void manage_sink(struct listed_jobs *jobs, struct listed_job *job, size_t sink)
{
    struct world_recv *r = job->sinks[sink];
    size_t finished = count_finished(job);

    if (r->is_running || (has_succeeded(job, sink) && finished == job->sources_count) ||
            below(jobs, START_ODDS) > 0 || !operator_may_use(jobs->t->w, r->node)) {
        return;
    }
    if (!job->has_started[sink] && finished > 0) {
        jobs->counts[LISTED_LATE_SINK]++;
    } else if (job->has_started[sink] && !has_succeeded(job, sink)) {
        jobs->counts[LISTED_SINK_RESTARTED]++;
    }
    job->has_started[sink] = true;
    world_recv_start(jobs->t->w, r, r->node);
}

/* --- jobs --- */

static void begin_job(struct listed_jobs *jobs, struct listed_job *job)
{
    char text[LISTED_NAMES_MAX * WORLD_STAGE_BYTES + 1];
    size_t size = 0;

    jobs->number++;
    job->sources_count = 1 + (size_t)below(jobs, LISTED_NAMES_MAX);
    job->reruns_left = below(jobs, 4);
    for (size_t i = 0; i < job->sources_count; i++) {
        struct listed_source *source = &job->sources[i];

        *source = (struct listed_source){.records = 1 + below(jobs, RECORDS_MAX)};
        (void)snprintf(source->name, sizeof(source->name), "job%u-%zu", jobs->number, i);
        size += (size_t)snprintf(text + size, sizeof(text) - size, "%s,", source->name);
    }
    for (size_t i = 0; i < job->sinks_count; i++) {
        job->has_started[i] = false;
        world_recv_list(job->sinks[i], text);
    }
}

/* Starts some of the programs that the job needs. Returns true if the job has ended. */
static bool manage_job(struct listed_jobs *jobs, struct listed_job *job)
{
    bool has_ended;

    for (size_t i = 0; i < job->sources_count; i++) {
        manage_source(jobs, job, &job->sources[i]);
    }
    has_ended = count_finished(job) == job->sources_count;
    for (size_t i = 0; i < job->sinks_count; i++) {
        manage_sink(jobs, job, i);
        has_ended &= has_succeeded(job, i);
    }
    if (has_ended) {
        jobs->counts[LISTED_JOB_ENDED]++;
        jobs->counts[LISTED_PARTITIONED_JOB_ENDED] += job->sinks[0]->partitions > 0 ? 1 : 0;
        jobs->counts[LISTED_BESIDE_OTHER_SOURCE] += is_running(&jobs->other) ? 1 : 0;
        for (size_t i = 0; i < jobs->series_count; i++) {
            jobs->counts[LISTED_BESIDE_OTHER_JOB] += has_attached_sink(&jobs->series[i]) ? 1 : 0;
        }
    }
    return has_ended;
}

/* The sinks are on nodes that are running, because a job could not begin on the others. */
static void add_series(struct listed_jobs *jobs, bool is_partitioned)
{
    struct listed_job *job = &jobs->series[jobs->series_count++];
    struct trouble *t = jobs->t;
    uint32_t partitions;

    job->sinks_count = 1 + (size_t)below(jobs, LISTED_SINKS_MAX);
    job->sinks = &jobs->sinks[jobs->sinks_count];
    jobs->sinks_count += job->sinks_count;
    partitions = is_partitioned ? (uint32_t)job->sinks_count : 0;
    for (uint32_t i = 0; i < job->sinks_count; i++) {
        job->sinks[i] = world_recv_add(t->w, LISTED_STAGE, is_partitioned ? i : 0, partitions);
        do {
            job->sinks[i]->node = trouble_any_node(t);
        } while (world_is_down(t->w, job->sinks[i]->node));
    }
    begin_job(jobs, job);
}

/* A fixed partition has only one directory, so its jobs cannot overlap. */
void listed_jobs_begin(struct listed_jobs *jobs, struct trouble *t)
{
    static const char *const other_names[] = {"", "other", "0123456789abcdef0123456789abcdef"};
    bool is_partitioned;

    *jobs = (struct listed_jobs){.t = t};
    is_partitioned = below(jobs, 3) == 0;
    add_series(jobs, is_partitioned);
    if (!is_partitioned && below(jobs, 4) > 0) {
        add_series(jobs, false);
    }
    (void)snprintf(jobs->other.name, sizeof(jobs->other.name), "%s", other_names[below(jobs, 3)]);
}

static void step_series(struct listed_jobs *jobs, struct listed_job *job)
{
    if (manage_job(jobs, job)) {
        begin_job(jobs, job);
    }
    if (below(jobs, KILL_ODDS) == 0) {
        kill_source(jobs, &job->sources[below(jobs, job->sources_count)]);
    }
    if (below(jobs, KILL_ODDS) == 0) {
        world_recv_kill(jobs->t->w, job->sinks[below(jobs, job->sinks_count)]);
    }
}

static void step(struct listed_jobs *jobs)
{
    for (size_t i = 0; i < jobs->series_count; i++) {
        step_series(jobs, &jobs->series[i]);
    }
    if (!is_running(&jobs->other) && below(jobs, RERUN_ODDS) == 0) {
        (void)start_source(jobs, &jobs->other, OTHER_PACE_US);
    }
}

void listed_jobs_run(struct listed_jobs *jobs, struct world *w, uint64_t ms)
{
    for (uint64_t done_ms = 0; done_ms < ms; done_ms += STEP_MS) {
        if (jobs->series_count > 0) {
            step(jobs);
        }
        world_run(w, MIN(ms - done_ms, (uint64_t)STEP_MS));
    }
}

/* --- the end --- */

/* Returns true once the present job of each series has ended. */
static bool manage_last_jobs(struct listed_jobs *jobs)
{
    bool have_all_ended = true;

    for (size_t i = 0; i < jobs->series_count; i++) {
        struct listed_job *job = &jobs->series[i];

        job->has_ended = job->has_ended || manage_job(jobs, job);
        have_all_ended &= job->has_ended;
    }
    return have_all_ended;
}

/* Starts sinks without a list, and returns true once nothing is left for them to do. */
static bool manage_followers(struct listed_jobs *jobs)
{
    const struct listed_job *job = &jobs->series[0];
    bool is_settled = !is_running(&jobs->other);

    if (!is_settled && jobs->other.program->state == WORLD_RUNNING) {
        world_end_source(jobs->t->w, jobs->other.program->number);
    }
    for (size_t i = 0; i < job->sinks_count; i++) {
        struct world_recv *r = job->sinks[i];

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
    const struct listed_job *job = &jobs->series[0];

    if (jobs->series_count == 0) {
        return;
    }
    await(jobs, manage_last_jobs, "a listed job");
    await(jobs, manage_followers, "the source beside the listed jobs");
    for (size_t i = 0; i < job->sinks_count; i++) {
        world_recv_kill(jobs->t->w, job->sinks[i]);
    }
    count_reruns(jobs);
}
