/* Detects the end of a network outage.
 *
 * TCP doubles its pause after each lost retransmission, so a connection can stay silent for as long
 * again as the outage has lasted. While an outgoing link is silent, the pool therefore opens a
 * *scout* every second: a connection to the same address, which is closed as soon as it is
 * established. If one scout gets no answer and a later one does, the link is replaced.
 *
 * A link to a peer that is merely slow or paused is kept, because the peer's kernel answers every
 * scout. */
#include "shuffle/link/internal.h"

#include "base/deadline.h"
#include "base/macros.h"

enum {
    PONG_MS = 500, /* A link is silent if nothing arrives for this long after a PING. */
    HANDSHAKE_MS = 2000, /* A link is also silent if it is not established within this time. */
};

/* Each direction recovers by itself, so only a PONG shows that the link has survived an outage. */
static bool has_outage(const struct shuffle_link *link)
{
    return link->ping_ms != 0 && link->outage_ms > link->ping_ms;
}

static uint64_t silent_from_ms(const struct shuffle_link *link)
{
    if (!link->outgoing || link->dialect != SHUFFLE_WEFT_DIALECT) {
        return DEADLINE_NEVER;
    }
    if (link->state == SHUFFLE_LINK_CONNECTING) {
        return link->received_ms + HANDSHAKE_MS;
    }
    if (has_outage(link)) {
        return link->outage_ms;
    }
    return link->ping_ms != 0 ? MAX(link->ping_ms, link->received_ms) + PONG_MS : DEADLINE_NEVER;
}

void shuffle_scout_tick(struct shuffle_pool *pool, struct shuffle_link *link)
{
    uint64_t due_ms = MAX(silent_from_ms(link), link->next_scout_ms);
    struct shuffle_pool_event *event;
    struct shuffle_link *scout;

    if (pool->now_ms < due_ms) {
        shuffle_pool_arm(pool, due_ms);
        return;
    }
    link->next_scout_ms = pool->now_ms + SHUFFLE_RECONNECT_MS;
    shuffle_pool_arm(pool, link->next_scout_ms);
    scout = shuffle_link_open(pool, true, &link->address);
    if (scout == NULL) {
        return;
    }
    scout->scouted = link->number;
    scout->deadline_ms = link->next_scout_ms;
    event = shuffle_pool_emit(pool, SHUFFLE_POOL_CONNECT);
    event->action.link = scout->number;
    event->action.address = scout->address;
}

void shuffle_scout_end(struct shuffle_pool *pool, struct shuffle_link *scout, bool is_connected)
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
