#include "tests/sim/harness.h"

#include "base/hash.h"
#include "base/macros.h"
#include "tests/unit/shuffle/streams_defaults.h"

/* A key whose arrival at all nodes is measured. */
struct probe {
    uint64_t start_us;
    uint64_t took_us; /* once `missing` is 0 */
    size_t missing; /* nodes that have neither received it nor died */
};

struct harness {
    char text[256]; /* of world_get */
    size_t readded;
    struct probe probes[PROBES_MAX];
    size_t probes_count;
    uint64_t *received; /* by node: a hash of its datagrams */
    /* by pair: the process of the second that the first removed */
    uint64_t *removed;
    uint32_t *dropped_v1; /* by pair */
    bool *ignores_v1; /* by node */
    uint8_t *awaits; /* by probe and node */
    uint64_t memory[]; /* of these arrays */
};

/* --- the environment of a test program ------------------------------------------------ */

const bool *harness_only(const char *list)
{
    static bool only[WORLD_NODES_MAX + 1];

    memset(only, 0, sizeof(only));
    while (list != NULL) {
        char *end;
        unsigned long long node = strtoull(list, &end, 10);

        if (end == list || node > WORLD_NODES_MAX || (*end != '\0' && *end != ',')) {
            (void)fprintf(stderr, "\"%s\" must be node numbers with commas\n", list);
            exit(2);
        }
        only[node] = true;
        list = *end == ',' ? end + 1 : NULL;
    }
    return only;
}

static void harness_on_end_of_run(struct world *w, const struct world_event *event)
{
    (void)event;
    world_print_nodes(w);
    exit(0);
}

void world_end_at(struct world *w, uint64_t ms)
{
    world_at(w, WORLD_BEGIN_US + ms * 1000, harness_on_end_of_run);
}

const struct keyring *harness_keys(void)
{
    static const uint8_t secret[KEYRING_KEY_BYTES] = {1};
    static struct keyring keys;

    if (keys.count == 0) {
        assert(keyring_init(&keys, bytes_of("weft", 4), NULL) == 0);
        assert(keyring_add(&keys, secret, NULL) == 0);
    }
    return &keys;
}

const struct node_options *harness_settings(
        uint64_t interval_ms, void (*tune)(struct node_options *options))
{
    static struct node_options settings;

    settings = (struct node_options){.gossip = gossip_options_default(interval_ms),
            .pool = shuffle_pool_defaults(),
            .streams = streams_defaults(),
            .checkpoint = {.align_timeout_ms = 8000, .patience = 2},
            .is_cluster_new = true,
            .stop_timeout_ms = 30000,
            .memory_budget_bytes = 128 * 1024 * 1024,
            .keys = getenv("WEFT_KEY") != NULL ? harness_keys() : NULL};
    if (tune != NULL) {
        tune(&settings);
    }
    return &settings;
}

enum {
    MONTH_S = 30 * 24 * 3600,
    HEARTBEATS_PER_S = 40, /* A heartbeat rises with each round and each received message. */
};

/* Advances the counters as if the node had run for about a month, and had written or deleted a KV
 * entry every second. */
static void age_counters(struct world *w, struct world_node *n)
{
    struct gossip_member *self = n->core.gossip.self;
    uint64_t age_s = MONTH_S + world_random(w, MONTH_S / 2);

    self->heartbeat += age_s * HEARTBEATS_PER_S;
    kv_state_raise_max_version(&self->state, age_s);
    self->state.last_gc_version = age_s - world_random(w, 3600);
}

static void age_cluster(struct world *w)
{
    /* These factors turn a number into an id and back. Their product is 1 modulo 2^32. */
    const uint64_t number_to_id = 0x9e3779b1;

    w->id_to_number = 0x0e8b2f51;
    w->hooks.starting = age_counters;
    for (uint64_t i = 1; i <= w->options.nodes; i++) {
        w->nodes[i]->settings.id = (uint32_t)(i * number_to_id);
        w->nodes[i]->wall_offset_ms = -(int64_t)world_random(w, UINT64_C(1000) * MONTH_S / 2);
    }
}

