/* Load generator of a scenario: KV entries, sources and sinks.
 *
 * Each node numbers its writes across all its KV entries, and each value starts with that
 * number. Gossip delivers an owner's versions in order, so a node that has write 7 and receives
 * write 9 has been stale since write 8, whichever entries were written.
 *
 * Sources and sinks are restarted like systemd services: one second after a failure, once their
 * node is active again. */
#include "base/text/format.h"
#include "base/macros.h"
#include "sim/scenario/run_internal.h"

enum {
    /* Sources start this long after their node is active. Sinks start immediately. */
    SOURCES_DELAY_MS = 2000,
    RESTART_MS = 1000,
    DRAIN_MS = 120 * 1000, /* The time allowed for the sources to finish at the end. */
};

static const char prefix[] = "load-";

/* --- writing KV entries --- */

static void write_key(struct run *r, uint64_t node)
{
    struct run_keys *k = &r->keys;
    struct run_writes *w = &k->writes[node];
    uint64_t bytes = r->scenario->value_bytes;
    char key[32];
    int size;

    *ARRAY_PUSH(w->times_ms, w->count) = run_now_ms(r);
    (void)snprintf(key, sizeof(key), "%s%" PRIu64, prefix, w->count % r->scenario->keys);
    size = snprintf(k->value, bytes, "%zu ", w->count);
    memset(k->value + size, '.', bytes - (uint64_t)size);
    k->value[bytes] = '\0';
    world_set(r->world, node, key, k->value);
}

/* Performs the node's writes that are due. The nodes' schedules are staggered, and a node that
 * is not running skips its writes. */
static void write_due(struct run *r, uint64_t node)
{
    const struct scenario *s = r->scenario;
    struct run_writes *w = &r->keys.writes[node];
    uint64_t offset_ms = node * s->every_ms / (r->nodes_count + 1);
    uint64_t due = (run_now_ms(r) * s->keys + offset_ms) / s->every_ms;

    while (w->due < due && r->nodes[node].active_ms > 0 && run_is_running(r, node)) {
        w->due++;
        write_key(r, node);
    }
    w->due = due;
}

/* --- receiving KV entries --- */

static uint32_t *seen_of(const struct run *r, uint64_t node, uint64_t owner)
{
    return &r->keys.seen[node * (r->nodes_count + 1) + owner];
}

/* Measures how long `node` has been stale now. */
static void measure_stale(struct run *r, uint64_t node, uint64_t owner)
{
    struct run_keys *k = &r->keys;
    uint64_t now_ms = run_now_ms(r);
    uint64_t from_ms = k->writes[owner].times_ms[*seen_of(r, node, owner)];

    from_ms = MAX(from_ms, r->nodes[node].interrupted_ms);
    if (now_ms - from_ms > k->worst_ms) {
        k->worst_ms = now_ms - from_ms;
        k->worst_node = node;
        k->worst_owner = owner;
        k->worst_at_ms = now_ms;
    }
}

void run_load_on_gossip(struct run *r, uint64_t node, const struct gossip_action *event)
{
    uint64_t owner;
    uint64_t number;

    if (r->keys.writes == NULL || event->kind != GOSSIP_KEY || event->member->is_self ||
            event->entry->value.size == 0 ||
            !bytes_starts_with(event->entry->node.key, bytes_text(prefix)) ||
            !gossip_member_node_id(event->member, &owner) || owner > r->nodes_count) {
        return;
    }
    /* A space follows the number. */
    number = strtoull((const char *)event->entry->value.data, NULL, 10);
    if (number > *seen_of(r, node, owner) && number <= r->keys.writes[owner].count) {
        measure_stale(r, node, owner);
        *seen_of(r, node, owner) = (uint32_t)number;
    }
}

void run_load_restarted(struct run *r, uint64_t node)
{
    for (uint64_t i = 1; r->keys.writes != NULL && i <= r->nodes_count; i++) {
        *seen_of(r, node, i) = 0;
        *seen_of(r, i, node) = (uint32_t)r->keys.writes[node].count;
    }
}

