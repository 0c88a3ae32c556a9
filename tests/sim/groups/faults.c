#include "tests/sim/groups/faults.h"

#include "base/macros.h"

enum {
    STRIDE_MS = 20,
    OUTAGE_MAX_MS = 9000,
    RECOVERY_MS = 3000, /* Connections and gossip recover from a disturbance within this time. */
    VANISH_MS = 14000,
    SILENCE_MAX_MS = 20000,
    AIM_MS = 3000, /* The longest wait for the phase at which a fault is aimed. */
    SETTLE_MS = SILENCE_MAX_MS + 2 * VANISH_MS,
};

const char *const group_event_names[GROUP_EVENTS] = {
        [GROUP_FINISHED] = "members that have finished",
        [GROUP_FAILED] = "members that were told of a loss",
        [GROUP_FINISHED_DESPITE_LOSS] = "members that have finished although another was lost",
        [GROUP_ABANDONED] = "attempts to form a run that were given up",
        [GROUP_RECORDS] = "records received",
        [GROUP_RECONNECT] = "resets of connections",
        [GROUP_OUTAGE] = "outages of the network",
        [GROUP_PAUSE] = "pauses of a node",
        [GROUP_SILENCE] = "silent members",
        [GROUP_SUSPENSION] = "trials in which checkpoints have suspended a node",
        [GROUP_CRASH] = "crashes of a member",
        [GROUP_EARLY_CRASH] = "crashes of a member that had joined before another",
        [GROUP_KILL] = "killed nodes and lost hosts",
        [GROUP_STOP] = "clean stops of a node",
        [GROUP_WHILE_FORMING] = "faults while a run was forming",
        [GROUP_WHILE_FINISHING] = "faults while a run was finishing",
        [GROUP_WHILE_BLOCKED] = "faults while a member had to wait with its records",
};

static uint64_t below(const struct group_faults *f, uint64_t limit)
{
    return prng_below(world_rng(f->all->w), limit);
}

struct world_options group_faults_choose(
        struct group_faults *f, struct prng *chance, size_t nodes_max)
{
    static const struct member_plan plans[] = {{.frames_max = 3, .record_max = 16},
            {.frames_max = 60, .record_max = 8}, {.frames_max = 12, .record_max = 3000},
            {.frames_max = 12, .record_max = SHUFFLE_GROUP_RECORD_MAX}};
    /* Large groups are less frequent, because they take longer to simulate. */
    size_t size_max = prng_below(chance, 2) == 0 ? nodes_max : (nodes_max + 1) / 2;
    uint32_t size = 1 + (uint32_t)prng_below(chance, size_max);
    size_t nodes = size < nodes_max ? size + (size_t)prng_below(chance, 2) : size;

    assert(nodes_max <= WORLD_SMALL_NODES);
    *f = (struct group_faults){.size = size,
            .first_node = 1 + prng_below(chance, nodes - size + 1),
            .settings = members_settings(size, SHUFFLE_CHANNEL_WINDOW_MIN),
            .plan = plans[prng_below(chance, COUNT_OF(plans))]};
    f->plan.rounds = 1 + prng_below(chance, 4);
    if (f->plan.record_max == SHUFFLE_GROUP_RECORD_MAX && size <= 3) {
        f->plan.frames_max *= 3;
    }
    if (prng_below(chance, 4) == 0) {
        f->settings.keys = harness_keys();
    }
    if (prng_below(chance, 2) == 0) {
        f->settings.checkpoint.interval_ms = 2000;
        f->settings.checkpoint.align_timeout_ms = 1000;
    }
    return (struct world_options){.nodes = nodes,
            .link = {.delay_us = 200 + prng_below(chance, 3000),
                    .jitter_us = prng_below(chance, 10000),
                    .loss = prng_below(chance, 4) == 0 ? 0.05 : 0.0},
            .buffer_bytes = (size_t)16384 << prng_below(chance, 5),
            .has_disk = prng_below(chance, 2) == 0,
            .node_template = &f->settings};
}

/* --- progress --- */

