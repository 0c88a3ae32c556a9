#include "tests/sim/commits/commits.h"

#include "base/macros.h"
#include "tests/sim/commits/diskless.h"
#include "tests/sim/commits/full_tables.h"

enum {
    LARGE_BYTES = 300 << 10, /* of a record without credit */
    /* between two epochs: random disks and links take their time */
    GAP_MS = 3000,
    MARK_GAP_MS = 3800, /* the same if an epoch has to wait for a mark */
    SLOW_MS = 3000, /* that slow sinks need for their part of an epoch */
    SOURCES_MAX = 2, /* of a stage at one time */
    QUIET_SOURCES = 6, /* of each stage of a service */
    SERVICE_STEP_US = 100000, /* by which each stage of a service is slower than the previous one */
    KEYS_MAX = 20,
    SPARSE = 8, /* the factor by which most runs slow their sources down */
    PLACES_MAX = 3,
    LAST_RECORDS = 100,
    EARLY = 100, /* one of so many looks finds a named source running, and starts another */
    ENDING_MS = 120000,
    IDLE_MS = 30000, /* between two records of a silent source */
    RESUME_MS = 30000, /* for the programs that have survived the faults */

    PEER_TIMEOUT_MS = 4000,
    CALM_MS = 8000, /* until connections and placements have recovered */
    SETTLE_MS = 2000, /* from a fault or a start until progress is measured */
    WATCH_MS = 4000,

    LITTLE_BUDGET_BYTES = 32 << 20,
};

static uint64_t below(struct commits *c, uint64_t bound)
{
    return prng_below(c->trouble.chance, bound);
}

static uint64_t any_running_node(struct commits *c)
{
    uint64_t node;

    do {
        node = trouble_any_node(&c->trouble);
    } while (world_is_down(c->w, node));
    return node;
}

/* --- settings -------------------------------------------------------------------- */

struct node_options commits_settings(uint32_t expect, uint64_t align_timeout_ms)
{
    struct node_options settings = *harness_settings(500, NULL);

    settings.checkpoint.expect = expect;
    settings.checkpoint.align_timeout_ms = align_timeout_ms;
    settings.streams.align_timeout_ms = align_timeout_ms;
    settings.streams.window_bytes = 256 * 1024;
    settings.streams.peer_timeout_ms = PEER_TIMEOUT_MS;
    settings.pool.peer_timeout_ms = PEER_TIMEOUT_MS;
    return settings;
}

void commits_limit_memory(struct node_options *settings, size_t memory_budget_bytes)
{
    settings->memory_budget_bytes = memory_budget_bytes;
    settings->pool.max_frame_bytes = 1 << 20;
    settings->streams.max_frame_bytes = 1 << 20;
}

static bool has_little_memory(const struct commits *c)
{
    return c->w->options.node_template->memory_budget_bytes <= LITTLE_BUDGET_BYTES;
}

/* In a service, every node has sinks and sources, most sources are quiet, and the stages differ in
 * speed. */
static bool is_service(const struct commits *c)
{
    return c->w->options.seed % 4 == 2 && !has_little_memory(c);
}

/* Most of a run's time goes into records. Four runs in five therefore send an eighth as many. */
static uint64_t any_pace_us(struct commits *c, uint64_t least_us, uint64_t steps)
{
    bool is_dense = has_little_memory(c) || c->w->options.seed % 5 == 0;

    return (is_dense ? least_us : SPARSE * least_us) << below(c, steps);
}

/* Large records fill a little budget within seconds. */
static size_t any_record_bytes(struct commits *c)
{
    if (!has_little_memory(c) && below(c, 8) == 0) {
        return LARGE_BYTES;
    }
    return (size_t)(has_little_memory(c) ? 1024 : 16) << below(c, 6);
}

/* --- programs -------------------------------------------------------------------- */

