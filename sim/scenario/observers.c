/* Observes members, leaders and checkpoints. Reports about several nodes are collected
 * and combined into one sentence. */
#include "base/macros.h"
#include "base/text/format.h"
#include "sim/scenario/run_internal.h"

static uint64_t since(uint64_t ms, uint64_t earlier_ms)
{
    return ms > earlier_ms ? ms - earlier_ms : 0;
}

/* --- declarations of death ------------------------------------------------------- */

static void add_declaration(struct run *r, uint64_t node, uint64_t dead)
{
    struct run_members *m = &r->members;
    struct run_declared *f = &m->declared[dead];
    const struct run_declaration now = {run_now_ms(r), node};

    if (scenario_count_nodes(&f->by) == 0) {
        f->first = now;
    }
    f->last = now;
    f->by.has[node] = true;
    m->declared_ms = now.at_ms;
}

void run_members_on_gossip(struct run *r, uint64_t node, const struct gossip_action *event)
{
    uint64_t other;

    if (event->kind == GOSSIP_DEAD || event->kind == GOSSIP_LIVE || event->kind == GOSSIP_ADDED ||
            event->kind == GOSSIP_BEATING || event->kind == GOSSIP_REMOVED) {
        r->members.have_changed = true;
    }
    if (event->kind == GOSSIP_DEAD && gossip_member_node_id(event->member, &other) &&
            other <= r->nodes_count && !r->nodes[other].has_left) {
        add_declaration(r, node, other);
    }
}

/* Reports `dead` together with all other nodes that were declared dead by the same set of nodes. */
static void report_declared_together(struct run *r, uint64_t dead)
{
    struct run_declared *declared = r->members.declared;
    struct run_declared all = declared[dead];
    struct scenario_nodes alike = {0};
    char names[RUN_NODES_BYTES];
    char finders[RUN_NODES_BYTES];
    char first[FORMAT_TEXT_BYTES];
    char last[FORMAT_TEXT_BYTES];

    for (uint64_t i = dead; i <= r->nodes_count; i++) {
        if (memcmp(&declared[i].by, &all.by, sizeof(all.by)) != 0) {
            continue;
        }
        alike.has[i] = true;
        if (declared[i].first.at_ms < all.first.at_ms) {
            all.first = declared[i].first;
        }
        if (declared[i].last.at_ms >= all.last.at_ms) {
            all.last = declared[i].last;
        }
        declared[i] = (struct run_declared){0};
    }
    run_report(r, all.last.at_ms, "members",
            "%s %s declared dead by %s: first by node %" PRIu64 " after %s, last by node %" PRIu64
            " after %s",
            run_nodes_text(&alike, names), scenario_count_nodes(&alike) == 1 ? "is" : "are",
            run_nodes_text(&all.by, finders), all.first.by,
            format_ms(since(all.first.at_ms, r->event_ms), first), all.last.by,
            format_ms(since(all.last.at_ms, r->event_ms), last));
}

static void report_declarations(struct run *r)
{
    struct run_members *m = &r->members;
    size_t false_deaths = r->world->false_deaths - m->false_deaths;

    for (uint64_t i = 1; i <= r->nodes_count; i++) {
        if (scenario_count_nodes(&m->declared[i].by) > 0) {
            report_declared_together(r, i);
        }
    }
    if (false_deaths > 0) {
        run_report(r, m->declared_ms, "members",
                "%zu of these declarations %s false: the node was running and reachable",
                false_deaths, false_deaths == 1 ? "is" : "are");
    }
    m->false_deaths += false_deaths;
    m->declared_ms = 0;
}

/* --- deaths that all nodes know --------------------------------------------------- */

static bool is_known_to_be_dead(const struct run *r, uint64_t dead)
{
    for (uint64_t i = 1; i <= r->nodes_count; i++) {
        const struct gossip_member *m =
                run_is_running(r, i) ? node_member(world_node(r->world, i), dead) : NULL;

        if (m != NULL && gossip_member_is_live(m)) {
            return false;
        }
    }
    return true;
}

