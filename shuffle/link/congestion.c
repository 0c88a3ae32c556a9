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

    /* A connection is full if its queue has not been empty for this long, or if a PONG has taken
     * this long. */
    FULL_MS = 500,
    ARRIVING_MS = 1000, /* A piece of a frame counts as recent for this long. */
    /* A finding lasts at least this long, which bridges the pause of a stream at a cut. */
    FINDING_MS = 2500,
    /* A faster link carries a node's buffers within seconds. If it looks full, the cause may
     * also be a busy processor. */
    SLOW_BYTES_PER_MS = 16 << 10,
};

/* --- the unsent limit --- */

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

/* --- delay --- */

/* If two remotes are slow, the cause is probably this node's own link, which can pause a connection
 * that has been lucky so far. Every remote therefore gets the second longest timeout, and a remote
 * that has not been measured gets the longest. */
static uint64_t timeout_of(
        const struct shuffle_pool *pool, const struct shuffle_remote *remote, uint64_t now_ms)
{
    uint64_t longest_ms =
            shuffle_answer_timeout_get(&pool->longest[0], now_ms, SHUFFLE_ANSWER_MIN_MS);
    uint64_t shared_ms =
            shuffle_answer_timeout_get(&pool->longest[1], now_ms, SHUFFLE_ANSWER_MIN_MS);

    if (remote == NULL) {
        return longest_ms;
    }
    return MAX(shuffle_answer_timeout_get(&remote->traffic.timeout, now_ms, longest_ms), shared_ms);
}

static void find_longest_timeouts(struct shuffle_pool *pool)
{
    struct shuffle_answer_timeout *longest = pool->longest;

    longest[0] = longest[1] = (struct shuffle_answer_timeout){.ms = SHUFFLE_ANSWER_MIN_MS};
    for (size_t i = 0; i < pool->remotes.count; i++) {
        const struct shuffle_answer_timeout *timeout = &pool->remotes.items[i]->traffic.timeout;
        uint64_t ms = shuffle_answer_timeout_get(timeout, pool->now_ms, 0);

        if (ms > longest[0].ms) {
            longest[1] = longest[0];
            longest[0] = *timeout;
        } else if (ms > longest[1].ms) {
            longest[1] = *timeout;
        }
    }
}

uint64_t shuffle_congestion_timeout_ms(
        const struct shuffle_pool *pool, const struct shuffle_link *link)
{
    return timeout_of(pool, shuffle_link_remote(pool, link), pool->now_ms);
}

void shuffle_congestion_measure(
        struct shuffle_pool *pool, struct shuffle_link *link, uint64_t interval_ms)
{
    if (link != NULL && link->outgoing && link->state == SHUFFLE_LINK_UP &&
            pool->now_ms >= link->asked_ms + interval_ms) {
        link->asked_ms = pool->now_ms;
        (void)shuffle_link_push_urgent(pool, link, SHUFFLE_TAG_PING, &pool->now_ms);
    }
}

void shuffle_congestion_on_answer(
        struct shuffle_pool *pool, const struct shuffle_link *link, uint64_t asked_ms)
{
    struct shuffle_traffic *traffic = &shuffle_link_remote(pool, link)->traffic;
    uint64_t delay_ms = pool->now_ms - asked_ms;

    if (asked_ms < pool->resumed_ms || asked_ms > pool->now_ms) {
        return;
    }
    shuffle_answer_timeout_measure(&traffic->timeout, pool->now_ms, delay_ms);
    if (MAX(traffic->timeout.ms, pool->longest[0].ms) > SHUFFLE_ANSWER_MIN_MS) {
        find_longest_timeouts(pool);
    }
    if (delay_ms >= FULL_MS && link->state == SHUFFLE_LINK_UP) {
        /* The next answer may take twice as long, if its packet is lost. */
        traffic->delayed_until_ms =
                pool->now_ms + FINDING_MS + MIN(2 * delay_ms, 2 * (uint64_t)FINDING_MS);
    }
}

void shuffle_congestion_on_pause(struct shuffle_pool *pool, uint64_t now_ms)
{
    pool->resumed_ms = now_ms;
}

/* --- diagnosis --- */

/* The silence that has caused the keepalive PING counts towards a long timeout. */
bool shuffle_congestion_is_stuck(
        const struct shuffle_link *link, uint64_t now_ms, uint64_t timeout_ms)
{
    uint64_t since_ms = MAX(link->ping_ms, link->received_ms);
    uint64_t due_ms = since_ms + MAX(timeout_ms, SHUFFLE_PING_AFTER_MS + SHUFFLE_ANSWER_MIN_MS) -
                      SHUFFLE_PING_AFTER_MS;

    return link->ping_ms != 0 && (now_ms >= due_ms || link->outage_ms > since_ms);
}

