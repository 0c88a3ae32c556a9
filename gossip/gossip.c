#include "gossip/gossip.h"

#include <assert.h>
#include <string.h>

#include "base/deadline.h"
#include "base/hash.h"
#include "base/macros.h"
#include "base/xmalloc.h"

struct gossip_options gossip_options_default(uint64_t interval_ms)
{
    const uint64_t quarter_hour_ms = UINT64_C(15) * 60 * 1000;

    return (struct gossip_options){
            .interval_ms = interval_ms,
            .protocol = GOSSIP_PROTOCOL_AUTO,
            .fanout = 3,
            .phi = {.threshold = 8.0,
                    .window = 1000,
                    .max_interval_ms = (uint32_t)MAX(4 * interval_ms, 10000),
                    .prior_ms = (uint32_t)interval_ms,
                    .min_mean_ms = (uint32_t)interval_ms},
            .dead_grace_ms = quarter_hour_ms,
            .tombstone_grace_ms = quarter_hour_ms,
            .late_intervals = 2,
            .members_max = 4096,
            .value_max_bytes = 8 << 10,
            .node_state_max_bytes = 1 << 20,
            .remote_max_bytes = 64 << 20,
    };
}

static void assert_bounds(const struct gossip_options *o)
{
    assert(o->cluster.size > 0 && o->cluster.size <= GOSSIP_CLUSTER_MAX_BYTES);
    assert(o->self.node_id.size > 0);
    assert(o->interval_ms > 0);
    assert(o->fanout > 0 && o->fanout <= GOSSIP_FANOUT_MAX);
    assert(o->members_max > 0 && o->phi.window > 0);
    assert(o->value_max_bytes <= 65000);
}

int gossip_init(
        struct gossip *g, const struct gossip_options *options, uint64_t now_ms, struct error *err)
{
    assert_bounds(options);
    *g = (struct gossip){.options = *options,
            .members = {.now_ms = now_ms, .dead_grace_ms = options->dead_grace_ms},
            .suspects = {.next_step_ms = DEADLINE_NEVER},
            .started_ms = now_ms,
            .next_round_ms = now_ms,
            .next_removed_addr_ms = now_ms + GOSSIP_REMOVED_RETRY_MS};
    if (!addr_is_target(&options->self.addr)) {
        char text[ADDR_TEXT_BYTES];

        return error_set(err, ERR_INVALID,
                "cannot advertise the gossip address \"%s\", because other nodes cannot send to it",
                addr_format(&options->self.addr, text));
    }
    prng_init(&g->prng, options->seed);
    g->own_budget.max_bytes = options->node_state_max_bytes + options->self.node_id.size +
                              GOSSIP_PUBLISH_RESERVE_BYTES;
    g->remote_budget.max_bytes = options->remote_max_bytes;
    gossip_members_init(&g->members, options->members_max, &g->options.phi);
    gossip_removed_init(&g->removed, GOSSIP_REMOVED_MAX);
    gossip_versions_init(&g->versions, options->protocol, options->members_max + GOSSIP_SEEDS_MAX);
    gossip_ranking_init(&g->ranking, options->members_max + 1);
    gossip_targets_init(&g->targets, options->members_max);
    gossip_decoder_init(&g->decoder);
    gossip_encoder_init(&g->encoder);
    gossip_sending_init(&g->sending);
    gossip_early_init(&g->early);
    g->self = xmalloc_check(gossip_members_add(&g->members, &options->self, &g->own_budget));
    memcpy(g->cluster, options->cluster.data, options->cluster.size);
    g->options.cluster = bytes_of(g->cluster, options->cluster.size);
    g->cluster_hash = hash_xxh3(g->options.cluster);
    g->options.self = g->self->id;
    g->self->is_self = true;
    g->self->is_hidden = options->is_passive;
    gossip_reach_start(&g->reach, now_ms);
    g->self->heartbeat++;
    return 0;
}

void gossip_close(struct gossip *g)
{
    gossip_sending_close(&g->sending);
    gossip_receiving_close(&g->receiving);
    gossip_encoder_close(&g->encoder);
    gossip_decoder_close(&g->decoder);
    gossip_targets_close(&g->targets);
    gossip_ranking_close(&g->ranking);
    gossip_versions_close(&g->versions);
    gossip_removed_close(&g->removed);
    gossip_members_close(&g->members);
    *g = (struct gossip){0};
}

