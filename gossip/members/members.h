/* Members: what this node knows of each node of the cluster, itself included.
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

/* What the core reports (struct gossip_action). The first ones are events of a member,
 * in the order in which they are reported. */
enum gossip_event {
    GOSSIP_ADDED, /* `member` is known, but not live yet */
    GOSSIP_BEATING, /* the heartbeat of `member` starts or stops rising:
            gossip_members_newest of its name may have changed */
    GOSSIP_LIVE,
    GOSSIP_DEAD,
    GOSSIP_KEY, /* `entry` of `member` has a new version; also for this node */
    GOSSIP_IDENTITY_CLONED, /* a peer knows more of our state than we wrote */
    GOSSIP_SUSPECTED, /* others ask about `member`, which does not answer: try to connect
            to it, and call gossip_port_closed if that is refused */
    GOSSIP_REMOVED, /* the last event of `member` */

    GOSSIP_PAUSED, /* for `pause_ms`; `member` is this node */
    GOSSIP_SEND, /* `datagram` to `to` */
    GOSSIP_UNANSWERED, /* `to` does not answer V1 and gets V0 for
            GOSSIP_REFUSED_MS; reported once in that time. `member` is this
            node */
    GOSSIP_FOREIGN, /* the seed `to` is in another cluster; likewise */
    GOSSIP_TOO_LARGE, /* `to` is live, but answers no large datagram;
            likewise */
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

/* The fields that a digest needs come first: an exchange reads those of all members, and
 * mostly waits for memory. */
struct gossip_member {
    struct gossip_id id; /* the name is in this member's memory */
    uint64_t heartbeat; /* 0: none known */
    bool is_self;
    bool is_hidden; /* this node in passive mode, before gossip_announce */
    bool is_beating; /* the heartbeat has risen within the threshold */
    bool is_live; /* implies is_beating */
    bool is_dead; /* checked, and not live */
    bool was_declared_dead; /* by this process, after it had been live */
    bool is_selected; /* for the digest that is being written */
    bool is_queued; /* for events */
    struct gossip_phi phi;
    struct kv_state state;
    uint64_t added_ms;
    uint64_t dead_since_ms; /* while it is dead */

    unsigned events; /* a bit for each pending enum gossip_event */
    struct gossip_member *next_event; /* the next member in the event queue */
};

/* Live according to the failure detector; true for this node. */
bool gossip_member_is_live(const struct gossip_member *m);

/* Dead for more than half of the grace period. */
bool gossip_member_is_scheduled(const struct gossip_members *t, const struct gossip_member *m);

/* True if our digests and deltas include this member. Not included: members
 * scheduled for removal, hidden members, and members that we have never seen
 * alive and that have been dead for three times `max_interval_ms`. */
bool gossip_member_is_advertised(const struct gossip_members *t, const struct gossip_member *m);

/* True if only the identity is known: no keys, and the heartbeat has never
 * risen. Any datagram can name such a member. */
bool gossip_member_is_unconfirmed(const struct gossip_member *m);

/* Time since the heartbeat last rose; false if it never did. */
bool gossip_member_silence_ms(const struct gossip_member *m, uint64_t now_ms, uint64_t *silence_ms);

/* The node id of a member named `node-<id>`; false for any other name. */
bool gossip_member_node_id(const struct gossip_member *m, uint64_t *node_id);

struct gossip_members {
    uint64_t now_ms; /* of the latest call */
    uint64_t dead_grace_ms;
    struct gossip_counters *counters;
    struct gossip_member **list; /* ascending identities */
    size_t count; /* with this node */
    size_t capacity;
    struct gossip_member **newest; /* the cached result of
            gossip_members_newest, or NULL; allocated, so that a const table can
            change it */
    const struct gossip_phi_options *phi_options;
    struct prng chance; /* seeds of the states */
    uint64_t next_check_ms; /* of the failure detector: at or before the first
            deadline of a live member */
    uint64_t no_check_until_ms;
    struct gossip_member *first_event;
    struct gossip_member *last_event;
    struct gossip_member *removed; /* reported as removed; freed at the next
            gossip_members_next_event */
};

/* Room for this node and `members_max` others. The struct is zero except for its first
 * three fields, which the caller sets. Borrows the options until close.
 * Returns 0, or ERR_FULL without memory. */
int gossip_members_init(struct gossip_members *t, size_t members_max,
        const struct gossip_phi_options *phi_options, uint64_t seed);
void gossip_members_close(struct gossip_members *t);

struct gossip_member *gossip_members_find(
        const struct gossip_members *t, const struct gossip_id *id);

/* The same for one of several ascending identities: all members before `*index` are
 * below it. Moves the index to the first member at or above the identity, in
 * logarithmic time of the distance. */
struct gossip_member *gossip_members_find_next(
        const struct gossip_members *t, const struct gossip_id *id, size_t *index);

/* The index of the first member at or above the identity; the count if none
 * is. */
size_t gossip_members_index(const struct gossip_members *t, const struct gossip_id *id);

/* The index of the first member above the identity. */
size_t gossip_members_index_after(const struct gossip_members *t, const struct gossip_id *id);

/* The generation of a name that represents its node, or NULL if the name is
 * unknown: the newest one that is beating. (A higher number alone proves
 * nothing, because any datagram can name one.) If none is beating, it is the
 * newest one that has keys. One that is scheduled for removal comes last,
 * because its clock may have been ahead.
 *
 * The latest result is cached until gossip_members_clear_cache. */
const struct gossip_member *gossip_members_newest(
        const struct gossip_members *t, struct bytes name);

/* To be called when time has passed, and before members change. */
void gossip_members_clear_cache(struct gossip_members *t);

bool gossip_members_is_full(const struct gossip_members *t);

/* Adds a member that is not in the table, and copies its name. Name and keys
 * are taken from `budget`, which is borrowed until the member is freed. NULL at
 * a bound. */
struct gossip_member *gossip_members_add(
        struct gossip_members *t, const struct gossip_id *id, struct budget *budget);

/* Takes a member out of the table. It is freed after its removal was
 * reported. */
void gossip_members_remove(struct gossip_members *t, struct gossip_member *member);

/* Changes the member's identity, which no other member has. */
void gossip_members_rename(struct gossip_members *t, struct gossip_member *member,
        uint64_t generation, const struct addr *addr);

/* Queues an event. LIVE and DEAD replace each other. */
void gossip_members_add_event(
        struct gossip_members *t, struct gossip_member *member, enum gossip_event event);

/* Takes the next event. False when the queue is empty. */
bool gossip_members_next_event(struct gossip_members *t, struct gossip_action *action);

/* Asserts order and counts. */
void gossip_members_check(const struct gossip_members *t);