/* Applies the options that only tests have. No node has started yet. */
static void extend(struct world *w)
{
    static const char *const zones[] = {"a", "b", "c", "d"};
    const struct world_options *o = &w->options;

    w->hooks.ending = world_check_commits;
    w->hooks.interrupt_commits = world_interrupt_commits;
    w->hooks.other_frame = world_on_other_frame;
    w->hooks.sent_batch = world_on_sent_batch;
    if (o->uplink.bytes_per_s > 0) {
        world_add_uplinks(w);
    }
    if (o->is_aged) {
        age_cluster(w);
    }
    assert(o->zones <= COUNT_OF(zones));
    for (uint64_t i = 1; i <= o->nodes; i++) {
        struct world_node *n = w->nodes[i];

        n->settings.zone = o->zones > 0 ? zones[(i - 1) * o->zones / o->nodes] : NULL;
        if (i + o->diskless_nodes > o->nodes) {
            n->settings.checkpoint.has_disk = false;
            n->store.was_lost = o->has_disk;
        }
    }
}

struct world *world_open(const struct world_options *options)
{
    const char *seed = getenv("WEFT_SEED");
    const char *until = getenv("WEFT_UNTIL");
    const char *only = getenv("WEFT_ONLY");
    struct world_options o = *options;
    struct world *w;

    o.seed = seed != NULL ? strtoull(seed, NULL, 10) : o.seed;
    o.traces = o.traces || getenv("WEFT_TRACE") != NULL;
    o.node_template = o.node_template != NULL ? o.node_template : harness_settings(500, NULL);
    o.buffer_bytes = o.buffer_bytes > 0 ? o.buffer_bytes : 64 * 1024;
    o.out = o.out != NULL ? o.out : stdout;
    o.only = only != NULL ? harness_only(only) : o.only;
    w = world_new(&o);
    extend(w);
    if (until != NULL) {
        world_end_at(w, strtoull(until, NULL, 10));
    }
    return w;
}

/* --- state --------------------------------------------------------------------------- */

uint64_t world_interval_ms(const struct world *w)
{
    return w->interval_ms;
}

struct prng *world_rng(struct world *w)
{
    return &w->caller_rng;
}

bool world_is_down(struct world *w, uint64_t node)
{
    return !world_node_at(w, node)->is_up;
}

bool world_is_paused(const struct world *w, uint64_t node)
{
    return world_node_at(w, node)->is_paused;
}

bool world_is_running(struct world *w, uint64_t program)
{
    return world_program(w, program)->state == WORLD_RUNNING;
}

size_t world_false_deaths(const struct world *w)
{
    return w->false_deaths;
}

size_t world_commits(const struct world *w)
{
    return w->commits;
}

uint64_t world_committed_epoch(const struct world *w)
{
    return w->committed_epoch;
}

struct world_traffic world_traffic(const struct world *w, uint64_t node)
{
    struct world_traffic all = {.packets = 0};

    for (uint64_t i = 1; i <= w->options.nodes; i++) {
        if (node == 0 || node == i) {
            all.packets += w->nodes[i]->traffic.packets;
            all.bytes += w->nodes[i]->traffic.bytes;
        }
    }
    return all;
}

void world_run_intervals(struct world *w, uint64_t intervals)
{
    world_run(w, intervals * world_interval_ms(w));
}

/* --- counters and probes ----------------------------------------------------------- */

static struct harness *harness_of(struct world *w);

static uint8_t *harness_awaits(struct world *w, size_t probe, uint64_t node)
{
    return &harness_of(w)->awaits[probe * w->options.nodes + node - 1];
}

/* The node has the probe, or has died. */
static void harness_arrived(struct world *w, size_t probe, uint64_t node)
{
    struct probe *p = &harness_of(w)->probes[probe];
    uint8_t *awaits = harness_awaits(w, probe, node);

    if (*awaits != 0) {
        *awaits = 0;
        p->missing--;
        p->took_us = w->now_us - p->start_us;
    }
}

/* Identifies the process of a member, as seen by the present process of a node. */
static uint64_t harness_process(const struct world *w, uint64_t node, const struct gossip_member *m)
{
    const uint64_t parts[] = {w->nodes[node]->life, gossip_id_hash(&m->id)};

    return hash_xxh3(bytes_of(parts, sizeof(parts)));
}

