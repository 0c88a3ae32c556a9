/* Connection timeouts: handshake deadlines, stalled output, slow incoming frames, keepalives, and
 * the end of a network outage. */
#include "shuffle/link/internal.h"

#include <inttypes.h>
#include <stdio.h>

#include "base/deadline.h"
#include "base/macros.h"

/* --- scouts --- */

/* Scouts detect the end of a network outage.
 *
 * TCP doubles its retransmission timeout after each loss. After an outage of ten seconds, a
 * connection can therefore stay silent for another ten. To recover sooner, the pool opens a *scout*
 * once in each answer timeout while an outgoing link is silent. A scout is a test connection to the
 * same address, and is closed as soon as it is established. If one scout fails and a later scout
 * connects, the outage is over, and the silent link is replaced by a new connection.
 *
 * The link is also replaced if a scout connects while the link's retransmissions remain unanswered.
 * That happens when a firewall or NAT has forgotten the connection.
 *
 * A link to a remote that is merely slow or paused is kept, because the remote's kernel answers
 * every scout and every retransmission. */

enum {
    OUTAGE_RETRANSMISSIONS = 3, /* This many unanswered retransmissions indicate an outage. */
};

/* True if a PING is unanswered, and an outage has been detected since it was sent. Only a PONG ends
 * the outage, because other input does not prove that both directions work again. */
static bool has_outage(const struct shuffle_link *link)
{
    return link->ping_ms != 0 && link->outage_ms > link->ping_ms;
}

/* A link is silent if it is not established within two answer timeouts, or if nothing arrives for
 * half a timeout after a PING. */
static uint64_t silent_from_ms(const struct shuffle_link *link, uint64_t timeout_ms)
{
    if (!link->outgoing || link->dialect != SHUFFLE_WEFT_DIALECT) {
        return DEADLINE_NEVER;
    }
    if (link->state == SHUFFLE_LINK_CONNECTING) {
        return link->received_ms + 2 * timeout_ms;
    }
    if (has_outage(link)) {
        return link->outage_ms;
    }
    return link->ping_ms != 0 ? MAX(link->ping_ms, link->received_ms) + timeout_ms / 2
                              : DEADLINE_NEVER;
}

/* Opens a scout, or test connection, to the link's remote if the link is silent. */
static void tick_scout(struct shuffle_pool *pool, struct shuffle_link *link)
{
    uint64_t timeout_ms = shuffle_congestion_timeout_ms(pool, link);
    uint64_t due_ms = MAX(silent_from_ms(link, timeout_ms), link->next_scout_ms);
    struct shuffle_link *scout;

    if (pool->now_ms < due_ms) {
        shuffle_pool_arm(pool, due_ms);
        return;
    }
    link->next_scout_ms = pool->now_ms + timeout_ms;
    shuffle_pool_arm(pool, link->next_scout_ms);
    scout = shuffle_link_open(pool, true, &link->address);
    if (scout == NULL) {
        return;
    }
    scout->scouted = link->number;
    scout->deadline_ms = link->next_scout_ms;
    (void)shuffle_link_emit(pool, scout, SHUFFLE_POOL_CONNECT, NULL);
}

void shuffle_pool_retransmitted(
        struct shuffle_pool *pool, uint64_t now_ms, uint32_t number, uint32_t count)
{
    struct shuffle_link *link = shuffle_link_find(pool, number);

    if (link != NULL && count >= OUTAGE_RETRANSMISSIONS) {
        link->outage_ms = now_ms;
    }
}

void shuffle_link_end_scout(
        struct shuffle_pool *pool, struct shuffle_link *scout, bool is_connected)
{
    static const struct shuffle_ending ending = {SHUFFLE_CLOSE_LOST, SHUFFLE_DROP_COUNT,
            "the connection was replaced after a network outage"};
    struct shuffle_link *link = shuffle_link_find(pool, scout->scouted);
    uint64_t opened_ms = scout->received_ms;

    shuffle_link_end(pool, scout, &ending);
    if (link == NULL) {
        return;
    }
    if (!is_connected) {
        link->outage_ms = opened_ms;
    } else if (link->state == SHUFFLE_LINK_CONNECTING || has_outage(link)) {
        shuffle_link_end(pool, link, &ending);
    }
}

/* --- deadlines --- */

static void end_timed_out(struct shuffle_pool *pool, struct shuffle_link *link,
        enum shuffle_drop drop, const char *what, uint64_t ms)
{
    char text[SHUFFLE_TEXT_BYTES];
    struct shuffle_ending ending = {SHUFFLE_CLOSE_LOST, drop, text};

