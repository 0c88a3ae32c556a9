#include "tests/sim/peers/streaming.h"

#include "base/macros.h"

enum {
    STRIDE_MS = 25,
    LONG_FAULT_MS = 16000, /* This is long enough for a stream to be given up. */
    SHORT_FAULT_MS = 1500,
};

const char *const streaming_event_names[STREAMING_EVENTS] = {
        [STREAMING_LEAVE] = "leaves",
        [STREAMING_SILENCE] = "silent senders of a peer that leaves",
        [STREAMING_UNREAD_DEATHS] = "deaths during a leave, with unread messages",
        [STREAMING_RECONNECT] = "resets of connections",
        [STREAMING_CRASH] = "crashes of a program",
        [STREAMING_KILL] = "killed nodes",
        [STREAMING_STOP] = "clean stops of a node",
        [STREAMING_SPLIT] = "splits of the network",
        [STREAMING_RECORDS] = "records received",
        [STREAMING_CUTS] = "cuts aligned",
        [STREAMING_LOSSES] = "notices of a gap",
        [STREAMING_LOANS] = "records taken during a loan",
        [STREAMING_PACED] = "records received with a pace",
        [STREAMING_VISITED] = "records taken after a visit from another handle",
        [STREAMING_OVERDRAFTS] = "overdrafts",
        [STREAMING_AREAS] = "areas of shared memory",
};

struct world_options streaming_choose(struct streaming *t, struct prng *chance, size_t nodes_max)
{
    static const size_t sizes[] = {30 << 10, 60 << 10, 120 << 10, 300 << 10};
    size_t nodes = 2 + (size_t)prng_below(chance, nodes_max - 1);
    struct world_options options = {.nodes = nodes, .node_template = &t->settings};

    assert(nodes_max <= HANDLES_NODES_MAX);
    *t = (struct streaming){.settings = *harness_settings(500, NULL)};
    t->slow_node = 1 + prng_below(chance, nodes);
    t->all.shape = (enum streamer_shape)prng_below(chance, STREAMER_SHAPES);
    t->all.has_faults = prng_below(chance, 2) == 0;
    t->all.record_bytes = sizes[prng_below(chance, COUNT_OF(sizes))];
    t->all.paced_percent = 50 * prng_below(chance, 3);
    options.link.delay_us = 200 + prng_below(chance, 3000);
    options.link.jitter_us = prng_below(chance, 3000);
    options.buffer_bytes = (size_t)256 << 10;
    return options;
}

static uint64_t below(const struct streaming *t, uint64_t limit)
{
    return prng_below(world_rng(t->all.w), limit);
}

static uint64_t nodes_of(const struct streaming *t)
{
    return t->all.w->options.nodes;
}

static void take_stride(struct streaming *t)
{
    for (uint64_t node = 1; node <= nodes_of(t); node++) {
        if (t->all.programs[node].library != NULL) {
            streamer_step(&t->all, node, node == t->slow_node ? 2 : 5);
        } else if (!t->is_ending && !world_is_down(t->all.w, node) && node != t->stopping_node) {
            streamer_start(&t->all, node);
        }
    }
    world_run(t->all.w, STRIDE_MS);
    counter_watch_check(&t->counters, t->all.w);
}

static void pass_time(struct streaming *t, uint64_t ms)
{
    for (uint64_t passed = 0; passed <= ms; passed += STRIDE_MS) {
        take_stride(t);
    }
}

/* Returns how long it took until the condition held. */
static uint64_t await(struct streaming *t, bool (*holds)(const struct streaming *, uint64_t),
        uint64_t node, const char *otherwise)
{
    uint64_t ms = 0;

    for (; !holds(t, node); ms += STRIDE_MS) {
        const struct library *l = t->all.programs[node].library;

        if (ms > STREAMING_LIMIT_MS) {
            world_fail(t->all.w, node, "%s in shape %d: %s", otherwise, t->all.shape,
                    l == NULL ? "no program runs" : l->call.outcome.reason.text);
        }
        take_stride(t);
    }
    return ms;
}

