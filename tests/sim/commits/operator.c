#include "tests/sim/commits/operator.h"

enum {
    PATIENCE_MS = 60000, /* for each step of a procedure */
    REPEAT_MS = 250, /* between two requests of `weft forget node` */
    OUTAGE_MS = 9000, /* the shortest long outage; the longest is twice that */
    STAGGER_MS = 400, /* the longest time between two signals */
    SEED_ATTEMPTS = 20,
};

static void await(struct world *w, world_condition *holds, uint64_t about, const char *what)
{
    if (!world_within(w, holds, about, PATIENCE_MS)) {
        agreement_print(w);
        world_fail(w, 0, "not within %d s: %s", PATIENCE_MS / 1000, what);
    }
}

bool operator_has_stable_voters(struct world *w, uint64_t unused)
{
    const struct agreement *a = &recvs_of(w)->agreement;

    (void)unused;
    for (uint64_t i = 1; i <= w->options.nodes; i++) {
        const struct commit *c = &w->nodes[i]->core.commit;
        /* The reason for an election may have gone by the time that it is won. */
        bool is_idle = c->lead.phase == COMMIT_PHASE_IDLE && c->lead.change == COMMIT_KEEPS_ROSTER;

        if (trouble_lacks_disk(w, i)) {
            continue;
        }
        if (w->nodes[i]->is_up && (!commit_self(c)->active || (commit_term_is_new(c) && !is_idle) ||
                                          c->lead.phase == COMMIT_PHASE_ELECTING ||
                                          c->decided.roster.history != a->roster.history)) {
            return false;
        }
    }
    return a->roster.epoch < a->epoch;
}

bool operator_may_use(struct world *w, uint64_t node)
{
    const struct node *n = world_node(w, node);
    bool has_heard;

    if (n == NULL || trouble_lacks_disk(w, node)) {
        return false;
    }
    has_heard = recvs_of(w)->agreement.epoch == 0 || n->commit.decided.roster.history != 0;
    for (size_t i = 0; i < n->commit.members->count; i++) {
        has_heard |= control_epochs_of(&n->commit.members->items[i].facts)->history != 0;
    }
    return has_heard;
}

int operator_forget(struct world *w, uint64_t node, struct commit_forget forget, struct error *err)
{
    struct world_node *n = world_node_at(w, node);
    uint64_t end_ms = world_now_ms(w) + PATIENCE_MS;
    int code = commit_forget_begin(&n->core.commit, &forget, err);
    bool is_done = false;

    recvs_of(w)->agreement.allows_force |= code == 0 && forget.is_forced;
    while (code == 0 && !is_done) {
        if (world_now_ms(w) > end_ms) {
            agreement_print(w);
            world_fail(w, node, "does not finish weft forget node");
        }
        world_set_clock(w, n);
        code = commit_forget_continue(&n->core.commit, world_clock_ms(n), &forget, &is_done, err);
        world_settle(w, n);
        world_run(w, REPEAT_MS);
    }
    return code;
}

/* --- replacing a disk --- */

static void start_empty(struct world *w, uint64_t node)
{
    world_trace(w, node, "gets an empty disk");
    world_node_at(w, node)->settings.is_cluster_new = false;
    world_restart(w, node, false);
}

/* Returns whether a majority of these voters would still have their disks without that node. A node
 * that is down is assumed to have the disk id with which it last ran. */
static bool can_spare(struct world *w, const struct commit_roster *roster, uint64_t node)
{
    const struct agreement *a = &recvs_of(w)->agreement;
    size_t intact = 0;

    for (size_t i = 0; i < roster->voters_count; i++) {
        const struct control_node *voter = &roster->voters[i];

        if (voter->id != node && a->nodes[voter->id].disk == voter->disk) {
            intact++;
        }
    }
    return roster->history == 0 || commit_roster_is_majority(roster, intact);
}

/* The voters that count are the latest ones, those that may be decided next, and the previous ones
 * until an epoch has confirmed the change. */
static bool can_lose_disk(struct world *w, uint64_t node)
{
    const struct agreement *a = &recvs_of(w)->agreement;
    bool can = a->roster.epoch < a->epoch;

    for (size_t i = 0; i < a->proposals_count; i++) {
        const struct agreement_proposal *p = &a->proposals[i];

        can = can && (p->epoch <= a->epoch || can_spare(w, &p->after, node));
    }
    return can && can_spare(w, &a->roster, node);
}