    (void)snprintf(text, sizeof(text), "%s within %" PRIu64 " ms", what, ms);
    shuffle_link_end(pool, link, &ending);
}

/* Ends the link and returns true if `peer_timeout` has passed since `since_ms`. Otherwise requests
 * a tick for that time. */
static bool end_if_overdue(struct shuffle_pool *pool, struct shuffle_link *link, uint64_t since_ms,
        enum shuffle_drop drop, const char *what)
{
    uint64_t timeout_ms = pool->options.peer_timeout_ms;

    if (pool->now_ms - since_ms >= timeout_ms) {
        end_timed_out(pool, link, drop, what, timeout_ms);
        return true;
    }
    shuffle_pool_arm(pool, since_ms + timeout_ms);
    return false;
}

/* Returns the time that the measured delay adds to the link's step of a handshake. */
static uint64_t handshake_extra_ms(const struct shuffle_pool *pool, const struct shuffle_link *link)
{
    bool is_handshake = link->state == SHUFFLE_LINK_CONNECTING ||
                        link->state == SHUFFLE_LINK_GREETING || link->state == SHUFFLE_LINK_HELLO;

    if (!is_handshake || link->scouted != 0) {
        return 0;
    }
    return shuffle_congestion_timeout_ms(pool, link) - SHUFFLE_ANSWER_MIN_MS;
}

static void state_timed_out(struct shuffle_pool *pool, struct shuffle_link *link)
{
    uint64_t timeout_ms = pool->options.connect_timeout_ms + handshake_extra_ms(pool, link);

    if (link->scouted != 0) {
        shuffle_link_end_scout(pool, link, false);
    } else if (link->is_superseded) {
        shuffle_link_close(pool, link, &shuffle_link_superseded);
    } else if (link->state == SHUFFLE_LINK_CONNECTING) {
        /* Reset the back-off, because the connect timeout already spaces the attempts out. */
        shuffle_link_remote(pool, link)->backoff_ms = pool->options.reconnect_min_ms;
        end_timed_out(pool, link, SHUFFLE_DROP_CONNECT, "no connection", timeout_ms);
    } else if (link->state == SHUFFLE_LINK_GREETING) {
        end_timed_out(pool, link, SHUFFLE_DROP_GREET_LATE, "no WELCOME", timeout_ms);
    } else if (link->state == SHUFFLE_LINK_HELLO) {
        end_timed_out(pool, link, SHUFFLE_DROP_HELLO_LATE, "no Hello", timeout_ms);
    } else {
        assert(shuffle_link_is_closing(link));
        end_timed_out(
                pool, link, SHUFFLE_DROP_COUNT, "the connection did not close", SHUFFLE_CLOSE_MS);
    }
}

/* Ends a link whose output has made no progress for `peer_timeout`. Returns true if it did. */
static bool tick_stalled(struct shuffle_pool *pool, struct shuffle_link *link)
{
    return shuffle_link_has_output(link) && end_if_overdue(pool, link, link->progress_ms,
                                                    SHUFFLE_DROP_STALLED, "nothing could be sent");
}

/* Returns true if an incomplete frame arrives too slowly. Memory for the whole frame has already
 * been allocated, so a slow sender would keep that memory tied up. */
static bool grows_too_slowly(const struct shuffle_pool *pool, struct shuffle_link *link)
{
    size_t held = shuffle_input_held_bytes(link);
    size_t least = link->in.long_bytes / SHUFFLE_UNFINISHED_TURNS;
    struct shuffle_link_sample *sample = &link->sample;

    if (sample->frames_in == link->count.frames_in &&
            pool->now_ms - sample->at_ms < SHUFFLE_UNFINISHED_MAX_MS) {
        return false;
    }
    least = MAX(least, SHUFFLE_UNFINISHED_MIN_BYTES);
    if (sample->frames_in == link->count.frames_in && held - sample->held_bytes < least) {
        return true;
    }
    *sample = (struct shuffle_link_sample){
            .at_ms = pool->now_ms, .frames_in = link->count.frames_in, .held_bytes = held};
    return false;
}

/* Ends a link whose incomplete frame makes too little progress. Returns true if it did. */
static bool tick_unfinished(struct shuffle_pool *pool, struct shuffle_link *link)
{
    if (shuffle_input_held_bytes(link) == 0 || link->is_read_stopped) {
        return false;
    }
    if (pool->now_ms - link->received_ms >= SHUFFLE_UNFINISHED_MAX_MS ||
            grows_too_slowly(pool, link)) {
        end_timed_out(pool, link, SHUFFLE_DROP_UNFINISHED, "the rest of a frame did not arrive",
                SHUFFLE_UNFINISHED_MAX_MS);
        return true;
    }
    shuffle_pool_arm(pool, MIN(link->received_ms, link->sample.at_ms) + SHUFFLE_UNFINISHED_MAX_MS);
    return false;
}

