/* Connects to peers: chooses addresses, retries with back-off, and queues frames meanwhile. */
#include "base/macros.h"
#include "shuffle/link/internal.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>

static void store_failure(struct shuffle_remote *peer, const char *format, ...)
        __attribute__((format(printf, 2, 3)));

/* Records the error message for a connection attempt that failed before any address was tried. */
static void store_failure(struct shuffle_remote *peer, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    (void)vsnprintf(peer->why, sizeof(peer->why), format, args);
    va_end(args);
    peer->close_message_at = 0;
    peer->close_reason = SHUFFLE_CLOSE_NONE;
}

/* --- facts about peers --- */

struct shuffle_remote *shuffle_connect_add_peer(struct shuffle_pool *pool, uint64_t id)
{
    struct shuffle_remote *peer = shuffle_remotes_find(&pool->peers, id);

    if (peer != NULL) {
        return peer;
    }
    peer = shuffle_remotes_add(&pool->peers, id);
    if (peer != NULL) {
        outbox_init(&peer->pending, pool->options.blocks, &pool->control,
                pool->options.queue_max_bytes);
        peer->backoff_ms = pool->options.reconnect_min_ms;
    }
    return peer;
}

static bool is_wanted(const struct shuffle_pool *pool, const struct shuffle_remote *peer)
{
    return !pool->leaving && pool->now_ms < peer->wanted_until_ms;
}

static void end_backoff(struct shuffle_pool *pool, struct shuffle_remote *peer)
{
    shuffle_remote_set_state(peer, SHUFFLE_REMOTE_IDLE);
    if (is_wanted(pool, peer)) {
        shuffle_connect_start(pool, peer);
    }
}

/* Resets the back-off after the peer's generation or address has changed, because an attempt
 * that failed before may succeed now. */
static void facts_changed(struct shuffle_pool *pool, struct shuffle_remote *peer)
{
    peer->backoff_ms = pool->options.reconnect_min_ms;
    if (peer->state == SHUFFLE_REMOTE_BACKOFF || peer->state == SHUFFLE_REMOTE_STOPPED) {
        end_backoff(pool, peer);
    }
}

void shuffle_connect_peer_alive(struct shuffle_pool *pool, struct shuffle_remote *peer)
{
    if (peer->state == SHUFFLE_REMOTE_BACKOFF) {
        facts_changed(pool, peer);
    }
}

static bool is_valid_target(const struct shuffle_pool *pool, const struct addr *address)
{
    return addr_is_target(address) && !addr_equal(address, &pool->listening);
}

/* Closes an outgoing link to an earlier generation of the peer. */
static void drop_stale_link(struct shuffle_pool *pool, struct shuffle_remote *peer)
{
    static const struct shuffle_ending ending = {SHUFFLE_CLOSE_GENERATION, SHUFFLE_DROP_COUNT,
            "generation: the other node has restarted"};
    struct shuffle_link *link = shuffle_link_find(pool, peer->link);
    bool is_weft;

    if (link == NULL || link->state != SHUFFLE_LINK_UP) {
        return;
    }
    is_weft = link->dialect == SHUFFLE_WEFT_DIALECT;
    if (is_weft != peer->speaks_weft || (is_weft && link->generation < peer->generation)) {
        shuffle_link_close(pool, link, &ending);
    }
}

static void attempt_failed(struct shuffle_pool *pool, struct shuffle_remote *peer, int code);

/* Continues connecting once the peer's address has been looked up. If the lookup has returned the
 * same address that has just failed, gives up instead. */
static void continue_resolving(struct shuffle_pool *pool, struct shuffle_remote *peer)
{
    if (peer->state != SHUFFLE_REMOTE_RESOLVING || peer->discovered.family == ADDR_NONE) {
        return;
    }
    if (addr_equal(&peer->discovered, &peer->failed)) {
        attempt_failed(pool, peer, ERR_IO);
    } else {
        shuffle_connect_start(pool, peer);
    }
}

int shuffle_pool_peer(
        struct shuffle_pool *pool, uint64_t now_ms, const struct shuffle_remote_facts *facts)
{
    struct shuffle_remote *peer;
    bool has_changed;