/* The command, running or not; NULL: none was started. */
static struct world_recv *recv_at(
        const struct commits *c, const struct commits_stage *stage, uint64_t node, size_t place)
{
    for (size_t i = 0; i < c->all.count; i++) {
        struct world_recv *r = c->all.items[i];

        if (r->node == node && r->place == place && strcmp(r->stage, stage->name) == 0) {
            return r;
        }
    }
    return NULL;
}

static bool is_running(
        const struct commits *c, const struct commits_stage *stage, uint64_t node, size_t place)
{
    const struct world_recv *r = recv_at(c, stage, node, place);

    return r != NULL && r->is_running;
}

static bool has_recv(const struct commits *c, const struct commits_stage *stage, uint64_t node)
{
    size_t place = 0;

    while (place < stage->placements[node] && !is_running(c, stage, node, place)) {
        place++;
    }
    return place < stage->placements[node];
}

static void start_recvs(struct commits *c, const struct commits_stage *stage)
{
    for (uint64_t node = 1; node <= c->trouble.nodes; node++) {
        for (size_t place = 0; place < stage->placements[node]; place++) {
            if (stage->has_sink[node] && operator_may_use(c->w, node) &&
                    !is_running(c, stage, node, place)) {
                struct world_recv *r = world_recv_beside(c->w, node, stage->name, place);

                if (is_service(c)) {
                    r->mark_us = (uint64_t)(stage - c->stages) * SERVICE_STEP_US;
                }
            }
        }
    }
}

/* At a node that is up. `records` 0: until it is told to end. */
static size_t start_source(
        struct commits *c, const struct commits_stage *stage, uint64_t node, uint64_t records)
{
    size_t bytes = any_record_bytes(c);
    uint64_t pace_us =
            bytes < LARGE_BYTES ? any_pace_us(c, 4000, 4) : UINT64_C(200000) << below(c, 4);
    return world_checked_source(c->w, &(struct world_source_options){.node = node,
                                              .stage = stage->name,
                                              .sinks = 1,
                                              .records = records,
                                              .pace_us = pace_us,
                                              .record_bytes = bytes,
                                              .keys = 1 + below(c, KEYS_MAX)});
}

static uint64_t any_source_node(struct commits *c, struct commits_stage *stage)
{
    uint64_t node;

    do {
        node = trouble_any_node(&c->trouble);
    } while (!stage->has_source[node]);
    return node;
}

static bool is_live_source(const struct world_program *p)
{
    return p->role == WORLD_SOURCE && p->state < WORLD_DONE;
}

/* A source of any of these stages that has not ended. The jobs look after their own programs. */
static bool is_source(const struct world *w, size_t program)
{
    const struct world_program *p = world_program(w, program);

    return is_live_source(p) && !listed_jobs_own(p->stage);
}

static bool is_source_of(const struct world *w, size_t program, const struct commits_stage *stage)
{
    return is_source(w, program) && strcmp(world_program(w, program)->stage, stage->name) == 0;
}

static bool is_import_done(const struct commits *c, const struct commits_stage *stage)
{
    return stage->import.records == 0 ||
           (stage->imports > 0 && world_program(c->w, stage->imports - 1)->state == WORLD_DONE);
}

/* Unless it runs; sometimes although it does: then it waits for its name. */
static void start_import(struct commits *c, struct commits_stage *stage)
{
    struct world_source_options options = stage->import;
    bool runs = stage->imports > 0 && is_source(c->w, stage->imports - 1);

    options.node = trouble_any_node(&c->trouble);
    if (is_import_done(c, stage) || (runs && below(c, EARLY) > 0) ||
            !operator_may_use(c->w, options.node)) {
        return;
    }
    stage->imports = world_source(c->w, &options) + 1;
    world_recv_check_source(c->w, stage->imports - 1);
}