/* A member that has sent its final barrier is not needed any more. */
static void check_report(struct group_faults *f, const struct member *m, const struct member *lost)
{
    struct world *w = f->all->w;
    uint64_t since_us = MAX(lost->lost_us, f->calm_us);
    uint64_t limit_ms = GROUP_CRASH_MS;

    if (lost->vanished_us != 0) {
        since_us = MAX(lost->vanished_us, f->calm_us);
        limit_ms = VANISH_MS;
    } else if (lost->program->state != WORLD_LEFT) {
        return;
    }
    if (lost->has_everything || w->now_us <= since_us) {
        return;
    }
    if (lost->vanished_us == 0) {
        f->crash_report_ms = MAX(f->crash_report_ms, (w->now_us - since_us) / 1000);
    }
    if (w->now_us > since_us + limit_ms * 1000) {
        world_fail(w, m->program->node, "has not reported the loss on node %" PRIu64 " in time",
                lost->program->node);
    }
}

/* After several losses, the news that the run had started may be lost too. */
static void check_joining(struct group_faults *f, const struct member *m)
{
    const struct member *lost = NULL;
    size_t losses = 0;

    for (uint64_t node = 1; node <= f->all->w->options.nodes; node++) {
        const struct member *other = members_find_attempt(f->all, m->run, node);

        if (other != NULL && other->lost_us != 0) {
            lost = other;
            losses++;
        }
    }
    if (losses == 1 && lost->has_joined && lost->run == m->run && lost->vanished_us == 0) {
        check_report(f, m, lost);
    }
}

static void check_node(struct group_faults *f, uint64_t node)
{
    const struct member *m = f->latest[node];
    const struct node *n = world_node(f->all->w, node);

    if (n == NULL) {
        return;
    }
    if (m != NULL && m->is_attached && !m->has_joined) {
        check_joining(f, m);
    }
    for (uint32_t i = 0; m != NULL && m->has_joined && m->is_attached && i < m->size; i++) {
        check_report(f, m, m->peers[i].member);
    }
    for (uint64_t i = 1; i <= f->all->w->options.nodes; i++) {
        if (checkpoint_health(&n->checkpoint, i)->is_suspended) {
            f->counts[GROUP_SUSPENSION] = 1;
        }
    }
}

static void pass_time(struct group_faults *f, uint64_t ms)
{
    while (ms > 0) {
        uint64_t stride_ms = MIN(ms, STRIDE_MS);

        world_run(f->all->w, stride_ms);
        ms -= stride_ms;
        for (uint64_t i = 1; i <= f->all->w->options.nodes; i++) {
            check_node(f, i);
        }
    }
}

/* --- the supervisor --- */

/* The nodes have different budgets, and therefore different windows. */
static void choose_budget(struct group_faults *f, uint64_t node)
{
    uint32_t window = (uint32_t)SHUFFLE_CHANNEL_WINDOW_MIN << (below(f, 2) == 0 ? 0 : below(f, 4));

    world_node_at(f->all->w, node)->settings.memory_budget_bytes =
            members_settings(f->size, window).memory_budget_bytes;
}

static bool needs_member(const struct group_faults *f, uint64_t node)
{
    const struct member *m = f->latest[node];

    return node >= f->first_node && node < f->first_node + f->size && !f->is_stopping[node] &&
           (m == NULL || (world_has_ended(m->program) && !m->is_attached));
}

/* Restarts the node if it is down, and its member if that has exited. */
static void supervise(struct group_faults *f, uint64_t node)
{
    struct member_plan plan = f->plan;

    if (world_is_down(f->all->w, node)) {
        choose_budget(f, node);
        world_restart(f->all->w, node, true);
        f->is_stopping[node] = false;
    }
    if (needs_member(f, node)) {
        plan.pace_us = below(f, 4) == 0 ? below(f, 20000) : 0;
        f->latest[node] = member_start(f->all, node, f->size, &plan);
    }
}

static void supervise_all(struct group_faults *f)
{
    size_t nodes = f->all->w->options.nodes;
    uint64_t first = below(f, nodes);

    for (uint64_t i = 0; i < nodes; i++) {
        pass_time(f, below(f, 4) == 0 ? below(f, 100) : 0);
        supervise(f, 1 + (first + i) % nodes);
    }
}

static bool has_finished_run(const struct member *m)
{
    for (uint32_t i = 0; i < m->size; i++) {
        if (!m->has_joined || m->peers[i].member->program->state != WORLD_DONE) {
            return false;
        }
    }
    return true;
}

/* Keeps restarting members until all members of one run have finished. */
static void settle(struct group_faults *f)
{
    struct members *all = f->all;
    uint64_t since_us = all->w->now_us;

    for (;;) {
        for (size_t i = 0; i < all->count; i++) {
            if (all->items[i]->released_us > since_us && has_finished_run(all->items[i])) {
                return;
            }
        }
        if (all->w->now_us > since_us + SETTLE_MS * UINT64_C(1000)) {
            world_fail(all->w, 0, "no run has finished since the latest fault");
        }
        supervise_all(f);
        pass_time(f, 200);
    }
}