    pool->now_ms = now_ms;
    if (facts->id == 0 || facts->id == pool->options.id) {
        return 0;
    }
    peer = shuffle_connect_add_peer(pool, facts->id);
    if (peer == NULL) {
        return ERR_FULL;
    }
    has_changed = peer->generation != facts->generation;
    peer->is_member = true;
    peer->generation = facts->generation;
    peer->speaks_weft = facts->speaks_weft;
    peer->key = facts->key;
    if (is_valid_target(pool, &facts->address)) {
        has_changed = has_changed || !addr_equal(&facts->address, &peer->tried);
        peer->discovered = facts->address;
    } else {
        peer->discovered = (struct addr){.family = ADDR_NONE};
    }
    continue_resolving(pool, peer);
    drop_stale_link(pool, peer);
    if (has_changed) {
        facts_changed(pool, peer);
    }
    return 0;
}

void shuffle_pool_peer_gone(struct shuffle_pool *pool, uint64_t now_ms, uint64_t id)
{
    struct shuffle_remote *peer = shuffle_remotes_find(&pool->peers, id);

    pool->now_ms = now_ms;
    if (peer == NULL) {
        return;
    }
    pool->latest = 0; /* the cached link may belong to this peer */
    peer->is_member = false;
    peer->generation = 0;
    peer->speaks_weft = false;
    peer->key = 0;
    peer->discovered = (struct addr){.family = ADDR_NONE};
    if (peer->state == SHUFFLE_REMOTE_RESOLVING) {
        store_failure(peer, "node %" PRIu64 " is unknown", id);
        attempt_failed(pool, peer, ERR_NOT_FOUND);
    }
    shuffle_connect_free_peer(pool, peer);
}

int shuffle_pool_register(
        struct shuffle_pool *pool, uint64_t now_ms, uint64_t id, const struct addr *address)
{
    struct shuffle_remote *peer;

    pool->now_ms = now_ms;
    if (id == 0 || id == pool->options.id || !is_valid_target(pool, address)) {
        return ERR_INVALID;
    }
    peer = shuffle_connect_add_peer(pool, id);
    if (peer == NULL) {
        return ERR_FULL;
    }
    peer->is_registered = true;
    peer->registered_addr = *address;
    peer->registered_failed = false;
    facts_changed(pool, peer);
    return 0;
}

void shuffle_connect_free_peer(struct shuffle_pool *pool, struct shuffle_remote *peer)
{
    bool is_busy = peer->state == SHUFFLE_REMOTE_RESOLVING ||
                   peer->state == SHUFFLE_REMOTE_CONNECTING || peer->state == SHUFFLE_REMOTE_LINKED;

    if (!shuffle_remote_is_known(peer) && !is_busy && peer->accepted_count == 0) {
        shuffle_remotes_remove(&pool->peers, peer);
    }
}

/* --- attempts --- */

static void set_deadline(
        struct shuffle_pool *pool, struct shuffle_remote *peer, uint64_t deadline_ms)
{
    peer->deadline_ms = deadline_ms;
    shuffle_pool_arm(pool, deadline_ms);
}

static void begin_resolving(struct shuffle_pool *pool, struct shuffle_remote *peer)
{
    shuffle_remote_set_state(peer, SHUFFLE_REMOTE_RESOLVING);
    set_deadline(pool, peer, pool->now_ms + pool->options.connect_timeout_ms);
    shuffle_pool_emit(pool, SHUFFLE_POOL_RESOLVE)->action.peer = peer->id;
}

static bool has_keys(const struct shuffle_pool *pool)
{
    return pool->options.keys != NULL && pool->options.keys->count > 0;
}

/* For a cluster member, uses the common key that was found through gossip. Any other peer is
 * assumed to have the primary key, which is first in the keyring. */
const struct keyring_key *shuffle_connect_key(
        const struct shuffle_pool *pool, const struct shuffle_remote *peer)
{
    if (!has_keys(pool)) {
        return NULL;
    }
    return peer->is_member ? keyring_find(pool->options.keys, peer->key)
                           : &pool->options.keys->keys[0];
}

static bool may_connect(const struct shuffle_pool *pool, const struct shuffle_remote *peer)
{
    return !has_keys(pool) || pool->options.is_insecure || shuffle_connect_key(pool, peer) != NULL;
}