static void start_programs(struct commits *c, struct commits_stage *stage)
{
    uint64_t node = any_source_node(c, stage);
    uint64_t running = 0;

    start_recvs(c, stage);
    start_import(c, stage);
    for (size_t i = 0; i < world_programs(c->w); i++) {
        running += is_source_of(c->w, i, stage) && world_program(c->w, i)->name[0] == '\0' ? 1 : 0;
    }
    if (running < stage->sources && operator_may_use(c->w, node)) {
        (void)start_source(c, stage, node, below(c, 4) == 0 ? 1 + below(c, 4000) : 0);
    }
    for (; is_service(c) && running < QUIET_SOURCES; running++) {
        node = trouble_any_node(&c->trouble);
        if (operator_may_use(c->w, node)) {
            world_set_pace(
                    c->w, start_source(c, stage, node, 0), (500 + below(c, IDLE_MS / 4)) * 1000);
        }
    }
}

static void start_all_programs(struct commits *c)
{
    for (size_t i = 0; i < c->stages_count; i++) {
        start_programs(c, &c->stages[i]);
    }
}

/* --- the beginning --------------------------------------------------------------- */

bool commits_have_begun(struct world *w, uint64_t unused)
{
    (void)unused;
    for (uint64_t i = 1; i <= w->options.nodes; i++) {
        const struct commit *c = &w->nodes[i]->core.commit;

        if (w->nodes[i]->is_up && c->options.has_disk &&
                (commit_head(c) == 0 || !commit_is_durable(c))) {
            return false;
        }
    }
    return true;
}

static void expect(struct commits *c, world_condition *holds, const char *what)
{
    if (!world_within(c->w, holds, 0, ENDING_MS)) {
        agreement_print(c->w);
        world_fail(c->w, 0, "not within %d s: %s", ENDING_MS / 1000, what);
    }
}

/* Some stages are on most nodes, others on few. With little memory, a node has room
 * for all its streams and some records. */
static struct commits_stage any_stage(struct commits *c, const char *name)
{
    struct commits_stage stage = {
            .name = name, .sources = has_little_memory(c) ? 1 : 1 + below(c, SOURCES_MAX)};
    uint64_t share = is_service(c) ? 1 : 2 + below(c, 3);

    for (uint64_t node = 1; node <= c->trouble.nodes; node++) {
        stage.has_sink[node] = below(c, share) == 0;
        stage.placements[node] = below(c, 2) == 0 ? 1 : 1 + (size_t)below(c, PLACES_MAX);
        stage.has_source[node] = below(c, share) == 0;
    }
    stage.has_sink[trouble_any_node(&c->trouble)] = true;
    stage.has_source[trouble_any_node(&c->trouble)] = true;
    if (below(c, 2) == 0) {
        stage.import = (struct world_source_options){.stage = name,
                .name = "import",
                .sinks = 1,
                .records = 1 + below(c, 8000),
                .pace_us = any_pace_us(c, 1000, 3),
                .keys = 1 + below(c, KEYS_MAX)};
    }
    return stage;
}

void commits_begin(struct commits *c, struct world *w)
{
    static const char *const names[COMMITS_STAGES_MAX] = {"orders", "events", "users"};

    *c = (struct commits){.w = w, .trouble = trouble_of(w, true)};
    recvs_open(&c->all, w);
    recvs_vary_pace(&c->all, "orders");
    c->stages_count = 1 + (size_t)below(c, has_little_memory(c) ? 2 : COMMITS_STAGES_MAX);
    for (size_t i = 0; i < c->stages_count; i++) {
        c->stages[i] = any_stage(c, names[i]);
    }
    expect(c, world_agrees, "the nodes agree on their members");
    for (uint64_t node = 1; node <= c->trouble.nodes; node++) {
        c->trouble.is_away[node] = world_is_down(w, node);
    }
    c->stages[0].has_sink[any_running_node(c)] = true;
    start_all_programs(c);
    expect(c, commits_have_begun, "the first epoch is decided");
    full_tables_fill_by_seed(w);
    if (!has_little_memory(c)) {
        listed_jobs_begin(&c->jobs, &c->trouble);
    }
}

