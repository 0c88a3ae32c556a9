#include "tests/sim/commits/partitions.h"

#include "tests/sim/commits/commits.h"
#include "tests/sim/commits/diskless.h"
#include "tests/sim/commits/full_tables.h"

enum {
    KEYS_MAX = 24,
    DIRECTORIES_MAX = 40, /* of one run, including those of the rivals */
    PATIENCE_MS = 60000,
    STEP_MS = 10,
    CALM_MS = 6000, /* Connections have left their back-off after this time. */
    ABSENCE_MS = 6000, /* The longest absence of the worker in partitions_interrupt. */
    REPORT_MS = 2000, /* A node reports a missing partition within this time. */
    /* A burst of records in the other stage must be committed within BURST_MS. */
    BURST_RECORDS = 500,
    BURST_MS = 1500,
};

static const char orders[] = "orders";
static const char events[] = "events";

static uint64_t below(struct partitions *p, uint64_t bound)
{
    return prng_below(p->trouble.chance, bound);
}

static bool is_alive(const struct world_program *c)
{
    return c != NULL && !world_has_ended(c);
}

static bool is_done(const struct world_program *c)
{
    return c != NULL && c->state == WORLD_DONE;
}

/* --- the service manager --- */

/* Starts the command unless it is running. A directory usually stays on its node. That of `events`
 * always does, because files without a partition are published in order only within one node. */
static void start_worker(struct partitions *p, struct world_recv *r)
{
    uint64_t node;

    if (r->is_running) {
        return;
    }
    node = r->node == 0 || (r != p->events_worker && below(p, 3) == 0)
                   ? trouble_any_node(&p->trouble)
                   : r->node;
    if (operator_may_use(p->w, node)) {
        world_recv_start(p->w, r, node);
    }
}

static bool is_of_partition(const struct partitions *p, const struct world_recv *r, uint32_t index)
{
    return r->partitions == p->count && r->partition == index;
}

/* If a rival has taken over and committed, its directory is the one to keep. */
static void follow_takeover(struct partitions *p, uint32_t index)
{
    for (size_t i = 0; !world_recv_is_current(p->w, p->workers[index]); i++) {
        if (is_of_partition(p, p->all.items[i], index)) {
            p->workers[index] = p->all.items[i];
        }
    }
}

static void start_workers(struct partitions *p)
{
    for (uint32_t i = 0; i < p->count; i++) {
        if (!p->workers[i]->is_running) {
            follow_takeover(p, i);
            start_worker(p, p->workers[i]);
        }
    }
    start_worker(p, p->events_worker);
}

/* Starts a source on a random node. Returns NULL if that node cannot be used. */
static struct world_program *start_source(struct partitions *p, struct world_source_options options)
{
    size_t source;

    options.node = trouble_any_node(&p->trouble);
    options.sinks = 1;
    if (!operator_may_use(p->w, options.node)) {
        return NULL;
    }
    source = world_checked_source(p->w, &options);
    return world_program(p->w, source);
}

/* With few keys, some partitions receive no records in most epochs. */
static struct world_source_options any_input(struct partitions *p, const char *stage)
{
    struct world_source_options options = {.stage = stage};

    options.pace_us = UINT64_C(10000) << below(p, 4);
    options.record_bytes = (size_t)16 << below(p, 6);
    options.keys = 1 + below(p, KEYS_MAX);
    return options;
}

static void start_import(struct partitions *p)
{
    if (!is_alive(p->import) && !is_done(p->import)) {
        p->import = start_source(p, p->import_options);
    }
}

static void start_programs(struct partitions *p)
{
    start_workers(p);
    start_import(p);
    if (!is_alive(p->feed)) {
        p->feed = start_source(p, any_input(p, orders));
    }
    if (!is_alive(p->events)) {
        p->events = start_source(p, any_input(p, events));
    }
}

/* --- waiting --- */

static bool is_held(const struct partitions *p, uint32_t index)
{
    for (size_t i = 0; i < p->all.count; i++) {
        const struct world_recv *r = p->all.items[i];

        if (is_of_partition(p, r, index) && world_recv_holds_partition(r)) {
            return true;
        }
    }
    return false;
}

static bool are_all_held(const struct partitions *p)
{
    for (uint32_t i = 0; i < p->count; i++) {
        if (!is_held(p, i)) {
            return false;
        }
    }
    return true;
}

static void fail(const struct partitions *p, const char *what)
{
    struct progress progress = progress_of(p->w, orders);

    for (size_t i = 0; i < world_programs(p->w); i++) {
        const struct world_program *c = world_program(p->w, i);

        if (is_alive(c)) {
            (void)fprintf(p->w->options.out, "program %zu (%s %s) on node %" PRIu64 ": %s\n", i,
                    c->stage, c->name, c->node, c->state_text);
        }
    }
    progress_print(&progress);
    world_fail(p->w, 0, "%s", what);
}

