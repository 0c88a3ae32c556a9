#include "tests/sim/experiments/full_links.h"

#include "base/macros.h"
#include "commit/state/links.h"
#include "commit/state/participants.h"
#include "tests/sim/experiments/delays.h"

enum {
    STRIDE_MS = 20,
    PAIR_BYTES_PER_S = 64 << 10, /* Each connection gets between this and twice as much. */
    WINDOW_BYTES = 256 << 10,
    KERNEL_BUFFER_BYTES = 4 << 20,
    BACKLOG_BYTES = 4096,
    BUSY_PERCENT_MIN = 70,
};

const char *const full_fault_names[FULL_FAULTS + DELAY_KINDS] = {
        [FULL_KILL] = "killed nodes",
        [FULL_LOSE] = "lost hosts",
        [FULL_PAUSE] = "paused nodes",
        [FULL_CUT] = "links cut in one direction",
        [FULL_TCP_CUT] = "links cut in one direction for TCP alone",
        [FULL_FAULTS + DELAY_SUDDEN] = "sudden foreign loads",
        [FULL_FAULTS + DELAY_GRADUAL] = "gradual foreign loads",
        [FULL_FAULTS + DELAY_PART_TIME] = "part-time nodes",
};

static uint64_t below(const struct full_links *f, uint64_t limit)
{
    return prng_below(trial_chance(f->t), limit);
}

/* Node 1 leads, and is among the senders in at least half of the trials. */
static void choose_senders(struct full_links *f)
{
    uint64_t first = below(f, 2);

    f->senders_count = 1 + below(f, MIN(f->nodes, FULL_SENDERS_MAX));
    for (size_t i = 0; i < f->senders_count; i++) {
        f->senders[i] = 1 + (first + i) % f->nodes;
    }
}

void full_links_open(struct full_links *f, struct trial *t, bool has_large_records)
{
    struct world_options o = {.link = {.jitter_us = 300, .loss = trial_row(t)->loss},
            .buffer_bytes = KERNEL_BUFFER_BYTES,
            .has_disk = true,
            .store_us = 5000,
            .node_template = &f->settings};

    *f = (struct full_links){
            .t = t, .nodes = trial_row(t)->nodes, .settings = *harness_settings(500, NULL)};
    if (below(f, 2) == 0) {
        f->settings.streams.window_bytes = WINDOW_BYTES;
    }
    f->settings.checkpoint.expect = (uint32_t)f->nodes;
    if (below(f, 4) == 0) {
        f->settings.keys = harness_keys();
    }
    choose_senders(f);
    o.link.delay_us = 200 + below(f, 30000);
    o.uplink.bytes_per_s = (f->nodes - 1) * (PAIR_BYTES_PER_S + below(f, PAIR_BYTES_PER_S));
    o.uplink.queue_us = 100000 + below(f, 300000);
    f->record_bytes = has_large_records ? 2 * o.uplink.bytes_per_s : 2000 + below(f, 6000);
    f->w = trial_world(t, &o);
    world_trace(f->w, 0,
            "uplinks carry %" PRIu64 " bytes/s and queue %" PRIu64 " ms; records have %zu bytes",
            o.uplink.bytes_per_s, o.uplink.queue_us / 1000, f->record_bytes);
}

/* --- time --- */

static const char *find_suspicion(const struct node *n, uint64_t other)
{
    if (commit_links_is_unreachable(&n->commit, other)) {
        return "unreachable";
    }
    if (commit_participants_is_silent(&n->commit, other)) {
        return "silent";
    }
    if (checkpoint_health(&n->checkpoint, other)->is_suspended) {
        return "suspended";
    }
    return NULL;
}

static void check_no_suspicion(const struct full_links *f)
{
    if (world_false_deaths(f->w) > 0) {
        world_fail(f->w, 0, "a node was declared dead without a fault");
    }
    for (uint64_t node = 1; node <= f->nodes; node++) {
        for (uint64_t other = 1; other <= f->nodes; other++) {
            const char *suspicion = find_suspicion(world_node(f->w, node), other);

            if (suspicion != NULL) {
                world_fail(f->w, node, "considers node %" PRIu64 " %s without a fault", other,
                        suspicion);
            }
        }
    }
}