/* Such a node may have heard of the history only from the node that is about to be emptied. It would
 * then found a second history for its programs (commit/state/history.h). */
static bool is_any_node_joining(struct world *w)
{
    for (uint64_t i = 1; i <= w->options.nodes; i++) {
        const struct node *n = world_node(w, i);

        if (n != NULL && n->commit.decided.roster.history == 0 && operator_may_use(w, i)) {
            return true;
        }
    }
    return false;
}

static void replace_disk(struct trouble *t, uint64_t node)
{
    if (world_node(t->w, node) != NULL) {
        world_apply(t->w, node, prng_below(t->chance, 2) == 0 ? WORLD_KILL : WORLD_LOSE);
        world_run(t->w, 1 + prng_below(t->chance, STAGGER_MS));
    }
    if (world_node(t->w, node) == NULL && can_lose_disk(t->w, node) && !is_any_node_joining(t->w)) {
        t->is_away[node] = false;
        start_empty(t->w, node);
    }
}

/* --- replacing the seeds --- */

static bool is_seed(const struct operator_seeds *seeds, uint64_t node)
{
    return node >= seeds->first && node < seeds->first + seeds->count;
}

static bool can_spare_seeds(struct world *w, const struct operator_seeds *seeds)
{
    const struct agreement *a = &recvs_of(w)->agreement;
    size_t intact = 0;

    for (size_t i = 0; i < a->roster.voters_count; i++) {
        const struct control_node *voter = &a->roster.voters[i];

        if (!is_seed(seeds, voter->id) && a->nodes[voter->id].disk == voter->disk) {
            intact++;
        }
    }
    return commit_roster_is_majority(&a->roster, intact);
}

bool operator_choose_seeds(struct trouble *t, struct operator_seeds *seeds)
{
    size_t attempts = 0;

    await(t->w, operator_has_stable_voters, 0, "the voters are stable");
    do {
        if (attempts++ == SEED_ATTEMPTS) {
            return false;
        }
        seeds->first = trouble_victim(t);
        seeds->count = seeds->first < t->nodes ? 1 + prng_below(t->chance, 2) : 1;
    } while (!can_spare_seeds(t->w, seeds));
    seeds->has_low_expect = prng_below(t->chance, 2) == 0;
    for (uint64_t node = 1; node <= t->nodes; node++) {
        struct world_node *n = world_node_at(t->w, node);

        n->first_seed = seeds->first;
        n->seeds_count = (size_t)seeds->count - (is_seed(seeds, node) ? 1 : 0);
        world_send_seeds(t->w, n);
    }
    return true;
}

void operator_stop_seeds(struct trouble *t, const struct operator_seeds *seeds)
{
    for (uint64_t node = seeds->first; is_seed(seeds, node); node++) {
        world_apply(t->w, node, prng_below(t->chance, 2) == 0 ? WORLD_KILL : WORLD_LOSE);
    }
}

void operator_replace_seeds(struct trouble *t, const struct operator_seeds *seeds)
{
    for (uint64_t node = seeds->first; is_seed(seeds, node); node++) {
        if (seeds->has_low_expect) {
            world_node_at(t->w, node)->settings.checkpoint.expect = (uint32_t)seeds->count;
        }
        start_empty(t->w, node);
    }
}

/* --- random changes --- */

static void stop_all(struct trouble *t)
{
    static const enum world_fault faults[] = {WORLD_STOP, WORLD_STOP, WORLD_KILL, WORLD_LOSE};
    enum world_fault fault = faults[prng_below(t->chance, 4)];

    for (uint64_t node = 1; node <= t->nodes; node++) {
        if (world_node(t->w, node) != NULL) {
            world_apply(t->w, node, fault);
        }
    }
}

static void begin_outage(struct trouble *t, uint64_t node)
{
    uint64_t end_ms = world_now_ms(t->w) + OUTAGE_MS + prng_below(t->chance, OUTAGE_MS);

    if (prng_below(t->chance, 2) == 0) {
        world_isolate(t->w, node);
    } else {
        world_partition(t->w, node);
    }
    for (uint64_t i = 1; i <= t->nodes; i++) {
        t->rejoin_ms[i] = end_ms;
    }
}