static void harness_on_gossip(void *owner, uint64_t node, const struct gossip_action *event)
{
    static const char prefix[] = "probe-";
    struct world *w = owner;
    struct harness *h = harness_of(w);
    const struct world_node *other = event->kind == GOSSIP_REMOVED || event->kind == GOSSIP_ADDED
                                             ? world_node_with_id(w, &event->member->id)
                                             : NULL;
    uint64_t probe;

    if (event->kind == GOSSIP_KEY &&
            bytes_starts_with(event->entry->node.key, bytes_text(prefix)) &&
            bytes_to_u64(bytes_skip(event->entry->node.key, strlen(prefix)), &probe) &&
            probe < h->probes_count) {
        harness_arrived(w, probe, node);
    }
    if (other != NULL) {
        uint64_t *removed = &h->removed[world_pair(w, node, other->number)];
        uint64_t process = harness_process(w, node, event->member);

        if (event->kind == GOSSIP_REMOVED) {
            *removed = process;
        } else {
            h->readded += *removed == process ? 1 : 0;
        }
    }
}

static void harness_on_end(void *owner, uint64_t node, enum world_fault why)
{
    struct world *w = owner;

    (void)why;
    for (size_t i = 0; i < harness_of(w)->probes_count; i++) {
        harness_arrived(w, i, node);
    }
}

static bool harness_accepts(
        struct world *w, struct world_node *n, const struct world_packet *packet)
{
    struct harness *h = harness_of(w);
    const uint64_t parts[] = {h->received[n->number], w->now_us, packet->from,
            hash_xxh3(bytes_of(packet->bytes, packet->size))};
    bool is_v1 = packet->size > 2 && packet->bytes[2] == GOSSIP_V1;

    h->received[n->number] = hash_xxh3(bytes_of(parts, sizeof(parts)));
    if (is_v1 && h->ignores_v1[n->number]) {
        h->dropped_v1[world_pair(w, packet->from, n->number)]++;
        return false;
    }
    return true;
}

static struct harness *harness_of(struct world *w)
{
    size_t nodes = w->options.nodes;
    struct harness *h = w->test_data;

    if (h != NULL) {
        return h;
    }
    assert(w->options.owner == NULL); /* the test has callbacks of its own */
    h = xcalloc(1, sizeof(*h) + 8 * (nodes + 1 + nodes * nodes) + 4 * nodes * nodes + nodes + 1 +
                           PROBES_MAX * nodes);
    h->received = h->memory;
    h->removed = h->received + nodes + 1;
    h->dropped_v1 = (uint32_t *)(h->removed + nodes * nodes);
    h->ignores_v1 = (bool *)(h->dropped_v1 + nodes * nodes);
    h->awaits = (uint8_t *)(h->ignores_v1 + nodes + 1);
    w->test_data = h;
    w->options.owner = w;
    w->options.news = harness_on_gossip;
    w->options.ended = harness_on_end;
    w->hooks.accepts = harness_accepts;
    return h;
}

void world_observe(struct world *w)
{
    (void)harness_of(w);
}

size_t world_readded(struct world *w)
{
    return harness_of(w)->readded;
}

uint64_t world_received(struct world *w, uint64_t node)
{
    return harness_of(w)->received[node];
}

size_t world_dropped_v1(struct world *w, uint64_t from, uint64_t node)
{
    return harness_of(w)->dropped_v1[world_pair(w, from, node)];
}

size_t world_late_reports(const struct world *w, uint64_t node)
{
    return world_node_at(w, node)->late_reports;
}

void world_reset_false_deaths(struct world *w)
{
    w->false_deaths = 0;
}

uint64_t world_fingerprint(struct world *w)
{
    return hash_xxh3(bytes_of(harness_of(w)->received, (w->options.nodes + 1) * sizeof(uint64_t)));
}

size_t world_programs(const struct world *w)
{
    return w->programs_count;
}

