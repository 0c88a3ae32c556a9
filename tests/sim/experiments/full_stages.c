/* Commits (P14) and checkpoints (P9) on full links (full_links.h), and commits beside delays that
 * Weft does not cause (delays.h). */
#include "commit/state/links.h"
#include "tests/sim/commits/progress.h"
#include "tests/sim/experiments/delays.h"

enum {
    KEYS = 1000,
    PLACEMENT_MS = 4000, /* The sinks are placed and the voters are chosen within this time. */
    DETECTION_MS = 10000,
    DELAYED_DETECTION_MS = 15000,
    CUT_MAX_MS = 12000,
    RESEND_MS = 300000, /* After a rollback, a source may have to resend nearly all its records. */
    ASK_AGAIN_MS = 500,
    LIGHT_PACE_US = 100000,
    MEASURING_MS = 25000, /* The nodes have recovered from a sudden delay after this time. */
};

static const char bulk[] = "bulk";
static const char trickle[] = "trickle";

struct stage_trial {
    struct full_links f; /* This comes first, so that conditions can find the rest. */
    size_t sources[FULL_SENDERS_MAX + 1];
    size_t sources_count;
    uint64_t epoch; /* The trial waits for records in a later epoch than this. */
    size_t call; /* The latest request for a checkpoint. */
    struct delay delay;
};

static struct stage_trial *stage_trial_of(struct full_links *f)
{
    return (struct stage_trial *)f;
}

/* At this pace, a source offers three times what its uplink carries. Without a limit, a source that
 * is left with only its local sink would produce more records than it could resend in minutes. */
static uint64_t heavy_pace_us(const struct full_links *f)
{
    return f->record_bytes * 1000000 / (3 * f->w->options.uplink.bytes_per_s);
}

static void start_sources(struct stage_trial *s, uint64_t pace_us)
{
    for (size_t i = 0; i < s->f.senders_count; i++) {
        const struct world_source_options options = {.node = s->f.senders[i],
                .stage = bulk,
                .sinks = (uint32_t)s->f.nodes,
                .record_bytes = s->f.record_bytes,
                .pace_us = pace_us,
                .keys = KEYS};

        s->sources[s->sources_count++] = world_source(s->f.w, &options);
    }
}

static bool have_sources_ended(struct full_links *f)
{
    const struct stage_trial *s = stage_trial_of(f);

    for (size_t i = 0; i < s->sources_count; i++) {
        if (!world_program_has_ended(f->w, s->sources[i])) {
            return false;
        }
    }
    return true;
}

static void end_sources(struct stage_trial *s)
{
    for (size_t i = 0; i < s->sources_count; i++) {
        world_end_source(s->f.w, s->sources[i]);
    }
    (void)full_links_await(&s->f, have_sources_ended, RESEND_MS, "the sources end");
}

/* --- commits --- */

/* A rollback detaches the sink. */
static void check_no_rollback(struct full_links *f)
{
    for (size_t i = 0; f->victim == 0 && i < world_programs(f->w); i++) {
        const struct world_program *c = world_program(f->w, i);

        if (c->role != WORLD_CALLER && world_has_ended(c)) {
            world_fail(f->w, c->node, "has ended program %zu without a fault: %s", i, c->text);
        }
    }
}

static bool has_committed_mark(const struct stage_trial *s, const struct world_program *source)
{
    const struct recvs *all = recvs_of(s->f.w);

    for (size_t i = 0; i < all->decisions_count; i++) {
        const struct world_decision *decision = &all->decisions[i];
        const struct world_mark *mark = world_mark_of(source, decision->cut);

        if (decision->code == SHUFFLE_OUTCOME_COMMITTED && decision->epoch > s->epoch &&
                mark != NULL && mark->records > 0) {
            return true;
        }
    }
    return false;
}

