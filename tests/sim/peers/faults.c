#include "tests/sim/peers/faults.h"

#include "base/macros.h"

enum {
    STRIDE_MS = 400,
    LONG_FAULT_MS = 20000, /* This is long enough for a node to be declared dead. */
    SHORT_FAULT_MS = 1500,
    LARGE_BYTES = 300 << 10,
};

const char *const peer_event_names[PEER_EVENTS] = {
        [PEER_CRASH] = "crashes of a program",
        [PEER_LEAVE] = "leaves with silent senders, half of them cut short",
        [PEER_KILL] = "killed nodes and lost hosts",
        [PEER_STOP] = "clean stops of a node",
        [PEER_PAUSE] = "pauses of a node",
        [PEER_SPLIT] = "splits of the network",
        [PEER_MOVE] = "new addresses",
        [PEER_RECONNECT] = "resets of connections",
        [PEER_SILENCE] = "programs that stopped reading",
        [PEER_RECORDS] = "records received",
        [PEER_BARRIERS] = "barriers received",
        [PEER_LOSSES] = "losses reported",
        [PEER_CHECKPOINTS] = "checkpoints committed",
};

struct world_options peer_faults_choose(
        struct peer_faults *f, struct prng *chance, size_t nodes_max)
{
    size_t nodes = 3 + (size_t)prng_below(chance, nodes_max - 2);
    struct world_options options = {.nodes = nodes, .node_template = &f->settings};

    assert(nodes_max <= HANDLES_NODES_MAX);
    *f = (struct peer_faults){.settings = *harness_settings(500, NULL),
            .first_healthy = 1 + prng_below(chance, nodes - 1)};
    if (prng_below(chance, 3) == 0) {
        f->ordinary = 1 + prng_below(chance, nodes);
    }
    if (prng_below(chance, 8) == 0) {
        f->settings.keys = harness_keys();
    }
    f->settings.checkpoint.interval_ms = 2000;
    f->settings.checkpoint.align_timeout_ms = 1000;
    options.link.delay_us = 200 + prng_below(chance, 3000);
    options.link.jitter_us = prng_below(chance, 10000);
    options.buffer_bytes = (size_t)32768 << prng_below(chance, 4);
    options.has_disk = prng_below(chance, 2) == 0;
    return options;
}

static uint64_t below(const struct peer_faults *f, uint64_t limit)
{
    return prng_below(world_rng(f->all.w), limit);
}

static uint64_t nodes_of(const struct peer_faults *f)
{
    return f->all.w->options.nodes;
}

static bool is_healthy(const struct peer_faults *f, uint64_t node)
{
    return node == f->first_healthy || node == f->first_healthy + 1;
}

/* --- the programs --- */

/* Starts the node's program if it is not running. Returns it if it can send. */
static struct handle *supervise(struct peer_faults *f, uint64_t node)
{
    struct handle *h = f->all.latest[node];

    if (h != NULL && !world_has_ended(h->program) && !world_is_down(f->all.w, node)) {
        return h->lists > 0 ? h : NULL;
    }
    if (h != NULL) {
        handle_kill(h);
    }
    if (!world_is_down(f->all.w, node) && !f->all.is_stopping[node]) {
        (void)(node == f->ordinary ? handle_open_ordinary : handle_open)(&f->all, node);
    }
    return NULL;
}

static void send_some(struct peer_faults *f, struct outlet *o)
{
    for (uint64_t left = 1 + below(f, 4); left > 0; left--) {
        size_t bytes = below(f, 300) == 0 ? LARGE_BYTES : 32 + below(f, 200);

        outlet_send(o, bytes, below(f, 8) == 0);
        if (below(f, 4) == 0) {
            outlet_send_barrier(o);
        }
    }
}

static bool can_send(const struct outlet *o)
{
    return o->program->state == WORLD_RUNNING && !o->is_finishing;
}

/* A program may open its next source while the previous one is still finishing. */
static void use_outlet(struct peer_faults *f, struct handle *h, uint64_t to)
{
    struct outlet *o = f->all.outlets[h->program->node][to];

    if (o == NULL || o->is_finishing || world_has_ended(o->program)) {
        (void)outlet_open(h, to);
    } else if (can_send(o) && byte_queue_size(&o->program->to_node) == 0 && below(f, 3) == 0) {
        send_some(f, o);
        if (below(f, 16) == 0) {
            outlet_finish(o);
            (void)outlet_open(h, to);
        }
    }
}

static void pass_time(struct peer_faults *f, uint64_t ms)
{
    while (ms > 0) {
        uint64_t stride_ms = MIN(ms, STRIDE_MS);

        for (uint64_t from = 1; from <= nodes_of(f); from++) {
            struct handle *h = supervise(f, from);

            for (uint64_t to = 1; h != NULL && to <= nodes_of(f); to++) {
                use_outlet(f, h, to);
            }
        }
        world_run(f->all.w, stride_ms);
        ms -= stride_ms;
    }
}

/* --- faults --- */

static uint64_t choose_victim(const struct peer_faults *f)
{
    uint64_t node = 1 + below(f, nodes_of(f) - 2);

    return node < f->first_healthy ? node : node + 2;
}

static void split(struct peer_faults *f, uint64_t node)
{
    static void (*const ways[])(struct world *, uint64_t) = {
            world_isolate, world_isolate_tcp, world_cut_inbound, world_partition};

    ways[below(f, COUNT_OF(ways))](f->all.w, node);
}