/* --- faults --- */

static bool is_in_phase(const struct shuffle_group *g, enum group_event phase)
{
    switch (phase) {
    case GROUP_WHILE_FORMING:
        return g->state == SHUFFLE_GROUP_FORMING;
    case GROUP_WHILE_FINISHING:
        return g->meet.kind != SHUFFLE_MEET_BARRIER;
    case GROUP_WHILE_BLOCKED:
        return g->is_paused;
    default:
        return g->state == SHUFFLE_GROUP_RUNNING;
    }
}

static bool has_phase(const struct group_faults *f, enum group_event phase)
{
    for (uint64_t i = 1; i <= f->all->w->options.nodes; i++) {
        const struct node *n = world_node(f->all->w, i);

        if (n != NULL && n->groups.first != NULL && is_in_phase(n->groups.first, phase)) {
            return true;
        }
    }
    return false;
}

/* Waits until some node is in a random phase, and then a little longer. */
static void aim(struct group_faults *f)
{
    static const enum group_event phases[] = {
            GROUP_WHILE_FORMING, GROUP_WHILE_FINISHING, GROUP_WHILE_BLOCKED, GROUP_RECORDS};
    enum group_event phase = phases[below(f, COUNT_OF(phases))];

    for (uint64_t ms = 0; ms < AIM_MS; ms++) {
        if (has_phase(f, phase) ||
                (phase != GROUP_WHILE_FORMING && has_phase(f, GROUP_WHILE_FINISHING))) {
            break;
        }
        pass_time(f, 1);
    }
    pass_time(f, below(f, UINT64_C(1) << below(f, 7)));
    for (enum group_event e = GROUP_WHILE_FORMING; e <= GROUP_WHILE_BLOCKED; e++) {
        f->counts[e] += has_phase(f, e) ? 1 : 0;
    }
}

static uint64_t any_node(const struct group_faults *f)
{
    return 1 + below(f, f->all->w->options.nodes);
}

static void cause_loss(struct group_faults *f, uint64_t node)
{
    struct world *w = f->all->w;
    struct member *m = f->latest[node];
    uint64_t kind = below(f, 6);

    if (world_is_down(w, node)) {
        return;
    }
    if (kind < 2) {
        f->counts[GROUP_KILL]++;
        world_apply(w, node, kind == 0 ? WORLD_KILL : WORLD_LOSE);
    } else if (kind == 2 && !f->is_stopping[node]) {
        f->counts[GROUP_STOP]++;
        f->is_stopping[node] = true;
        members_stop_node(f->all, node);
    } else if (m != NULL && !world_has_ended(m->program)) {
        f->counts[GROUP_CRASH]++;
        member_kill(m);
    }
}

static void begin_outage(struct group_faults *f, uint64_t node)
{
    struct world *w = f->all->w;

    f->counts[GROUP_OUTAGE]++;
    switch (below(f, 4)) {
    case 0:
        world_isolate(w, node);
        break;
    case 1:
        world_isolate_tcp(w, node);
        break;
    case 2:
        world_cut_inbound(w, node);
        break;
    default:
        world_partition(w, node);
        break;
    }
}

/* Causes an outage or a pause that no group may mind, sometimes with a loss in the middle. */
static void disturb(struct group_faults *f, uint64_t node, bool is_pause)
{
    struct world *w = f->all->w;
    uint64_t ms = below(f, 3) == 0 ? OUTAGE_MAX_MS : below(f, OUTAGE_MAX_MS);
    uint64_t first_ms = below(f, ms + 1);

    f->calm_us = w->now_us + (ms + RECOVERY_MS) * 1000;
    if (!is_pause) {
        begin_outage(f, node);
    } else if (!world_is_down(w, node)) {
        f->counts[GROUP_PAUSE]++;
        world_apply(w, node, below(f, 2) == 0 ? WORLD_PAUSE : WORLD_FREEZE);
    }
    pass_time(f, first_ms);
    if (below(f, 5) == 0) {
        cause_loss(f, any_node(f));
    }
    pass_time(f, ms - first_ms);
    world_partition(w, 0);
    world_rejoin(w, node);
    world_apply(w, node, WORLD_RESUME);
    world_apply(w, node, WORLD_THAW);
    pass_time(f, RECOVERY_MS);
}

