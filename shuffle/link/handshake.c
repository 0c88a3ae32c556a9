/* Connection handshake: Hello, GREET and WELCOME. A remote's new link replaces its older links. */
#include "shuffle/link/internal.h"

#include <assert.h>
#include <inttypes.h>

#include "base/deadline.h"

void shuffle_handshake_up(struct shuffle_pool *pool, struct shuffle_link *link)
{
    struct shuffle_pool_action *up;

    shuffle_link_set_state(link, SHUFFLE_LINK_UP);
    link->deadline_ms = DEADLINE_NEVER;
    up = shuffle_link_emit(pool, link, SHUFFLE_POOL_UP, NULL);
    if (link->outgoing) {
        struct shuffle_remote *remote = shuffle_link_remote(pool, link);

        up->is_first_contact = !addr_equal(&remote->tried, &remote->reached);
        up->is_registered = remote->is_registered && !remote->registered_failed;
        remote->reached = remote->tried;
        shuffle_connect_up(pool, remote, link);
    }
    shuffle_link_update_reading(pool, link);
}

/* Returns the remote's generation from its GREET or WELCOME if known, and otherwise from gossip. */
static uint64_t generation_of(const struct shuffle_pool *pool, const struct shuffle_link *link)
{
    const struct shuffle_remote *remote = shuffle_link_remote(pool, link);

    if (link->generation != 0 || remote == NULL || link->is_introduction) {
        return link->generation;
    }
    return remote->facts.generation;
}

/* Returns the payload that this node sends to the remote in GREET or WELCOME. */
static struct shuffle_wire_greet greeting(
        const struct shuffle_pool *pool, const struct shuffle_link *link)
{
    return (struct shuffle_wire_greet){
            .version = SHUFFLE_VERSION,
            .highest_version = SHUFFLE_VERSION,
            .own_id = pool->options.id,
            .own_generation = pool->options.generation,
            .remote_id = link->node,
            .remote_generation = generation_of(pool, link),
            .hash = SHUFFLE_HASH_XXH3,
            .vnodes = pool->options.vnodes,
            .cluster = bytes_text(pool->options.cluster),
    };
}

/* Sends GREET, WELCOME or an introduction. Without memory, ends the link and returns false. */
static bool push_greeting(struct shuffle_pool *pool, struct shuffle_link *link, uint8_t tag)
{
    struct shuffle_wire_greet greet = greeting(pool, link);
    int code = link->is_introduction ? shuffle_introduction_push(pool, link, &greet)
                                     : shuffle_link_push_urgent(pool, link, tag, &greet);

    if (code != 0) {
        shuffle_link_end(pool, link, &shuffle_link_no_memory);
    }
    return code == 0;
}

/* Starts encryption if there is a cluster key for the remote. Returns false if out of memory. */
static bool encrypt(struct shuffle_pool *pool, struct shuffle_link *link)
{
    const struct keyring_key *key = shuffle_connect_key(pool, shuffle_link_remote(pool, link));

    if (key == NULL) {
        return true;
    }
    link->secure = shuffle_secure_connect(pool->options.keys, key, &pool->control);
    return link->secure != NULL;
}

void shuffle_pool_connected(struct shuffle_pool *pool, uint64_t now_ms, uint32_t number)
{
    struct shuffle_link *link = shuffle_link_find(pool, number);

    pool->now_ms = now_ms;
    if (link == NULL || link->state != SHUFFLE_LINK_CONNECTING) {
        return;
    }
    if (link->scouted != 0) {
        shuffle_link_end_scout(pool, link, true);
        return;
    }
    if (!encrypt(pool, link) ||
            shuffle_link_push_urgent(pool, link, SHUFFLE_TAG_HELLO, &pool->options.id) != 0) {
        shuffle_link_end(pool, link, &shuffle_link_no_memory);
        return;
    }
    if (link->dialect == SHUFFLE_LAMINAR_DIALECT) {
        shuffle_handshake_up(pool, link);
        return;
    }
    shuffle_link_set_state(link, SHUFFLE_LINK_GREETING);
    shuffle_congestion_on_answer(pool, link, link->asked_ms);
    link->asked_ms = now_ms;
    link->deadline_ms = now_ms + pool->options.connect_timeout_ms;
    shuffle_pool_arm(pool, link->deadline_ms);
    (void)push_greeting(pool, link, SHUFFLE_TAG_GREET);
}