/* A command that was paused before it attached can outlive its node. It must not continue on an
 * empty node on which the operator would not start it. */
static void set_paused(struct commits *c, struct world_recv *r, bool is_paused)
{
    if (r->hangs && !is_paused && r->sink == NULL && !operator_may_use(c->w, r->node)) {
        world_recv_kill(c->w, r);
    }
    world_recv_hang(c->w, r, is_paused);
}

/* --- faults ---------------------------------------------------------------------- */

static void disturb_command(struct commits *c, struct world_recv *r)
{
    uint64_t kind = below(c, 8);

    if (kind == 0) {
        r->write_us = below(c, 2) == 0 ? 0 : below(c, 5000000);
        r->mark_us = below(c, 4) == 0 ? below(c, 5000000) : 0;
    } else if (kind < 4) {
        world_recv_kill(c->w, r);
    } else {
        set_paused(c, r, kind < 6);
    }
}

static void disturb_recv(struct commits *c)
{
    struct commits_stage *stage = &c->stages[below(c, c->stages_count)];
    uint64_t node = trouble_any_node(&c->trouble);
    struct world_recv *r = recv_at(c, stage, node, (size_t)below(c, stage->placements[node]));

    if (below(c, 9) == 0) { /* the operator starts or removes a sink */
        stage->has_sink[node] = !stage->has_sink[node];
    } else if (r != NULL) {
        disturb_command(c, r);
    }
    if (c->jobs.sinks_count > 0 && below(c, 2) == 0) {
        disturb_command(c, c->jobs.sinks[below(c, c->jobs.sinks_count)]);
    }
}

static void disturb_source(struct commits *c)
{
    size_t program = (size_t)below(c, world_programs(c->w));

    if (!is_live_source(world_program(c->w, program))) {
        return;
    }
    switch (below(c, 4)) {
    case 0:
        world_kill_program(c->w, program);
        break;
    case 1:
        if (world_program(c->w, program)->name[0] == '\0') {
            world_end_source(c->w, program);
        }
        break;
    default:
        world_hang_program(c->w, program, below(c, 2) == 0);
        break;
    }
}

/* The sources of a stage stay attached but fall silent, so its sinks are idle. */
static void idle_stage(struct commits *c)
{
    const struct commits_stage *stage = &c->stages[below(c, c->stages_count)];

    for (size_t i = 0; i < world_programs(c->w); i++) {
        if (is_source_of(c->w, i, stage)) {
            world_set_pace(c->w, i, (uint64_t)IDLE_MS * 1000);
        }
    }
}

/* In some clusters faults hardly ever overlap. */
void commits_run(struct commits *c, uint64_t ms)
{
    uint64_t end_ms = world_now_ms(c->w) + ms;
    uint64_t pace_ms = 50 + below(c, below(c, 2) == 0 ? 400 : 4000);

    while (world_now_ms(c->w) < end_ms) {
        start_all_programs(c);
        if (below(c, 30) == 0) {
            idle_stage(c);
        }
        if (below(c, LASTING_ODDS) == 0) {
            lasting_disturb(&c->trouble, &c->counts);
        }
        diskless_disturb(&c->trouble, c->stages[0].name);
        switch (below(c, c->changes_members ? 7 : 4)) {
        case 0:
            disturb_recv(c);
            break;
        case 1:
            disturb_source(c);
            break;
        case 2:
        case 3:
            trouble_begin(&c->trouble);
            break;
        default:
            operator_change(&c->trouble);
            break;
        }
        listed_jobs_run(&c->jobs, c->w, 1 + below(c, pace_ms));
        trouble_end_some(&c->trouble);
    }
}

static void end_faults(struct commits *c)
{
    for (size_t i = 0; i < c->all.count; i++) {
        c->all.items[i]->write_us = 0;
        c->all.items[i]->mark_us = 0;
        c->all.items[i]->sync_us = 0;
        set_paused(c, c->all.items[i], false);
    }
    trouble_end(&c->trouble);
}

