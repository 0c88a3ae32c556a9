/* The member table: what this node knows about each node of the cluster, including itself.
 *
 *            listed in a digest                phi <= threshold
 *   unknown ───────────────────► known ───────────────────────────► live
 *      ▲                           │ checked while phi is undefined  │  ▲
 *      │                           ▼               phi > threshold   │  │
 *   removed ◄──────────────────── dead ◄─────────────────────────────┘  │
 *            grace period ends     └────────────────────────────────────┘
 *                                              phi <= threshold
 *
 * phi measures how long a member has been silent (gossip/members/phi.h). A "known" member has been
 * added but not yet checked by the failure detector, so it is neither live nor dead. This node
 * itself is never checked, and always counts as live.
 *
 * Once a member has been dead for half of the grace period, it is *scheduled* for removal. Digests
 * and deltas then no longer include it, so that all nodes can forget it. Each node makes these
 * decisions on its own, so nodes declare a member dead and remove it at different times.
 *
 * The table is sorted by identity, like a digest, so the two can be compared in one pass. If a name
 * has several generations, the oldest comes first.
 *
 * The table also queues events for the caller. Pending events are stored as bits in each member,
 * and changed entries are read from the member's state, so the queue needs no extra memory and
 * never overflows.
 *
 * Memory. The table holds this node and at most `members_max` others. Each member is allocated
 * together with its ring of heartbeat intervals when it is added. Its name and its KV entries are
 * charged to a budget. */
#pragma once

#include "base/ring.h"
#include "gossip/members/phi.h"
#include "gossip/wire/id.h"
#include "kv/state.h"

/* The kinds of struct gossip_action. The kinds up to GOSSIP_REMOVED are events about a member. Each
 * member's events are reported in the order listed here. */
enum gossip_event {
    GOSSIP_ADDED, /* `member` has been added to the table, but is not live yet. */
    /* The heartbeat of `member` has started or stopped rising. This can change which generation of
     * the node gossip_members_newest returns. */
    GOSSIP_BEATING,
    GOSSIP_LIVE,
    GOSSIP_DEAD,
    /* `entry` of `member` has a new version. This node's own writes are reported too. */
    GOSSIP_KEY,
    /* `entry` of `member` was removed without a tombstone. Either its TTL has ended, or the entry
     * was missing when the member's state was received again after a reset (kv/state.h). */
    GOSSIP_KEY_DROPPED,
    /* Another node seems to use this node's identity: a peer has reported a version or heartbeat
     * for this node that this node never produced. */
    GOSSIP_IDENTITY_CLONED,
    /* `member` is suspected of having been killed, and does not reply (gossip/suspects.h). The
     * caller should try to connect to it, and call gossip_port_closed if the connection is
     * refused. */
    GOSSIP_SUSPECTED,
    GOSSIP_REMOVED, /* `member` has been removed. No further events refer to it. */

    GOSSIP_PAUSED, /* This node, which is `member`, was paused for `pause_ms`. */
    GOSSIP_SEND, /* Send `datagram` to the address `to`. */
    /* The peer at `to` does not reply to protocol V1, so this node uses V0 for the next
     * GOSSIP_FALLBACK_MS. The event is reported at most once in that period. */
    GOSSIP_UNANSWERED,
    GOSSIP_FOREIGN, /* The seed `to` belongs to another cluster. */
    GOSSIP_TOO_LARGE, /* The member at `to` is live, but does not reply to large datagrams. */
};

struct gossip_member;
struct gossip_members;

/* An event, or a datagram to send. The pointers are valid until the next call into gossip. In
 * events that concern an address, `member` is this node. */
struct gossip_action {
    enum gossip_event kind;
    struct addr to;
    struct bytes datagram;
    const struct gossip_member *member;
    /* The affected entry. It may be a tombstone for GOSSIP_KEY, and is always a tombstone for
     * GOSSIP_KEY_DROPPED. */
    const struct kv_entry *entry;
    uint64_t pause_ms;
};

/* One generation of a node. Each exchange reads the digest fields of every member, so those fields
 * come first, where they share cache lines. */
struct gossip_member {
    struct gossip_id id; /* The name is stored in the same allocation as the member. */
    uint64_t heartbeat; /* The member's latest heartbeat counter, or 0 if none is known. */
    uint64_t latest_version; /* The highest max_version that any digest listed for this member. */
    bool is_self;
    /* Digests omit this member. Set only for this node, in passive mode (gossip/gossip.h). */
    bool is_hidden;
    bool is_beating; /* The heartbeat has risen recently (gossip/members/failure_detector.h). */
    /* The failure detector's verdict. These two flags are not opposites; they encode three states:
     *
     *   is_live  is_dead
     *   false    false    known: not checked yet. This node itself always stays in this state.
     *   true     false    live: phi is within the threshold. A live member is also beating.
     *   false    true     dead: the member has fallen silent, or has never been seen alive.
     *
     * Use gossip_member_is_live to treat this node as live too. */
    bool is_live;
    bool is_dead;
    /* The member has changed from live to dead at least once, or was removed and added again. If
     * the member returns, it can thus be told that it was declared dead. */
    bool was_declared_dead;
    bool is_selected; /* The member belongs in the digest that is being written. */
    struct gossip_phi phi;
    struct kv_state state;
    uint64_t added_ms;
    uint64_t dead_since_ms; /* Valid only while the member is dead. */

    unsigned events; /* One bit for each enum gossip_event that has not been fetched yet. */
    struct ring queue_link;
};

/* True if the failure detector considers the member live. Always true for this node. */
bool gossip_member_is_live(const struct gossip_member *m);