void shuffle_pool_connect_failed(struct shuffle_pool *pool, uint64_t now_ms, uint32_t number,
        bool is_port_closed, const char *why)
{
    struct shuffle_link *link = shuffle_link_find(pool, number);
    struct shuffle_ending ending = {SHUFFLE_CLOSE_LOST, SHUFFLE_DROP_CONNECT, why};

    pool->now_ms = now_ms;
    if (link != NULL && link->scouted != 0) {
        shuffle_link_end_scout(pool, link, false);
    } else if (link != NULL) {
        if (!link->is_introduction) {
            shuffle_link_remote(pool, link)->is_port_closed = is_port_closed;
        }
        shuffle_link_end(pool, link, &ending);
    }
}

/* Counts the links that were accepted from this host, or from any host if `from` is NULL. */
static size_t count_accepted(const struct shuffle_pool *pool, const struct addr *from)
{
    size_t count = 0;

    for (uint32_t slot = 0; slot < pool->options.links_max; slot++) {
        const struct shuffle_link *link = pool->links[slot];

        if (link != NULL && !link->outgoing &&
                (from == NULL || addr_same_host(&link->address, from))) {
            count++;
        }
    }
    return count;
}

/* Returns the reason for refusing another connection from this address, or SHUFFLE_DROP_COUNT if
 * the connection is allowed. */
static enum shuffle_drop refusal_reason(const struct shuffle_pool *pool, const struct addr *from)
{
    if (pool->leaving) {
        return SHUFFLE_DROP_LEAVING;
    }
    if (count_accepted(pool, NULL) >= pool->options.links_max - pool->options.links_max / 4) {
        return SHUFFLE_DROP_LINK_LIMIT;
    }
    if (count_accepted(pool, from) >= pool->options.links_per_host_max) {
        return SHUFFLE_DROP_HOST_LIMIT;
    }
    return SHUFFLE_DROP_COUNT;
}

static bool is_unfinished(const struct shuffle_link *link)
{
    return link->state == SHUFFLE_LINK_HELLO || link->state == SHUFFLE_LINK_NAMED;
}

/* True for an accepted link that is idle or is still in its handshake. Evicting an idle link is
 * safe, because a Weft node reconnects when it has something to send. */
static bool is_evictable(const struct shuffle_pool *pool, const struct shuffle_link *link)
{
    return !link->outgoing &&
           (is_unfinished(link) ||
                   (link->state == SHUFFLE_LINK_UP && link->dialect == SHUFFLE_WEFT_DIALECT &&
                           link->streams_open == 0 && !link->is_read_stopped &&
                           pool->now_ms - link->received_ms >= pool->options.connect_timeout_ms));
}

/* Defines the eviction order: links with an unfinished handshake first, then the links that have
 * been silent longest. */
static bool is_evicted_before(const struct shuffle_link *link, const struct shuffle_link *other)
{
    return is_unfinished(link) != is_unfinished(other) ? is_unfinished(link)
                                                       : link->received_ms < other->received_ms;
}

/* If a connection limit is reached, evicts a link other than `newest` to make room for the next
 * connection from `from`. */
static void evict_link(
        struct shuffle_pool *pool, const struct addr *from, const struct shuffle_link *newest)
{
    struct shuffle_ending ending = {SHUFFLE_CLOSE_BUSY, refusal_reason(pool, from),
            "busy: closed to make room for another connection"};
    struct shuffle_link *first = NULL;

    if (ending.drop != SHUFFLE_DROP_HOST_LIMIT && ending.drop != SHUFFLE_DROP_LINK_LIMIT) {
        return;
    }
    for (uint32_t slot = 0; slot < pool->options.links_max; slot++) {
        struct shuffle_link *link = pool->links[slot];

        if (link != NULL && link != newest && is_evictable(pool, link) &&
                (ending.drop == SHUFFLE_DROP_LINK_LIMIT || addr_same_host(&link->address, from)) &&
                (first == NULL || is_evicted_before(link, first))) {
            first = link;
        }
    }
    if (first != NULL) {
        shuffle_link_end(pool, first, &ending);
    }
}

int shuffle_pool_accepted(
        struct shuffle_pool *pool, uint64_t now_ms, const struct addr *from, uint32_t *number)
{
    enum shuffle_drop drop = refusal_reason(pool, from);
    struct shuffle_link *link = NULL;

