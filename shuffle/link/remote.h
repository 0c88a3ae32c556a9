/* Table of remote nodes, or remotes for short: the identity, addresses and reconnect state of each
 * one, and the frames that wait for a connection to it.
 *
 * A remote can have two addresses. The registered address, set with shuffle_pool_register, is tried
 * first and is never removed. The discovered address is published by the remote, and is removed
 * when a connection to it fails. Connecting to a remote goes through these states:
 *
 *   IDLE ─► RESOLVING ─► CONNECTING ─► LINKED        (wanted, address, up)
 *
 *   IDLE ─► CONNECTING                               the address is known
 *   CONNECTING ─► RESOLVING, CONNECTING              an address failed: another?
 *   RESOLVING, CONNECTING ─► BACKOFF                 failed
 *   LINKED ─► BACKOFF                                lost early, twice in a row
 *   IDLE ─► BACKOFF                                  no link is free
 *   CONNECTING, LINKED ─► STOPPED                    rejected for good
 *   LINKED ─► IDLE                                   lost
 *   BACKOFF ─► IDLE                                  timeout, or new facts
 *   STOPPED ─► IDLE                                  new facts
 *
 * "New facts" means that the remote has a new generation or a new address.
 *
 * The table is sorted by id. A pointer to a remote stays valid until the remote is removed. */
#pragma once

#include "base/addr.h"
#include "base/frames/outbox.h"
#include "shuffle/wire/close_reason.h"
#include "shuffle/wire/drop_counters.h"

struct shuffle_remote_facts {
    uint64_t id;
    uint64_t generation;
    bool speaks_weft; /* its newest generation publishes weft:protocol 1 */
    struct addr address; /* its shuffle:addr; ADDR_NONE if not published */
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
    SHUFFLE_REMOTE_BARRIERS_MAX = 8, /* barriers that may wait for a connection to one remote */
};

struct shuffle_remote {
    uint64_t id;
    uint64_t generation; /* 0 if unknown */
    uint64_t left_generation; /* the generation that has sent a Close with `leaving`, or 0 */
    bool is_member; /* known from gossip */
    bool speaks_weft;
    uint64_t key; /* see struct shuffle_remote_facts */
    bool is_registered; /* registered by the operator or a program */
    struct addr registered_addr;
    struct addr discovered; /* ADDR_NONE after a failed connection to it */

    enum shuffle_remote_state state;
    uint32_t link; /* the outgoing link; valid in CONNECTING and LINKED */
    struct addr tried; /* the address of the latest attempt */
    struct addr reached; /* the address of the latest successful attempt */
    /* The address that failed last in this round. A round tries each address of the remote, and
     * ends with a link or a back-off. */
    struct addr failed;
    bool registered_failed; /* the registered address has failed in this round of attempts */
    bool is_port_closed; /* The host at `tried` has refused the connection. */
    uint64_t up_ms; /* when the remote entered LINKED */
    bool was_short; /* The latest link lasted less than `connect_timeout`. */
    uint64_t wanted_until_ms; /* Connecting is retried until this time, unless it is 0. */
    uint64_t deadline_ms; /* when RESOLVING or BACKOFF ends */
    uint64_t backoff_ms; /* the next back-off, before jitter */
    uint64_t ups; /* how often the outgoing link came up */
    uint64_t ups_at_failure; /* The value of `ups` when a round of attempts last failed. */

    struct outbox pending; /* frames that wait until the link is up */
    /* The `cut_id` field of each Barrier frame in `pending`. */
    uint64_t barriers[SHUFFLE_REMOTE_BARRIERS_MAX];
    size_t barriers_count;
    uint32_t accepted_count; /* links that the remote has opened */
    char why[128]; /* why the latest attempt failed */
    /* The offset in `why` of the message that follows "node N at ADDRESS: " and the reason's
     * keyword, and the reason itself. They are 0 and SHUFFLE_CLOSE_NONE if no address was tried. */
    size_t close_message_at;
    enum shuffle_close_reason close_reason;

    struct shuffle_count count; /* traffic sent on links that have ended */
};

struct shuffle_remotes {
    struct shuffle_remote **items; /* sorted by id */
    size_t count;
    size_t max;
};

void shuffle_remotes_init(struct shuffle_remotes *remotes, size_t max);
void shuffle_remotes_close(struct shuffle_remotes *remotes);

struct shuffle_remote *shuffle_remotes_find(const struct shuffle_remotes *remotes, uint64_t id);

/* Adds a remote, whose id must not be in the table yet. The caller initialises `pending`. Returns
 * NULL if the table is full. */
struct shuffle_remote *shuffle_remotes_add(struct shuffle_remotes *remotes, uint64_t id);

void shuffle_remotes_remove(struct shuffle_remotes *remotes, struct shuffle_remote *remote);

/* True if the remote is a member or was registered, so that frames for it are
 * accepted. */
bool shuffle_remote_is_known(const struct shuffle_remote *remote);

/* Returns the address to try next, preferring the registered address to the discovered one. Returns
 * NULL if there is none. */
const struct addr *shuffle_remote_candidate(const struct shuffle_remote *remote);

/* Changes the state, and asserts that the diagram at the top of this file allows the transition. */
void shuffle_remote_set_state(struct shuffle_remote *remote, enum shuffle_remote_state state);