static void begin_connecting(
        struct shuffle_pool *pool, struct shuffle_remote *peer, const struct addr *address)
{
    struct shuffle_link *link;
    struct shuffle_pool_event *event;

    if (!may_connect(pool, peer)) {
        store_failure(
                peer, "node %" PRIu64 " has no cluster key in common with this node", peer->id);
        attempt_failed(pool, peer, ERR_IO);
        return;
    }
    link = shuffle_link_open(pool, true, address);
    if (link == NULL) {
        store_failure(peer, "all %" PRIu32 " connections are in use", pool->options.links_max);
        attempt_failed(pool, peer, ERR_FULL);
        return;
    }
    link->peer = peer->id;
    link->dialect = peer->speaks_weft ? SHUFFLE_WEFT_DIALECT : SHUFFLE_LAMINAR_DIALECT;
    peer->link = link->number;
    peer->tried = *address;
    shuffle_remote_set_state(peer, SHUFFLE_REMOTE_CONNECTING);
    event = shuffle_pool_emit(pool, SHUFFLE_POOL_CONNECT);
    event->action.link = link->number;
    event->action.peer = peer->id;
    event->action.address = *address;
}

void shuffle_connect_start(struct shuffle_pool *pool, struct shuffle_remote *peer)
{
    const struct addr *address = shuffle_remote_candidate(peer);

    if (address != NULL) {
        begin_connecting(pool, peer, address);
    } else if (peer->is_member) {
        begin_resolving(pool, peer);
    } else {
        attempt_failed(pool, peer, ERR_IO);
    }
}

static void end_round(struct shuffle_remote *peer)
{
    peer->registered_failed = false;
    peer->failed = (struct addr){.family = ADDR_NONE};
    peer->link = 0;
}

/* Reports the result of each barrier that was waiting for the link. */
static void report_barriers(
        struct shuffle_pool *pool, struct shuffle_remote *peer, int code, const char *why)
{
    for (size_t i = 0; i < peer->barriers_count; i++) {
        shuffle_pool_emit_result(pool, SHUFFLE_POOL_BARRIER_SENT, peer->id, code, why)
                ->action.cut_id = peer->barriers[i];
    }
    peer->barriers_count = 0;
}

void shuffle_connect_drop_pending(
        struct shuffle_pool *pool, struct shuffle_remote *peer, int code, const char *why)
{
    report_barriers(pool, peer, code, why);
    pool->drops[SHUFFLE_DROP_UNSENT] += peer->pending.queued_frames;
    outbox_close(&peer->pending);
}

static struct shuffle_pool_action *emit_unreachable(
        struct shuffle_pool *pool, const struct shuffle_remote *peer, int code)
{
    struct shuffle_pool_event *event =
            shuffle_pool_emit_result(pool, SHUFFLE_POOL_UNREACHABLE, peer->id, code, peer->why);

    event->action.has_tried_address = peer->close_message_at != 0;
    event->action.reason = peer->close_reason;
    event->action.was_just_reachable = peer->ups != peer->ups_at_failure;
    return &event->action;
}

/* Gives up connecting: reports UNREACHABLE, drops the queued frames, and enters the state `next`.
 * The caller has stored the reason in `peer->why`. */
static void end_failed_round(struct shuffle_pool *pool, struct shuffle_remote *peer, int code,
        enum shuffle_remote_state next)
{
    end_round(peer);
    emit_unreachable(pool, peer, code)->is_port_closed = peer->is_port_closed;
    peer->is_port_closed = false;
    peer->ups_at_failure = peer->ups;
    shuffle_connect_drop_pending(pool, peer, code, peer->why);
    shuffle_remote_set_state(peer, next);
}

/* Returns the maximum back-off while a link to the peer is needed. The maximum is low, because
 * streams wait for a connection only for a limited time. */
static uint64_t wanted_backoff_max_ms(const struct shuffle_pool *pool)
{
    return MAX(pool->options.reconnect_min_ms, SHUFFLE_RECONNECT_MS);
}

/* Returns the next back-off with a random jitter of up to 25% either way, and doubles the back-off
 * for the attempt after that. */
