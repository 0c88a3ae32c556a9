/* Options, life cycle, trace and state of a simulated cluster. */
#include "sim/world.h"

#include <stdarg.h>

#include "sim/internal.h"

enum { /* Sizes of the table of facts in check_gossip.c. */
    FACTS_SMALL = 1 << 16,
    FACTS = 1 << 20,
};

/* --- life cycle ---------------------------------------------------------------- */

struct world *world_new(const struct world_options *options)
{
    struct world *w = xcalloc(1, sizeof(*w));
    size_t nodes = options->nodes;

    assert(nodes > 0 && nodes <= WORLD_NODES_MAX);
    assert(options->seeds <= GOSSIP_SEEDS_MAX);
    w->options = *options;
    w->now_us = WORLD_BEGIN_US;
    if (w->options.seeds == 0) {
        w->options.seeds = nodes <= WORLD_SMALL_NODES ? nodes - 1 : WORLD_SEEDS;
    }
    w->interval_ms = options->node_template->gossip.interval_ms;
    prng_init(&w->rng, w->options.seed);
    prng_init(&w->caller_rng, ~w->options.seed);
    w->nodes = xcalloc(nodes + 1, sizeof(w->nodes[0]));
    w->at = xcalloc(2 * nodes + 1, sizeof(w->at[0]));
    w->scratch = xmalloc(WORLD_SCRATCH_BYTES);
    for (uint64_t i = 1; i <= nodes; i++) {
        world_create_node(w, i);
    }
    world_trace(w, 0, "%zu nodes, seed %" PRIu64, nodes, w->options.seed);
    w->pairs = xcalloc(nodes * nodes, sizeof(w->pairs[0]));
    w->facts_count = nodes <= WORLD_SMALL_NODES ? FACTS_SMALL : FACTS;
    w->facts = xcalloc(w->facts_count, sizeof(w->facts[0]));
    return w;
}

void world_free(struct world *w)
{
    w->options.ended = NULL;
    for (uint64_t i = 1; i <= w->options.nodes; i++) {
        if (w->nodes[i]->is_up) {
            world_end_process(w, w->nodes[i], WORLD_LOSE);
        }
    }
    for (size_t i = 0; i < w->heap_count; i++) {
        free(w->heap[i].packet);
        free(w->heap[i].write.text);
    }
    free(w->heap);
    for (struct world_conn *c = w->conns; c != NULL; c = c->next) {
        c->events = 0;
    }
    world_free_conns(w);
    world_free_programs(w);
    for (uint64_t i = 1; i <= w->options.nodes; i++) {
        free(w->nodes[i]->store.commits);
        free(w->nodes[i]->store.values);
        free(w->nodes[i]->input);
        free(w->nodes[i]);
    }
    free(w->nodes);
    free(w->at);
    free(w->scratch);
    free(w->pairs);
    control_memory_close(&w->control);
    for (size_t i = 0; i < w->attempts_count; i++) {
        free(w->attempts[i].members);
    }
    free(w->attempts);
    free(w->facts);
    free(w->test_data);
    free(w);
}

/* --- trace ---------------------------------------------------------------------- */

static void print(const struct world *w, uint64_t node, const char *format, va_list args)
{
    FILE *out = w->options.out;

    (void)fprintf(out, "%10.3f ms  ", (double)(w->now_us - WORLD_BEGIN_US) / 1000.0);
    if (node != 0) {
        (void)fprintf(out, "node %" PRIu64 " ", node);
    }
    (void)vfprintf(out, format, args);
    (void)fputc('\n', out);
    (void)fflush(out); /* The next event may abort the process. */
}

void world_trace(const struct world *w, uint64_t node, const char *format, ...)
{
    va_list args;

    if (w->options.traces && !world_skips(w, node)) {
        va_start(args, format);
        print(w, node, format, args);
        va_end(args);
    }
}

void world_fail(const struct world *w, uint64_t node, const char *format, ...)
{
    va_list args;

    (void)fprintf(w->options.out, "world: seed %" PRIu64 " broke an invariant:\n", w->options.seed);
    va_start(args, format);
    print(w, node, format, args);
    va_end(args);
    abort();
}