static void remove_node(struct trouble *t, uint64_t node)
{
    t->is_away[node] = true;
    if (world_node(t->w, node) != NULL) {
        world_apply(t->w, node, WORLD_STOP);
    }
}

static void add_nodes(struct trouble *t)
{
    for (uint64_t node = 1; node <= t->nodes; node++) {
        t->is_away[node] = t->is_away[node] && prng_below(t->chance, 2) == 0;
    }
}

void operator_change(struct trouble *t)
{
    uint64_t node = trouble_victim(t);
    uint64_t kind = prng_below(t->chance, 12);

    if (kind == 0) {
        stop_all(t);
    } else if (kind == 1) {
        begin_outage(t, node);
    } else if (kind < 4) {
        remove_node(t, node);
    } else if (kind < 8) {
        add_nodes(t);
    } else {
        replace_disk(t, node);
    }
}

/* --- procedures --- */

static bool is_down(struct world *w, uint64_t node)
{
    return world_is_down(w, node);
}

void operator_shrink(struct trouble *t)
{
    struct agreement *a = &recvs_of(t->w)->agreement;
    uint64_t survivor = trouble_any_node(t);
    uint64_t stagger_ms = prng_below(t->chance, 2) * STAGGER_MS;

    await(t->w, operator_has_stable_voters, 0, "the voters are stable");
    a->checks_departures = true;
    for (uint64_t i = 0; i < 2 * t->nodes; i++) {
        uint64_t node = trouble_any_node(t);

        if (node != survivor && !t->is_away[node]) {
            remove_node(t, node);
            world_run(t->w, prng_below(t->chance, stagger_ms + 1));
        }
    }
    for (uint64_t node = 1; node <= t->nodes; node++) {
        if (t->is_away[node]) {
            await(t->w, is_down, node, "a node exits after SIGTERM");
        }
    }
    a->checks_departures = false;
}

static bool have_voters_their_disks(const struct agreement *a)
{
    for (size_t i = 0; i < a->roster.voters_count; i++) {
        if (a->nodes[a->roster.voters[i].id].disk != a->roster.voters[i].disk) {
            return false;
        }
    }
    return true;
}

/* A recovery would also have to name a voter that was emptied earlier and has no vote yet. */
static bool knows_latest_epoch(struct world *w, uint64_t node)
{
    return operator_has_stable_voters(w, 0) && have_voters_their_disks(&recvs_of(w)->agreement) &&
           commit_head(&world_node(w, node)->commit) == recvs_of(w)->agreement.epoch;
}

static bool has_lost_majority(struct world *w, uint64_t node)
{
    struct error why;

    return world_agrees(w, 0) &&
           commit_find_trouble(&world_node(w, node)->commit, &why) == COMMIT_TROUBLE_MAJORITY;
}

static void restart_empty(struct world *w, const struct commit_forget *lost)
{
    for (size_t i = 0; i < lost->count; i++) {
        if (world_is_down(w, lost->ids[i])) {
            start_empty(w, lost->ids[i]);
        }
    }
}

/* The new machines arrive either before or after the recovery. */
void operator_recover(struct trouble *t)
{
    const struct commit_roster *roster = &recvs_of(t->w)->agreement.roster;
    struct commit_forget lost = {.is_forced = true};
    uint64_t survivor = trouble_any_node(t);
    struct error err;

    await(t->w, knows_latest_epoch, survivor, "a node knows the latest epoch");
    for (size_t i = 0; i < roster->voters_count; i++) {
        if (roster->voters[i].id != survivor &&
                commit_roster_is_majority(roster, roster->voters_count - lost.count)) {
            lost.ids[lost.count++] = roster->voters[i].id;
            world_apply(t->w, roster->voters[i].id, WORLD_LOSE);
        }
    }
    if (lost.count == 0) {
        return; /* The survivor is the only voter. */
    }
    world_run(t->w, trouble_some_ms(t));
    if (prng_below(t->chance, 2) == 0) {
        restart_empty(t->w, &lost);
    }
    await(t->w, has_lost_majority, survivor, "a node reports the loss");
    if (operator_forget(t->w, survivor, lost, &err) != 0) {
        world_fail(t->w, survivor, "refuses a recovery: %s", err.text);
    }
    restart_empty(t->w, &lost);
}
