/* Invariant 15 of node/sim/check.c: no key of an at-most-once stage has two owners at a time.
 *
 * The check compares the placements of every two sources that are currently sending records. A
 * source that is held by a checkpoint is not sending. Nodes that cannot reach each other, or
 * that are wrongly declared dead, place stages independently, so the check is disabled once that
 * has happened. */
#include "node/sim/internal.h"
#include "shuffle/state/key_owners.h"

/* Returns true if the sink's node is running and the sink still accepts records. */
static bool is_present(const struct world *w, const struct shuffle_sink_id *id)
{
    const struct world_node *n = w->nodes[id->node];
    const struct shuffle_sink *sink;

    if (!n->is_up || n->core.streams.options.generation != id->generation) {
        return false;
    }
    sink = n->core.streams.sinks;
    while (sink != NULL && sink->number != id->number) {
        sink = sink->next;
    }
    return sink != NULL && sink->state == SHUFFLE_SINK_RUNNING;
}

static bool sends_records(const struct shuffle_source *source)
{
    return source->state == SHUFFLE_SOURCE_RUNNING && !source->mode->is_placed_by_epochs &&
           !source->spill.is_held && source->opening.unanswered == 0;
}

/* Returns true if `other` contains every sink of `p` that is still present. */
static bool is_covered(const struct world *w, const struct shuffle_placement *p,
        const struct shuffle_placement *other)
{
    const struct shuffle_wire_sinks sinks = shuffle_placement_sinks(other);

    for (size_t i = 0; i < p->sinks_count; i++) {
        struct shuffle_sink_id id = shuffle_placement_sink(p, i);

        if (!shuffle_wire_has_sink(&sinks, &id) && is_present(w, &id)) {
            return false;
        }
    }
    return true;
}

static void compare(
        const struct world *w, const struct shuffle_source *a, const struct shuffle_source *b)
{
    const struct shuffle_placement *p = &a->placement;
    const struct shuffle_placement *q = &b->placement;

    /* With rendezvous hashing, an absent sink does not affect the keys of the other sinks. */
    if (p->id == q->id || (is_covered(w, p, q) && is_covered(w, q, p))) {
        return;
    }
    for (uint32_t v = 0; v < p->vnodes; v++) {
        struct shuffle_sink_id x = shuffle_placement_sink(p, p->owners[v]);
        struct shuffle_sink_id y = shuffle_placement_sink(q, q->owners[v]);

        if (!shuffle_wire_is_same_sink(&x, &y) && is_present(w, &x) && is_present(w, &y)) {
            world_fail(w, 0,
                    "keys of %s have two owners: node %" PRIu64 " (epoch %" PRIu64
                    ") and node %" PRIu64 " (epoch %" PRIu64 ")",
                    a->stage->name, x.node, p->epoch, y.node, q->epoch);
        }
    }
}

void world_check_owners(const struct world *w, const struct world_node *n)
{
    if (w->was_split || w->shares_ids || w->false_deaths > 0) {
        return;
    }
    for (const struct shuffle_source *s = n->core.streams.sources; s != NULL; s = s->next) {
        for (uint64_t i = 1; sends_records(s) && i <= w->options.nodes; i++) {
            const struct world_node *other = w->nodes[i];
            const struct shuffle_stage *stage =
                    other->is_up
                            ? shuffle_stage_find(&other->core.streams, bytes_text(s->stage->name))
                            : NULL;
            const struct shuffle_source *o = stage != NULL ? stage->sources : NULL;

            for (; o != NULL; o = o->next_of_stage) {
                if (sends_records(o)) {
                    compare(w, s, o);
                }
            }
        }
    }
}