static void observe_dead(struct run *r)
{
    for (uint64_t i = 1; i <= r->nodes_count; i++) {
        struct run_node *n = &r->nodes[i];

        if (n->died_ms > 0 && is_known_to_be_dead(r, i)) {
            run_add_sample(r, SCENARIO_DEATH_DETECTION, run_now_ms(r) - n->died_ms);
            n->died_ms = 0;
        }
    }
}

/* --- agreement --------------------------------------------------------------------- */

void run_members_cut(struct run *r)
{
    if (r->members.healed_ms > 0) {
        run_add_sample(r, SCENARIO_RECONVERGENCE, SCENARIO_NEVER);
    }
    r->members.healed_ms = 0;
}

static void observe_agreement(struct run *r)
{
    struct run_members *m = &r->members;
    uint64_t now_ms = run_now_ms(r);
    bool agree = world_agrees(r->world, 0);
    char took[FORMAT_TEXT_BYTES];
    size_t up = 0;

    for (uint64_t i = 1; i <= r->nodes_count; i++) {
        up += r->world->nodes[i]->is_up ? 1 : 0;
    }
    /* A node can join between two observations, so that no disagreement is ever seen. */
    if (agree && (!m->agree || up != m->up_count)) {
        report_declarations(r);
        run_report(r, now_ms, "members", "all %zu nodes agree on the members%s, after %s", up,
                m->have_agreed ? " again" : "", format_ms(since(now_ms, r->event_ms), took));
        m->have_agreed = true;
    }
    m->agree = agree;
    m->up_count = up;
    if (agree && m->healed_ms > 0) {
        run_add_sample(r, SCENARIO_RECONVERGENCE, now_ms - m->healed_ms);
        m->healed_ms = 0;
    }
}

/* --- leaders ------------------------------------------------------------------------- */

/* Describes the leaders, as in "node 1 leads all nodes" or "node 1 leads nodes 1-6, node 7 leads
 * nodes 7-12". */
static void leaders_text(const struct run *r, char text[static SCENARIO_TEXT_BYTES])
{
    size_t used = 0;
    size_t running = 0;

    (void)snprintf(text, SCENARIO_TEXT_BYTES, "no node has a leader");
    for (uint64_t i = 1; i <= r->nodes_count; i++) {
        running += run_is_running(r, i) ? 1 : 0;
    }
    for (uint64_t leader = 1; leader <= r->nodes_count; leader++) {
        struct scenario_nodes led = {0};
        char names[RUN_NODES_BYTES];
        size_t count;

        for (uint64_t i = 1; i <= r->nodes_count; i++) {
            led.has[i] = r->nodes[i].leader == leader;
        }
        count = scenario_count_nodes(&led);
        if (count > 0 && used < SCENARIO_TEXT_BYTES) {
            used += (size_t)snprintf(text + used, SCENARIO_TEXT_BYTES - used,
                    "%snode %" PRIu64 " leads %s", used > 0 ? ", " : "", leader,
                    count == running ? "all nodes" : run_nodes_text(&led, names));
        }
    }
}

static void observe_leaders(struct run *r)
{
    struct run_members *m = &r->members;
    char text[SCENARIO_TEXT_BYTES];

    for (uint64_t i = 1; i <= r->nodes_count; i++) {
        const struct node *core = world_node(r->world, i);
        uint64_t leader = run_is_running(r, i) ? core->checkpoint.leader : 0;

        if (r->nodes[i].leader != leader) {
            r->nodes[i].leader = leader;
            m->leaders_ms = run_now_ms(r);
        }
    }
    if (m->leaders_ms > 0 && m->have_agreed && run_is_quiet(r, m->leaders_ms)) {
        leaders_text(r, text);
        if (strcmp(m->leaders, text) != 0) {
            memcpy(m->leaders, text, sizeof(text));
            run_report(r, m->leaders_ms, "leader", "%s", text);
        }
        m->leaders_ms = 0;
    }
}

void run_members_observe(struct run *r)
{
    struct run_members *m = &r->members;

    if (m->declared_ms > 0 && run_is_quiet(r, m->declared_ms)) {
        report_declarations(r);
    }
    if (m->have_changed || !m->agree || m->healed_ms > 0) {
        m->have_changed = false;
        observe_dead(r);
        observe_agreement(r);
    }
    observe_leaders(r);
}

