#include "shuffle/link/congestion.h"

#include "base/macros.h"
#include "shuffle/link/internal.h"

enum {
    /* The kernel reports room after sending half of the limit. These bound the desired wait. */
    DRAIN_MIN_MS = 2,
    DRAIN_MAX_MS = 8,
    /* If the kernel runs dry after a longer wait, the network was stalled, and not this process. */
    LATE_WAKEUP_MS = 50,

    CONFIRM_MS = 250,
    CONFIRM_TOKEN = 0, /* The number in a PONG that confirms progress, and answers no PING. */
    /* A shorter piece may belong to a PING, and confirmations must not provoke each other. */
    PIECE_MIN_BYTES = 64,
    /* A node keeps sending PONGs for this long after its backlog has drained. During a cut, two
     * nodes may have no records for each other while their other records still fill the link. */
    RECENT_BACKLOG_MS = 4000,

    FULL_MS = 500, /* A connection is full if its queue has not been empty for this long. */
    SILENT_MS = 1000, /* A connection is stuck if nothing arrives for this long after a PING. */
    /* The time after which a new connection would itself be found to be stuck. */
    PROBATION_MS = SHUFFLE_PING_AFTER_MS + 2 * SILENT_MS,
};

/* --- the unsent limit --- */

bool shuffle_congestion_needs_limit(const struct shuffle_pool *pool, uint32_t number)
{
    const struct shuffle_link *link = shuffle_link_find(pool, number);

    return link != NULL && link->outgoing && link->dialect == SHUFFLE_WEFT_DIALECT;
}

size_t shuffle_congestion_adjust_limit(size_t limit, uint64_t waited_ms, bool has_run_dry)
{
    if (waited_ms < DRAIN_MIN_MS || (has_run_dry && waited_ms < LATE_WAKEUP_MS)) {
        return MIN(2 * limit, SHUFFLE_UNSENT_MAX_BYTES);
    }
    if (has_run_dry) {
        return limit;
    }
    for (; waited_ms > DRAIN_MAX_MS && limit > SHUFFLE_UNSENT_MIN_BYTES; waited_ms /= 2) {
        limit /= 2;
    }
    return limit;
}

/* --- contact --- */

/* Shows the peer that this node's own connection works. A missing connection is opened only if one
 * frame holds up the peer's link, because a message that needs an answer may wait after it. */
static void exercise_outgoing_link(struct shuffle_pool *pool, uint64_t peer, bool is_same_frame)
{
    struct shuffle_link *link = shuffle_link_find(pool, shuffle_pool_link_to(pool, peer));

    if (link == NULL) {
        if (is_same_frame) {
            shuffle_pool_want(pool, pool->now_ms, peer);
        }
    } else if (link->dialect == SHUFFLE_WEFT_DIALECT && !shuffle_link_has_output(link)) {
        (void)shuffle_link_push_number(pool, link, SHUFFLE_TAG_PING, pool->now_ms);
    }
}

static void confirm_progress(struct shuffle_pool *pool, struct shuffle_link *link)
{
    bool is_same_frame = link->confirmed_frames == link->count.frames_in;

    if (is_same_frame) {
        shuffle_link_remote(pool, link)->slow_frame_until_ms = pool->now_ms + SILENT_MS;
    }
    if (!shuffle_link_has_output(link)) {
        (void)shuffle_link_push_number(pool, link, SHUFFLE_TAG_PONG, CONFIRM_TOKEN);
    }
    exercise_outgoing_link(pool, link->peer, is_same_frame);
    link->confirmed_frames = link->count.frames_in;
    link->confirmed_ms = pool->now_ms;
    (void)shuffle_link_emit(pool, link, SHUFFLE_POOL_HALF_CONTACT, NULL);
}

/* True if an answer to the peer may have to wait. A PONG then reaches the peer one round trip
 * sooner than if the peer had to ask for it. */
static bool has_backlog_for(const struct shuffle_pool *pool, uint64_t peer)
{
    const struct shuffle_link *link = shuffle_link_find(pool, shuffle_pool_link_to(pool, peer));

    return link != NULL && shuffle_link_has_output(link) &&
           pool->now_ms > link->queued_since_ms + DRAIN_MAX_MS;
}

