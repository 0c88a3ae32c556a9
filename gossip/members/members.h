/* The member table: what this node knows about each node of the cluster, including itself.
 *
 *            first digest entry            phi within the threshold
 *   unknown ───────────────────► known ───────────────────────────► live
 *      ▲                           │ checked while phi is undefined  │  ▲
 *      │                           ▼                 phi above it    │  │
 *   removed ◄──────────────────── dead ◄─────────────────────────────┘  │
 *            dead for the grace    └────────────────────────────────────┘
 *            period                          phi within it again
 *
 * After half of its grace period a dead member is *scheduled* for removal:
 * digests and deltas no longer include it, so that all nodes can drop it. Each
 * node decides on its own; nodes declare a member dead and remove it at
 * different times. This node itself is always live and is never checked.
 *
 * The table is sorted by identity, as digests are, so comparing it with a
 * digest takes one pass. Of several generations of one name the oldest comes
 * first.
 *
 * The table also queues events for the caller. Events are bits of a member, and
 * changed keys are read from its state, so the queue takes no memory and loses
 * nothing.
 *
 * Memory: a member takes sizeof(struct gossip_member) and its ring of
 * intervals, allocated when it is added, for at most `members_max` others. Its
 * name and keys are taken from a budget. */
#pragma once

#include "gossip/members/phi.h"
#include "gossip/wire/counters.h"
#include "gossip/wire/id.h"
#include "kv/state.h"

/* The kinds of struct gossip_action. Those up to GOSSIP_REMOVED concern one member, and are
 * reported in this order. */
enum gossip_event {
    GOSSIP_ADDED, /* `member` is known, but not live yet */
    GOSSIP_BEATING, /* the heartbeat of `member` starts or stops rising:
            gossip_members_newest of its name may have changed */
    GOSSIP_LIVE,
    GOSSIP_DEAD,
    GOSSIP_KEY, /* `entry` of `member` has a new version; also for this node */
    GOSSIP_IDENTITY_CLONED, /* A peer knows versions of this node's state that it never wrote. */
    GOSSIP_SUSPECTED, /* others ask about `member`, which does not answer: try to connect
            to it, and call gossip_port_closed if that is refused */
    GOSSIP_REMOVED, /* the last event of `member` */

    GOSSIP_PAUSED, /* This node, which is `member`, was paused for `pause_ms`. */
    GOSSIP_SEND, /* Send `datagram` to the address `to`. */
    /* `to` does not reply to V1, so it gets V0 for GOSSIP_REFUSED_MS. Reported once in that time.
     * In this event and the next two, `member` is this node. */
    GOSSIP_UNANSWERED,
    GOSSIP_FOREIGN, /* The seed `to` belongs to another cluster. */
    GOSSIP_TOO_LARGE, /* `to` is live, but does not reply to large datagrams. */
};

struct gossip_member;
struct gossip_members;

/* Pointers are valid until the next call on the core. */
struct gossip_action {
    enum gossip_event kind;
    struct addr to;
    struct bytes datagram;
    const struct gossip_member *member;
    const struct kv_entry *entry; /* may be a tombstone */
    uint64_t pause_ms;
};

/* The fields that a digest needs come first, so that they share cache lines. An exchange reads them
 * for every member, and its speed is limited by cache misses. */
struct gossip_member {
    struct gossip_id id; /* The name is stored in the same allocation as the member. */
    uint64_t heartbeat; /* 0: none known */
    bool is_self;
    bool is_hidden; /* this node in passive mode, before gossip_announce */
    bool is_beating; /* the heartbeat has risen within the threshold */
    bool is_live; /* implies is_beating */
    bool is_dead; /* checked, and not live */
    bool was_declared_dead; /* This process has declared the member dead after it had been live. */
    bool is_selected; /* The member belongs in the digest that is being written. */
    bool is_queued; /* The member is in the event queue. */
    struct gossip_phi phi;
    struct kv_state state;
    uint64_t added_ms;
    uint64_t dead_since_ms; /* Valid only while the member is dead. */

    unsigned events; /* a bit for each pending enum gossip_event */
    struct gossip_member *next_event; /* the next member in the event queue */
};