/* True if the member is scheduled for removal: it has been dead for over half the grace period. */
bool gossip_member_is_scheduled_for_removal(
        const struct gossip_members *t, const struct gossip_member *m);

/* True if this node's digests and deltas include the member. This node itself is omitted in passive
 * mode. Another member is omitted once it is scheduled for removal. A member that was never seen
 * alive is omitted once it has been dead for three times `max_interval_ms`. */
bool gossip_member_is_advertised(const struct gossip_members *t, const struct gossip_member *m);

/* True if nothing but the member's identity is known: it has no entries, and its heartbeat has
 * never risen. Such a member may not exist at all, because any datagram can list an identity. */
bool gossip_member_is_unconfirmed(const struct gossip_member *m);

/* True if the member has published the state `left`, which is the last state of a generation. */
bool gossip_member_has_left(const struct gossip_member *m);

/* Sets `*silence_ms` to the time since the member's heartbeat last rose. Returns false if the
 * heartbeat has never risen. */
bool gossip_member_silence_ms(const struct gossip_member *m, uint64_t now_ms, uint64_t *silence_ms);

/* Extracts the node id from a member named `node-<id>`. Returns false for any other name. */
bool gossip_member_node_id(const struct gossip_member *m, uint64_t *node_id);

struct gossip_members {
    uint64_t now_ms; /* The current time, as last passed in by the caller. */
    uint64_t dead_grace_ms;
    struct gossip_member **list; /* Sorted by identity. */
    size_t count; /* Includes this node. */
    size_t capacity;
    /* The cached result of gossip_members_newest, or NULL. It is allocated separately so that it
     * can be updated through a const table. */
    struct gossip_member **newest;
    const struct gossip_phi_options *phi_options;
    /* When the failure detector must next run. No live member's phi can exceed the threshold before
     * this time. */
    uint64_t next_check_ms;
    /* After a pause of this node, the failure detector is suspended until this time. */
    uint64_t suspended_until_ms;
    struct ring queue; /* The members that may have events. */
    /* The member whose removal was reported last. The next gossip_members_next_event frees it. */
    struct gossip_member *removed;
    /* A cache for gossip/digest.c: the table position at which the latest compact digest began. */
    struct gossip_cursor {
        size_t index;
        size_t listed; /* How many of the members before `index` appear in digests. */
        /* The cursor is valid only while the table's `now_ms` and `count` have these values. */
        uint64_t now_ms;
        size_t count;
    } cursor;
};

/* Allocates room for this node and `members_max` others. The caller must first zero the struct and
 * set `now_ms` and `dead_grace_ms`. `phi_options` is borrowed until the table is closed. */
void gossip_members_init(
        struct gossip_members *t, size_t members_max, const struct gossip_phi_options *phi_options);
void gossip_members_close(struct gossip_members *t);

/* Returns the member with exactly this identity, or NULL. */
struct gossip_member *gossip_members_find(
        const struct gossip_members *t, const struct gossip_id *id);

/* Like gossip_members_find, but faster when identities are looked up in ascending order. The search
 * starts at `*index`, so all members before that index must be less than `id`. On return, `*index`
 * is the member's position, or its insertion point if it was not found. */
struct gossip_member *gossip_members_find_next(
        const struct gossip_members *t, const struct gossip_id *id, size_t *index);

/* Returns the index of the first member that is not less than `id`, or `count` if there is none. */
size_t gossip_members_index(const struct gossip_members *t, const struct gossip_id *id);

/* Returns the index of the first member that is greater than `id`, or `count` if there is none. */
size_t gossip_members_index_after(const struct gossip_members *t, const struct gossip_id *id);

/* Returns the generation that represents the node with this name, or NULL if the name is unknown.
 * The highest generation is not always the right choice, because it may come from a bogus datagram
 * or a wrong clock. Generations are therefore preferred in this order: those whose heartbeat is
 * rising, silent ones, those scheduled for removal, and finally unconfirmed ones
 * (gossip_member_is_unconfirmed). Within a group, the highest generation wins.
 *
 * The latest result is cached until gossip_members_clear_cache. */
const struct gossip_member *gossip_members_newest(
        const struct gossip_members *t, struct bytes name);

/* True if a higher generation of the same node is live. */
bool gossip_member_is_superseded(const struct gossip_members *t, const struct gossip_member *m);

/* Clears the cache of gossip_members_newest. Call this whenever time has passed, and before
 * changing any member. */
void gossip_members_clear_cache(struct gossip_members *t);

bool gossip_members_is_full(const struct gossip_members *t);

/* Adds a member that is not yet in the table, and copies its name. The name and the member's KV
 * entries are charged to `budget`, which is borrowed until the member is freed. Returns NULL if the
 * table is full or memory runs out. */
struct gossip_member *gossip_members_add(
        struct gossip_members *t, const struct gossip_id *id, struct budget *budget);

/* Removes a member from the table. It is freed after GOSSIP_REMOVED has been reported. */
void gossip_members_remove(struct gossip_members *t, struct gossip_member *member);

/* Changes a member's generation and address. No other member may have the new identity. */
void gossip_members_rename(struct gossip_members *t, struct gossip_member *member,
        uint64_t generation, const struct addr *addr);

/* Queues an event. GOSSIP_LIVE cancels a pending GOSSIP_DEAD, and vice versa. */
void gossip_members_add_event(
        struct gossip_members *t, struct gossip_member *member, enum gossip_event event);

/* Fetches the next event. Returns false if the queue is empty. */
bool gossip_members_next_event(struct gossip_members *t, struct gossip_action *action);

void gossip_members_check(const struct gossip_members *t);
