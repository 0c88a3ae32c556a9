#include "sim/scenario/run_internal.h"

#include "base/macros.h"

enum {
    OBSERVE_MS = 20,
    LINK_DELAY_US = 500, /* The default for both the delay and the jitter of a link. */
    BUFFER_BYTES = 64 * 1024, /* The buffer size of a socket. */
    STORE_US = 5000, /* The maximum duration of a write to the data_dir. */
    MINUTE_MS = 60 * 1000,
    RETURN_MS = 20 * 1000, /* The maximum time until churn restarts a node. */
};

/* --- events ------------------------------------------------------------------------- */

static void change_link(struct run *r, const struct scenario_event *e, uint64_t from, uint64_t to)
{
    struct world_link link = *world_link_of(r->world, from, to);

    if (e->verb == SCENARIO_CHANGE) {
        scenario_apply(e, &link);
        world_set_link(r->world, from, to, &link);
    } else if (e->verb != SCENARIO_RESET) {
        world_set_cut(r->world, from, to, e->verb == SCENARIO_CUT);
    } else if (from < to) {
        world_break(r->world, from, to);
    }
}

static void change_links(struct run *r, const struct scenario_event *e)
{
    if (e->verb == SCENARIO_CUT) {
        run_members_cut(r);
    }
    for (uint64_t from = 1; from <= r->nodes_count; from++) {
        for (uint64_t to = 1; to <= r->nodes_count; to++) {
            if (from != to && scenario_affects_link(e, from, to)) {
                change_link(r, e, from, to);
            }
        }
    }
    if (e->verb == SCENARIO_JOIN) {
        r->members.healed_ms = run_now_ms(r); /* Recovery is measured from the latest join. */
    }
}

static void restart(struct run *r, uint64_t node, bool with_data)
{
    world_restart(r->world, node, with_data);
    r->nodes[node].returns_ms = 0;
    r->nodes[node].died_ms = 0;
    r->nodes[node].has_left = false;
    run_load_restarted(r, node);
}

static void change_node(struct run *r, const struct scenario_event *e, uint64_t node)
{
    bool is_down = !r->world->nodes[node]->is_up;
    bool starts = e->verb == SCENARIO_RESTART || e->verb == SCENARIO_REPLACE;

    if (e->verb == SCENARIO_CLOCK) {
        world_step_clock(r->world, node, e->clock_ms);
    } else if (is_down != starts) {
        run_report(r, run_now_ms(r), "event", "%s: skipped, because node %" PRIu64 " is %s",
                e->text, node, is_down ? "down" : "up");
    } else if (starts) {
        restart(r, node, e->verb == SCENARIO_RESTART);
    } else if (e->verb == SCENARIO_BARRIER) {
        (void)world_call(r->world, node, "{\"cmd\":\"barrier\"}");
    } else {
        world_apply(r->world, node, e->fault);
    }
}

/* --- churn ---------------------------------------------------------------------------- */

/* Schedules an event, unless it would happen after the end of the scenario. */
static void schedule(struct run *r, uint64_t at_ms, world_handler *handler, size_t about)
{
    if (at_ms < r->scenario->duration_ms) {
        world_at(r->world, WORLD_BEGIN_US + at_ms * 1000, handler)->about = about;
    }
}

/* Restarts a node that churn has killed, unless another event has restarted it already. */
static void on_return(struct world *w, const struct world_event *event)
{
    struct run *r = w->options.owner;
    uint64_t node = event->about;

    if (r->nodes[node].returns_ms == run_now_ms(r) && !w->nodes[node]->is_up) {
        r->event_ms = run_now_ms(r);
        run_report(r, r->event_ms, "event", "churn: restart %" PRIu64, node);
        restart(r, node, true);
    }
}

static void kill_for_a_while(struct run *r, uint64_t node)
{
    r->event_ms = run_now_ms(r);
    run_report(r, r->event_ms, "event", "churn: kill %" PRIu64, node);
    world_apply(r->world, node, WORLD_KILL);
    r->nodes[node].returns_ms = r->event_ms + 1 + prng_below(&r->world->caller_rng, RETURN_MS);
    schedule(r, r->nodes[node].returns_ms, on_return, node);
}

/* Returns a random active node among the event's nodes, or 0 if there is none. */
static uint64_t choose_victim(struct run *r, const struct scenario_event *e)
{
    uint64_t victim = 0;
    size_t count = 0;

    for (uint64_t node = 1; node <= r->nodes_count; node++) {
        if (e->nodes.has[node] && r->nodes[node].active_ms > 0 &&
                prng_below(&r->world->caller_rng, ++count) == 0) {
            victim = node;
        }
    }
    return victim;
}

/* Returns the time between two deaths, which are evenly spaced. */
static uint64_t churn_gap_ms(const struct scenario_event *e)
{
    double a_minute = e->share * (double)scenario_count_nodes(&e->nodes);
    double gap_ms = MINUTE_MS / a_minute;

    return gap_ms < 1.0 ? 1 : (uint64_t)gap_ms;
}