static void reset_connections(struct group_faults *f, uint64_t node)
{
    for (uint64_t left = 1 + below(f, 3); left > 0; left--) {
        f->counts[GROUP_RECONNECT]++;
        f->calm_us = MAX(f->calm_us, f->all->w->now_us + RECOVERY_MS * UINT64_C(1000));
        for (uint64_t i = 1; i <= f->all->w->options.nodes; i++) {
            if (i != node && below(f, 3) > 0) {
                world_break(f->all->w, node, i);
            }
        }
        pass_time(f, below(f, 150));
    }
}

static void cause_fault(struct group_faults *f)
{
    uint64_t node = any_node(f);
    struct member *m = f->latest[node];
    uint64_t kind = below(f, 10);

    if (kind < 2) {
        reset_connections(f, node);
    } else if (kind < 5) {
        disturb(f, node, kind == 4);
    } else if (kind == 5 && m != NULL && !world_has_ended(m->program)) {
        f->counts[GROUP_SILENCE]++;
        member_compute(m, 1 + below(f, SILENCE_MAX_MS));
    } else {
        cause_loss(f, node);
        /* A node that stays away must be found out without its help. */
        pass_time(f, world_is_down(f->all->w, node) && below(f, 2) == 0 ? VANISH_MS + RECOVERY_MS
                                                                        : below(f, 1500));
    }
}

/* Crashes the first member that joins. The others are often still forming the run. */
static void crash_first_to_join(struct group_faults *f)
{
    for (uint64_t ms = 0; ms < AIM_MS; ms++) {
        for (uint64_t node = f->first_node; node < f->first_node + f->size; node++) {
            struct member *m = f->latest[node];

            if (m != NULL && m->has_joined && !world_has_ended(m->program)) {
                f->counts[has_phase(f, GROUP_WHILE_FORMING) ? GROUP_EARLY_CRASH : GROUP_CRASH]++;
                member_kill(m);
                pass_time(f, GROUP_CRASH_MS + 2 * STRIDE_MS);
                return;
            }
        }
        pass_time(f, 1);
    }
}

/* --- a trial --- */

static void count_outcomes(struct group_faults *f, const struct member *m)
{
    bool has_loss = false;

    for (uint32_t i = 0; m->has_joined && i < m->size; i++) {
        const struct member *other = m->peers[i].member;

        f->counts[GROUP_RECORDS] += m->peers[i].received.records;
        has_loss |= other->lost_us != 0 && other->program->state != WORLD_DONE;
    }
    if (m->program->state == WORLD_DONE) {
        f->counts[has_loss ? GROUP_FINISHED_DESPITE_LOSS : GROUP_FINISHED]++;
    } else if (m->program->state == WORLD_FAILED && m->has_joined && m->lost_us == 0) {
        f->counts[GROUP_FAILED]++;
    }
}

static bool has_no_groups(struct world *w, uint64_t unused)
{
    (void)unused;
    for (uint64_t i = 1; i <= w->options.nodes; i++) {
        if (!world_is_down(w, i) && world_node(w, i)->groups.first != NULL) {
            return false;
        }
    }
    return true;
}

static void end_trial(struct group_faults *f)
{
    struct members *all = f->all;

    for (size_t i = 0; i < all->count; i++) {
        count_outcomes(f, all->items[i]);
    }
    f->counts[GROUP_ABANDONED] = all->abandoned;
    for (size_t i = 0; i < all->count; i++) {
        member_kill(all->items[i]);
    }
    world_run(all->w, STRIDE_MS);
    (void)world_within(all->w, has_no_groups, 0, VANISH_MS);
    world_run(all->w, GROUP_CRASH_MS);
    members_check_idle(all);
    members_free(all);
}

void group_faults_run(struct group_faults *f, struct world *w, size_t faults)
{
    f->all = members_new(w);
    for (uint64_t i = 1; i <= w->options.nodes; i++) {
        choose_budget(f, i);
    }
    world_run_intervals(w, 1); /* All nodes start, and their members may attach before they meet. */
    for (size_t i = 1; i <= faults; i++) {
        supervise_all(f);
        if (below(f, 6) == 0) {
            crash_first_to_join(f);
        } else {
            aim(f);
            cause_fault(f);
        }
        if (i == faults || below(f, 3) == 0) {
            settle(f);
        }
    }
    end_trial(f);
}
