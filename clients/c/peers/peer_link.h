/* The state machine of the stream from a handle to one peer. It decides whether a send proceeds,
 * waits or fails. It also decides when to report that messages may have been lost.
 *
 *   CLOSED ──open──► ATTACHING ──started──► RUNNING ──finish──► FINISHING ──peer stops─► DELIVERED
 *     ▲ ▲                │ node refuses         │ stream breaks     │ stream ends or breaks  │
 *     │ └─next send── REFUSED                   │                   │                        │
 *     └─────────────────────────────────────────┴───────────────────┴────────────────────────┘
 *
 * An *outage* begins when the node reports that the peer is absent, and ends when a stream starts.
 * For the first PEER_LINK_ABSENT_MS of an outage, a send waits for the peer. Later sends fail at
 * once. As long as the program keeps trying to send, the connection to the node stays open, so that
 * the stream can start as soon as the peer appears.
 *
 * This core has no socket or clock, and does not allocate. Times are monotonic milliseconds. */
#pragma once

#include "base/error.h"
#include "base/frames/frame.h"

enum {
    PEER_LINK_ABSENT_MS = 3000,
    PEER_LINK_CONNECT_MS = 30000, /* How long to wait for a live peer that does not answer. */
    /* A pacing limit expires once it has blocked a send for this long without being renewed. */
    PEER_LINK_PACE_MS = 2000,
    /* The time for a limit that counts records. Its receiver has begun to read, and lifts the limit
     * if it is blocked itself, so it is probably busy with a snapshot or a long job. */
    PEER_LINK_PATIENT_PACE_MS = 10000,
    /* After a limit has expired, the shorter time applies for this long, because the receiver may
     * be waiting for this program by other means. */
    PEER_LINK_IMPATIENT_MS = 300000,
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

/* The sender's pacing state (peer_pace.h). A record must wait once the stream has reached any of
 * the three limits. UINT64_MAX is no limit. */
struct peer_link_pace {
    uint64_t sent_bytes; /* The size of the stream so far. */
    uint64_t sent_records;
    uint64_t byte_limit;
    uint64_t start_limit; /* The small start in bytes (shuffle/peers/credit.h). */
    uint64_t record_limit;
    uint64_t first_byte_limit; /* The `byte_limit` that came with the small start, or 0. */
    uint64_t held_ms; /* When a send first waited at these limits, or 0. */
    uint64_t patience_ms; /* The limits expire this long after `held_ms`. */
};

/* A link that is initialized with zeros is closed. */
struct peer_link {
    enum peer_link_state state;
    uint8_t reason_code; /* The latest enum shuffle_reason_code of this stream, or 0. */
    struct error reason; /* Why the stream is waiting or has ended. */
    size_t record_max; /* The maximum size of a record, including its header. Valid in RUNNING. */
    uint64_t connect_until_ms;
    /* The deadline for waiting for an absent peer, or 0 if there is no outage. */
    uint64_t absent_until_ms;
    struct peer_link_pace pace;
    uint64_t impatient_until_ms;
    /* A sign of life from the peer has already extended `absent_until_ms` in this outage. */
    bool is_renewed;
    bool owes_lost; /* A stream has broken, so the next stream must begin with a LOST notice. */
};

enum peer_link_verdict {
    PEER_LINK_MUST_OPEN,
    PEER_LINK_MUST_WAIT,
    PEER_LINK_MUST_FAIL,
    PEER_LINK_MAY_SEND,
};

/* What the caller must do next. For the last four events, it must also close the connection. */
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

/* Returns the deadline after which a waiting send fails, or UINT64_MAX. */
uint64_t peer_link_deadline_ms(const struct peer_link *link);

/* True if the stream would have reached a pacing limit after so many more records and bytes. */
static inline bool peer_link_would_be_ahead(
        const struct peer_link *link, uint64_t records, uint64_t bytes)
{
    return link->pace.sent_bytes + bytes >= link->pace.byte_limit ||
           link->pace.sent_bytes + bytes >= link->pace.start_limit ||
           link->pace.sent_records + records >= link->pace.record_limit;
}

static inline bool peer_link_is_ahead(const struct peer_link *link)
{
    return peer_link_would_be_ahead(link, 0, 0);
}

static inline bool peer_link_is_paced(const struct peer_link *link)
{
    return link->pace.byte_limit != UINT64_MAX;
}

/* True if a record must wait at the receiver's pacing limits. */
bool peer_link_awaits_pace(struct peer_link *link, uint64_t now_ms);

/* Relaxes the current limits for a send that cannot wait much longer. They expire after the shorter
 * time, and only `byte_limit` applies if it is no further away than a first window. The whole
 * first window stays available, so that the small start cannot make a short burst time out. */
void peer_link_hurry(struct peer_link *link);

/* Call these after sending ATTACH, a LOST notice, and the stream's final MARK, respectively. */
void peer_link_open(struct peer_link *link, uint64_t now_ms);
void peer_link_announce_loss(struct peer_link *link);
void peer_link_finish(struct peer_link *link);

/* Records that the caller has closed a source that was still attaching. The outage continues. */
void peer_link_give_up(struct peer_link *link);

/* The first function handles a frame from the node, and the second a closed connection. `sent` is
 * the number of records added to the stream so far. */
enum peer_link_event peer_link_on_frame(
        struct peer_link *link, uint64_t now_ms, const struct frame *frame, uint64_t sent);
enum peer_link_event peer_link_on_disconnect(
        struct peer_link *link, const char *reason, uint64_t sent);

/* Called when a message arrives from the peer, or the peer appears in PEERS. Restarts an expired
 * wait for the peer, once per outage. A restarted peer can send a request before gossip has
 * announced its return, and the reply should not fail. */
void peer_link_on_sign_of_life(struct peer_link *link, uint64_t now_ms);