    pool->now_ms = now_ms;
    if (drop == SHUFFLE_DROP_COUNT) {
        link = shuffle_link_open(pool, false, from);
        drop = SHUFFLE_DROP_LINK_LIMIT;
    }
    evict_link(pool, from, link);
    if (link == NULL) {
        pool->drops[drop]++;
        return ERR_FULL;
    }
    *number = link->number;
    return 0;
}

void shuffle_handshake_hello(
        struct shuffle_pool *pool, struct shuffle_link *link, const struct frame *frame)
{
    struct shuffle_remote *remote;
    uint64_t id = 0;
    bool is_whole = shuffle_wire_decode(SHUFFLE_TAG_HELLO, frame->payload, &id);

    assert(is_whole);
    if (id == 0 || id == pool->options.id) {
        shuffle_link_reject(pool, link, SHUFFLE_CLOSE_PROTOCOL, SHUFFLE_DROP_HELLO_ID,
                "a Hello with an invalid node id");
        return;
    }
    remote = shuffle_connect_add_remote(pool, id);
    if (remote == NULL) {
        shuffle_link_reject(
                pool, link, SHUFFLE_CLOSE_BUSY, SHUFFLE_DROP_LINK_LIMIT, "too many peers");
        return;
    }
    link->node = id;
    remote->accepted_count++;
    shuffle_link_set_state(link, SHUFFLE_LINK_NAMED);
    link->deadline_ms = DEADLINE_NEVER;
    shuffle_pool_arm(pool, pool->now_ms + pool->options.peer_timeout_ms);
    shuffle_connect_remote_alive(pool, remote);
}

/* Marks the older Weft links from the same remote as replaced by `newer`. Links in state HELD are
 * closed immediately. Established links stay open until their remaining input has been read. */
static void supersede(struct shuffle_pool *pool, const struct shuffle_link *newer)
{
    for (uint32_t slot = 0; slot < pool->options.links_max; slot++) {
        struct shuffle_link *link = pool->links[slot];

        if (link == NULL || link == newer || link->outgoing || link->node != newer->node ||
                link->dialect != SHUFFLE_WEFT_DIALECT || shuffle_link_is_closing(link)) {
            continue;
        }
        if (link->state == SHUFFLE_LINK_HELD) {
            shuffle_link_close(pool, link, &shuffle_link_superseded);
            continue;
        }
        link->is_superseded = true;
        link->deadline_ms = pool->now_ms + pool->options.connect_timeout_ms / 2;
        shuffle_pool_arm(pool, pool->now_ms + SHUFFLE_SUPERSEDED_QUIET_MS);
    }
}

void shuffle_handshake_welcome_held(struct shuffle_pool *pool, uint64_t node)
{
    struct shuffle_link *held = NULL;

    for (uint32_t slot = 0; slot < pool->options.links_max; slot++) {
        struct shuffle_link *link = pool->links[slot];

        if (link == NULL || link->node != node || link->outgoing) {
            continue;
        }
        if (link->is_superseded) {
            return;
        }
        if (link->state == SHUFFLE_LINK_HELD) {
            held = link;
        }
    }
    if (held != NULL && push_greeting(pool, held, SHUFFLE_TAG_WELCOME)) {
        shuffle_handshake_up(pool, held);
    }
}

static int check_identity(const struct shuffle_wire_greet *ours,
        const struct shuffle_wire_greet *theirs, struct error *err)
{
    if (theirs->own_id != ours->remote_id) {
        return error_set(err, SHUFFLE_CLOSE_ID,
                "expected node %" PRIu64 ", but node %" PRIu64 " answered", ours->remote_id,
                theirs->own_id);
    }
    if (theirs->remote_id != ours->own_id) {
        return error_set(err, SHUFFLE_CLOSE_ID, "this is node %" PRIu64 ", not %" PRIu64,
                ours->own_id, theirs->remote_id);
    }
    if (theirs->remote_generation != 0 && theirs->remote_generation != ours->own_generation) {
        return error_set(err, SHUFFLE_CLOSE_GENERATION,
                "this node has generation %" PRIu64 ", not %" PRIu64, ours->own_generation,
                theirs->remote_generation);
    }
    if (theirs->own_generation < ours->remote_generation) {
        return error_set(err, SHUFFLE_CLOSE_GENERATION,
                "node %" PRIu64 " already has generation %" PRIu64 ", which is newer than %" PRIu64,
                ours->remote_id, ours->remote_generation, theirs->own_generation);
    }
    return SHUFFLE_CLOSE_NONE;
}