void world_probe(struct world *w, uint64_t node)
{
    struct harness *h = harness_of(w);
    struct probe *p = &h->probes[h->probes_count];
    char key[32];

    assert(h->probes_count < PROBES_MAX);
    *p = (struct probe){.start_us = w->now_us};
    for (uint64_t i = 1; i <= w->options.nodes; i++) {
        *harness_awaits(w, h->probes_count, i) = w->nodes[i]->is_up;
        p->missing += w->nodes[i]->is_up ? 1 : 0;
    }
    (void)snprintf(key, sizeof(key), "probe-%zu", h->probes_count);
    h->probes_count++;
    world_set(w, node, key, "");
}

uint64_t world_probe_took_ms(struct world *w, size_t probe)
{
    const struct probe *p = &harness_of(w)->probes[probe];

    assert(probe < harness_of(w)->probes_count);
    return p->missing > 0 ? UINT64_MAX : p->took_us / 1000;
}

bool world_probe_has_arrived(struct world *w, uint64_t unused)
{
    (void)unused;
    return world_probe_took_ms(w, harness_of(w)->probes_count - 1) != UINT64_MAX;
}

uint64_t world_probe_ms(struct world *w, double share)
{
    size_t count = harness_of(w)->probes_count;
    size_t wanted = (size_t)(share * (double)count + 0.999);

    for (size_t i = 0; i < count; i++) {
        uint64_t took_ms = world_probe_took_ms(w, i);
        size_t below = 0;
        size_t equal = 0;

        for (size_t k = 0; k < count; k++) {
            below += world_probe_took_ms(w, k) < took_ms ? 1 : 0;
            equal += world_probe_took_ms(w, k) == took_ms ? 1 : 0;
        }
        if (below < wanted && wanted <= below + equal) {
            return took_ms;
        }
    }
    return 0;
}

/* --- faults --------------------------------------------------------------------------- */

void world_hold(struct world *w, uint64_t node)
{
    assert(world_node_at(w, node)->is_starting);
    w->nodes[node]->is_starting = false;
}

void world_restart_same(struct world *w, uint64_t node)
{
    w->repeats_ids = true;
    world_start_process(w, world_node_at(w, node));
}

void world_restart_without_disk(struct world *w, uint64_t node)
{
    struct world_node *n = world_node_at(w, node);
    struct world_store store = n->store;
    bool has_disk = n->settings.checkpoint.has_disk;

    n->settings.checkpoint.has_disk = false;
    n->store = (struct world_store){.generation = store.generation};
    world_restart(w, node, true);
    store.generation = n->store.generation;
    store.was_lost = true;
    n->store = store;
    n->settings.checkpoint.has_disk = has_disk;
}

void world_set_tcp_cut(struct world *w, uint64_t from, uint64_t to, bool is_cut)
{
    struct world_pair *pair = &w->pairs[world_pair(w, from, to)];

    if (from == to || pair->is_tcp_cut == is_cut || world_skips_pair(w, from, to)) {
        return;
    }
    world_trace(w, from, "%s node %" PRIu64 " over TCP",
            is_cut ? "can no longer reach" : "can reach", to);
    pair->is_tcp_cut = is_cut;
    w->was_split = true;
}

void world_pause_all(struct world *w)
{
    for (uint64_t i = 1; i <= w->options.nodes; i++) {
        if (w->nodes[i]->is_up) {
            world_apply(w, i, WORLD_PAUSE);
        }
    }
}

void world_resume_all(struct world *w)
{
    for (uint64_t i = 1; i <= w->options.nodes; i++) {
        world_apply(w, i, WORLD_RESUME);
    }
}

void world_set_links(struct world *w, const struct world_link *link)
{
    for (uint64_t from = 1; from <= w->options.nodes; from++) {
        for (uint64_t to = 1; to <= w->options.nodes; to++) {
            world_set_link(w, from, to, link);
        }
    }
}

void world_isolate(struct world *w, uint64_t node)
{
    for (uint64_t other = 1; other <= w->options.nodes; other++) {
        world_set_cut(w, node, other, true);
        world_set_cut(w, other, node, true);
    }
}

void world_cut_inbound(struct world *w, uint64_t node)
{
    for (uint64_t other = 1; other <= w->options.nodes; other++) {
        world_set_cut(w, other, node, true);
    }
}

void world_isolate_tcp(struct world *w, uint64_t node)
{
    for (uint64_t other = 1; other <= w->options.nodes; other++) {
        world_set_tcp_cut(w, node, other, true);
        world_set_tcp_cut(w, other, node, true);
    }
}