/* True if the failure detector considers the member live. Always true for this node. */
bool gossip_member_is_live(const struct gossip_member *m);

/* True if the member is scheduled for removal: it has been dead for over half the grace period. */
bool gossip_member_is_scheduled(const struct gossip_members *t, const struct gossip_member *m);

/* True if our digests and deltas include this member. Not included: members
 * scheduled for removal, hidden members, and members that we have never seen
 * alive and that have been dead for three times `max_interval_ms`. */
bool gossip_member_is_advertised(const struct gossip_members *t, const struct gossip_member *m);

/* True if only the identity is known: no keys, and the heartbeat has never
 * risen. Any datagram can name such a member. */
bool gossip_member_is_unconfirmed(const struct gossip_member *m);

/* Stores the time since the member's heartbeat last rose. Returns false if it never has. */
bool gossip_member_silence_ms(const struct gossip_member *m, uint64_t now_ms, uint64_t *silence_ms);

/* Extracts the node id from a member named `node-<id>`. Returns false for any other name. */
bool gossip_member_node_id(const struct gossip_member *m, uint64_t *node_id);

struct gossip_members {
    uint64_t now_ms; /* The time passed to the latest call on the core. */
    uint64_t dead_grace_ms;
    struct gossip_counters *counters;
    struct gossip_member **list; /* Sorted by identity. */
    size_t count; /* Includes this node. */
    size_t capacity;
    /* The cached result of gossip_members_newest, or NULL. It is allocated separately so that it
     * can be updated through a const table. */
    struct gossip_member **newest;
    const struct gossip_phi_options *phi_options;
    struct prng chance; /* Generates the seed of each member's kv_state. */
    /* When the failure detector must next run. No later than the earliest deadline of a live
     * member. */
    uint64_t next_check_ms;
    uint64_t no_check_until_ms;
    struct gossip_member *first_event;
    struct gossip_member *last_event;
    /* The member whose removal was reported last. The next gossip_members_next_event frees it. */
    struct gossip_member *removed;
};

/* Allocates room for this node and `members_max` others. The caller must first zero the struct and
 * set `now_ms`, `dead_grace_ms` and `counters`. `phi_options` is borrowed until the table is
 * closed. Returns 0, or ERR_FULL if memory runs out. */
int gossip_members_init(struct gossip_members *t, size_t members_max,
        const struct gossip_phi_options *phi_options, uint64_t seed);
void gossip_members_close(struct gossip_members *t);

struct gossip_member *gossip_members_find(
        const struct gossip_members *t, const struct gossip_id *id);

/* Like gossip_members_find, but faster for a series of identities in ascending order. All members
 * before `*index` must be less than `id`. Advances `*index` to the first member that is not less
 * than `id`, in time logarithmic in the distance moved. */
struct gossip_member *gossip_members_find_next(
        const struct gossip_members *t, const struct gossip_id *id, size_t *index);

/* Returns the index of the first member that is not less than `id`, or `count` if there is none. */
size_t gossip_members_index(const struct gossip_members *t, const struct gossip_id *id);

/* Returns the index of the first member that is greater than `id`, or `count` if there is none. */
size_t gossip_members_index_after(const struct gossip_members *t, const struct gossip_id *id);

/* Returns the generation that represents the node with this name, or NULL if the name is unknown.
 * That is the newest generation that is beating; a high generation number alone proves nothing,
 * because any datagram can claim one. If none is beating, it is the newest confirmed generation.
 * Generations scheduled for removal rank below other confirmed ones, because their clock may have
 * been ahead.
 *
 * The latest result is cached until gossip_members_clear_cache. */
const struct gossip_member *gossip_members_newest(
        const struct gossip_members *t, struct bytes name);

/* Call this whenever time has passed, and before changing any member. */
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

/* Queues an event. LIVE and DEAD replace each other. */
void gossip_members_add_event(
        struct gossip_members *t, struct gossip_member *member, enum gossip_event event);

/* Fetches the next event. Returns false if the queue is empty. */
bool gossip_members_next_event(struct gossip_members *t, struct gossip_action *action);

/* Asserts order and counts. */
void gossip_members_check(const struct gossip_members *t);