/* --- calm periods ---------------------------------------------------------------- */

static void watch(struct commits *c)
{
    uint64_t end_ms = world_now_ms(c->w) + WATCH_MS;

    for (size_t i = 0; i < c->stages_count; i++) {
        c->stages[i].progress = progress_of(c->w, c->stages[i].name);
    }
    while (world_now_ms(c->w) < end_ms) {
        world_run(c->w, PROGRESS_STEP_MS);
        for (size_t i = 0; i < c->stages_count; i++) {
            struct commits_stage *stage = &c->stages[i];

            if (stage->is_watched && progress_update(&stage->progress) > c->gap_ms) {
                progress_print(&stage->progress);
                world_fail(c->w, 0, "stage %s stands still", stage->name);
            }
        }
    }
}

static bool has_part(const struct commits *c, const struct commits_stage *stage, uint64_t node)
{
    for (size_t i = 0; i < world_programs(c->w); i++) {
        if (is_source_of(c->w, i, stage) && world_program(c->w, i)->node == node) {
            return true;
        }
    }
    return has_recv(c, stage, node);
}

/* Another node than the leader. */
static void hurt_node(struct commits *c)
{
    uint64_t node = 2 + below(c, c->trouble.nodes - 1);

    for (size_t i = 0; i < c->stages_count; i++) {
        c->stages[i].is_watched = !has_part(c, &c->stages[i], node);
    }
    trouble_hurt(&c->trouble, node);
}

/* All sinks of a stage are paused, or have slow disks, or need long for each mark. */
static void hurt_stage(struct commits *c)
{
    struct commits_stage *stage = &c->stages[below(c, c->stages_count)];
    uint64_t kind = below(c, 3);

    stage->is_watched = false;
    c->gap_ms = MARK_GAP_MS;
    for (size_t i = 0; i < c->all.count; i++) {
        struct world_recv *r = c->all.items[i];

        if (strcmp(r->stage, stage->name) == 0) {
            world_recv_hang(c->w, r, kind == 0);
            r->write_us = kind == 1 ? SLOW_MS * 1000 : 0;
            r->mark_us = kind == 2 ? SLOW_MS * 1000 : 0;
        }
    }
}

/* Each stage gets a source that sends records all the time, if its node has memory for
 * one. */
static void start_watched(struct commits *c)
{
    size_t sources[COMMITS_STAGES_MAX];

    for (size_t i = 0; i < c->stages_count; i++) {
        sources[i] = start_source(c, &c->stages[i], any_source_node(c, &c->stages[i]), 0);
    }
    world_run(c->w, SETTLE_MS);
    for (size_t i = 0; i < c->stages_count; i++) {
        const struct world_program *source = world_program(c->w, sources[i]);

        c->stages[i].is_watched = strstr(source->text, "memory budget") == NULL;
    }
}

/* The second half has one fault. */
void commits_calm(struct commits *c)
{
    double store_fails = c->w->options.store_fails;

    c->gap_ms = GAP_MS;
    end_faults(c);
    for (size_t i = 0; i < c->stages_count; i++) {
        struct commits_stage *stage = &c->stages[i];

        stage->has_sink[trouble_any_node(&c->trouble)] = true;
        start_recvs(c, stage);
    }
    world_run(c->w, CALM_MS);
    for (size_t i = 0; i < c->stages_count; i++) {
        start_recvs(c, &c->stages[i]); /* some have ended since */
    }
    start_watched(c);
    watch(c);
    if (c->trouble.nodes > 2 && below(c, 2) == 0) {
        hurt_node(c);
    } else {
        hurt_stage(c);
    }
    world_run(c->w, SETTLE_MS);
    watch(c);
    c->w->options.store_fails = store_fails;
}

/* --- resuming -------------------------------------------------------------------- */