static void on_churn(struct world *w, const struct world_event *event)
{
    struct run *r = w->options.owner;
    const struct scenario_event *e = &r->scenario->events[event->about];
    uint64_t next_ms = run_now_ms(r) + churn_gap_ms(e);
    uint64_t victim;

    if (r->churn != e) {
        return; /* A later churn has replaced it. */
    }
    victim = choose_victim(r, e);
    if (victim != 0) {
        kill_for_a_while(r, victim);
    }
    if (next_ms < e->at_ms + e->for_ms) {
        schedule(r, next_ms, on_churn, event->about);
    }
}

/* --- all events ------------------------------------------------------------------------- */

static void on_event(struct world *w, const struct world_event *event)
{
    struct run *r = w->options.owner;
    const struct scenario_event *e = &r->scenario->events[event->about];

    if (e->text[0] != '\0') {
        r->event_ms = run_now_ms(r);
        run_report(r, r->event_ms, "event", "%s", e->text);
    }
    if (e->verb <= SCENARIO_RESET) {
        change_links(r, e);
    } else if (e->verb == SCENARIO_CHURN) {
        r->churn = e;
        schedule(r, e->at_ms + churn_gap_ms(e), on_churn, event->about);
    } else {
        for (uint64_t node = 1; node <= r->nodes_count; node++) {
            if (e->nodes.has[node]) {
                change_node(r, e, node);
            }
        }
    }
}

/* --- the run ------------------------------------------------------------------------------ */

static void on_gossip(void *owner, uint64_t node, const struct gossip_action *event)
{
    run_members_on_gossip(owner, node, event);
    run_load_on_gossip(owner, node, event);
}

static void on_end(void *owner, uint64_t node, enum world_fault why)
{
    struct run *r = owner;
    struct run_node *n = &r->nodes[node];

    n->active_ms = 0;
    n->history_us = 0;
    r->members.have_changed = true;
    if (why == WORLD_STOP) {
        n->has_left = true;
        run_report(r, run_now_ms(r), "members", "node %" PRIu64 " has drained and exited", node);
    } else {
        n->died_ms = run_now_ms(r);
    }
}

static void open(struct run *r, struct world_options o)
{
    o.nodes = r->nodes_count;
    o.link.delay_us = LINK_DELAY_US;
    o.link.jitter_us = LINK_DELAY_US;
    o.buffer_bytes = BUFFER_BYTES;
    o.has_disk = r->scenario->has_disk != 0;
    o.store_us = o.has_disk ? STORE_US : 0;
    o.news = on_gossip;
    o.ended = on_end;
    o.owner = r;
    r->nodes = xcalloc(r->nodes_count + 1, sizeof(r->nodes[0]));
    r->members.declared = xcalloc(r->nodes_count + 1, sizeof(r->members.declared[0]));
    r->world = world_new(&o);
    run_load_open(r);
    for (size_t i = 0; i < r->scenario->events_count; i++) {
        schedule(r, r->scenario->events[i].at_ms, on_event, i);
    }
}

static void close(struct run *r)
{
    run_load_close(r);
    world_free(r->world);
    free(r->members.declared);
    free(r->nodes);
}

static void observe_nodes(struct run *r, uint64_t ms)
{
    for (uint64_t i = 1; i <= r->nodes_count; i++) {
        const struct node *core = world_node(r->world, i);
        struct run_node *n = &r->nodes[i];
        bool is_active = core != NULL && core->state == NODE_ACTIVE;

        if ((n->active_ms > 0) != is_active) {
            r->members.have_changed = true;
            n->active_ms = is_active ? run_now_ms(r) : 0;
        }
        if (!run_is_running(r, i)) {
            n->interrupted_ms = run_now_ms(r);
        }
        r->up_ms += r->world->nodes[i]->is_up ? ms : 0;
    }
}

/* Runs to the next observation. */
static void step(struct run *r)
{
    uint64_t left_ms = r->scenario->duration_ms - run_now_ms(r);
    uint64_t ms = MIN(left_ms, OBSERVE_MS);

    world_run(r->world, ms);
    observe_nodes(r, ms);
    run_load_observe(r);
    run_checkpoints_observe(r);
    run_members_observe(r);
}

static void report_traffic(struct run *r)
{
    uint64_t bytes = 0;

    for (uint64_t i = 1; i <= r->nodes_count; i++) {
        bytes += r->world->nodes[i]->traffic.bytes;
    }
    if (r->up_ms > 0) {
        run_add_sample(r, SCENARIO_BYTES, bytes * 1000 / r->up_ms);
    }
}

void scenario_run(const struct scenario *s, const struct world_options *options, FILE *out)
{
    struct run r = {.scenario = s, .out = out, .nodes_count = s->nodes};

    open(&r, *options);
    run_report(&r, 0, "event", "%" PRIu64 " node%s start%s", s->nodes, s->nodes == 1 ? "" : "s",
            s->nodes == 1 ? "s" : "");
    while (run_now_ms(&r) < s->duration_ms) {
        step(&r);
    }
    if (s->shows_nodes) {
        world_print_nodes(r.world);
    }
    report_traffic(&r);
    run_members_end(&r);
    run_checkpoints_end(&r);
    run_load_end(&r);
    world_check_end(r.world);
    run_add_sample(&r, SCENARIO_END, 0);
    (void)fflush(out);
    close(&r);
}
