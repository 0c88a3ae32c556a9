/* The table of members, and the choice of the leader. */
#pragma once

#include "shuffle/checkpoint/state/state.h"

/* Returns the member with that id, or NULL. */
struct checkpoint_peer *checkpoint_peers_find(const struct checkpoint *c, uint64_t id);

/* These invalidate all pointers to members. */
struct checkpoint_peer *checkpoint_peers_add(struct checkpoint *c, uint64_t id);
void checkpoint_peers_remove(struct checkpoint *c, struct checkpoint_peer *peer);

/* Returns whether the next attempt lists the member. */
bool checkpoint_peers_is_eligible(const struct checkpoint_peer *peer);

/* Lists this node and all members that pass `is_listed` in ascending order of id, and returns their
 * number. */
size_t checkpoint_peers_list(const struct checkpoint *c,
        bool (*is_listed)(const struct checkpoint_peer *peer), uint64_t *ids,
        uint64_t *generations);

/* Returns whether fewer members are present than `expect` requires, and if so explains that in
 * `reason`. */
bool checkpoint_peers_is_minority(
        const struct checkpoint *c, char reason[static CHECKPOINT_REASON_BYTES]);

/* Returns the live, active node with the lowest id, or 0 if there is none. Every node applies this
 * rule to its own view of the members, so two nodes can both believe that they lead. */
uint64_t checkpoint_peers_find_leader(const struct checkpoint *c, bool includes_self);

/* Returns whether this node is the leader and is not fenced. */
bool checkpoint_leads(const struct checkpoint *c);

/* Describes how that generation of the member has ended, for example "is dead". Returns NULL while
 * it is live. */
const char *checkpoint_peers_describe_loss(
        const struct checkpoint *c, uint64_t id, uint64_t generation);
