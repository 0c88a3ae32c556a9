/* Keeps the table of remotes (remote.h), and connects to them: chooses addresses, retries with
 * back-off, and queues frames meanwhile. */
#include "shuffle/link/internal.h"

#include <inttypes.h>
#include <stdarg.h>
#include <stdio.h>
#include <stdlib.h>

#include "base/array.h"
#include "base/macros.h"
#include "base/sort.h"
#include "base/xmalloc.h"

/* For each state, a bit mask of the states that may follow it (see remote.h). */
static const uint8_t next_states[] = {
        [SHUFFLE_REMOTE_IDLE] = 1 << SHUFFLE_REMOTE_RESOLVING | 1 << SHUFFLE_REMOTE_CONNECTING |
                                1 << SHUFFLE_REMOTE_BACKOFF,
        [SHUFFLE_REMOTE_RESOLVING] = 1 << SHUFFLE_REMOTE_CONNECTING | 1 << SHUFFLE_REMOTE_BACKOFF,
        [SHUFFLE_REMOTE_CONNECTING] = 0xff & ~(1 << SHUFFLE_REMOTE_IDLE),
        [SHUFFLE_REMOTE_LINKED] = 1 << SHUFFLE_REMOTE_IDLE | 1 << SHUFFLE_REMOTE_BACKOFF |
                                  1 << SHUFFLE_REMOTE_STOPPED,
        [SHUFFLE_REMOTE_BACKOFF] = 1 << SHUFFLE_REMOTE_IDLE,
        [SHUFFLE_REMOTE_STOPPED] = 1 << SHUFFLE_REMOTE_IDLE,
};

static void set_state(struct shuffle_remote *remote, enum shuffle_remote_state state)
{
    assert((next_states[remote->state] & 1 << state) != 0);
    remote->state = state;
}

/* --- the table of remotes --- */

struct shuffle_remote *shuffle_remotes_find(const struct shuffle_remotes *remotes, uint64_t id)
{
    size_t position = sort_pointer_position(remotes->items, remotes->count, id);

    if (position < remotes->count && remotes->items[position]->id == id) {
        return remotes->items[position];
    }
    return NULL;
}

struct shuffle_remote *shuffle_connect_add_remote(struct shuffle_pool *pool, uint64_t id)
{
    struct shuffle_remotes *remotes = &pool->remotes;
    struct shuffle_remote *remote = shuffle_remotes_find(remotes, id);
    size_t position = sort_pointer_position(remotes->items, remotes->count, id);

    if (remote != NULL || remotes->count == pool->options.remotes_max) {
        return remote;
    }
    remote = xmalloc(sizeof(*remote));
    *remote = (struct shuffle_remote){.id = id, .backoff_ms = pool->options.reconnect_min_ms};
    outbox_init(
            &remote->pending, pool->options.blocks, &pool->control, pool->options.queue_max_bytes);
    *ARRAY_PUSH_AT(remotes->items, remotes->count, position) = remote;
    return remote;
}

void shuffle_connect_free_remote(struct shuffle_pool *pool, struct shuffle_remote *remote)
{
    struct shuffle_remotes *remotes = &pool->remotes;
    bool is_busy = remote->state == SHUFFLE_REMOTE_RESOLVING ||
                   remote->state == SHUFFLE_REMOTE_CONNECTING ||
                   remote->state == SHUFFLE_REMOTE_LINKED;

    if (!shuffle_remote_is_known(remote) && !is_busy && remote->accepted_count == 0) {
        assert(outbox_is_empty(&remote->pending));
        array_remove(remotes->items, &remotes->count,
                sort_pointer_position(remotes->items, remotes->count, remote->id), 1,
                sizeof(*remotes->items));
        free(remote);
    }
}

/* --- facts about remotes --- */

static bool is_wanted(const struct shuffle_pool *pool, const struct shuffle_remote *remote)
{
    return !pool->leaving && pool->now_ms < remote->wanted_until_ms;
}