static bool have_sources_committed(struct full_links *f)
{
    const struct stage_trial *s = stage_trial_of(f);

    for (size_t i = 0; i < s->sources_count; i++) {
        const struct world_program *source = world_program(f->w, s->sources[i]);

        if (source->node != f->victim && !has_committed_mark(s, source)) {
            return false;
        }
    }
    return true;
}

static bool has_noticed(struct world *w, uint64_t node, uint64_t other)
{
    return commit_links_is_unreachable(&world_node(w, node)->commit, other) ||
           !world_is_live(w, node, other);
}

static bool is_fault_detected(struct full_links *f)
{
    return has_noticed(f->w, f->witness, f->victim) ||
           (full_links_is_cut(f) && has_noticed(f->w, f->victim, f->witness));
}

static void restart_sinks(struct full_links *f)
{
    const struct recvs *all = recvs_of(f->w);

    for (size_t i = 0; i < all->count; i++) {
        if (!all->items[i]->is_running) {
            world_recv_start(f->w, all->items[i], all->items[i]->node);
        }
    }
}

static bool are_files_settled(struct full_links *f)
{
    const struct recvs *all = recvs_of(f->w);

    for (size_t i = 0; i < all->count; i++) {
        if (!world_recv_is_settled(all->items[i])) {
            return false;
        }
    }
    return true;
}

/* Half of the trials have a second stage, beside which the leader grants less time for a cut. */
static void start_commits(struct stage_trial *s, uint64_t pace_us)
{
    struct full_links *f = &s->f;
    const struct world_source_options neighbour = {
            .node = f->senders[0], .stage = trickle, .sinks = 1, .pace_us = 200000};

    for (uint64_t node = 1; node <= f->nodes; node++) {
        (void)world_recv(f->w, node, bulk);
    }
    if (prng_below(trial_chance(f->t), 2) == 0) {
        (void)world_recv(f->w, 1, trickle);
        (void)world_recv(f->w, f->nodes, trickle);
        s->sources[s->sources_count++] = world_checked_source(f->w, &neighbour);
    }
    full_links_run(f, PLACEMENT_MS);
    start_sources(s, pace_us);
    for (size_t i = 0; i < s->sources_count; i++) {
        world_recv_check_source(f->w, s->sources[i]);
    }
}

/* Follows the fault until it is detected, and the nodes that can still commit have done so. */
static void outlast_fault(struct stage_trial *s)
{
    struct full_links *f = &s->f;
    uint64_t detected_ms =
            full_links_await(f, is_fault_detected, FULL_LIMIT_MS, "the fault is detected");

    /* A node counts only the time in which it runs, so a part-time node detects faults later. */
    (void)trial_claim(f->t, s->delay.kind == DELAY_PART_TIME || detected_ms <= DELAYED_DETECTION_MS,
            "the fault was detected only after %" PRIu64 " ms", detected_ms);
    trial_measure(f->t, (double)detected_ms);
    if (full_links_is_cut(f)) {
        full_links_run(f, prng_below(trial_chance(f->t), CUT_MAX_MS));
    } else {
        s->epoch = recvs_of(f->w)->agreement.epoch;
        (void)full_links_await(f, have_sources_committed, FULL_LIMIT_MS, "the survivors commit");
    }
}

/* The others may commit without such a node, which makes its sources fail. */
static bool is_struck(const struct full_links *f, uint64_t node)
{
    return node == f->victim || (full_links_is_cut(f) && node == f->witness);
}

/* Ends the fault and the sources, checks the files, and frees the world. */
static void finish_commits(struct stage_trial *s)
{
    struct full_links *f = &s->f;
    struct recvs *all = recvs_of(f->w);

    full_links_end_fault(f);
    f->on_step = restart_sinks;
    end_sources(s);
    for (size_t i = 0; i < s->sources_count; i++) {
        const struct world_program *c = world_program(f->w, s->sources[i]);

        (void)trial_claim(f->t, c->state == WORLD_DONE || is_struck(f, c->node),
                "a source has failed: %s", c->text);
    }
    (void)full_links_await(f, are_files_settled, FULL_LIMIT_MS, "all files are published");
    recvs_check_end(all);
    world_free(f->w);
    recvs_close(all);
}