static bool has_traffic(const struct streaming *t, uint64_t node)
{
    for (uint64_t other = 1; other <= nodes_of(t); other++) {
        const struct library *l = t->all.programs[other].library;

        if (l == NULL) {
            continue;
        }
        for (size_t i = 0; i < l->handle.sources.count; i++) {
            const struct peer_source *s = l->handle.sources.items[i];

            if ((other == node) != (s->node == node) && s->packer.records > 0 &&
                    t->all.sent[other][s->node] > t->all.received[other][s->node]) {
                return t->all.programs[node].library != NULL;
            }
        }
    }
    return false;
}

static bool has_stopped(const struct streaming *t, uint64_t node)
{
    return world_is_down(t->all.w, node);
}

static bool has_progressed(const struct streaming *t, uint64_t node)
{
    const struct streamer *s = &t->all.programs[node];

    return !s->must_leave && s->progress + t->second.programs[node].progress >=
                                     (t->all.shape < STREAMER_RING ? 2 : 20);
}

static bool is_complete(const struct streaming *t, uint64_t node)
{
    const struct streamer *s = &t->all.programs[node];

    return s->library != NULL && !s->must_leave &&
           s->library->handle.sink.peers.count == nodes_of(t);
}

static bool has_exited(const struct streaming *t, uint64_t node)
{
    return t->all.programs[node].library == NULL;
}

/* Lets the node's peer leave while its predecessor in the ring computes or is frozen. */
static void silence_sender(struct streaming *t, uint64_t node)
{
    struct streamer *sender = &t->all.programs[node == 1 ? nodes_of(t) : node - 1];
    uint64_t ms = below(t, t->all.has_faults ? LONG_FAULT_MS : 2 * SHORT_FAULT_MS);

    t->all.programs[node].must_leave = true;
    sender->silent_until_us = t->all.w->now_us + 1000 * ms;
    sender->is_frozen = below(t, 2) == 0;
    pass_time(t, ms);
}

static void begin_event(struct streaming *t, enum streaming_event event, uint64_t node)
{
    struct world *w = t->all.w;
    const struct streamer *s = &t->all.programs[node];

    if ((event == STREAMING_CRASH || event == STREAMING_KILL) && s->phase == STREAMER_LEAVING) {
        t->counts[STREAMING_UNREAD_DEATHS] += s->library->handle.sink.inbox.queued_frames > 0;
    }
    t->counts[event]++;
    world_trace(w, node, "streaming: %s", streaming_event_names[event]);
    switch (event) {
    case STREAMING_LEAVE:
        t->all.programs[node].must_leave = true;
        break;
    case STREAMING_SILENCE:
        silence_sender(t, node);
        break;
    case STREAMING_RECONNECT:
        world_break(w, node, node % nodes_of(t) + 1);
        break;
    case STREAMING_CRASH:
        streamer_stop(&t->all, node, true);
        world_run(w, STRIDE_MS);
        break;
    case STREAMING_KILL:
        world_apply(w, node, WORLD_KILL);
        break;
    case STREAMING_STOP:
        t->stopping_node = node;
        world_apply(w, node, WORLD_STOP);
        (void)await(t, has_stopped, node, "does not stop");
        break;
    default:
        world_isolate(w, node);
        pass_time(t, below(t, 3) == 0 ? LONG_FAULT_MS : SHORT_FAULT_MS);
        break;
    }
}

/* At most one consumer works on its records. The longest work outlasts an impatient sender. */
static void change_speeds(struct streaming *t, uint64_t working_node)
{
    static const uint64_t work_ms[] = {0, 25, 50, 100, 300, PEER_LINK_PACE_MS + 200};

    for (uint64_t node = 1; node <= nodes_of(t); node++) {
        t->all.programs[node].work_ms = 0;
    }
    if (working_node != 0) {
        t->all.programs[working_node].work_ms = work_ms[below(t, COUNT_OF(work_ms))];
    }
}