/* --- time --------------------------------------------------------------- */

uint64_t gossip_deadline_ms(const struct gossip *g)
{
    uint64_t due_ms = gossip_failure_detector_deadline_ms(&g->members);

    due_ms = deadline_earlier(due_ms, g->next_round_ms);
    due_ms = deadline_earlier(due_ms, g->early.next_round_ms);
    due_ms = deadline_earlier(due_ms, g->early.offer_due_ms);
    return deadline_earlier(due_ms, g->suspects.next_step_ms);
}

/* GOSSIP_PAUSED is reported only if other nodes may have declared this node dead. The silence that
 * they observe is longer than the pause. It starts up to one interval earlier, and ends up to
 * GOSSIP_SPREAD_INTERVALS later, when the next heartbeat reaches them. */
void gossip_paused(struct gossip *g, uint64_t pause_ms)
{
    const struct gossip_phi_options *phi = &g->options.phi;
    uint64_t more_ms = (1 + GOSSIP_SPREAD_INTERVALS) * g->options.interval_ms;
    double silence_ms = (double)(pause_ms + more_ms);

    if (silence_ms > phi->threshold * (double)phi->min_mean_ms && pause_ms > g->pause_ms) {
        g->pause_ms = pause_ms;
    }
}

void gossip_update_clock(struct gossip *g, uint64_t now_ms)
{
    uint64_t due_ms = gossip_deadline_ms(g);
    uint64_t late_max_ms = g->options.late_intervals * g->options.interval_ms;
    uint64_t round_late_ms = now_ms > g->next_round_ms ? now_ms - g->next_round_ms : 0;

    assert(now_ms >= g->members.now_ms);
    g->members.now_ms = now_ms;
    gossip_members_clear_cache(&g->members);
    g->counters.latest_round_ms = MAX(g->counters.latest_round_ms, round_late_ms);
    if (late_max_ms > 0 && now_ms > due_ms && now_ms - due_ms > late_max_ms) {
        gossip_paused(g, round_late_ms);
        gossip_failure_detector_discount_pause(
                &g->members, now_ms - due_ms, g->options.interval_ms);
        g->next_round_ms = now_ms;
    }
}

/* --- rounds ------------------------------------------------------------- */

static bool is_own_addr(const struct gossip *g, const struct addr *addr)
{
    return addr_equal(addr, &g->self->id.addr);
}

static void send_syn(struct gossip *g, const struct addr *to)
{
    (void)gossip_send_syn(g, &(struct gossip_pending_syn){.to = *to, .is_compact = true});
}

/* Collects the addresses that this round may contact. Each address is classed as live or dead
 * according to the member that uses it. An address whose member has been removed counts as dead. */
static void gather_candidates(struct gossip *g)
{
    struct gossip_targets *t = &g->targets;

    t->live.count = 0;
    t->dead.count = 0;
    t->known.count = 0;
    for (size_t i = 0; i < g->versions.high_water; i++) {
        const struct gossip_version_record *record = &g->versions.records[i];
        const struct gossip_member *m = record->latest;

        if (record->member_count == 0 || is_own_addr(g, &record->addr)) {
            continue;
        }
        t->known.addrs[t->known.count++] = record->addr;
        if (m != NULL && m->is_live) {
            t->live.addrs[t->live.count++] = record->addr;
        } else if (m == NULL || m->is_dead) {
            t->dead.addrs[t->dead.count++] = record->addr;
        }
    }
}

static void pick_targets(struct gossip *g)
{
    struct addr targets[GOSSIP_TARGETS_MAX];
    struct addr seeds[GOSSIP_SEEDS_MAX];
    size_t seed_count = 0;
    size_t count;

    for (size_t i = 0; i < g->seed_count; i++) {
        if (!is_own_addr(g, &g->seeds[i])) {
            seeds[seed_count++] = g->seeds[i];
        }
    }
    gather_candidates(g);
    count = gossip_targets_pick(
            &g->targets, seeds, seed_count, g->options.fanout, &g->prng, targets);
    for (size_t i = 0; i < count; i++) {
        send_syn(g, &targets[i]);
    }
}