static void end_backoff(struct shuffle_pool *pool, struct shuffle_remote *remote)
{
    set_state(remote, SHUFFLE_REMOTE_IDLE);
    if (is_wanted(pool, remote)) {
        shuffle_connect_start(pool, remote);
    }
}

/* Resets the back-off after the remote's generation or address has changed, because an attempt
 * that failed before may succeed now. */
static void facts_changed(struct shuffle_pool *pool, struct shuffle_remote *remote)
{
    remote->backoff_ms = pool->options.reconnect_min_ms;
    if (remote->state == SHUFFLE_REMOTE_BACKOFF || remote->state == SHUFFLE_REMOTE_STOPPED) {
        end_backoff(pool, remote);
    }
}

void shuffle_connect_remote_alive(struct shuffle_pool *pool, struct shuffle_remote *remote)
{
    if (remote->state == SHUFFLE_REMOTE_BACKOFF) {
        facts_changed(pool, remote);
    }
}

static bool is_valid_target(const struct shuffle_pool *pool, const struct addr *address)
{
    return addr_is_target(address) && !addr_equal(address, &pool->listening);
}

/* Closes an outgoing link to an earlier generation of the remote. */
static void drop_stale_link(struct shuffle_pool *pool, struct shuffle_remote *remote)
{
    struct shuffle_link *link = shuffle_link_find(pool, remote->link);
    bool is_weft;

    if (link == NULL || link->state != SHUFFLE_LINK_UP) {
        return;
    }
    is_weft = link->dialect == SHUFFLE_WEFT_DIALECT;
    if (is_weft != remote->facts.speaks_weft ||
            (is_weft && link->generation < remote->facts.generation)) {
        shuffle_link_reject(pool, link, SHUFFLE_CLOSE_GENERATION, SHUFFLE_DROP_COUNT,
                "the other node has restarted");
    }
}

static void attempt_failed(struct shuffle_pool *pool, struct shuffle_remote *remote, int code);

/* Fails an attempt that has not tried any address. */
__attribute__((format(printf, 4, 5))) static void give_up(
        struct shuffle_pool *pool, struct shuffle_remote *remote, int code, const char *format, ...)
{
    va_list args;

    va_start(args, format);
    (void)vsnprintf(remote->why, sizeof(remote->why), format, args);
    va_end(args);
    remote->has_tried_address = false;
    remote->close_reason = SHUFFLE_CLOSE_NONE;
    attempt_failed(pool, remote, code);
}

/* Continues connecting once the remote's address has been looked up. If the lookup has returned the
 * same address that has just failed, gives up instead. */
static void continue_resolving(struct shuffle_pool *pool, struct shuffle_remote *remote)
{
    if (remote->state != SHUFFLE_REMOTE_RESOLVING || remote->discovered.family == ADDR_NONE) {
        return;
    }
    if (addr_equal(&remote->discovered, &remote->failed)) {
        attempt_failed(pool, remote, ERR_IO);
    } else {
        shuffle_connect_start(pool, remote);
    }
}

int shuffle_pool_update_remote(
        struct shuffle_pool *pool, uint64_t now_ms, const struct shuffle_remote_facts *facts)
{
    struct shuffle_remote *remote;
    bool has_changed;

    pool->now_ms = now_ms;
    if (facts->id == 0 || facts->id == pool->options.id) {
        return 0;
    }
    remote = shuffle_connect_add_remote(pool, facts->id);
    if (remote == NULL) {
        return ERR_FULL;
    }
    has_changed = remote->facts.generation != facts->generation;
    remote->is_member = true;
    remote->facts = *facts;
    if (is_valid_target(pool, &facts->address)) {
        has_changed = has_changed || !addr_equal(&facts->address, &remote->tried);
        remote->discovered = facts->address;
    } else {
        remote->discovered = (struct addr){.family = ADDR_NONE};
    }
    continue_resolving(pool, remote);
    drop_stale_link(pool, remote);
    if (remote->facts.is_too_old) {
        shuffle_handshake_refuse_old_links(pool, remote->id);
    }
    if (has_changed) {
        facts_changed(pool, remote);
    }
    return 0;
}

