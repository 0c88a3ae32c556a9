/* Table of remote nodes, or *remotes*. Each entry stores a remote's identity, its addresses, the
 * state of the outgoing link, and the frames that are queued until that link is up.
 *
 * A remote can have two addresses. The registered address, set with shuffle_pool_register, is tried
 * first and is never removed. The discovered address is published by the remote, and is removed
 * when a connection to it fails. Connecting to a remote goes through these states:
 *
 *   IDLE ─► RESOLVING                    A link is needed, but no address is known.
 *   IDLE, RESOLVING ─► CONNECTING        A link is needed, and an address is known.
 *   CONNECTING ─► LINKED                 The link is established.
 *   CONNECTING ─► CONNECTING, RESOLVING  An address has failed, so another is tried or looked up.
 *   RESOLVING, CONNECTING ─► BACKOFF     The attempt to connect has failed.
 *   IDLE ─► BACKOFF                      No attempt can start, for example at the limit on links.
 *   LINKED ─► IDLE                       The link has ended.
 *   LINKED ─► BACKOFF                    Two links in a row have ended soon after they came up.
 *   CONNECTING, LINKED ─► STOPPED        The link was rejected, and a retry would not help.
 *   BACKOFF ─► IDLE                      The back-off has expired.
 *   BACKOFF, STOPPED ─► IDLE             The remote has a new generation or a new address.
 *
 * A pointer to a remote stays valid until the remote is removed. */
#pragma once

#include "base/addr.h"
#include "base/frames/outbox.h"
#include "shuffle/link/answer_timeout.h"
#include "shuffle/wire/close_reason.h"
#include "shuffle/wire/drop_counters.h"

struct shuffle_remote_facts {
    uint64_t id;
    uint64_t generation;
    bool speaks_weft; /* The remote is a Weft node: it publishes weft:protocol 1. */
    bool is_too_old; /* That generation runs a release of Weft with which this node cannot work. */
    struct addr address; /* from the gossip entry shuffle:addr, or ADDR_NONE */
    uint64_t key; /* the fingerprint of a cluster key that both nodes have, or 0 */
};

enum shuffle_remote_state {
    SHUFFLE_REMOTE_IDLE,
    SHUFFLE_REMOTE_RESOLVING,
    SHUFFLE_REMOTE_CONNECTING,
    SHUFFLE_REMOTE_LINKED,
    SHUFFLE_REMOTE_BACKOFF,
    SHUFFLE_REMOTE_STOPPED,
};

enum {
    SHUFFLE_REMOTE_BARRIERS_MAX = 8, /* the most barriers that can be queued in `pending` */
};

/* What the traffic with a remote has shown (congestion.c). */
struct shuffle_traffic {
    struct shuffle_answer_timeout timeout;
    uint64_t delayed_until_ms; /* Until then, a full link may delay the remote's answers. */
    /* The remote's latest bytes, and its latest piece of a frame, are recent until these times. */
    uint64_t heard_until_ms;
    uint64_t arriving_until_ms;
    uint64_t saturated_until_ms; /* Until then, the remote's link counts as saturated. */
    uint64_t
            slow_frame_until_ms; /* Until then, one frame counts as holding up the remote's link. */
    /* Until these times, the links from and to the remote count as full at a low rate. */
    uint64_t slow_input_until_ms;
    uint64_t slow_output_until_ms;
    uint64_t backlog_until_ms; /* Until then, the latest backlog for the remote counts as recent. */
    bool was_stuck; /* The previous link ended while it was stuck, and no PONG has come since. */
};

/* Each kind of attempt at an introduction has its own limit (introduction.h). */
enum shuffle_attempt_kind {
    SHUFFLE_ATTEMPT_FIRST,
    SHUFFLE_ATTEMPT_RETRY,
    SHUFFLE_ATTEMPT_AFTER_SILENCE,
    SHUFFLE_ATTEMPT_KINDS,
};

/* This node's attempts to introduce itself to a remote (introduction.h). */
struct shuffle_remote_introduction {
    bool is_requested;
    uint64_t request_number; /* Orders the requests that have had no attempt yet. Otherwise 0. */

    /* The latest attempt. */
    bool is_running;
    enum shuffle_attempt_kind kind;
    uint64_t history; /* What the attempt has reported as this node's commit history. */
    uint64_t started_ms;
    struct addr silent_addr; /* Its address if it has ended after a long silence, or ADDR_NONE. */

    /* Why the latest attempt that has ended was not accepted, or "". */
    char failure[160];
    struct addr failed_addr;

    /* Since when the remote has been accepting introductions without becoming a member, or 0. */
    uint64_t accepted_ms;
    uint64_t pause_ms;
    uint64_t next_ms; /* The earliest time for the next attempt. */
};

struct shuffle_remote {
    uint64_t id;
    struct shuffle_remote_facts facts; /* The latest report of gossip, if there is one. */
    uint64_t left_generation; /* the generation that announced it is leaving, or 0 */
    bool is_member; /* known from gossip */
    bool is_registered; /* registered by the operator or a program */
    struct addr registered_addr;
    struct shuffle_remote_introduction introduction;
    struct addr discovered; /* the address from gossip, or ADDR_NONE if unknown or unreachable */

    enum shuffle_remote_state state;
    uint32_t link; /* the outgoing link; valid in CONNECTING and LINKED */
    struct addr tried; /* the address of the latest attempt */
    struct addr reached; /* the address of the latest successful attempt */
    /* The latest address that has failed in the current round of attempts. A round tries each
     * address of the remote in turn, until a link is up or all have failed. */
    struct addr failed;
    bool registered_failed; /* the registered address has failed in this round of attempts */
    bool is_port_closed; /* The host at `tried` has refused the connection. */
    uint64_t up_ms; /* when the remote entered LINKED */
    bool was_short; /* The latest link lasted less than `connect_timeout`. */
    uint64_t wanted_until_ms; /* The pool retries until this time; 0 means no retries. */
    uint64_t deadline_ms; /* when RESOLVING or BACKOFF ends */
    uint64_t backoff_ms; /* the next back-off, before jitter */
    uint64_t ups; /* how often the outgoing link came up */
    uint64_t ups_at_failure; /* The value of `ups` when a round of attempts last failed. */

    struct shuffle_traffic traffic;

    struct outbox pending; /* frames that wait until the link is up */
    /* The `cut_id` field of each Barrier frame in `pending`. */
    uint64_t barriers[SHUFFLE_REMOTE_BARRIERS_MAX];
    size_t barriers_count;
    uint32_t accepted_count; /* links that the remote has opened */
    char why[128]; /* why the latest attempt failed */
    bool has_tried_address; /* `why` has the form "node N at ADDRESS: MESSAGE". */
    enum shuffle_close_reason close_reason; /* SHUFFLE_CLOSE_NONE if no address was tried. */

    struct shuffle_count count; /* traffic sent on links that have ended */
};

struct shuffle_remotes {
    struct shuffle_remote **items; /* sorted by id */
    size_t count;
};

struct shuffle_remote *shuffle_remotes_find(const struct shuffle_remotes *remotes, uint64_t id);

/* True if the remote is a member or is registered. Frames can be sent only to such remotes. */
static inline bool shuffle_remote_is_known(const struct shuffle_remote *remote)
{
    return remote->is_member || remote->is_registered;
}