static void end_keys(struct run *r)
{
    struct run_keys *k = &r->keys;
    char stale[FORMAT_TEXT_BYTES];

    for (uint64_t node = 1; node <= r->nodes_count; node++) {
        for (uint64_t owner = 1; owner <= r->nodes_count; owner++) {
            if (node != owner && r->world->nodes[owner]->is_up && run_is_running(r, node) &&
                    *seen_of(r, node, owner) < k->writes[owner].count) {
                measure_stale(r, node, owner);
            }
        }
    }
    run_add_sample(r, SCENARIO_STALE, k->worst_ms);
    if (k->worst_ms > 0) {
        run_report(r, k->worst_at_ms, "keys",
                "the longest that a KV entry of node %" PRIu64
                " was out of date was %s, at node %" PRIu64,
                k->worst_owner, format_ms(k->worst_ms, stale), k->worst_node);
    }
}

/* --- sources and sinks ------------------------------------------------------------------ */

static void add_programs(
        struct run *r, const struct scenario_stage *stage, const struct scenario_nodes *nodes)
{
    for (uint64_t i = 1; i <= r->nodes_count; i++) {
        if (nodes->has[i]) {
            *ARRAY_PUSH(r->records.programs, r->records.programs_count) = (struct run_program){
                    .stage = stage, .node = i, .is_sink = nodes == &stage->sinks};
        }
    }
}

static void start_load_program(struct run *r, struct run_program *p)
{
    const struct scenario_stage *stage = p->stage;
    struct world *w = r->world;
    struct world_program *c;

    if (p->is_sink) {
        c = world_add_program(w, WORLD_SINK, p->node, stage->name);
        world_put_attach(w, c, SHUFFLE_ROLE_SINK, 0, bytes_text(""));
        world_put_grant(w, c);
    } else {
        c = world_add_source(w, p->node, stage->name, stage->pace_us, (size_t)stage->record_bytes);
        world_put_attach(w, c, SHUFFLE_ROLE_SOURCE, 1, bytes_text(""));
    }
    p->running = c;
    p->life = w->nodes[p->node]->life;
}

static bool may_start(const struct run *r, const struct run_program *p)
{
    const struct run_node *n = &r->nodes[p->node];
    uint64_t now_ms = run_now_ms(r);

    return n->active_ms > 0 && now_ms >= p->next_ms && run_is_running(r, p->node) &&
           now_ms >= n->active_ms + (p->is_sink ? 0 : SOURCES_DELAY_MS);
}

/* Counts the records of a source that has ended. Its losses have been reported to it, unless its
 * node died. */
static void count_source(struct run *r, const struct run_program *p)
{
    const struct world_program *program = p->running;
    struct run_failures *f = &r->records.failures[p->stage - r->scenario->stages];
    const struct world_node *node = r->world->nodes[p->node];
    uint64_t lost = program->sent - program->taken;

    r->records.confirmed += program->taken;
    if (program->state != WORLD_FAILED || p->life != node->life || !node->is_up) {
        r->records.unreported += lost;
        return;
    }
    r->records.lost += lost;
    if (f->count == 0) {
        (void)snprintf(f->text, sizeof(f->text), "%s", program->text);
    }
    f->count++;
    f->last_ms = run_now_ms(r);
    f->lost += lost;
    f->nodes.has[p->node] = true;
}

static void report_failures(struct run *r, size_t stage)
{
    struct run_failures *f = &r->records.failures[stage];
    char names[RUN_NODES_BYTES];
    char lost[FORMAT_TEXT_BYTES];

    if (f->count == 0) {
        return;
    }
    run_report(r, f->last_ms, "records",
            "%zu source%s of %s at %s fail%s, %s records reported lost: %s", f->count,
            f->count == 1 ? "" : "s", r->scenario->stages[stage].name,
            run_nodes_text(&f->nodes, names), f->count == 1 ? "s" : "", format_count(f->lost, lost),
            f->text);
    *f = (struct run_failures){0};
}