void run_members_end(struct run *r)
{
    report_declarations(r);
    for (uint64_t i = 1; i <= r->nodes_count; i++) {
        if (r->nodes[i].died_ms > 0) {
            run_add_sample(r, SCENARIO_DEATH_DETECTION, SCENARIO_NEVER);
        }
    }
    run_members_cut(r);
    if (!r->members.agree) {
        run_report(r, run_now_ms(r), "members",
                "end of the run: the nodes do not agree on the members");
    }
    run_add_sample(r, SCENARIO_FALSE_DEATHS, r->world->false_deaths);
}

/* --- checkpoints --------------------------------------------------------------------------- */

/* Repeated aborts for the same reason are reported once. */
static void on_abort(struct run *r, uint64_t leader, const struct checkpoint_entry *e)
{
    struct run_checkpoints *c = &r->checkpoints;

    c->aborted++;
    if (c->aborted > 1 && strncmp(c->reason, e->reason, sizeof(c->reason) - 1) == 0) {
        return;
    }
    (void)snprintf(c->reason, sizeof(c->reason), "%s", e->reason);
    run_report(r, run_now_ms(r), "checkpoint",
            "node %" PRIu64 " aborts the checkpoint of epoch %" PRIu64 ": %s", leader, e->epoch,
            e->reason);
}

/* Finds the checkpoints that this leader has aborted since the latest observation. */
static void observe_history(struct run *r, uint64_t node)
{
    const struct node *core = world_node(r->world, node);
    const struct checkpoint_history *l = core == NULL ? NULL : &core->checkpoint.history;
    size_t age = 0;

    while (core != NULL && age < l->count &&
            checkpoint_history_at(l, age)->prepared_us > r->nodes[node].history_us) {
        age++;
    }
    while (age-- > 0) {
        const struct checkpoint_entry *e = checkpoint_history_at(l, age);

        if (!e->is_running && e->leader == node) {
            r->nodes[node].history_us = e->prepared_us;
            if (e->outcome == SHUFFLE_OUTCOME_ABORTED) {
                on_abort(r, node, e);
            }
        }
    }
}

/* Returns the time since the latest commit. */
static uint64_t measure_gap(struct run *r)
{
    struct run_checkpoints *c = &r->checkpoints;
    uint64_t gap_ms = c->commit_ms > 0 ? run_now_ms(r) - c->commit_ms : 0;

    c->worst_ms = MAX(gap_ms, c->worst_ms);
    return gap_ms;
}

/* Reports the first commit, and the first one after aborts. */
static void on_commit(struct run *r)
{
    struct run_checkpoints *c = &r->checkpoints;
    uint64_t epoch = r->world->committed_epoch;
    uint64_t gap_ms = measure_gap(r);
    char gap[FORMAT_TEXT_BYTES];

    if (c->commits == 0) {
        run_report(r, run_now_ms(r), "checkpoint",
                "the first checkpoint is committed, epoch %" PRIu64, epoch);
    } else if (c->aborted > 0) {
        run_report(r, run_now_ms(r), "checkpoint",
                "checkpoints are succeeding again: epoch %" PRIu64
                ", %zu aborted before it, %s after the last",
                epoch, c->aborted, format_ms(gap_ms, gap));
    }
    c->aborted = 0;
    c->commits = r->world->commits;
    c->commit_ms = run_now_ms(r);
}

void run_checkpoints_observe(struct run *r)
{
    struct run_checkpoints *c = &r->checkpoints;

    if (c->commit_ms == 0 && r->members.have_agreed) {
        c->commit_ms = run_now_ms(r);
    }
    for (uint64_t i = 1; i <= r->nodes_count; i++) {
        observe_history(r, i);
    }
    if (r->world->commits != c->commits) {
        on_commit(r);
    }
}

void run_checkpoints_end(struct run *r)
{
    const struct run_checkpoints *c = &r->checkpoints;

    if (r->world->options.node_template->checkpoint.interval_ms == 0) {
        return; /* Checkpoints are made on request only. */
    }
    (void)measure_gap(r);
    run_add_sample(r, SCENARIO_UNCOMMITTED, c->commits == 0 ? SCENARIO_NEVER : c->worst_ms);
    run_report(r, run_now_ms(r), "checkpoint",
            "end of the run: %zu checkpoints have been committed", c->commits);
}