/* If only large packets are lost, each new connection works until it carries records. A stuck
 * connection's replacement therefore counts as stuck until it could have proved otherwise. */
static enum shuffle_path find_outgoing_path(
        const struct shuffle_pool *pool, const struct shuffle_remote *remote, uint64_t now_ms)
{
    uint64_t timeout_ms = timeout_of(pool, remote, now_ms);
    const struct shuffle_link *link;

    if (remote->state != SHUFFLE_REMOTE_LINKED) {
        return remote->traffic.was_stuck ? SHUFFLE_PATH_STUCK : SHUFFLE_PATH_CLEAR;
    }
    link = shuffle_link_find(pool, remote->link);
    if (shuffle_congestion_is_stuck(link, now_ms, timeout_ms)) {
        return SHUFFLE_PATH_STUCK;
    }
    if (remote->traffic.was_stuck &&
            now_ms < remote->up_ms + SHUFFLE_PING_AFTER_MS + 2 * timeout_ms) {
        return SHUFFLE_PATH_STUCK;
    }
    if (shuffle_link_has_output(link) && now_ms >= link->queued_since_ms + FULL_MS) {
        return SHUFFLE_PATH_FULL;
    }
    return SHUFFLE_PATH_CLEAR;
}

struct shuffle_condition shuffle_congestion_condition(
        const struct shuffle_pool *pool, uint64_t now_ms, uint64_t node)
{
    const struct shuffle_remote *remote = shuffle_remotes_find(&pool->remotes, node);
    struct shuffle_condition condition = {.timeout_ms = timeout_of(pool, remote, now_ms)};

    if (remote == NULL) {
        condition.measured_ms = condition.timeout_ms;
        return condition;
    }
    condition.measured_ms =
            shuffle_answer_timeout_get(&remote->traffic.timeout, now_ms, condition.timeout_ms);
    condition.outgoing = find_outgoing_path(pool, remote, now_ms);
    condition.is_arriving = now_ms < remote->traffic.arriving_until_ms;
    condition.is_saturated = now_ms < remote->traffic.saturated_until_ms;
    condition.is_input_slow = now_ms < remote->traffic.slow_input_until_ms;
    condition.is_output_slow = now_ms < remote->traffic.slow_output_until_ms;
    if (condition.outgoing == SHUFFLE_PATH_STUCK) {
        condition.answers = SHUFFLE_PATH_STUCK;
    } else if (now_ms < remote->traffic.delayed_until_ms) {
        condition.answers = SHUFFLE_PATH_FULL;
    }
    return condition;
}

/* True if the link has carried data since its progress was last confirmed, but at a low rate. */
static bool has_moved_slowly(const struct shuffle_link *link, uint64_t now_ms, uint64_t total_bytes)
{
    uint64_t bytes = total_bytes - link->confirmed_bytes;

    return bytes > 0 && bytes < SLOW_BYTES_PER_MS * (now_ms - link->confirmed_ms);
}

/* Input on an outgoing link shows that the remote receives what this node writes. */
static void measure_output(const struct shuffle_pool *pool, struct shuffle_link *link)
{
    struct shuffle_remote *remote;

    if (pool->now_ms < link->confirmed_ms + CONFIRM_MS) {
        return;
    }
    remote = shuffle_link_remote(pool, link);
    if (find_outgoing_path(pool, remote, pool->now_ms) == SHUFFLE_PATH_FULL &&
            has_moved_slowly(link, pool->now_ms, link->count.bytes_out)) {
        remote->traffic.slow_output_until_ms = pool->now_ms + ARRIVING_MS;
    }
    link->confirmed_bytes = link->count.bytes_out;
    link->confirmed_ms = pool->now_ms;
}

/* --- contact --- */

/* Shows the remote that this node's own connection works. A missing connection is opened only if
 * one frame holds up the remote's link, because a message that needs an answer may wait after
 * it. */
static void exercise_outgoing_link(struct shuffle_pool *pool, uint64_t node, bool is_same_frame)
{
    struct shuffle_link *link = shuffle_link_find(pool, shuffle_pool_link_to(pool, node));

    if (link == NULL) {
        if (is_same_frame) {
            shuffle_pool_want(pool, pool->now_ms, node);
        }
    } else if (link->dialect == SHUFFLE_WEFT_DIALECT && !shuffle_link_has_output(link)) {
        shuffle_congestion_measure(pool, link, 0);
    }
}