static void run_commits(struct trial *t, bool has_large_records)
{
    struct stage_trial s = {.sources_count = 0};
    struct full_links *f = &s.f;
    struct recvs all;

    full_links_open(f, t, has_large_records);
    recvs_open(&all, f->w);
    full_links_settle(f);
    start_commits(&s, heavy_pace_us(f));
    s.epoch = all.agreement.epoch;
    f->on_step = check_no_rollback;
    full_links_run_calm(f, have_sources_committed, "every source commits");
    full_links_begin_fault(f);
    outlast_fault(&s);
    finish_commits(&s);
}

static void run_small_records(struct trial *t)
{
    run_commits(t, false);
}

static void run_large_records(struct trial *t)
{
    run_commits(t, true);
}

/* --- commits beside delays --- */

static void continue_delay(struct full_links *f)
{
    delay_step(&stage_trial_of(f)->delay, f);
}

/* Each rollback makes a sink attach again under a new number. */
static uint64_t count_attachments(const struct full_links *f)
{
    uint64_t count = 0;

    for (uint64_t node = 1; node <= f->nodes; node++) {
        count += world_node(f->w, node)->streams.last_sink_number;
    }
    return count;
}

static void run_delayed_commits(struct trial *t)
{
    struct stage_trial s = {.sources_count = 0};
    struct full_links *f = &s.f;
    uint64_t attachments;
    uint64_t other;
    struct recvs all;

    full_links_open(f, t, false);
    f->record_bytes = 100;
    recvs_open(&all, f->w);
    full_links_settle(f);
    start_commits(&s, LIGHT_PACE_US);
    full_links_run(f, 2000 + prng_below(trial_chance(t), 2000));

    attachments = count_attachments(f);
    delay_begin(&s.delay, f);
    f->on_step = continue_delay;
    if (s.delay.kind != DELAY_GRADUAL) {
        f->allows_suspicion = true;
        full_links_run(f, MEASURING_MS);
        f->allows_suspicion = false;
        attachments = count_attachments(f);
    }
    full_links_run(f, trial_row(t)->ms);
    s.epoch = all.agreement.epoch;
    (void)full_links_await(f, have_sources_committed, FULL_LIMIT_MS, "every source commits");
    (void)trial_claim(t, count_attachments(f) == attachments, "a lasting delay caused a rollback");

    other = 1 + (f->senders[0] + prng_below(trial_chance(t), f->nodes - 1)) % f->nodes;
    if (prng_below(trial_chance(t), 2) == 0) {
        full_links_strike(f, f->senders[0], other);
    } else {
        full_links_strike(f, other, f->senders[0]);
    }
    outlast_fault(&s);
    f->on_step = NULL;
    delay_end(&s.delay, f);
    finish_commits(&s);
}

/* --- checkpoints --- */

static bool has_call_ended(struct full_links *f)
{
    return world_program_has_ended(f->w, stage_trial_of(f)->call);
}

/* Requests one checkpoint after another. Each must commit until the fault. */
static void request_checkpoints(struct full_links *f)
{
    struct stage_trial *s = stage_trial_of(f);
    const struct world_program *call = world_program(f->w, s->call);

    if (call->state == WORLD_FAILED) {
        world_fail(f->w, call->node, "has aborted a checkpoint without a fault: %s", call->text);
    }
    if (call->state == WORLD_DONE) {
        s->call = world_barrier(f->w, trial_any_node(f->t));
    }
}

static bool has_new_checkpoints(struct full_links *f)
{
    return world_committed_epoch(f->w) >= stage_trial_of(f)->epoch + 2;
}