void shuffle_pool_remove_remote(struct shuffle_pool *pool, uint64_t now_ms, uint64_t id)
{
    struct shuffle_remote *remote = shuffle_remotes_find(&pool->remotes, id);

    pool->now_ms = now_ms;
    if (remote == NULL) {
        return;
    }
    pool->latest = 0; /* the cached link may belong to this remote */
    remote->is_member = false;
    remote->facts = (struct shuffle_remote_facts){.id = id};
    remote->discovered = (struct addr){.family = ADDR_NONE};
    if (remote->state == SHUFFLE_REMOTE_RESOLVING) {
        give_up(pool, remote, ERR_NOT_FOUND, "node %" PRIu64 " is unknown", id);
    }
    shuffle_connect_free_remote(pool, remote);
}

int shuffle_pool_register(
        struct shuffle_pool *pool, uint64_t now_ms, uint64_t id, const struct addr *address)
{
    struct shuffle_remote *remote;

    pool->now_ms = now_ms;
    if (id == 0 || id == pool->options.id || !is_valid_target(pool, address)) {
        return ERR_INVALID;
    }
    remote = shuffle_connect_add_remote(pool, id);
    if (remote == NULL) {
        return ERR_FULL;
    }
    remote->is_registered = true;
    remote->registered_addr = *address;
    remote->registered_failed = false;
    facts_changed(pool, remote);
    return 0;
}

/* --- attempts --- */

static void set_deadline(
        struct shuffle_pool *pool, struct shuffle_remote *remote, uint64_t deadline_ms)
{
    remote->deadline_ms = deadline_ms;
    shuffle_pool_arm(pool, deadline_ms);
}

static void begin_resolving(struct shuffle_pool *pool, struct shuffle_remote *remote)
{
    set_state(remote, SHUFFLE_REMOTE_RESOLVING);
    set_deadline(pool, remote, pool->now_ms + pool->options.connect_timeout_ms);
    shuffle_pool_emit(pool, SHUFFLE_POOL_RESOLVE)->node = remote->id;
}

static bool has_keys(const struct shuffle_pool *pool)
{
    return pool->options.keys != NULL && pool->options.keys->count > 0;
}

/* For a cluster member, uses the common key that was found through gossip. Any other remote is
 * assumed to have the primary key, which is first in the keyring. */
const struct keyring_key *shuffle_connect_key(
        const struct shuffle_pool *pool, const struct shuffle_remote *remote)
{
    if (!has_keys(pool)) {
        return NULL;
    }
    return remote->is_member ? keyring_find(pool->options.keys, remote->facts.key)
                             : &pool->options.keys->keys[0];
}

bool shuffle_connect_may_connect(
        const struct shuffle_pool *pool, const struct shuffle_remote *remote)
{
    return !has_keys(pool) || pool->options.is_insecure ||
           shuffle_connect_key(pool, remote) != NULL;
}

static void begin_connecting(
        struct shuffle_pool *pool, struct shuffle_remote *remote, const struct addr *address)
{
    struct shuffle_link *link;

    if (!shuffle_connect_may_connect(pool, remote)) {
        give_up(pool, remote, ERR_IO,
                "node %" PRIu64 " has no cluster key in common with this node", remote->id);
        return;
    }
    link = shuffle_link_open(pool, true, address);
    if (link == NULL) {
        give_up(pool, remote, ERR_FULL, "all %" PRIu32 " connections are in use",
                pool->options.links_max);
        return;
    }
    link->node = remote->id;
    link->dialect = remote->facts.speaks_weft ? SHUFFLE_WEFT_DIALECT : SHUFFLE_LAMINAR_DIALECT;
    remote->link = link->number;
    remote->tried = *address;
    set_state(remote, SHUFFLE_REMOTE_CONNECTING);
    (void)shuffle_link_emit(pool, link, SHUFFLE_POOL_CONNECT, NULL);
}