/* Each event begins while messages from or to its node are on their way. A third of the events
 * strike during a leave. */
static void cause_event(struct streaming *t)
{
    uint64_t kinds = 1 + (t->all.has_faults ? STREAMING_SPLIT : STREAMING_RECONNECT);
    uint64_t node = 1 + below(t, nodes_of(t));

    (void)await(t, has_traffic, node, "has no traffic");
    change_speeds(t, 1 + below(t, nodes_of(t)));
    if (below(t, 3) == 0) {
        begin_event(t, STREAMING_LEAVE, node);
        pass_time(t, below(t, below(t, 2) == 0 ? 100 : 600));
    }
    begin_event(t, (enum streaming_event)below(t, kinds), node);
    pass_time(t, below(t, SHORT_FAULT_MS));
    change_speeds(t, 0);
    world_rejoin(t->all.w, node);
    if (world_is_down(t->all.w, node)) {
        streamer_stop(&t->all, node, true);
        t->stopping_node = 0;
        world_restart(t->all.w, node, true);
    }
}

static void check_progress(struct streaming *t)
{
    for (uint64_t node = 1; node <= nodes_of(t); node++) {
        t->recovery_ms += await(t, is_complete, node, "does not list all peers");
    }
    for (uint64_t node = 1; node <= nodes_of(t); node++) {
        t->all.programs[node].progress = 0;
        t->second.programs[node].progress = 0;
    }
    for (uint64_t node = 1; node <= nodes_of(t); node++) {
        t->recovery_ms += await(t, has_progressed, node, "has a peer that hangs");
    }
}

static void check_end(struct streaming *t)
{
    t->is_ending = true;
    for (uint64_t node = 1; node <= nodes_of(t); node++) {
        t->all.programs[node].must_leave = true;
    }
    for (uint64_t node = 1; node <= nodes_of(t); node++) {
        (void)await(t, has_exited, node, "has a peer that cannot leave");
    }
}

static void conclude_stage(struct streaming *t, const struct streamers *stage)
{
    if (!stage->has_faults && memcmp(stage->sent, stage->received, sizeof(stage->sent)) != 0) {
        world_fail(stage->w, 0, "messages were lost without a fault");
    }
    t->counts[STREAMING_RECORDS] += stage->records;
    t->counts[STREAMING_CUTS] += stage->cuts;
    t->counts[STREAMING_LOSSES] += stage->losses;
    t->counts[STREAMING_LOANS] += stage->loans;
    t->counts[STREAMING_OVERDRAFTS] += stage->overdrafts;
    t->counts[STREAMING_AREAS] += stage->areas;
    t->counts[STREAMING_PACED] += stage->paced_records;
    t->counts[STREAMING_VISITED] += stage->visited_records;
}

static void add_second_stage(struct streaming *t)
{
    t->second = t->all;
    t->all.second = &t->second;
    t->all.hot_node = 1 + below(t, nodes_of(t));
    t->second.hot_node = 1 + below(t, nodes_of(t));
}

void streaming_run(struct streaming *t, struct world *w, size_t events)
{
    t->all.w = w;
    if (t->all.shape == STREAMER_TWO_SHUFFLES) {
        add_second_stage(t);
    }
    world_run_intervals(w, 1);
    if (!world_within(w, world_agrees, 0, STREAMING_LIMIT_MS)) {
        world_fail(w, 0, "the cluster does not form");
    }
    pass_time(t, SHORT_FAULT_MS);
    for (size_t i = 0; i < events; i++) {
        cause_event(t);
    }
    check_progress(t);
    check_end(t);
    for (const struct streamers *stage = &t->all; stage != NULL; stage = stage->second) {
        conclude_stage(t, stage);
    }
    counter_watch_close(&t->counters);
    world_free(w);
}