static void observe_program(struct run *r, struct run_program *p)
{
    if (p->running != NULL && world_has_ended(p->running)) {
        if (!p->is_sink) {
            count_source(r, p);
        }
        p->running = NULL;
        p->next_ms = run_now_ms(r) + RESTART_MS;
    }
    if (p->running == NULL && may_start(r, p)) {
        start_load_program(r, p);
    }
}

/* A source that still waits for a sink has sent nothing, and does not end. */
static void end_sources(struct run *r)
{
    const struct run_records *records = &r->records;

    world_end_faults(r->world);
    for (size_t i = 0; i < records->programs_count; i++) {
        const struct run_program *p = &records->programs[i];

        if (!p->is_sink && p->running != NULL && p->running->state == WORLD_RUNNING) {
            world_end_source(r->world, p->running->number);
        }
    }
    for (size_t i = 0; i < records->programs_count; i++) {
        const struct run_program *p = &records->programs[i];

        if (p->is_sink || p->running == NULL) {
            continue;
        }
        if (p->running->state == WORLD_RUNNING) {
            (void)world_within(r->world, world_program_has_ended, p->running->number, DRAIN_MS);
        }
        count_source(r, p);
    }
}

static void end_records(struct run *r)
{
    const struct run_records *records = &r->records;
    char texts[3][FORMAT_TEXT_BYTES];

    end_sources(r);
    for (size_t i = 0; i < r->scenario->stages_count; i++) {
        report_failures(r, i);
    }
    run_add_sample(r, SCENARIO_CONFIRMED, records->confirmed);
    run_add_sample(r, SCENARIO_LOST, records->lost);
    run_add_sample(r, SCENARIO_UNREPORTED, records->unreported);
    run_report(r, run_now_ms(r), "records",
            "all sources have ended: %s records confirmed, %s reported lost, %s of sources whose "
            "nodes died",
            format_count(records->confirmed, texts[0]), format_count(records->lost, texts[1]),
            format_count(records->unreported, texts[2]));
}

/* --- life cycle --- */

void run_load_open(struct run *r)
{
    const struct scenario *s = r->scenario;
    size_t nodes = r->nodes_count + 1;

    if (s->keys > 0) {
        r->keys.writes = xcalloc(nodes, sizeof(r->keys.writes[0]));
        r->keys.seen = xcalloc(nodes * nodes, sizeof(r->keys.seen[0]));
        r->keys.value = xmalloc(s->value_bytes + 1);
    }
    for (size_t i = 0; i < s->stages_count; i++) {
        add_programs(r, &s->stages[i], &s->stages[i].sinks);
        add_programs(r, &s->stages[i], &s->stages[i].sources);
    }
}

void run_load_close(struct run *r)
{
    for (uint64_t i = 1; r->keys.writes != NULL && i <= r->nodes_count; i++) {
        free(r->keys.writes[i].times_ms);
    }
    free(r->keys.writes);
    free(r->keys.seen);
    free(r->keys.value);
    free(r->records.programs);
}

void run_load_observe(struct run *r)
{
    for (uint64_t i = 1; r->keys.writes != NULL && i <= r->nodes_count; i++) {
        write_due(r, i);
    }
    for (size_t i = 0; i < r->records.programs_count; i++) {
        observe_program(r, &r->records.programs[i]);
    }
    for (size_t i = 0; i < r->scenario->stages_count; i++) {
        if (run_is_quiet(r, r->records.failures[i].last_ms)) {
            report_failures(r, i);
        }
    }
}

void run_load_end(struct run *r)
{
    if (r->keys.writes != NULL) {
        end_keys(r);
    }
    if (r->scenario->stages_count > 0) {
        end_records(r);
    }
}