bool world_skips(const struct world *w, uint64_t node)
{
    const bool *only = w->options.only;

    return only != NULL && node != 0 && !only[node];
}

bool world_skips_pair(const struct world *w, uint64_t a, uint64_t b)
{
    return world_skips(w, a) && world_skips(w, b);
}

/* --- state ------------------------------------------------------------------------ */

/* Describes the node's latest checkpoint, as in "epoch 3 committed" or "no checkpoint". */
static const char *checkpoint_text(const struct node *core, char text[64])
{
    const struct checkpoint_history *l = &core->checkpoint.history;
    const struct checkpoint_entry *e = l->count == 0 ? NULL : checkpoint_history_at(l, 0);

    if (e == NULL) {
        return "no checkpoint";
    }
    (void)snprintf(text, 64, "epoch %" PRIu64 " %s", e->epoch,
            e->is_running ? "running" : shuffle_outcome_name(e->outcome));
    return text;
}

static void print_node(const struct world *w, const struct world_node *n)
{
    const struct gossip *g = &n->core.gossip;
    size_t keys = 0;
    char text[64];

    if (!n->is_up) {
        world_trace(w, n->number, n->is_starting ? "has not started" : "is down");
        return;
    }
    for (size_t i = 0; i < g->members.count; i++) {
        keys += g->members.list[i]->state.visible;
    }
    world_trace(w, n->number,
            "is %s%s, generation %" PRIu64 ", %zu live members of %zu, leader %" PRIu64
            ", %zu keys, %s",
            node_state_name(n->core.state),
            n->is_frozen   ? " and frozen"
            : n->is_paused ? " and paused"
                           : "",
            n->settings.generation, gossip_live_count(g) + 1, g->members.count,
            n->core.checkpoint.leader, keys, checkpoint_text(&n->core, text));
}

void world_print_nodes(struct world *w)
{
    bool traces = w->options.traces;

    w->options.traces = true;
    for (uint64_t i = 1; i <= w->options.nodes; i++) {
        print_node(w, w->nodes[i]);
    }
    w->options.traces = traces;
}

struct node *world_node(struct world *w, uint64_t node)
{
    struct world_node *n = world_node_at(w, node);

    return n->is_up ? &n->core : NULL;
}

bool world_program_has_ended(struct world *w, uint64_t program)
{
    return world_has_ended(world_program(w, program));
}

void world_set(struct world *w, uint64_t node, const char *key, const char *value)
{
    struct world_node *n = world_node_at(w, node);
    struct error err;

    assert(n->is_up && !n->is_paused);
    world_set_clock(w, n);
    if (gossip_kv_set(&n->core.gossip, bytes_text(key), bytes_text(value), &err) != 0) {
        world_fail(w, node, "does not set %s: %s", key, err.text);
    }
    world_settle(w, n);
}

/* Returns true if every member that the node considers live is up, in the generation that the
 * node knows. */
static bool has_no_stale_members(const struct world *w, const struct node *n)
{
    for (size_t i = 0; i < n->gossip.members.count; i++) {
        const struct gossip_member *m = n->gossip.members.list[i];

        if (gossip_member_is_live(m) && world_node_with_id(w, &m->id) == NULL) {
            return false;
        }
    }
    return true;
}

bool world_agrees(struct world *w, uint64_t unused)
{
    size_t up = 0;

    (void)unused;
    for (uint64_t i = 1; i <= w->options.nodes; i++) {
        if (w->nodes[i]->is_starting) {
            return false;
        }
        up += w->nodes[i]->is_up ? 1 : 0;
    }
    for (uint64_t i = 1; i <= w->options.nodes; i++) {
        const struct node *n = world_node(w, i);

        if (n != NULL && (n->state != NODE_ACTIVE || gossip_live_count(&n->gossip) + 1 != up ||
                                 node_active_count(n) != up || !has_no_stale_members(w, n))) {
            return false;
        }
    }
    return true;
}