void world_rejoin(struct world *w, uint64_t node)
{
    for (uint64_t other = 1; other <= w->options.nodes; other++) {
        world_set_cut(w, node, other, false);
        world_set_cut(w, other, node, false);
        world_set_tcp_cut(w, node, other, false);
        world_set_tcp_cut(w, other, node, false);
    }
}

void world_partition(struct world *w, uint64_t last)
{
    for (uint64_t a = 1; a <= w->options.nodes; a++) {
        for (uint64_t b = 1; b <= w->options.nodes; b++) {
            world_set_cut(w, a, b, (a <= last) != (b <= last));
            world_set_tcp_cut(w, a, b, false);
        }
    }
}

bool world_is_cut(const struct world *w, uint64_t node)
{
    for (uint64_t other = 1; other <= w->options.nodes; other++) {
        if (world_is_tcp_cut_between(w, node, other) || world_is_tcp_cut_between(w, other, node)) {
            return true;
        }
    }
    return false;
}

void harness_pause(struct world *w, uint64_t node)
{
    world_apply(w, node, WORLD_PAUSE);
}

void harness_resume(struct world *w, uint64_t node)
{
    world_apply(w, node, WORLD_RESUME);
}

static void harness_kill(struct world *w, uint64_t node)
{
    world_apply(w, node, WORLD_KILL);
}

static void harness_lose(struct world *w, uint64_t node)
{
    world_apply(w, node, WORLD_LOSE);
}

void world_strike(struct world *w, uint64_t node, enum world_strike strike, uint64_t effects)
{
    static void (*const strikes[])(struct world *, uint64_t) = {
            [WORLD_STRIKE_NONE] = NULL,
            [WORLD_STRIKE_PAUSE] = harness_pause,
            [WORLD_STRIKE_KILL] = harness_kill,
            [WORLD_STRIKE_LOSE] = harness_lose,
            [WORLD_STRIKE_CUT] = world_isolate,
    };
    struct world_node *n = world_node_at(w, node);

    if (!world_skips(w, node)) {
        n->strike = strikes[strike];
        n->strike_after = effects;
    }
}

void world_hang_disk(struct world *w, uint64_t node, bool hangs)
{
    world_node_at(w, node)->disk_hangs = hangs && !world_skips(w, node);
    world_wake(w, world_node_at(w, node));
}

void world_fail_disk(struct world *w, uint64_t node, bool fails)
{
    world_node_at(w, node)->disk_fails = fails && !world_skips(w, node);
}

void world_slow_disk(struct world *w, uint64_t node, uint64_t sync_ms)
{
    struct world_node *n = world_node_at(w, node);

    if (n->sync_us != sync_ms * 1000 && !world_skips(w, node)) {
        world_trace(w, node, "needs %" PRIu64 " ms more for each sync", sync_ms);
        n->sync_us = sync_ms * 1000;
    }
}

bool world_has_bad_disk(const struct world *w, uint64_t node)
{
    const struct world_node *n = world_node_at(w, node);

    return n->disk_hangs || n->disk_fails || n->sync_us > 0;
}

void world_heal(struct world *w)
{
    world_end_faults(w);
    w->options.store_fails = 0.0;
    for (uint64_t i = 1; i <= w->options.nodes; i++) {
        w->nodes[i]->strike = NULL;
        world_hang_disk(w, i, false);
        world_fail_disk(w, i, false);
        world_slow_disk(w, i, 0);
    }
    for (size_t i = 0; i < w->programs_count; i++) {
        w->programs[i]->hangs = false;
        world_schedule(w, w->programs[i], w->now_us);
    }
}

size_t world_barrier(struct world *w, uint64_t node)
{
    return world_call(w, node, "{\"cmd\":\"barrier\"}");
}

void world_kill_program(struct world *w, size_t program)
{
    struct world_program *c = w->programs[program];

    if (!world_skips(w, c->node)) {
        world_exit_program(w, c, WORLD_LEFT, bytes_text("the program died"));
    }
}