static uint64_t next_backoff_ms(struct shuffle_pool *pool, struct shuffle_remote *peer)
{
    uint64_t base_ms = peer->backoff_ms;
    uint64_t jittered_ms = base_ms - base_ms / 4 + prng_below(&pool->prng, base_ms / 2 + 1);

    if (is_wanted(pool, peer) && base_ms > wanted_backoff_max_ms(pool)) {
        return wanted_backoff_max_ms(pool);
    }
    peer->backoff_ms = base_ms > pool->options.reconnect_max_ms / 2 ? pool->options.reconnect_max_ms
                                                                    : base_ms * 2;
    return jittered_ms;
}

/* Reports the peer as unreachable and starts the back-off. The caller has stored the reason in
 * `peer->why`. */
static void attempt_failed(struct shuffle_pool *pool, struct shuffle_remote *peer, int code)
{
    end_failed_round(pool, peer, code, SHUFFLE_REMOTE_BACKOFF);
    set_deadline(pool, peer, pool->now_ms + next_backoff_ms(pool, peer));
}

/* Handles an address that is unreachable or belongs to another node. Forgets the address if it came
 * from gossip, and tries the peer's next address. */
static void address_failed(struct shuffle_pool *pool, struct shuffle_remote *peer)
{
    if (peer->is_registered && !peer->registered_failed) {
        peer->registered_failed = true;
    }
    if (addr_equal(&peer->discovered, &peer->tried)) {
        peer->discovered = (struct addr){.family = ADDR_NONE};
    }
    peer->failed = peer->tried;
    peer->link = 0;
    shuffle_connect_start(pool, peer);
}

static void store_reason(struct shuffle_remote *peer, const struct shuffle_ending *ending)
{
    char address[ADDR_TEXT_BYTES];
    size_t at = (size_t)snprintf(peer->why, sizeof(peer->why), "node %" PRIu64 " at %s: ", peer->id,
            addr_format(&peer->tried, address));

    (void)snprintf(peer->why + at, sizeof(peer->why) - at, "%s", ending->text);
    peer->close_message_at = at + shuffle_close_reason_message_at(ending->reason, ending->text);
    peer->close_reason = ending->reason;
}

static void lost_while_connecting(
        struct shuffle_pool *pool, struct shuffle_remote *peer, const struct shuffle_ending *ending)
{
    switch (ending->reason) {
    case SHUFFLE_CLOSE_BUSY:
    case SHUFFLE_CLOSE_LEAVING:
    case SHUFFLE_CLOSE_SUPERSEDED:
        attempt_failed(pool, peer, ERR_IO);
        return;
    default:
        break;
    }
    if (ending->reason == SHUFFLE_CLOSE_GENERATION && peer->is_registered &&
            !peer->registered_failed) {
        /* The expected node answered at the registered address, but it has restarted and gossip has
         * not reported the new generation yet. */
        attempt_failed(pool, peer, ERR_IO);
    } else if (shuffle_close_reason_advice(ending->reason) == SHUFFLE_ADVICE_STOP) {
        end_failed_round(pool, peer, ERR_INVALID, SHUFFLE_REMOTE_STOPPED);
    } else {
        address_failed(pool, peer);
    }
}

static void lost_while_linked(
        struct shuffle_pool *pool, struct shuffle_remote *peer, const struct shuffle_ending *ending)
{
    enum shuffle_advice advice = shuffle_close_reason_advice(ending->reason);
    bool was_short = pool->now_ms - peer->up_ms < pool->options.connect_timeout_ms;
    bool is_repeated = was_short && peer->was_short;

    end_round(peer);
    peer->was_short = was_short;
    if (advice == SHUFFLE_ADVICE_STOP) {
        shuffle_remote_set_state(peer, SHUFFLE_REMOTE_STOPPED);
        return;
    }
    if (advice == SHUFFLE_ADVICE_RESOLVE && addr_equal(&peer->discovered, &peer->tried)) {
        peer->discovered = (struct addr){.family = ADDR_NONE};
    }
    if (ending->reason == SHUFFLE_CLOSE_LOST) {
        /* The network failed, not the peer, so a longer back-off would not help. */
        peer->backoff_ms = pool->options.reconnect_min_ms;
    }
    if (is_repeated) {
        shuffle_remote_set_state(peer, SHUFFLE_REMOTE_BACKOFF);
        set_deadline(pool, peer, pool->now_ms + next_backoff_ms(pool, peer));
        return;
    }
    if (!was_short) {
        peer->backoff_ms = pool->options.reconnect_min_ms;
    }
    shuffle_remote_set_state(peer, SHUFFLE_REMOTE_IDLE);
}