/* Runs until the condition holds, and calls `manage` meanwhile to restart programs. */
static void await(struct partitions *p, bool (*holds)(const struct partitions *p),
        void (*manage)(struct partitions *p), const char *failure)
{
    uint64_t end_ms = world_now_ms(p->w) + PATIENCE_MS;

    while (!holds(p)) {
        if (world_now_ms(p->w) > end_ms) {
            fail(p, failure);
        }
        manage(p);
        world_run(p->w, STEP_MS);
    }
}

void partitions_begin(struct partitions *p, struct world *w)
{
    *p = (struct partitions){.w = w, .trouble = trouble_of(w, true)};
    recvs_open(&p->all, w);
    recvs_vary_pace(&p->all, orders);
    p->count = 1 + (uint32_t)below(p, PARTITIONS_MAX);
    p->all.partitioned_stage = orders;
    p->all.partitions = p->count;
    for (uint32_t i = 0; i < p->count; i++) {
        p->workers[i] = world_recv_add(w, orders, i, p->count);
    }
    p->events_worker = world_recv_add(w, events, 0, 0);
    p->import_options = any_input(p, orders);
    p->import_options.name = "import";
    p->import_options.records = 1 + below(p, 1500);
    if (!world_within(w, world_agrees, 0, PATIENCE_MS)) {
        fail(p, "the nodes do not agree on their members");
    }
    await(p, are_all_held, start_programs, "the first claims are not granted");
    if (!world_within(w, commits_have_begun, 0, PATIENCE_MS)) {
        fail(p, "the first epoch is not stored");
    }
    full_tables_fill_by_seed(w);
}

/* --- faults --- */

static struct world_recv *any_directory(struct partitions *p)
{
    return below(p, 4) == 0 ? p->all.items[below(p, p->all.count)] : p->workers[below(p, p->count)];
}

static void disturb_worker(struct partitions *p)
{
    struct world_recv *r = any_directory(p);
    uint64_t kind = below(p, 8);

    if (kind == 0) {
        r->write_us = below(p, 2) == 0 ? 0 : below(p, 2000000);
    } else if (kind < 3) {
        world_recv_kill(p->w, r);
    } else if (kind < 5) {
        /* A standby has waited for the directory's lock. It attaches before the cluster has
         * noticed that its predecessor is gone. */
        world_recv_kill(p->w, r);
        start_worker(p, r);
    } else {
        world_recv_hang(p->w, r, kind == 5);
    }
}

static void disturb_source(struct partitions *p)
{
    struct world_program *source = below(p, 2) == 0 ? p->import : p->feed;
    uint64_t kind = below(p, 5);

    if (!is_alive(source)) {
        return;
    }
    if (kind < 2) {
        world_kill_program(p->w, source->number);
    } else if (kind == 2 && source == p->feed) {
        world_end_source(p->w, source->number);
    } else {
        world_hang_program(p->w, source->number, kind == 3);
    }
}

static void add_rival(struct partitions *p)
{
    uint32_t index = (uint32_t)below(p, p->count);
    uint64_t kind = p->all.count < DIRECTORIES_MAX ? below(p, 8) : UINT64_MAX;

    if (kind == 0) {
        start_worker(p, world_recv_add(p->w, orders, index, p->count));
    } else if (kind == 1) {
        start_worker(p, world_recv_add(p->w, orders, index, p->count + 1));
    } else if (kind == 2) {
        start_worker(p, world_recv_add(p->w, orders, 0, 0));
    } else if (kind < 5) {
        start_worker(p, world_recv_copy(p->w, p->workers[index]));
    } else {
        start_worker(p, p->all.items[below(p, p->all.count)]); /* An earlier rival returns. */
    }
}

/* In some clusters, faults follow each other so slowly that they hardly ever overlap. */
void partitions_run(struct partitions *p, uint64_t ms)
{
    uint64_t end_ms = world_now_ms(p->w) + ms;
    uint64_t pace_ms = 100 + below(p, below(p, 2) == 0 ? 400 : 2000);
    uint64_t node_faults = 1 + below(p, 3);

    while (world_now_ms(p->w) < end_ms) {
        uint64_t kind = below(p, 6 + node_faults);

        start_programs(p);
        if (below(p, LASTING_ODDS) == 0) {
            lasting_disturb(&p->trouble, &p->counts);
        }
        diskless_disturb(&p->trouble, orders);
        if (kind < 3) {
            disturb_worker(p);
        } else if (kind < 5) {
            add_rival(p);
        } else if (kind == 5) {
            disturb_source(p);
        } else if (p->changes_members && below(p, 2) == 0) {
            operator_change(&p->trouble);
        } else {
            trouble_begin(&p->trouble);
        }
        world_run(p->w, 1 + below(p, pace_ms));
        trouble_end_some(&p->trouble);
    }
}

static void end_faults(struct partitions *p)
{
    for (size_t i = 0; i < p->all.count; i++) {
        p->all.items[i]->write_us = 0;
        p->all.items[i]->sync_us = 0;
        world_recv_hang(p->w, p->all.items[i], false);
    }
    trouble_end(&p->trouble);
}