/* The registered address is preferred to the discovered one. */
void shuffle_connect_start(struct shuffle_pool *pool, struct shuffle_remote *remote)
{
    if (remote->is_registered && !remote->registered_failed) {
        begin_connecting(pool, remote, &remote->registered_addr);
    } else if (remote->discovered.family != ADDR_NONE) {
        begin_connecting(pool, remote, &remote->discovered);
    } else if (remote->is_member) {
        begin_resolving(pool, remote);
    } else {
        attempt_failed(pool, remote, ERR_IO);
    }
}

static void end_round(struct shuffle_remote *remote)
{
    remote->registered_failed = false;
    remote->failed = (struct addr){.family = ADDR_NONE};
    remote->link = 0;
}

/* Reports the result of each barrier that was waiting for the link. */
static void report_barriers(
        struct shuffle_pool *pool, struct shuffle_remote *remote, int code, const char *why)
{
    for (size_t i = 0; i < remote->barriers_count; i++) {
        shuffle_pool_emit_result(pool, SHUFFLE_POOL_BARRIER_SENT, remote->id, code, why)->cut_id =
                remote->barriers[i];
    }
    remote->barriers_count = 0;
}

void shuffle_connect_drop_pending(
        struct shuffle_pool *pool, struct shuffle_remote *remote, int code, const char *why)
{
    report_barriers(pool, remote, code, why);
    pool->drops[SHUFFLE_DROP_UNSENT] += remote->pending.queued_frames;
    outbox_close(&remote->pending);
}

static struct shuffle_pool_action *emit_unreachable(
        struct shuffle_pool *pool, const struct shuffle_remote *remote, int code)
{
    struct shuffle_pool_action *action =
            shuffle_pool_emit_result(pool, SHUFFLE_POOL_UNREACHABLE, remote->id, code, remote->why);

    action->has_tried_address = remote->has_tried_address;
    action->reason = remote->close_reason;
    action->was_just_reachable = remote->ups != remote->ups_at_failure;
    return action;
}

/* Gives up connecting: reports UNREACHABLE, drops the queued frames, and enters the state `next`.
 * The caller has stored the reason in `remote->why`. */
static void end_failed_round(struct shuffle_pool *pool, struct shuffle_remote *remote, int code,
        enum shuffle_remote_state next)
{
    end_round(remote);
    emit_unreachable(pool, remote, code)->is_port_closed = remote->is_port_closed;
    remote->is_port_closed = false;
    remote->ups_at_failure = remote->ups;
    shuffle_connect_drop_pending(pool, remote, code, remote->why);
    set_state(remote, next);
}

/* Returns the maximum back-off while a link to the remote is needed. The maximum is low, because
 * streams wait for a connection only for a limited time. */
static uint64_t wanted_backoff_max_ms(const struct shuffle_pool *pool)
{
    return MAX(pool->options.reconnect_min_ms, SHUFFLE_RECONNECT_MS);
}

/* Returns the next back-off with a random jitter of up to 25% either way, and doubles the back-off
 * for the attempt after that. */
static uint64_t next_backoff_ms(struct shuffle_pool *pool, struct shuffle_remote *remote)
{
    uint64_t base_ms = remote->backoff_ms;
    uint64_t jittered_ms = base_ms - base_ms / 4 + prng_below(&pool->prng, base_ms / 2 + 1);

    if (is_wanted(pool, remote) && base_ms > wanted_backoff_max_ms(pool)) {
        return wanted_backoff_max_ms(pool);
    }
    remote->backoff_ms = base_ms > pool->options.reconnect_max_ms / 2
                                 ? pool->options.reconnect_max_ms
                                 : base_ms * 2;
    return jittered_ms;
}

