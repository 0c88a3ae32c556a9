/* Eviction of members, and the limits that cause it.
 *
 * A dead member is removed after `dead_grace_ms`. Until then, each restart of a node leaves a
 * *former run* in the table: an old generation of the node that no longer sends heartbeats. Former
 * runs must not prevent current generations from being added, so they are evicted when
 * `members_max` or `remote_max_bytes` is reached:
 *
 * - The next round removes all former runs.
 * - A new generation that does not fit replaces a silent, lower generation of its node. Under
 *   `remote_max_bytes`, the new generation is added only when a digest next lists it, because the
 *   old generation's memory is not released immediately.
 * - Former runs that other nodes still advertise are not added.
 *
 * A limit counts as reached for GOSSIP_FULL_INTERVALS after it last caused a refusal. */
#pragma once

#include "gossip/members/members.h"

enum {
    GOSSIP_FULL_INTERVALS = 5,
    /* A generation must be silent for this many intervals before it counts as a former run. */
    GOSSIP_FORMER_INTERVALS = 3,
};

enum gossip_limit {
    GOSSIP_LIMIT_MEMBERS, /* `members_max` */
    GOSSIP_LIMIT_REMOTE, /* `remote_max_bytes` */
    GOSSIP_LIMIT_OWN, /* `node_state_max_bytes` */
    GOSSIP_LIMIT_COUNT, /* The number of limits. */
};

struct gossip_room {
    uint64_t full_until_ms[GOSSIP_LIMIT_COUNT];
};

struct gossip;

/* Records that a member or an entry was refused because of this limit. */
void gossip_room_note_full(struct gossip *g, enum gossip_limit limit);

/* True if the limit has recently caused a refusal. */
bool gossip_room_is_full(const struct gossip *g, enum gossip_limit limit);

/* True if `members_max` or `remote_max_bytes` was reached recently, so that old generations of
 * restarted nodes must be evicted. */
bool gossip_room_is_short(const struct gossip *g);

/* Makes room for the new member `id` by removing the previous generation of the same node, provided
 * that it has stopped sending heartbeats. Returns false if there is no such generation. Must not be
 * called while a reply is pending, because the reply may refer to the removed member. */
bool gossip_room_replace(struct gossip *g, const struct gossip_id *id);

/* Removes the members whose grace period has ended, and old generations of restarted nodes if
 * gossip_room_is_short is true. If the table is full, also removes dead members whose heartbeat has
 * never risen. Must not be called while a reply is pending. */
void gossip_room_evict(struct gossip *g);