/* --- a missing partition --- */

static bool has_no_wrong_workers(const struct partitions *p)
{
    for (size_t i = 0; i < p->all.count; i++) {
        const struct world_recv *r = p->all.items[i];

        if (r->is_running && r != p->events_worker && r->partitions != p->count) {
            return false;
        }
    }
    return true;
}

/* Leaves one worker for each partition, whose directory is current. */
static void stop_rivals(struct partitions *p)
{
    for (uint32_t index = 0; index < p->count; index++) {
        follow_takeover(p, index);
        for (size_t i = 0; i < p->all.count; i++) {
            if (is_of_partition(p, p->all.items[i], index) &&
                    p->all.items[i] != p->workers[index]) {
                world_recv_kill(p->w, p->all.items[i]);
            }
        }
    }
}

static void run_calmly(struct partitions *p, uint64_t ms)
{
    for (uint64_t end_ms = world_now_ms(p->w) + ms; world_now_ms(p->w) < end_ms;) {
        stop_rivals(p);
        start_programs(p);
        world_run(p->w, 10 * STEP_MS);
    }
}

static void expect_burst(struct partitions *p)
{
    struct world_program *burst = start_source(
            p, (struct world_source_options){.stage = events, .records = BURST_RECORDS, .keys = 1});

    if (!world_within(p->w, world_program_has_ended, burst->number, BURST_MS) || !is_done(burst)) {
        fail(p, "a missing partition delays another stage");
    }
}

static void expect_report(struct partitions *p, uint32_t index)
{
    const struct stage_reason *wait =
            stage_reasons_find(&world_node(p->w, p->feed->node)->streams.waits, bytes_text(orders));
    char expected[64];
    char text[STAGE_REASON_BYTES] = "";

    (void)snprintf(expected, sizeof(expected), "partition %u/%u", index, p->count);
    if (wait != NULL) {
        (void)snprintf(
                text, sizeof(text), "%.*s", (int)wait->text.size, (const char *)wait->text.data);
    }
    if (strstr(text, expected) == NULL) {
        fail(p, "the source's node does not report the missing partition");
    }
}

uint64_t partitions_interrupt(struct partitions *p)
{
    uint32_t index = (uint32_t)below(p, p->count);
    uint64_t absence_ms = below(p, below(p, 4) == 0 ? STEP_MS : ABSENCE_MS);
    struct progress progress;
    uint64_t records;

    end_faults(p);
    await(p, has_no_wrong_workers, start_programs, "a worker of the wrong kind is not refused");
    if (p->counts.of[LASTING_SLOW_NODE] + p->counts.of[LASTING_SLOW_NODES] > 0) {
        /* A write that began on a slow disk outlasts the fault by up to two syncs. */
        run_calmly(p, 2 * LASTING_SYNC_MAX_MS);
    }
    run_calmly(p, CALM_MS);
    await(p, are_all_held, start_programs, "a partition is not granted after the faults");
    world_recv_kill(p->w, p->workers[index]);
    world_run(p->w, absence_ms);
    if (absence_ms >= REPORT_MS) {
        expect_burst(p);
        expect_report(p, index);
    }
    await(p, are_all_held, start_workers, "the returning worker is not granted its partition");
    progress = progress_of(p->w, orders);
    records = progress.records;
    for (uint64_t ms = 0; ms < PATIENCE_MS; ms += STEP_MS) {
        (void)progress_update(&progress);
        if (progress.records > records) {
            return ms;
        }
        world_run(p->w, STEP_MS);
    }
    fail(p, "commits do not resume although all partitions are held");
    return PATIENCE_MS;
}

/* --- the end --- */

static void finish_programs(struct partitions *p)
{
    stop_rivals(p);
    start_workers(p);
    start_import(p);
    if (is_alive(p->import)) {
        world_set_pace(p->w, p->import->number, 0);
    }
}

static bool is_finished(const struct partitions *p)
{
    for (uint32_t i = 0; i < p->count; i++) {
        if (!world_recv_is_settled(p->workers[i]) || !world_recv_is_current(p->w, p->workers[i])) {
            return false;
        }
    }
    return is_done(p->import) && !is_alive(p->feed) && !is_alive(p->events) &&
           world_recv_is_settled(p->events_worker) && has_no_wrong_workers(p);
}

void partitions_end(struct partitions *p)
{
    end_faults(p);
    if (is_alive(p->feed)) {
        world_end_source(p->w, p->feed->number);
    }
    if (is_alive(p->events)) {
        world_end_source(p->w, p->events->number);
    }
    await(p, is_finished, finish_programs, "a source or a file stays unfinished");
    for (size_t i = 0; i < p->all.count; i++) {
        struct world_recv *r = p->all.items[i];

        r->is_abandoned = r->partitions == p->count && r != p->workers[r->partition];
    }
    recvs_check_end(&p->all);
    world_check_end(p->w);
}
