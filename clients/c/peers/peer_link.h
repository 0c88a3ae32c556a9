/* The state machine of the stream from a handle to one peer. It decides whether a message can be
 * sent, must wait or fails, and when a possible loss of messages must be reported.
 *
 *   CLOSED ──open──► ATTACHING ──STATE 0──► RUNNING ──finish──► FINISHING ──REASON 14──► DELIVERED
 *     ▲ ▲                │ STATE 2              │ FAIL              │ DONE or FAIL           │
 *     │ └─next send── REFUSED                   │                   │                        │
 *     └─────────────────────────────────────────┴───────────────────┴────────────────────────┘
 *
 * An *outage* begins when the node reports that the peer is absent, and ends when a stream starts.
 * Sends wait during the first PEER_LINK_ABSENT_MS of an outage, and fail at once after that. The
 * source stays connected to the node while the program keeps trying to send, so the stream starts
 * as soon as the peer appears.
 *
 * This core has no socket or clock, and does not allocate. Times are monotonic milliseconds. */
#pragma once

#include "base/error.h"
#include "base/frames/frame.h"

enum {
    PEER_LINK_ABSENT_MS = 3000,
    PEER_LINK_CONNECT_MS = 30000, /* How long sends wait for a live peer that does not answer. */
    /* How long sends wait at a pacing limit before it expires, unless the receiver renews it. */
    PEER_LINK_PACE_MS = 2000,
};

enum peer_link_state {
    PEER_LINK_CLOSED,
    PEER_LINK_ATTACHING,
    PEER_LINK_RUNNING,
    PEER_LINK_FINISHING,
    /* The peer is stopping, and its handle has received all messages. A flush need not wait, and
     * new sends treat the peer as absent. The stream can still break if the peer's program dies
     * before it has read the messages. */
    PEER_LINK_DELIVERED,
    /* The node refused the stream. The next send reports why, and moves the link to CLOSED. */
    PEER_LINK_REFUSED,
};

/* The sender's view of the pacing limit, with which the receiver throttles it (peer_pace.h). */
struct peer_link_pace {
    uint64_t sent_bytes; /* The size of the stream so far. */
    uint64_t limit; /* Records wait once the stream has this size. UINT64_MAX means no limit. */
    uint64_t lapse_ms; /* When the limit expires, or 0 if no send has waited at this limit. */
};

/* A link that is initialized with zeros is closed. */
struct peer_link {
    enum peer_link_state state;
    uint8_t reason_code; /* The latest enum shuffle_reason_code of this stream, or 0. */
    struct error reason; /* Why the stream is waiting or has ended. */
    size_t record_max; /* The limit for a record with its header. Valid while RUNNING. */
    uint64_t connect_until_ms;
    /* When sends stop waiting for the peer. 0 outside an outage. */
    uint64_t absent_until_ms;
    struct peer_link_pace pace;
    /* A sign of life from the peer has already extended `absent_until_ms` in this outage. */
    bool is_renewed;
    bool owes_lost; /* A stream has broken, so the next one must begin with LOST. */
};

enum peer_link_verdict {
    PEER_LINK_MUST_OPEN,
    PEER_LINK_MUST_WAIT,
    PEER_LINK_MUST_FAIL,
    PEER_LINK_MAY_SEND,
};

/* What the caller must do after an input. The last four also require closing the connection. */
enum peer_link_event {
    PEER_LINK_NO_EVENT,
    PEER_LINK_MUST_FINISH, /* The peer is leaving, or one of the two nodes is shutting down. */
    PEER_LINK_ENDED,
    /* No message was lost. Report RESET only if the handle was opened without options. */
    PEER_LINK_PEER_CLOSED,
    PEER_LINK_BROKE, /* Report RESET. All messages had been acknowledged. */
    PEER_LINK_BROKE_WITH_LOSS, /* Report RESET, and fail the next flush. */
};

/* Decides whether a send can proceed. If it must wait or fail, `link->reason` says why. */
enum peer_link_verdict peer_link_decide(struct peer_link *link, uint64_t now_ms);

/* Returns the time at which a send that must wait fails, or UINT64_MAX. */
uint64_t peer_link_deadline_ms(const struct peer_link *link);

static inline bool peer_link_is_ahead(const struct peer_link *link)
{
    return link->pace.sent_bytes >= link->pace.limit;
}

/* True if a record must wait at the receiver's pacing limit, which expires at `pace.lapse_ms`. */
bool peer_link_awaits_pace(struct peer_link *link, uint64_t now_ms);

/* These record that the caller has sent ATTACH, the envelope LOST, or MARK with DRAIN. */
void peer_link_open(struct peer_link *link, uint64_t now_ms);
void peer_link_announce_loss(struct peer_link *link);
void peer_link_finish(struct peer_link *link);

/* Records that the caller has closed a source that was still attaching. The outage continues. */
void peer_link_give_up(struct peer_link *link);

/* These handle a frame from the node, and the end of the connection. `sent` is the number of
 * records added to the stream so far. */
enum peer_link_event peer_link_on_frame(
        struct peer_link *link, uint64_t now_ms, const struct frame *frame, uint64_t sent);
enum peer_link_event peer_link_on_disconnect(
        struct peer_link *link, const char *reason, uint64_t sent);

/* Called when a message arrives from the peer, or the peer appears in PEERS. If sends have stopped
 * waiting for the peer, they get one more waiting period. A restarted peer's first request can
 * arrive before gossip has announced its sink, and the reply would otherwise fail. */
void peer_link_on_sign_of_life(struct peer_link *link, uint64_t now_ms);