/* Periodically sends a Syn to the address of a removed member, so that a long partition can heal.
 * An address that belongs to a seed or a known member is skipped. */
static void try_removed_addr(struct gossip *g)
{
    size_t first;

    if (g->members.now_ms < g->next_removed_addr_ms) {
        return;
    }
    first = prng_below(&g->prng, GOSSIP_REMOVED_RETRY_COUNT);
    g->next_removed_addr_ms = g->members.now_ms + GOSSIP_REMOVED_RETRY_MS;
    for (size_t i = 0; i < GOSSIP_REMOVED_RETRY_COUNT; i++) {
        const struct gossip_removed_entry *entry =
                gossip_removed_latest(&g->removed, (first + i) % GOSSIP_REMOVED_RETRY_COUNT);

        if (addr_is_target(&entry->addr) && !is_own_addr(g, &entry->addr) &&
                !gossip_versions_has(&g->versions, &entry->addr)) {
            send_syn(g, &entry->addr);
            return;
        }
    }
}

/* Garbage-collects tombstones, at most GOSSIP_COLLECTIONS_PER_GRACE times per grace period. If a
 * peer is in the middle of copying a member's entries, a collection forces it to start again. If
 * collections were frequent, a new node might never finish copying a large state. */
static void collect_tombstones(struct gossip *g)
{
    uint64_t grace_ms = g->options.tombstone_grace_ms;
    bool any = false;

    if (g->members.now_ms < g->next_collection_ms) {
        return;
    }
    for (size_t i = 0; i < g->members.count; i++) {
        struct gossip_member *m = g->members.list[i];

        if (kv_state_collect(&m->state, g->members.now_ms, grace_ms)) {
            gossip_members_add_event(&g->members, m, GOSSIP_KEY_DROPPED);
            any = true;
        }
    }
    if (any) {
        g->next_collection_ms = g->members.now_ms + grace_ms / GOSSIP_COLLECTIONS_PER_GRACE;
    }
}

/* Replaces this node's expired TTL entries with tombstones. chitchat does not do this, so the step
 * is skipped if `is_plain` is set. */
static void expire_entries(struct gossip *g)
{
    if (!g->options.is_plain &&
            kv_state_expire(&g->self->state, g->members.now_ms, g->options.tombstone_grace_ms)) {
        gossip_members_add_event(&g->members, g->self, GOSSIP_KEY);
    }
}

static void run_round(struct gossip *g)
{
    uint64_t next_ms = g->next_round_ms + g->options.interval_ms;

    if (g->resumed_round_ms > g->members.now_ms) {
        next_ms = g->resumed_round_ms;
    }
    /* Schedule the next round. Rounds that have been missed entirely are skipped. */
    g->next_round_ms =
            next_ms > g->members.now_ms ? next_ms : g->members.now_ms + g->options.interval_ms;
    g->counters.rounds++;
    gossip_reach_begin_round(&g->reach);
    gossip_early_refill(&g->early);
    gossip_versions_reassign(&g->versions, &g->members);
    gossip_members_clear_cache(&g->members); /* The steps below change the members. */
    pick_targets(g);
    try_removed_addr(g);
    g->self->heartbeat++;
    expire_entries(g);
    collect_tombstones(g);
    gossip_failure_detector_check(&g->members, false);
    gossip_room_evict(g);
}

void gossip_tick(struct gossip *g, uint64_t now_ms)
{
    gossip_update_clock(g, now_ms);
    if (now_ms >= g->next_round_ms) {
        /* Discard any unsent reply, because it may refer to members that this round removes. */
        gossip_send_discard(g);
        run_round(g);
    } else {
        gossip_failure_detector_check(&g->members, true);
    }
    gossip_early_tick(g);
    gossip_suspects_tick(g);
}

/* --- actions ----------------------------------------------------------- */

static bool next_datagram(struct gossip *g, struct gossip_action *action)
{
    *action = (struct gossip_action){.kind = GOSSIP_SEND};
    if (!gossip_send_next(g, &action->to, &action->datagram)) {
        return false;
    }
    g->counters.sent_packets++;
    g->counters.sent_bytes += action->datagram.size;
    return true;
}