void world_hang_program(struct world *w, size_t program, bool hangs)
{
    struct world_program *c = w->programs[program];

    c->hangs = hangs && !world_skips(w, c->node);
    world_schedule(w, c, w->now_us);
}

void world_set_pace(struct world *w, size_t program, uint64_t pace_us)
{
    struct world_program *c = w->programs[program];

    c->pace_us = pace_us;
    if (c->next_us > w->now_us + pace_us) {
        c->next_us = w->now_us + pace_us;
    }
    world_schedule(w, c, w->now_us);
}

/* --- identities ------------------------------------------------------------------------- */

void world_set_id(struct world *w, uint64_t node, uint64_t id)
{
    assert(!world_node_at(w, node)->is_up);
    w->nodes[node]->settings.id = id;
    w->shares_ids = true;
}

void world_set_cluster(struct world *w, uint64_t node, const char *cluster)
{
    struct world_node *n = world_node_at(w, node);

    assert(!n->is_up);
    n->settings.cluster = cluster;
}

void world_set_seed(struct world *w, uint64_t node, uint64_t seed)
{
    struct world_node *n = world_node_at(w, node);

    n->first_seed = seed;
    n->seeds_count = seed == node ? 0 : 1;
    if (n->is_up) {
        world_send_seeds(w, n);
    }
}

void world_set_protocol(
        struct world *w, uint64_t node, enum gossip_protocol protocol, bool reads_v1)
{
    world_node_at(w, node)->settings.gossip.protocol = protocol;
    harness_of(w)->ignores_v1[node] = !reads_v1;
}

void world_set_plain(struct world *w, uint64_t node, bool is_plain)
{
    world_node_at(w, node)->settings.gossip.is_plain = is_plain;
}

void harness_set_address(struct world *w, struct world_node *n, uint64_t address)
{
    uint64_t there = w->at[address];

    if (there != 0 && there != n->number) {
        assert(!w->nodes[there]->is_up);
        w->nodes[there]->address = 0;
    }
    if (n->address != 0) {
        w->at[n->address] = 0;
    }
    n->address = address;
    w->at[address] = n->number;
}

void world_move(struct world *w, uint64_t node, uint64_t address)
{
    assert(address > 0 && address <= 2 * w->options.nodes);
    if (!world_skips(w, node)) {
        harness_set_address(w, world_node_at(w, node), address);
    }
}

static void harness_expect_notice(struct world *w, const struct world_node *n)
{
    struct world_event *event =
            world_at(w, w->now_us + world_random(w, 1000000), harness_notice_move);

    event->node = n->number;
    event->life = n->life;
}

void harness_notice_move(struct world *w, const struct world_event *event)
{
    struct world_node *n = w->nodes[event->node];
    struct addr shuffle_addr = world_shuffle_addr(n->address);

    if (!n->is_up || n->life != event->life) {
        return;
    }
    if (n->is_paused || n->is_frozen) {
        harness_expect_notice(w, n);
        return;
    }
    n->settings.gossip_addr = world_gossip_addr(n->address);
    world_set_clock(w, n);
    node_address_changed(&n->core, world_clock_ms(n), &n->settings.gossip_addr, &shuffle_addr);
    world_settle(w, n);
    for (uint64_t i = 1; i <= w->options.nodes; i++) {
        if (w->nodes[i]->is_up) { /* the names of seeds are looked up again */
            world_send_seeds(w, w->nodes[i]);
        }
    }
}

void world_move_noticed(struct world *w, uint64_t node, uint64_t address)
{
    world_move(w, node, address);
    harness_expect_notice(w, w->nodes[node]);
}

uint64_t world_free_address(const struct world *w)
{
    uint64_t address = 1;

    while (w->at[address] != 0) {
        address++;
    }
    return address;
}

uint64_t world_generation(const struct world *w, uint64_t node)
{
    const struct world_node *n = world_node_at(w, node);

    return n->is_up ? n->core.options.generation : n->settings.generation;
}

/* --- keys --------------------------------------------------------------------------------- */

void world_delete(struct world *w, uint64_t node, const char *key)
{
    struct world_node *n = world_node_at(w, node);
    struct error err;

    assert(n->is_up && !n->is_paused);
    world_set_clock(w, n);
    if (gossip_kv_delete(&n->core.gossip, world_clock_ms(n), bytes_text(key), &err) != 0) {
        world_fail(w, node, "does not delete %s: %s", key, err.text);
    }
    world_settle(w, n);
}