/* Ends a link on which nothing follows Hello, and returns true if it did. A LaminarDB node only
 * connects when it has a message, so the message should follow immediately. */
static bool tick_after_hello(struct shuffle_pool *pool, struct shuffle_link *link)
{
    if (link->state != SHUFFLE_LINK_NAMED || link->is_read_stopped ||
            shuffle_input_held_bytes(link) > 0) {
        return false;
    }
    return end_if_overdue(
            pool, link, link->received_ms, SHUFFLE_DROP_HELLO_LATE, "nothing arrived after Hello");
}

/* True if the link needs keepalives. Any link with open streams does. So does an outgoing link that
 * has received nothing since its last write. Replies to control frames cannot replace keepalives,
 * because they arrive on another connection. */
static bool is_in_use(const struct shuffle_link *link)
{
    return link->streams_open > 0 || (link->outgoing && link->progress_ms > link->received_ms);
}

/* Returns when the keepalive timeout started, which is normally the time of the last input. An
 * unused link receives nothing, however, and must not time out as soon as it is used again. The
 * timeout therefore starts at most SHUFFLE_PING_AFTER_MS before the unanswered PING. */
static uint64_t silent_since_ms(const struct shuffle_link *link)
{
    return link->ping_ms > link->received_ms + SHUFFLE_PING_AFTER_MS
                   ? link->ping_ms - SHUFFLE_PING_AFTER_MS
                   : link->received_ms;
}

/* Runs the keepalive check, and returns true if it closed the link. The connecting node sends PING
 * when either direction is idle, and expects a reply. The accepting node never sends PING. It
 * expects regular input, except while it has paused reading. */
static bool tick_keepalive(struct shuffle_pool *pool, struct shuffle_link *link)
{
    uint64_t timeout_ms = pool->options.peer_timeout_ms;
    uint64_t quiet_ms = MIN(link->received_ms, link->progress_ms);
    bool awaits = !link->outgoing || link->ping_ms != 0;

    if (link->state != SHUFFLE_LINK_UP || !is_in_use(link) ||
            link->dialect != SHUFFLE_WEFT_DIALECT || (!link->outgoing && link->is_read_stopped)) {
        return false;
    }
    if (awaits && pool->now_ms - silent_since_ms(link) >= timeout_ms) {
        end_timed_out(pool, link, SHUFFLE_DROP_SILENT, "nothing was received", timeout_ms);
        return true;
    }
    if (link->outgoing && link->ping_ms == 0 && pool->now_ms - quiet_ms >= SHUFFLE_PING_AFTER_MS) {
        if (shuffle_link_push_urgent(pool, link, SHUFFLE_TAG_PING, &pool->now_ms) == 0) {
            link->ping_ms = pool->now_ms;
        }
        awaits = true;
    }
    shuffle_pool_arm(pool, awaits ? silent_since_ms(link) + timeout_ms
                                  : quiet_ms + MIN(SHUFFLE_PING_AFTER_MS, timeout_ms));
    return false;
}

/* Requests another write if the previous write failed for lack of memory for encryption. */
static void retry_output(struct shuffle_pool *pool, struct shuffle_link *link)
{
    if (link->secure != NULL && link->secure->is_starved) {
        link->secure->is_starved = false;
        shuffle_pool_emit(pool, SHUFFLE_POOL_WRITE)->link = link->number;
    }
}

void shuffle_link_check_timeouts(struct shuffle_pool *pool, struct shuffle_link *link)
{
    uint64_t deadline_ms = link->deadline_ms + handshake_extra_ms(pool, link);

    retry_output(pool, link);
    if (link->is_superseded) {
        deadline_ms = MIN(deadline_ms, link->received_ms + SHUFFLE_SUPERSEDED_QUIET_MS);
    }
    if (pool->now_ms >= deadline_ms) {
        state_timed_out(pool, link);
        return;
    }
    shuffle_pool_arm(pool, deadline_ms);
    if (shuffle_link_is_closing(link) || tick_stalled(pool, link) || tick_unfinished(pool, link) ||
            tick_after_hello(pool, link) || tick_keepalive(pool, link)) {
        return;
    }
    tick_scout(pool, link);
}