/* Reports the remote as unreachable and starts the back-off. The caller has stored the reason in
 * `remote->why`. */
static void attempt_failed(struct shuffle_pool *pool, struct shuffle_remote *remote, int code)
{
    end_failed_round(pool, remote, code, SHUFFLE_REMOTE_BACKOFF);
    set_deadline(pool, remote, pool->now_ms + next_backoff_ms(pool, remote));
}

/* Handles an address that is unreachable or belongs to another node. Forgets the address if it came
 * from gossip, and tries the remote's next address. */
static void address_failed(struct shuffle_pool *pool, struct shuffle_remote *remote)
{
    remote->registered_failed |= remote->is_registered;
    if (addr_equal(&remote->discovered, &remote->tried)) {
        remote->discovered = (struct addr){.family = ADDR_NONE};
    }
    remote->failed = remote->tried;
    remote->link = 0;
    shuffle_connect_start(pool, remote);
}

static void lost_while_linked(struct shuffle_pool *pool, struct shuffle_remote *remote,
        const struct shuffle_ending *ending)
{
    enum shuffle_advice advice = shuffle_close_reason_advice(ending->reason);
    bool was_short = pool->now_ms - remote->up_ms < pool->options.connect_timeout_ms;
    bool is_repeated = was_short && remote->was_short;

    end_round(remote);
    remote->was_short = was_short;
    if (advice == SHUFFLE_ADVICE_STOP) {
        set_state(remote, SHUFFLE_REMOTE_STOPPED);
        return;
    }
    if (advice == SHUFFLE_ADVICE_RESOLVE && addr_equal(&remote->discovered, &remote->tried)) {
        remote->discovered = (struct addr){.family = ADDR_NONE};
    }
    /* If the network has failed, and not the remote, a longer back-off would not help. */
    if (!was_short || ending->reason == SHUFFLE_CLOSE_LOST) {
        remote->backoff_ms = pool->options.reconnect_min_ms;
    }
    if (is_repeated) {
        set_state(remote, SHUFFLE_REMOTE_BACKOFF);
        set_deadline(pool, remote, pool->now_ms + next_backoff_ms(pool, remote));
        return;
    }
    set_state(remote, SHUFFLE_REMOTE_IDLE);
}

/* True if the expected node has refused the link for now, so no other address would help. */
static bool is_temporary_refusal(
        const struct shuffle_remote *remote, enum shuffle_close_reason reason)
{
    /* The node at the registered address has restarted, and gossip has not reported that yet. */
    if (reason == SHUFFLE_CLOSE_GENERATION) {
        return remote->is_registered && !remote->registered_failed;
    }
    return reason == SHUFFLE_CLOSE_BUSY || reason == SHUFFLE_CLOSE_LEAVING ||
           reason == SHUFFLE_CLOSE_SUPERSEDED;
}

void shuffle_connect_lost(struct shuffle_pool *pool, struct shuffle_remote *remote,
        const struct shuffle_ending *ending)
{
    char address[ADDR_TEXT_BYTES];

    (void)snprintf(remote->why, sizeof(remote->why), "node %" PRIu64 " at %s: %s", remote->id,
            addr_format(&remote->tried, address), ending->text);
    remote->has_tried_address = true;
    remote->close_reason = ending->reason;
    if (remote->state == SHUFFLE_REMOTE_LINKED) {
        lost_while_linked(pool, remote, ending);
    } else if (pool->leaving || is_temporary_refusal(remote, ending->reason)) {
        attempt_failed(pool, remote, ERR_IO);
    } else if (shuffle_close_reason_advice(ending->reason) == SHUFFLE_ADVICE_STOP) {
        end_failed_round(pool, remote, ERR_INVALID, SHUFFLE_REMOTE_STOPPED);
    } else {
        address_failed(pool, remote);
    }
    shuffle_connect_free_remote(pool, remote);
}