void shuffle_congestion_on_input(struct shuffle_pool *pool, struct shuffle_link *link)
{
    struct shuffle_remote *remote;

    if (link->state == SHUFFLE_LINK_GREETING) {
        (void)shuffle_link_emit(pool, link, SHUFFLE_POOL_HALF_CONTACT, NULL);
    }
    if (link->outgoing || link->state != SHUFFLE_LINK_UP || link->dialect != SHUFFLE_WEFT_DIALECT) {
        return;
    }
    remote = shuffle_link_remote(pool, link);
    remote->heard_until_ms = pool->now_ms + 2 * (uint64_t)CONFIRM_MS;
    if (has_backlog_for(pool, link->peer)) {
        remote->backlog_until_ms = pool->now_ms + RECENT_BACKLOG_MS;
    }
    if (shuffle_input_held_bytes(link) >= PIECE_MIN_BYTES) {
        remote->arriving_until_ms = pool->now_ms + SILENT_MS;
    } else if (pool->now_ms >= remote->backlog_until_ms) {
        return;
    }
    if (pool->now_ms >= link->confirmed_ms + CONFIRM_MS) {
        confirm_progress(pool, link);
    }
}

/* A PONG has the layout of a PING. */
static bool is_confirmation(struct bytes pong)
{
    uint64_t token;

    return shuffle_wire_decode(SHUFFLE_TAG_PING, pong, &token) && token == CONFIRM_TOKEN;
}

void shuffle_congestion_on_pong(
        struct shuffle_pool *pool, struct shuffle_link *link, struct bytes payload)
{
    struct shuffle_remote *remote = shuffle_link_remote(pool, link);

    remote->was_stuck = false;
    if (pool->now_ms < remote->heard_until_ms) {
        (void)shuffle_link_emit(pool, link, SHUFFLE_POOL_CONTACT, NULL);
    } else if (is_confirmation(payload)) {
        (void)shuffle_link_emit(pool, link, SHUFFLE_POOL_HALF_CONTACT, NULL);
    }
}

/* The link names its peer only after further round trips, so the peer is guessed from its host. */
void shuffle_congestion_on_accepted(struct shuffle_pool *pool, const struct addr *from)
{
    for (size_t i = 0; i < pool->peers.count; i++) {
        const struct shuffle_remote *remote = pool->peers.items[i];

        if (remote->state == SHUFFLE_REMOTE_LINKED && remote->accepted_count == 0 &&
                addr_same_host(&remote->reached, from)) {
            shuffle_pool_emit(pool, SHUFFLE_POOL_HALF_CONTACT)->action.peer = remote->id;
            return;
        }
    }
}

/* --- diagnosis --- */

bool shuffle_congestion_is_stuck(const struct shuffle_link *link, uint64_t now_ms)
{
    uint64_t since_ms = MAX(link->ping_ms, link->received_ms);

    return link->ping_ms != 0 && (now_ms >= since_ms + SILENT_MS || link->outage_ms > since_ms);
}

/* If only large packets are lost, each new connection works until it carries records. A stuck
 * connection's replacement therefore counts as stuck until it has proved otherwise. */
enum shuffle_path shuffle_congestion_path_to(
        const struct shuffle_pool *pool, uint64_t now_ms, uint64_t peer)
{
    const struct shuffle_remote *remote = shuffle_remotes_find(&pool->peers, peer);
    const struct shuffle_link *link;

    if (remote == NULL) {
        return SHUFFLE_PATH_CLEAR;
    }
    if (remote->state != SHUFFLE_REMOTE_LINKED) {
        return remote->was_stuck ? SHUFFLE_PATH_STUCK : SHUFFLE_PATH_CLEAR;
    }
    link = shuffle_link_find(pool, remote->link);
    if (shuffle_congestion_is_stuck(link, now_ms) ||
            (remote->was_stuck && now_ms < remote->up_ms + PROBATION_MS)) {
        return SHUFFLE_PATH_STUCK;
    }
    if (shuffle_link_has_output(link) && now_ms >= link->queued_since_ms + FULL_MS) {
        return SHUFFLE_PATH_FULL;
    }
    return SHUFFLE_PATH_CLEAR;
}

bool shuffle_congestion_is_arriving_from(
        const struct shuffle_pool *pool, uint64_t now_ms, uint64_t peer)
{
    const struct shuffle_remote *remote = shuffle_remotes_find(&pool->peers, peer);

    return remote != NULL && now_ms < remote->arriving_until_ms;
}

bool shuffle_congestion_delays_answers(
        const struct shuffle_pool *pool, uint64_t now_ms, uint64_t peer)
{
    const struct shuffle_remote *remote = shuffle_remotes_find(&pool->peers, peer);

    return (remote != NULL && now_ms < remote->slow_frame_until_ms) ||
           shuffle_congestion_path_to(pool, now_ms, peer) == SHUFFLE_PATH_FULL;
}