/* Checks that the remote's greeting is compatible with ours. The remote must have the id
 * `ours->remote_id`, and a generation of at least `ours->remote_generation`. Returns
 * SHUFFLE_CLOSE_NONE, or the close reason with a message in `err`. */
static int check_compatible(const struct shuffle_wire_greet *ours,
        const struct shuffle_wire_greet *theirs, struct error *err)
{
    if (theirs->version != SHUFFLE_VERSION) {
        return error_set(err, SHUFFLE_CLOSE_VERSION,
                "this node uses protocol version %u, and the other node uses %u", SHUFFLE_VERSION,
                theirs->version);
    }
    if (!bytes_equal(theirs->cluster, ours->cluster)) {
        return error_set(err, SHUFFLE_CLOSE_CLUSTER, "this node belongs to cluster \"%.*s\"",
                ours->cluster.size < 64 ? (int)ours->cluster.size : 64,
                (const char *)ours->cluster.data);
    }
    if (theirs->hash != SHUFFLE_HASH_XXH3) {
        return error_set(err, SHUFFLE_CLOSE_HASH,
                "this node uses partitioning hash %u, and the other node uses %u",
                SHUFFLE_HASH_XXH3, theirs->hash);
    }
    if (theirs->vnodes != ours->vnodes) {
        return error_set(err, SHUFFLE_CLOSE_VNODES,
                "shuffle.vnodes is %" PRIu32 " on node %" PRIu64 ", and %" PRIu32
                " on node %" PRIu64,
                ours->vnodes, ours->own_id, theirs->vnodes, theirs->own_id);
    }
    return check_identity(ours, theirs, err);
}

/* Closes the link if gossip has shown that the generation at its other end is too old, and returns
 * whether it did. A later generation may have been upgraded. */
static bool refuse_if_old(struct shuffle_pool *pool, struct shuffle_link *link)
{
    const struct shuffle_remote *remote = shuffle_link_remote(pool, link);

    if (!remote->facts.is_too_old || link->generation > remote->facts.generation) {
        return false;
    }
    shuffle_link_reject(pool, link, SHUFFLE_CLOSE_VERSION, SHUFFLE_DROP_GREET,
            "this cluster needs Weft 0.16 or later; upgrade the older node");
    return true;
}

void shuffle_handshake_refuse_old_links(struct shuffle_pool *pool, uint64_t node)
{
    for (uint32_t slot = 0; slot < pool->options.links_max; slot++) {
        struct shuffle_link *link = pool->links[slot];

        if (link != NULL && link->node == node &&
                (link->state == SHUFFLE_LINK_UP || link->state == SHUFFLE_LINK_HELD)) {
            (void)refuse_if_old(pool, link);
        }
    }
}

bool shuffle_handshake_check_greeting(
        struct shuffle_pool *pool, struct shuffle_link *link, uint8_t tag, struct bytes payload)
{
    struct shuffle_wire_greet ours = greeting(pool, link);
    struct shuffle_wire_greet greet;
    struct error err;
    enum shuffle_close_reason reason;

    if (!shuffle_wire_decode(SHUFFLE_TAG_GREET, payload, &greet)) {
        shuffle_link_reject_frame(pool, link, SHUFFLE_DROP_MALFORMED, tag, payload.size);
        return false;
    }
    reason = (enum shuffle_close_reason)check_compatible(&ours, &greet, &err);
    if (reason != SHUFFLE_CLOSE_NONE) {
        shuffle_link_reject(pool, link, reason, SHUFFLE_DROP_GREET, "%s", err.text);
        return false;
    }
    link->generation = greet.own_generation;
    return !refuse_if_old(pool, link);
}

void shuffle_handshake_greet(
        struct shuffle_pool *pool, struct shuffle_link *link, const struct frame *frame)
{
    link->dialect = SHUFFLE_WEFT_DIALECT;
    if (shuffle_handshake_check_greeting(pool, link, frame->tag, frame->payload)) {
        supersede(pool, link);
        shuffle_link_set_state(link, SHUFFLE_LINK_HELD);
        shuffle_handshake_welcome_held(pool, link->node);
    }
}

void shuffle_handshake_welcome(
        struct shuffle_pool *pool, struct shuffle_link *link, const struct frame *frame)
{
    if (shuffle_handshake_check_greeting(pool, link, frame->tag, frame->payload)) {
        shuffle_congestion_on_answer(pool, link, link->asked_ms);
        shuffle_handshake_up(pool, link);
    }
}