const char *world_get(struct world *w, uint64_t node, uint64_t owner, const char *key)
{
    const struct world_node *n = world_node_at(w, node);
    const struct gossip_member *m =
            n->is_up ? node_member(&n->core, world_node_at(w, owner)->settings.id) : NULL;
    const struct kv_entry *e = m != NULL ? kv_state_get(&m->state, bytes_text(key)) : NULL;

    if (e == NULL) {
        return NULL;
    }
    (void)snprintf(harness_of(w)->text, sizeof(harness_of(w)->text), "%.*s", (int)e->value.size,
            (const char *)e->value.data);
    return harness_of(w)->text;
}

/* --- what nodes know of each other ----------------------------------------------------------- */

const struct gossip_member *harness_member(const struct world *w, uint64_t node, uint64_t other)
{
    const struct world_node *n = world_node_at(w, node);
    const struct world_node *o = world_node_at(w, other);
    char name[GOSSIP_NODE_NAME_BYTES];
    const struct gossip_id id = {.node_id = bytes_text(gossip_node_name(o->settings.id, name)),
            .generation = world_generation(w, other),
            .addr = o->settings.gossip_addr};

    return n->is_up ? gossip_members_find(&n->core.gossip.members, &id) : NULL;
}

bool world_knows(struct world *w, uint64_t node, uint64_t other)
{
    return harness_member(w, node, other) != NULL;
}

bool world_is_live(struct world *w, uint64_t node, uint64_t other)
{
    const struct gossip_member *m = harness_member(w, node, other);

    return m != NULL && gossip_member_is_live(m);
}

bool world_was_declared_dead(struct world *w, uint64_t node)
{
    for (uint64_t i = 1; i <= w->options.nodes; i++) {
        const struct gossip_member *m = harness_member(w, i, node);

        if (m != NULL && m->was_declared_dead) {
            return true;
        }
    }
    return false;
}

bool world_agrees_down(struct world *w, uint64_t node)
{
    for (uint64_t i = 1; i <= w->options.nodes; i++) {
        const struct node *n = i == node ? NULL : world_node(w, i);
        const struct gossip_member *m =
                n == NULL ? NULL : node_member(n, world_node_at(w, node)->settings.id);

        if (m != NULL && gossip_member_is_live(m)) {
            return false;
        }
    }
    return true;
}

bool world_agrees_up(struct world *w, uint64_t node)
{
    for (uint64_t i = 1; i <= w->options.nodes; i++) {
        if (w->nodes[i]->is_up && !world_is_live(w, i, node)) {
            return false;
        }
    }
    return true;
}

bool world_agrees_removed(struct world *w, uint64_t node)
{
    for (uint64_t i = 1; i <= w->options.nodes; i++) {
        if (i != node && world_knows(w, i, node)) {
            return false;
        }
    }
    return true;
}

/* Compares the visible keys; a copy need not have all tombstones. */
static bool harness_is_equal(const struct kv_state *a, const struct kv_state *b)
{
    struct bytes all = bytes_of(NULL, 0);
    const struct kv_entry *x = kv_state_first(a, all);
    const struct kv_entry *y = kv_state_first(b, all);

    while (x != NULL && y != NULL && bytes_equal(x->node.key, y->node.key) &&
            bytes_equal(x->value, y->value)) {
        x = kv_state_next(x, all);
        y = kv_state_next(y, all);
    }
    return a->max_version == b->max_version && x == NULL && y == NULL;
}

bool world_converged(struct world *w, uint64_t unused)
{
    (void)unused;
    for (uint64_t i = 1; i <= w->options.nodes; i++) {
        for (uint64_t k = 1; k <= w->options.nodes; k++) {
            const struct gossip_member *m = harness_member(w, i, k);

            if (w->nodes[i]->is_up && w->nodes[k]->is_up &&
                    (m == NULL ||
                            !harness_is_equal(&m->state, &w->nodes[k]->core.gossip.self->state))) {
                return false;
            }
        }
    }
    return true;
}
