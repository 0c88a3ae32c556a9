/* Eviction of members, and the limits that cause it.
 *
 * A dead member is removed after `dead_grace_ms`. Until then, each restart of a node leaves a
 * *former run* in the table: an old generation of the node that no longer sends heartbeats. Former
 * runs must not crowd out current generations. The following rules therefore apply when
 * `members_max` or `remote_max_bytes` is reached:
 *
 * - The next round removes all former runs.
 * - A new generation that does not fit evicts a former run of the same node. However, the evicted
 *   member's memory is not freed immediately. If the limit was `remote_max_bytes`, the new
 *   generation must therefore wait for the next digest that lists it.
 * - Former runs that appear in a received digest are not added to the table.
 *
 * When a limit causes a member or an entry to be rejected, that limit counts as reached for the
 * next GOSSIP_FULL_INTERVALS gossip intervals. */
#pragma once

#include "gossip/members/members.h"

enum {
    GOSSIP_FULL_INTERVALS = 5,
    /* An old generation can be evicted early once it has been silent for this many intervals. */
    GOSSIP_FORMER_INTERVALS = 3,
};

enum gossip_limit {
    GOSSIP_LIMIT_MEMBERS, /* `members_max` */
    GOSSIP_LIMIT_REMOTE, /* `remote_max_bytes` */
    GOSSIP_LIMIT_OWN, /* `node_state_max_bytes` */
    GOSSIP_LIMIT_COUNT, /* The number of limits. */
};

struct gossip;

/* Records that a member or an entry was refused because of this limit. */
void gossip_room_note_full(struct gossip *g, enum gossip_limit limit);

/* True if this limit has recently caused a member or an entry to be rejected. */
bool gossip_room_is_full(const struct gossip *g, enum gossip_limit limit);

/* True if `members_max` or `remote_max_bytes` was reached recently, so that old generations of
 * restarted nodes must be evicted. */
bool gossip_room_is_short(const struct gossip *g);

/* Makes room for the new member `id` by removing the previous generation of the same node, provided
 * that the previous generation is silent. Returns false if there is no such generation. Must not be
 * called while a reply is pending, because the reply may refer to the removed member. */
bool gossip_room_replace(struct gossip *g, const struct gossip_id *id);

/* Removes the members that have been dead for the grace period. If a limit was reached recently,
 * also removes old generations of restarted nodes. If the table is full, also removes dead members
 * whose heartbeat has never risen. Must not be called while a reply is pending. */
void gossip_room_evict(struct gossip *g);