void shuffle_connect_up(
        struct shuffle_pool *pool, struct shuffle_remote *remote, struct shuffle_link *link)
{
    bool was_empty = outbox_is_empty(&link->out);

    set_state(remote, SHUFFLE_REMOTE_LINKED);
    remote->up_ms = pool->now_ms;
    remote->ups++;
    remote->wanted_until_ms = 0;
    link->count.frames_out += remote->pending.queued_frames;
    pool->count.frames_out += remote->pending.queued_frames;
    outbox_take(&link->out, &remote->pending);
    if (was_empty && !outbox_is_empty(&link->out)) {
        shuffle_link_request_write(pool, link);
    }
    report_barriers(pool, remote, 0, "");
}

/* Fails an attempt for which gossip has supplied no valid target, and reports why. */
static void give_up_without_address(struct shuffle_pool *pool, struct shuffle_remote *remote)
{
    const struct addr *address = &remote->facts.address;
    char text[ADDR_TEXT_BYTES];

    if (address->family == ADDR_NONE || is_valid_target(pool, address)) {
        give_up(pool, remote, ERR_NOT_FOUND,
                "node %" PRIu64 " is known, but has not published its shuffle:addr", remote->id);
    } else if (addr_is_target(address)) {
        give_up(pool, remote, ERR_NOT_FOUND,
                "node %" PRIu64
                " has the same shuffle.advertise as this node, %s; change one of them",
                remote->id, addr_format(address, text));
    } else {
        give_up(pool, remote, ERR_NOT_FOUND,
                "node %" PRIu64 " has the shuffle.advertise %s, to which nobody can connect",
                remote->id, addr_format(address, text));
    }
}

void shuffle_connect_tick(struct shuffle_pool *pool, struct shuffle_remote *remote)
{
    if (remote->state != SHUFFLE_REMOTE_RESOLVING && remote->state != SHUFFLE_REMOTE_BACKOFF) {
        return;
    }
    if (pool->leaving && remote->state == SHUFFLE_REMOTE_RESOLVING) {
        give_up(pool, remote, ERR_IO, "this node is leaving");
    } else if (pool->now_ms < remote->deadline_ms) {
        shuffle_pool_arm(pool, remote->deadline_ms);
    } else if (remote->state == SHUFFLE_REMOTE_BACKOFF) {
        end_backoff(pool, remote);
    } else if (remote->failed.family != ADDR_NONE || remote->registered_failed) {
        attempt_failed(pool, remote, ERR_IO);
    } else {
        give_up_without_address(pool, remote);
    }
}

/* --- requests for a link --- */

void shuffle_pool_want(struct shuffle_pool *pool, uint64_t now_ms, uint64_t id)
{
    struct shuffle_remote *remote = shuffle_remotes_find(&pool->remotes, id);
    struct error err;

    pool->now_ms = now_ms;
    if (remote == NULL || !shuffle_remote_is_known(remote)) {
        (void)error_set(&err, 0, "node %" PRIu64 " is unknown", id);
        shuffle_pool_emit_result(pool, SHUFFLE_POOL_UNREACHABLE, id, ERR_NOT_FOUND, err.text);
        return;
    }
    if (remote->state == SHUFFLE_REMOTE_LINKED) {
        return;
    }
    if (pool->leaving || remote->state == SHUFFLE_REMOTE_STOPPED) {
        (void)emit_unreachable(pool, remote, ERR_INVALID);
        return;
    }
    remote->wanted_until_ms =
            now_ms + SHUFFLE_RECONNECT_TIMEOUTS * pool->options.connect_timeout_ms;
    if (remote->state == SHUFFLE_REMOTE_IDLE) {
        shuffle_connect_start(pool, remote);
    } else if (remote->state == SHUFFLE_REMOTE_BACKOFF) {
        set_deadline(pool, remote, MIN(remote->deadline_ms, now_ms + wanted_backoff_max_ms(pool)));
    }
}
