/* Discrete-event scheduler: a binary heap of events in virtual time, which also contains the
 * turns of the nodes.
 *
 * Events with the same time run in the order of their creation, followed by turns in the order
 * of the nodes, which makes runs deterministic. */
#include "sim/internal.h"

#include "base/macros.h"

enum {
    STRIDE_MS = 20, /* The time between two evaluations of a condition. */
    STEPS_PER_MOMENT_MAX = 1000000, /* More steps per node at one instant indicate a busy loop. */
};

/* Turns are numbered from here, so that they sort after other events. */
static const uint64_t TURNS = UINT64_C(1) << 63;

/* --- events ------------------------------------------------------------------ */

static bool is_earlier(const struct world_event *a, const struct world_event *b)
{
    return a->due_us != b->due_us ? a->due_us < b->due_us : a->number < b->number;
}

static struct world_event *push_event(struct world *w, struct world_event event)
{
    size_t i = w->heap_count++;

    w->heap = array_grow(w->heap, i, sizeof(w->heap[0]));
    while (i > 0 && is_earlier(&event, &w->heap[(i - 1) / 2])) {
        w->heap[i] = w->heap[(i - 1) / 2];
        i = (i - 1) / 2;
    }
    w->heap[i] = event;
    return &w->heap[i];
}

struct world_event *world_at(struct world *w, uint64_t due_us, world_handler *handler)
{
    return push_event(w,
            (struct world_event){.due_us = due_us, .number = w->next_number++, .handler = handler});
}

static struct world_event take_first(struct world *w)
{
    struct world_event first = w->heap[0];
    struct world_event last = w->heap[--w->heap_count];
    size_t i = 0;
    size_t child;

    while ((child = 2 * i + 1) < w->heap_count) {
        if (child + 1 < w->heap_count && is_earlier(&w->heap[child + 1], &w->heap[child])) {
            child++;
        }
        if (!is_earlier(&w->heap[child], &last)) {
            break;
        }
        w->heap[i] = w->heap[child];
        i = child;
    }
    w->heap[i] = last;
    return first;
}

/* --- turns of nodes --------------------------------------------------------------- */

/* Runs a node's turn, which takes no virtual time. The event is ignored if it has been
 * superseded, because the node was woken earlier or has resumed after a pause. */
static void on_turn(struct world *w, const struct world_event *event)
{
    struct world_node *n = w->nodes[event->node];

    if (n->wake_us == event->due_us) {
        while (n->is_up && !n->is_paused && world_step_node(w, n)) {
        }
    }
}

void world_wake_at(struct world *w, struct world_node *n, uint64_t at_us)
{
    n->wake_us = at_us;
    if (n->is_up && !n->is_paused && at_us != UINT64_MAX) {
        push_event(w, (struct world_event){.due_us = at_us,
                              .number = TURNS + n->number,
                              .handler = on_turn,
                              .node = n->number});
    }
}

/* --- time ----------------------------------------------------------------------- */

uint64_t world_now_ms(const struct world *w)
{
    return (w->now_us - WORLD_BEGIN_US) / 1000;
}

void world_run(struct world *w, uint64_t ms)
{
    const size_t most = STEPS_PER_MOMENT_MAX * w->options.nodes;
    uint64_t end_us = w->now_us + ms * 1000;
    size_t steps = 0;

    while (w->heap_count > 0 && w->heap[0].due_us <= end_us) {
        const struct world_event event = take_first(w);

        if (event.due_us > w->now_us) {
            w->now_us = event.due_us;
            steps = 0;
        } else if (++steps > most) {
            world_fail(w, 0, "time stands still: a node or event is always due");
        }
        if (event.end != NULL) {
            event.end->conn->events--;
        }
        event.handler(w, &event);
    }
    w->now_us = end_us;
    world_free_conns(w);
}

bool world_within(struct world *w, world_condition *holds, uint64_t about, uint64_t ms)
{
    while (!holds(w, about)) {
        uint64_t stride_ms = MIN(ms, STRIDE_MS);

        if (ms == 0) {
            return false;
        }
        world_run(w, stride_ms);
        ms -= stride_ms;
    }
    return true;
}