/* A named source sends the rest of its records at once; any other source ends its input here. */
static void finish_input(struct commits *c, size_t source)
{
    world_set_pace(c->w, source, 0);
    if (world_program(c->w, source)->name[0] == '\0') {
        world_end_source(c->w, source);
    }
}

static bool has_any_recv(const struct commits *c, const char *stage)
{
    for (size_t i = 0; i < c->all.count; i++) {
        if (c->all.items[i]->is_running && strcmp(c->all.items[i]->stage, stage) == 0) {
            return true;
        }
    }
    return false;
}

static size_t count_recvs(const struct commits *c)
{
    size_t count = 0;

    for (size_t i = 0; i < c->all.count; i++) {
        const struct world_recv *r = c->all.items[i];

        count += r->is_running && !listed_jobs_own(r->stage) ? 1 : 0;
    }
    return count;
}

/* These are the reasons for which a source may fail although its node has kept running. The cluster
 * has continued without that node, or the node is short of memory. */
static bool is_excused(const struct world_program *source)
{
    static const char *const reasons[] = {"committed an epoch without",
            "had already declared this source lost", "its name was released", "memory"};

    for (size_t i = 0; i < COUNT_OF(reasons); i++) {
        if (strstr(source->text, reasons[i]) != NULL) {
            return true;
        }
    }
    return false;
}

static void expect_finish(struct commits *c, size_t source)
{
    const struct world_program *p = world_program(c->w, source);

    if (!world_within(c->w, world_program_has_ended, source, RESUME_MS)) {
        struct progress progress = progress_of(c->w, p->stage);

        progress_print(&progress);
        world_fail(c->w, p->node, "source %zu does not resume", source);
    }
    if (p->state != WORLD_DONE && !is_excused(p)) {
        world_fail(c->w, p->node, "source %zu fails after the faults: %s", source, p->text);
    }
}

/* No command is still using a connection that its node has closed. */
static bool have_sinks_noticed(struct world *w, uint64_t unused)
{
    (void)unused;
    for (size_t i = 0; i < recvs_of(w)->count; i++) {
        const struct world_program *sink = recvs_of(w)->items[i]->sink;

        if (sink != NULL && sink->is_cut_off) {
            return false;
        }
    }
    return true;
}

/* Lets the programs of nodes that have exited end too, so that they do not count as survivors. A
 * sink first completes a write or sync that began while it was slow. */
static void await_exits(struct commits *c)
{
    world_run(c->w, SETTLE_MS);
    if (!world_within(c->w, have_sinks_noticed, 0, ENDING_MS)) {
        world_fail(c->w, 0, "a sink does not notice that its connection is closed");
    }
}

/* Wherever a sink has survived, the surviving sources must deliver the rest of their input, and so
 * must a new source. No program is restarted, and no sink may exit. */
static void expect_resumption(struct commits *c)
{
    size_t programs = world_programs(c->w);
    size_t recvs = count_recvs(c);
    size_t *sources = xcalloc(programs + 1, sizeof(*sources));
    size_t count = 0;

    for (size_t i = 0; i < programs; i++) {
        if (is_source(c->w, i) && has_any_recv(c, world_program(c->w, i)->stage)) {
            finish_input(c, i);
            sources[count++] = i;
        }
    }
    for (size_t i = 0; i < count; i++) {
        expect_finish(c, sources[i]);
    }
    free(sources);
    for (size_t i = 0; i < c->stages_count; i++) {
        if (has_any_recv(c, c->stages[i].name)) {
            expect_finish(c, start_source(c, &c->stages[i], any_running_node(c), 3));
        }
    }
    if (count_recvs(c) < recvs) {
        world_fail(c->w, 0, "a sink has exited after the faults");
    }
}

void commits_perform(struct commits *c, void (*procedure)(struct trouble *t))
{
    double store_fails = c->w->options.store_fails;

    end_faults(c);
    start_all_programs(c);
    world_run(c->w, SETTLE_MS);
    procedure(&c->trouble);
    await_exits(c);
    expect_resumption(c);
    c->w->options.store_fails = store_fails;
}

