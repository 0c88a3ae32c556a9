/* Connection state machine: one link of the pool, with its buffers.
 *
 *   outgoing, to Weft        CONNECTING ─► GREETING ─► UP
 *   outgoing, to LaminarDB   CONNECTING ─► UP
 *   accepted                 HELLO ─► NAMED ─► HELD ─► UP, without HELD for LaminarDB
 *   graceful close           GREETING, NAMED, HELD or UP ─► CLOSING ─► FINISHING
 *
 *   GREETING    Hello and GREET have been sent, and the link waits for WELCOME.
 *   HELLO       The link waits for the remote's Hello.
 *   NAMED       Hello has arrived. The next frame shows whether the remote is Weft or LaminarDB.
 *   HELD        GREET has arrived. WELCOME is delayed until the remote's older links are drained.
 *   CLOSING     Close is queued as the last frame.
 *   FINISHING   The sending side is shut down. Input is read and discarded until the remote closes,
 *               because unread input would cause a TCP reset, which could overtake the Close.
 *
 * A link can be freed in any state. Its number consists of a table slot and a serial number. */
#pragma once

#include "base/addr.h"
#include "base/frames/inbox.h"
#include "base/frames/outbox.h"
#include "shuffle/link/fair_queue.h"
#include "shuffle/link/secure.h"
#include "shuffle/link/sent_frames.h"
#include "shuffle/wire/close_reason.h"
#include "shuffle/wire/drop_counters.h"

enum shuffle_dialect {
    SHUFFLE_LAMINAR_DIALECT,
    SHUFFLE_WEFT_DIALECT,
};

enum shuffle_link_state {
    SHUFFLE_LINK_CONNECTING,
    SHUFFLE_LINK_GREETING,
    SHUFFLE_LINK_HELLO,
    SHUFFLE_LINK_NAMED,
    SHUFFLE_LINK_HELD,
    SHUFFLE_LINK_UP,
    SHUFFLE_LINK_CLOSING,
    SHUFFLE_LINK_FINISHING,
};

/* A sample of how much of an incomplete frame has arrived, used to measure its progress. */
struct shuffle_link_sample {
    uint64_t at_ms;
    /* The number of frames received before `at_ms`, or UINT64_MAX if no sample was taken. */
    uint64_t frames_in;
    size_t held_bytes;
};

struct shuffle_link {
    uint32_t number;
    enum shuffle_link_state state;
    bool outgoing;
    /* A newer link from the same remote exists, so this link is drained until `deadline_ms`. */
    bool is_superseded;
    bool is_introduction; /* This outgoing link never comes up (introduction.h). */
    bool is_paused; /* the pool's owner has paused reading */
    bool is_read_stopped; /* the adaptor was told to stop reading */
    enum shuffle_dialect dialect;
    uint64_t node; /* the remote's id, or 0 until its Hello has arrived */
    uint64_t generation; /* The remote's generation, or 0 if it has not sent GREET or WELCOME. */
    struct addr address; /* the remote's address */

    struct inbox in;
    struct outbox out;
    /* The records of streams and groups wait here, and enter `out` just before their write. */
    struct shuffle_fair_queue streams;
    struct shuffle_secure *secure; /* NULL if the link is not encrypted */
    struct shuffle_sent sent; /* used only on outgoing links to LaminarDB nodes */

    /* The link has carried VnodeData, so shuffle_pool_pause_laminar applies to it. */
    bool has_vnode_data;
    uint32_t streams_open;
    uint64_t deadline_ms; /* when the current state times out, or DEADLINE_NEVER */
    uint64_t received_ms; /* when the latest byte was received */
    struct shuffle_link_sample sample;
    uint64_t progress_ms; /* when output was last written or queued */
    uint64_t queued_since_ms; /* when the queue was last empty */
    /* When progress was last confirmed, and the frames and bytes that the link had carried by then.
     * An accepted link confirms with an unsolicited PONG. Any input confirms an outgoing link. */
    uint64_t confirmed_ms;
    uint64_t confirmed_frames;
    uint64_t confirmed_bytes;
    uint64_t delivering_ms; /* The time since then during which a frame was incomplete. */
    uint64_t piece_ms; /* When the latest read ended within a frame, or 0 if it did not. */
    uint64_t asked_ms; /* When the latest step of the handshake or a measuring PING was sent. */
    uint64_t ping_ms; /* when the unanswered PING was sent, or 0 if there is none */
    /* Usually 0. If this link is a test connection ("Scouts" in timeouts.c), this is the number of
     * the unresponsive link that caused the test. */
    uint32_t scouted;
    uint64_t next_scout_ms;
    uint64_t outage_ms; /* when a test connection or TCP retransmission last went unanswered */
    struct shuffle_link *next_waiting; /* the next link that waits for memory */
    bool waits_for_memory;

    struct shuffle_count count;
};

/* Returns the slot part of a link number, which is its index in the pool's table of links. */
uint32_t shuffle_link_slot(uint32_t number);

/* Returns true in the states CLOSING and FINISHING, in which input is discarded. */
bool shuffle_link_is_closing(const struct shuffle_link *link);

/* Changes the state, and asserts that the diagram at the top of this file allows the transition. */
void shuffle_link_set_state(struct shuffle_link *link, enum shuffle_link_state state);