static void begin_fault(struct peer_faults *f, enum peer_event fault, uint64_t node)
{
    struct world *w = f->all.w;

    if (world_is_down(w, node) || world_is_paused(w, node) || f->all.is_stopping[node]) {
        return;
    }
    f->counts[fault]++;
    switch (fault) {
    case PEER_CRASH:
        handle_kill(f->all.latest[node]);
        break;
    case PEER_LEAVE:
        handle_leave(f->all.latest[node]);
        if (below(f, 2) == 0) {
            world_run(w, below(f, SHORT_FAULT_MS));
            handle_kill(f->all.latest[node]);
        }
        break;
    case PEER_KILL:
        world_apply(w, node, below(f, 2) == 0 ? WORLD_KILL : WORLD_LOSE);
        break;
    case PEER_STOP:
        f->all.is_stopping[node] = true;
        world_apply(w, node, WORLD_STOP);
        break;
    case PEER_PAUSE:
        world_apply(w, node, below(f, 2) == 0 ? WORLD_PAUSE : WORLD_FREEZE);
        break;
    case PEER_SPLIT:
        split(f, node);
        break;
    case PEER_MOVE:
        world_move_noticed(w, node, world_free_address(w));
        break;
    case PEER_RECONNECT:
        world_break(w, node, f->first_healthy);
        break;
    default:
        world_hang_program(w, f->all.latest[1 + below(f, nodes_of(f))]->program->number, true);
        break;
    }
}

static void end_faults(struct peer_faults *f, uint64_t node)
{
    struct world *w = f->all.w;

    world_rejoin(w, node);
    world_apply(w, node, WORLD_RESUME);
    world_apply(w, node, WORLD_THAW);
    world_hang_program(w, f->all.latest[node]->program->number, false);
    if (f->all.is_stopping[node] && !world_within(w, world_is_down, node, LONG_FAULT_MS)) {
        world_fail(w, node, "does not stop");
    }
    if (!world_is_down(w, node)) {
        return;
    }
    handle_kill(f->all.latest[node]);
    if (below(f, 2) == 0) {
        f->counts[PEER_MOVE]++;
        world_move(w, node, world_free_address(w));
    }
    f->all.is_stopping[node] = false;
    world_restart(w, node, true);
}

/* Causes one fault or two that overlap. Each begins while messages are on their way. */
static void cause_fault(struct peer_faults *f)
{
    for (uint64_t left = 1 + below(f, 2); left > 0; left--) {
        uint64_t node = choose_victim(f);

        pass_time(f, 1 + below(f, 10));
        begin_fault(f, (enum peer_event)below(f, PEER_SILENCE + 1), node);
        pass_time(f, below(f, below(f, 4) == 0 ? LONG_FAULT_MS : SHORT_FAULT_MS));
    }
    for (uint64_t node = 1; node <= nodes_of(f); node++) {
        end_faults(f, node);
    }
    pass_time(f, below(f, 2 * (uint64_t)SHORT_FAULT_MS));
}

/* --- the end of a trial --- */

/* Works towards a source that was opened after program `since`, and has delivered a record. */
static bool has_reached(struct peer_faults *f, struct handle *h, uint64_t to, size_t since)
{
    struct outlet *o = f->all.outlets[h->program->node][to];

    if (o != NULL && o->program->number >= since && o->program->state == WORLD_DONE) {
        return true;
    }
    if (o == NULL || world_has_ended(o->program)) {
        (void)outlet_open(h, to);
    } else if (can_send(o)) {
        send_some(f, o);
        outlet_finish(o);
    }
    return false;
}

static bool has_recovered(struct peer_faults *f, size_t since)
{
    uint64_t everybody = (UINT64_C(2) << nodes_of(f)) - 2;
    bool is_done = true;

    for (uint64_t from = 1; from <= nodes_of(f); from++) {
        struct handle *h = supervise(f, from);

        is_done &= world_node(f->all.w, from)->streams.instreams_count == 0;
        is_done &= from == f->ordinary || (h != NULL && h->listed == everybody);
        for (uint64_t to = 1; h != NULL && to <= nodes_of(f); to++) {
            is_done &= has_reached(f, h, to, since);
        }
    }
    return is_done;
}

static void check_pair(const struct peer_faults *f, uint64_t from, uint64_t to)
{
    bool has_loss = f->all.latest[to]->losses[from] > 0;

    handle_check_gaps(f->all.latest[to], f->all.outlets[from][to]);
    for (const struct outlet *o = f->all.outlets[from][to]; o != NULL; o = o->previous) {
        has_loss |= o->program->state != WORLD_DONE;
    }
    if (has_loss && is_healthy(f, from) && is_healthy(f, to)) {
        world_fail(f->all.w, from, "has lost a stream to the healthy node %" PRIu64, to);
    }
}

static void count_outcomes(struct peer_faults *f)
{
    for (const struct handle *h = f->all.first; h != NULL; h = h->next) {
        f->counts[PEER_BARRIERS] += h->barriers;
        for (uint64_t from = 1; from <= nodes_of(f); from++) {
            f->counts[PEER_RECORDS] += h->received[from];
            f->counts[PEER_LOSSES] += h->losses[from];
        }
    }
    f->counts[PEER_CHECKPOINTS] = world_commits(f->all.w);
}

void peer_faults_run(struct peer_faults *f, struct world *w, size_t faults)
{
    size_t since;

    f->all.w = w;
    world_run_intervals(w, 1);
    pass_time(f, 3000);
    for (size_t i = 0; i < faults; i++) {
        cause_fault(f);
    }
    since = world_programs(w);
    while (!has_recovered(f, since)) {
        if (f->recovery_ms >= PEER_RECOVERY_MS) {
            world_fail(w, 0, "the peers have not recovered");
        }
        world_run(w, 100);
        f->recovery_ms += 100;
    }
    for (uint64_t from = 1; from <= nodes_of(f); from++) {
        for (uint64_t to = 1; to <= nodes_of(f); to++) {
            check_pair(f, from, to);
        }
    }
    count_outcomes(f);
    handles_close(&f->all);
}