static void confirm_progress(struct shuffle_pool *pool, struct shuffle_link *link)
{
    struct shuffle_traffic *traffic = &shuffle_link_remote(pool, link)->traffic;
    bool is_same_frame = link->confirmed_frames == link->count.frames_in;

    if (is_same_frame) {
        traffic->slow_frame_until_ms = pool->now_ms + ARRIVING_MS;
    }
    if (2 * link->delivering_ms >= pool->now_ms - link->confirmed_ms) {
        traffic->saturated_until_ms = pool->now_ms + FINDING_MS;
        if (has_moved_slowly(link, pool->now_ms, link->count.bytes_in)) {
            traffic->slow_input_until_ms = pool->now_ms + ARRIVING_MS;
        }
    }
    if (!shuffle_link_has_output(link)) {
        (void)shuffle_link_push_urgent(pool, link, SHUFFLE_TAG_PONG, &(uint64_t){CONFIRM_TOKEN});
    }
    exercise_outgoing_link(pool, link->node, is_same_frame);
    link->confirmed_frames = link->count.frames_in;
    link->confirmed_bytes = link->count.bytes_in;
    link->confirmed_ms = pool->now_ms;
    link->delivering_ms = 0;
}

/* True if an answer to the remote may have to wait. A PONG then reaches the remote one round trip
 * sooner than if the remote had to ask for it. */
static bool has_backlog_for(const struct shuffle_pool *pool, uint64_t node)
{
    const struct shuffle_link *link = shuffle_link_find(pool, shuffle_pool_link_to(pool, node));

    return link != NULL && shuffle_link_has_output(link) &&
           pool->now_ms > link->queued_since_ms + DRAIN_MAX_MS;
}

void shuffle_congestion_on_input(struct shuffle_pool *pool, struct shuffle_link *link)
{
    struct shuffle_traffic *traffic;

    if (link->state != SHUFFLE_LINK_UP || link->dialect != SHUFFLE_WEFT_DIALECT) {
        return;
    }
    if (link->outgoing) {
        measure_output(pool, link);
        return;
    }
    traffic = &shuffle_link_remote(pool, link)->traffic;
    traffic->heard_until_ms = pool->now_ms + 2 * (uint64_t)CONFIRM_MS;
    if (has_backlog_for(pool, link->node)) {
        traffic->backlog_until_ms = pool->now_ms + RECENT_BACKLOG_MS;
    }
    if (link->piece_ms != 0) {
        link->delivering_ms += pool->now_ms - link->piece_ms;
        link->piece_ms = 0;
    }
    if (shuffle_input_held_bytes(link) >= PIECE_MIN_BYTES) {
        link->piece_ms = pool->now_ms;
        traffic->arriving_until_ms = pool->now_ms + ARRIVING_MS;
    } else if (pool->now_ms >= traffic->backlog_until_ms) {
        return;
    }
    if (pool->now_ms >= link->confirmed_ms + CONFIRM_MS) {
        confirm_progress(pool, link);
    }
}

/* A PONG repeats the time at which its PING was sent. */
void shuffle_congestion_on_pong(
        struct shuffle_pool *pool, struct shuffle_link *link, const struct frame *frame)
{
    struct shuffle_remote *remote = shuffle_link_remote(pool, link);
    uint64_t token;
    bool is_loaded;

    link->ping_ms = 0;
    remote->traffic.was_stuck = false;
    /* The remote is still receiving, so output is not stalled, even if the socket is still full. */
    if (shuffle_link_has_output(link)) {
        link->progress_ms = pool->now_ms;
    }
    shuffle_pool_arm(pool, pool->now_ms + SHUFFLE_PING_AFTER_MS);
    if (!shuffle_wire_decode(SHUFFLE_TAG_PONG, frame->payload, &token)) {
        return;
    }
    if (token != CONFIRM_TOKEN) {
        shuffle_congestion_on_answer(pool, link, token);
    }
    is_loaded = token == CONFIRM_TOKEN || pool->now_ms < remote->traffic.arriving_until_ms ||
                pool->now_ms < remote->traffic.backlog_until_ms;
    if (!is_loaded || pool->now_ms >= remote->traffic.heard_until_ms) {
        return;
    }
    (void)shuffle_link_emit(pool, link, SHUFFLE_POOL_CONTACT, NULL);
    /* Heavy traffic on a fast connection delays no answer. */
    if (pool->now_ms < remote->traffic.slow_frame_until_ms ||
            find_outgoing_path(pool, remote, pool->now_ms) == SHUFFLE_PATH_FULL) {
        remote->traffic.delayed_until_ms =
                MAX(remote->traffic.delayed_until_ms, pool->now_ms + FINDING_MS);
    }
}