/* --- the end --------------------------------------------------------------------- */

/* All sources have ended, and all sinks of nodes that are up have named their files. */
static bool are_settled(struct world *w, uint64_t unused)
{
    (void)unused;
    for (size_t i = 0; i < world_programs(w); i++) {
        if (is_source(w, i)) {
            return false;
        }
    }
    for (size_t i = 0; i < recvs_of(w)->count; i++) {
        const struct world_recv *r = recvs_of(w)->items[i];

        if (world_node(w, r->node) != NULL && !listed_jobs_own(r->stage) &&
                !world_recv_is_settled(r)) {
            return false;
        }
    }
    return true;
}

static void end_programs(struct commits *c)
{
    for (size_t i = 0; i < c->stages_count; i++) {
        start_recvs(c, &c->stages[i]);
        start_import(c, &c->stages[i]);
    }
    for (size_t i = 0; i < world_programs(c->w); i++) {
        if (is_source(c->w, i)) {
            finish_input(c, i);
        }
    }
}

static bool are_imports_done(const struct commits *c)
{
    for (size_t i = 0; i < c->stages_count; i++) {
        if (!is_import_done(c, &c->stages[i])) {
            return false;
        }
    }
    return true;
}

static void settle(struct commits *c, const char *what)
{
    uint64_t end_ms = world_now_ms(c->w) + ENDING_MS;

    do {
        end_programs(c);
        if (world_now_ms(c->w) > end_ms) {
            agreement_print(c->w);
            world_fail(c->w, 0, "not within %d s: %s", ENDING_MS / 1000, what);
        }
    } while (!world_within(c->w, are_settled, 0, 1000) || !are_imports_done(c));
}

/* A node with an emptied disk has no vote until the next election, although its id is listed. */
static size_t votes_of(struct commits *c, const struct commit_roster *roster, uint64_t node)
{
    const struct control_node *voter = commit_roster_find_voter(roster, node);
    const struct node *n = world_node(c->w, node);

    return voter != NULL && n != NULL && voter->disk == commit_self(&n->commit)->epochs->disk ? 1
                                                                                              : 0;
}

/* Crashes random nodes, but leaves a majority of the current voters running. */
static void leave_some_down(struct commits *c)
{
    struct commit_roster roster;
    size_t voters = 0;

    expect(c, operator_has_stable_voters, "the list of voters is stable");
    roster = c->all.agreement.roster;
    for (uint64_t node = 1; node <= c->trouble.nodes; node++) {
        voters += votes_of(c, &roster, node);
    }
    for (uint64_t i = 0; i < c->trouble.nodes / 2; i++) {
        uint64_t node = trouble_any_node(&c->trouble);
        size_t votes = votes_of(c, &roster, node);

        if (world_node(c->w, node) != NULL && commit_roster_is_majority(&roster, voters - votes)) {
            voters -= votes;
            world_apply(c->w, node, below(c, 2) == 0 ? WORLD_LOSE : WORLD_KILL);
        }
    }
}

void commits_end(struct commits *c)
{
    end_faults(c);
    await_exits(c);
    expect_resumption(c);
    for (size_t i = 0; i < c->stages_count; i++) {
        for (uint64_t node = 1; node <= c->trouble.nodes; node++) {
            /* a last run for each directory */
            c->stages[i].has_sink[node] = true;
        }
    }
    leave_some_down(c);
    settle(c, "a majority ends its sources and names its files");
    trouble_restart_all(&c->trouble);
    for (size_t i = 0; i < c->stages_count; i++) {
        (void)start_source(c, &c->stages[i], 1, LAST_RECORDS);
    }
    settle(c, "all sources end, and all files have their names");
    listed_jobs_end(&c->jobs);
    recvs_check_end(&c->all);
    world_check_end(c->w);
}