static bool try_checkpoint(struct full_links *f)
{
    struct stage_trial *s = stage_trial_of(f);

    full_links_run(f, ASK_AGAIN_MS);
    s->call = world_barrier(f->w, f->witness);
    (void)full_links_await(f, has_call_ended, FULL_LIMIT_MS, "a checkpoint ends");
    return world_program(f->w, s->call)->state == WORLD_DONE;
}

static void run_checkpoints(struct trial *t)
{
    struct stage_trial s = {.sources_count = 0};
    struct full_links *f = &s.f;

    full_links_open(f, t, false);
    full_links_settle(f);
    for (uint64_t node = 1; node <= f->nodes; node++) {
        (void)world_sink(f->w, &(struct world_sink_options){.node = node, .stage = bulk});
    }
    full_links_run(f, PLACEMENT_MS);
    start_sources(&s, heavy_pace_us(f));
    full_links_run(f, 1000);
    s.epoch = world_committed_epoch(f->w);
    s.call = world_barrier(f->w, 1);
    f->on_step = request_checkpoints;
    full_links_run_calm(f, has_new_checkpoints, "two checkpoints commit");
    full_links_begin_fault(f);
    f->on_step = NULL;
    if (full_links_is_crash(f)) {
        (void)full_links_await(f, try_checkpoint, FULL_LIMIT_MS, "the survivors commit");
    } else {
        (void)try_checkpoint(f);
    }
    full_links_end_fault(f);
    end_sources(&s);
    trial_end(t, f->w);
}

static const struct experiment_row commit_rows[] = {
        {"full links, 1 fault", 3, 0, 8000, DETECTION_MS, 10, false},
        {"full links, 1 fault", 6, 0.02, 8000, DETECTION_MS, 2, false},
        {"full links, 1 fault", 30, 0, 8000, DETECTION_MS, 2, true},
};

static const struct experiment_row large_rows[] = {
        {"full links, 1 fault", 3, 0, 10000, DETECTION_MS, 10, false},
        {"full links, 1 fault", 6, 0.02, 10000, DETECTION_MS, 2, true},
};

static const struct experiment_row delayed_rows[] = {
        {"a delay, 1 fault", 3, 0, 15000, 0, 20, false},
        {"a delay, 1 fault", 6, 0.02, 15000, 0, 5, false},
        {"a delay, 1 fault", 30, 0, 15000, 0, 3, true},
};

static const struct experiment_row checkpoint_rows[] = {
        {"full links, 1 fault", 3, 0, 8000, 0, 10, false},
        {"full links, 1 fault", 6, 0.02, 8000, 0, 2, false},
        {"full links, 1 fault", 30, 0, 8000, 0, 2, true},
};

const struct experiment full_stage_experiments[] = {
        {.name = "full-commits",
                .promise = "P14",
                .claim = "full links cause no rollback, and a fault on them is still detected",
                .unit = "ms",
                .share = 1,
                .run = run_small_records,
                .events = full_fault_names,
                .events_count = FULL_FAULTS,
                EXPERIMENT_ROWS(commit_rows)},
        {.name = "full-large-records",
                .promise = "P14",
                .claim = "records that need seconds to cross a link cause no rollback",
                .unit = "ms",
                .share = 1,
                .run = run_large_records,
                .events = full_fault_names,
                .events_count = FULL_FAULTS,
                EXPERIMENT_ROWS(large_rows)},
        {.name = "delayed-commits",
                .promise = "P14",
                .claim = "a lasting delay causes no rollback, and a fault is still detected",
                .unit = "ms",
                .share = 1,
                .run = run_delayed_commits,
                .events = full_fault_names,
                .events_count = FULL_FAULTS + DELAY_KINDS,
                EXPERIMENT_ROWS(delayed_rows)},
        {.name = "full-checkpoints",
                .promise = "P9",
                .claim = "checkpoints commit on full links, and suspend no healthy member",
                .run = run_checkpoints,
                .events = full_fault_names,
                .events_count = FULL_FAULTS,
                EXPERIMENT_ROWS(checkpoint_rows)},
        {.name = NULL},
};