static bool next_pause(struct gossip *g, struct gossip_action *action)
{
    if (g->pause_ms == 0) {
        return false;
    }
    *action = (struct gossip_action){
            .kind = GOSSIP_PAUSED, .member = g->self, .pause_ms = g->pause_ms};
    g->pause_ms = 0;
    return true;
}

static bool next_addr_event(
        struct gossip *g, enum gossip_event kind, struct addr *addr, struct gossip_action *action)
{
    if (addr->family == ADDR_NONE) {
        return false;
    }
    *action = (struct gossip_action){.kind = kind, .to = *addr, .member = g->self};
    *addr = (struct addr){.family = ADDR_NONE};
    return true;
}

bool gossip_next(struct gossip *g, struct gossip_action *action)
{
    return next_pause(g, action) || next_addr_event(g, GOSSIP_UNANSWERED, &g->unanswered, action) ||
           next_addr_event(g, GOSSIP_FOREIGN, &g->foreign, action) ||
           next_addr_event(g, GOSSIP_TOO_LARGE, &g->too_large, action) ||
           next_datagram(g, action) || gossip_members_next_event(&g->members, action);
}

/* --- addresses ---------------------------------------------------------- */

void gossip_announce(struct gossip *g, uint64_t now_ms)
{
    gossip_update_clock(g, now_ms);
    if (g->self->is_hidden) {
        g->self->is_hidden = false;
        gossip_reach_start(&g->reach, now_ms);
        g->resumed_round_ms = g->next_round_ms;
        g->next_round_ms = now_ms;
    }
}

bool gossip_change_identity(struct gossip *g, uint64_t generation, const struct addr *addr)
{
    const struct gossip_id id = {
            .node_id = g->self->id.node_id, .generation = generation, .addr = *addr};

    if (gossip_members_find(&g->members, &id) != NULL) {
        return false;
    }
    gossip_send_discard(g);
    gossip_members_clear_cache(&g->members);
    gossip_members_rename(&g->members, g->self, generation, addr);
    /* Peers copy the new identity's state from scratch, so they cannot have missed a tombstone. */
    g->self->state.last_gc_version = 0;
    g->options.self = g->self->id;
    g->counters.exchanges = 0;
    gossip_early_forget_identity(g);
    g->started_ms = g->members.now_ms;
    gossip_reach_start(&g->reach, g->members.now_ms);
    g->next_round_ms = g->members.now_ms;
    return true;
}

void gossip_seeds(struct gossip *g, const struct addr *addrs, size_t count)
{
    g->seed_count = 0;
    for (size_t i = 0; i < count && g->seed_count < GOSSIP_SEEDS_MAX; i++) {
        if (addr_is_target(&addrs[i]) &&
                !gossip_addrs_contain(g->seeds, g->seed_count, &addrs[i])) {
            g->seeds[g->seed_count++] = addrs[i];
        }
    }
    gossip_versions_seeds(&g->versions, g->seeds, g->seed_count);
}

/* --- queries ------------------------------------------------------------ */

size_t gossip_live_count(const struct gossip *g)
{
    size_t count = 0;

    for (size_t i = 0; i < g->members.count; i++) {
        count += g->members.list[i]->is_live ? 1 : 0;
    }
    return count;
}

bool gossip_is_unreachable(const struct gossip *g)
{
    return gossip_reach_is_unreachable(&g->reach, g->members.now_ms) && !g->self->is_hidden &&
           gossip_live_count(g) > 0;
}

void gossip_check(const struct gossip *g)
{
    gossip_members_check(&g->members);
    gossip_versions_check(&g->versions);
    gossip_suspects_check(g);
    assert(gossip_members_find(&g->members, &g->self->id) == g->self);
    assert(g->self->heartbeat > 0);
    assert(!g->self->is_live && !g->self->is_dead);
    assert(g->own_budget.used_bytes <= g->own_budget.max_bytes);
    assert(g->remote_budget.used_bytes <= g->remote_budget.max_bytes);
    assert(g->sending.pending_count <= GOSSIP_PENDING_MAX);
    assert(g->early.tokens <= GOSSIP_EARLY_BURST_SYNS);
}