void full_links_run(struct full_links *f, uint64_t ms)
{
    for (uint64_t passed_ms = 0; passed_ms < ms; passed_ms += STRIDE_MS) {
        if (f->on_step != NULL) {
            f->on_step(f);
        }
        world_run(f->w, STRIDE_MS);
        if (f->victim == 0 && !f->allows_suspicion) {
            check_no_suspicion(f);
        }
    }
}

uint64_t full_links_await(
        struct full_links *f, full_condition *holds, uint64_t ms, const char *what)
{
    uint64_t start_ms = world_now_ms(f->w);

    while (!holds(f)) {
        if (world_now_ms(f->w) >= start_ms + ms) {
            world_fail(f->w, 0, "not within %" PRIu64 " ms: %s", ms, what);
        }
        full_links_run(f, STRIDE_MS);
    }
    return world_now_ms(f->w) - start_ms;
}

void full_links_settle(struct full_links *f)
{
    if (!world_within(f->w, world_agrees, 0, SETTLING_MS)) {
        world_fail(f->w, 0, "the nodes do not agree on their members");
    }
}

/* Returns a connection of a sender whose bytes are waiting for the uplink, or NULL. */
static const struct world_endpoint *find_backlog(const struct full_links *f)
{
    for (size_t i = 0; i < f->senders_count; i++) {
        const struct world_endpoint *end = world_node_at(f->w, f->senders[i])->uplink.first;

        if (end != NULL && end->unsent_bytes >= BACKLOG_BYTES) {
            return end;
        }
    }
    return NULL;
}

static bool has_backlog(struct full_links *f)
{
    return find_backlog(f) != NULL;
}

static uint64_t mean_busy_us(const struct full_links *f)
{
    uint64_t sum_us = 0;

    assert(f->senders_count > 0);
    for (size_t i = 0; i < f->senders_count; i++) {
        sum_us += world_node_at(f->w, f->senders[i])->uplink.busy_us;
    }
    return sum_us / f->senders_count;
}

void full_links_run_calm(struct full_links *f, full_condition *holds, const char *what)
{
    uint64_t start_us;
    uint64_t before_us;
    uint64_t percent;

    (void)full_links_await(f, has_backlog, FULL_LIMIT_MS, "an uplink fills up");
    start_us = f->w->now_us;
    before_us = mean_busy_us(f);
    full_links_run(f, trial_row(f->t)->ms);
    (void)full_links_await(f, holds, FULL_LIMIT_MS, what);
    percent = 100 * (mean_busy_us(f) - before_us) / (f->w->now_us - start_us);
    if (percent < BUSY_PERCENT_MIN) {
        world_fail(f->w, 0, "the uplinks were busy for only %" PRIu64 " %% of the time", percent);
    }
}

/* --- faults --- */

void full_links_begin_fault(struct full_links *f)
{
    const struct world_endpoint *end;

    full_links_run(f, below(f, 2000));
    (void)full_links_await(f, has_backlog, FULL_LIMIT_MS, "a connection has a backlog");
    end = find_backlog(f);
    assert(end != NULL);
    if (below(f, 2) == 0) {
        end = world_peer_endpoint(end);
    }
    full_links_strike(f, end->node, world_peer_endpoint(end)->node);
}

void full_links_strike(struct full_links *f, uint64_t victim, uint64_t witness)
{
    static const enum world_fault of_node[] = {
            [FULL_KILL] = WORLD_KILL, [FULL_LOSE] = WORLD_LOSE, [FULL_PAUSE] = WORLD_PAUSE};

    f->victim = victim;
    f->witness = witness;
    f->fault = (enum full_fault)below(f, FULL_FAULTS);
    trial_count(f->t, f->fault, 1);
    if (f->fault == FULL_CUT) {
        world_set_cut(f->w, f->victim, f->witness, true);
    } else if (f->fault == FULL_TCP_CUT) {
        world_set_tcp_cut(f->w, f->victim, f->witness, true);
    } else {
        world_apply(f->w, f->victim, of_node[f->fault]);
    }
}

void full_links_end_fault(struct full_links *f)
{
    world_rejoin(f->w, f->victim);
    world_apply(f->w, f->victim, WORLD_RESUME);
    if (full_links_is_crash(f)) {
        world_restart(f->w, f->victim, true);
    }
    full_links_settle(f);
}