void shuffle_connect_lost(
        struct shuffle_pool *pool, struct shuffle_remote *peer, const struct shuffle_ending *ending)
{
    store_reason(peer, ending);
    if (peer->state == SHUFFLE_REMOTE_LINKED) {
        lost_while_linked(pool, peer, ending);
    } else if (pool->leaving) {
        attempt_failed(pool, peer, ERR_IO);
    } else {
        lost_while_connecting(pool, peer, ending);
    }
    shuffle_connect_free_peer(pool, peer);
}

void shuffle_connect_up(
        struct shuffle_pool *pool, struct shuffle_remote *peer, struct shuffle_link *link)
{
    bool was_empty = outbox_is_empty(&link->out);

    shuffle_remote_set_state(peer, SHUFFLE_REMOTE_LINKED);
    peer->up_ms = pool->now_ms;
    peer->ups++;
    peer->wanted_until_ms = 0;
    link->count.frames_out += peer->pending.queued_frames;
    pool->count.frames_out += peer->pending.queued_frames;
    outbox_take(&link->out, &peer->pending);
    if (was_empty && !outbox_is_empty(&link->out)) {
        shuffle_link_request_write(pool, link);
    }
    report_barriers(pool, peer, 0, "");
}

void shuffle_connect_leave(struct shuffle_pool *pool, struct shuffle_remote *peer)
{
    if (peer->state == SHUFFLE_REMOTE_RESOLVING) {
        store_failure(peer, "this node is leaving");
        attempt_failed(pool, peer, ERR_IO);
    }
}

static void resolving_timed_out(struct shuffle_pool *pool, struct shuffle_remote *peer)
{
    bool has_failed = peer->failed.family != ADDR_NONE || peer->registered_failed;

    if (!has_failed) {
        store_failure(peer, "node %" PRIu64 " is known, but has not published its shuffle:addr",
                peer->id);
    }
    attempt_failed(pool, peer, has_failed ? ERR_IO : ERR_NOT_FOUND);
}

void shuffle_connect_tick(struct shuffle_pool *pool, struct shuffle_remote *peer)
{
    bool is_timed =
            peer->state == SHUFFLE_REMOTE_RESOLVING || peer->state == SHUFFLE_REMOTE_BACKOFF;

    if (!is_timed) {
        return;
    }
    if (pool->now_ms < peer->deadline_ms) {
        shuffle_pool_arm(pool, peer->deadline_ms);
        return;
    }
    if (peer->state == SHUFFLE_REMOTE_RESOLVING) {
        resolving_timed_out(pool, peer);
    } else {
        end_backoff(pool, peer);
    }
    shuffle_connect_free_peer(pool, peer);
}

/* --- requests for a link --- */

void shuffle_pool_want(struct shuffle_pool *pool, uint64_t now_ms, uint64_t id)
{
    struct shuffle_remote *peer = shuffle_remotes_find(&pool->peers, id);
    struct error err;

    pool->now_ms = now_ms;
    if (peer == NULL || !shuffle_remote_is_known(peer)) {
        (void)error_set(&err, 0, "node %" PRIu64 " is unknown", id);
        shuffle_pool_emit_result(pool, SHUFFLE_POOL_UNREACHABLE, id, ERR_NOT_FOUND, err.text);
        return;
    }
    if (peer->state == SHUFFLE_REMOTE_LINKED) {
        return;
    }
    if (pool->leaving || peer->state == SHUFFLE_REMOTE_STOPPED) {
        (void)emit_unreachable(pool, peer, ERR_INVALID);
        return;
    }
    peer->wanted_until_ms = now_ms + SHUFFLE_RECONNECT_TIMEOUTS * pool->options.connect_timeout_ms;
    if (peer->state == SHUFFLE_REMOTE_IDLE) {
        shuffle_connect_start(pool, peer);
    } else if (peer->state == SHUFFLE_REMOTE_BACKOFF) {
        set_deadline(pool, peer, MIN(peer->deadline_ms, now_ms + wanted_backoff_max_ms(pool)));
    }
}
