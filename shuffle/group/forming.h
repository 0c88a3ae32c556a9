/* Group formation: how the waiting members agree on one run, without a leader.
 *
 * The node of a waiting member publishes the KV entry `weft:group:NAME` with the group's size and a
 * ticket, which is a random number. A node that sees exactly `size` such entries on live nodes begins
 * to form a run, whose id is a hash of the tickets. It greets the other members with that id, and
 * starts once all of them have greeted it with the same id. It then deletes its entry.
 *
 * Views may differ while gossip is under way. Two rules make that safe:
 *
 *   1. A ticket takes part in at most one run. A member that gives a run up takes a new ticket.
 *   2. A node refuses a run only if its member never greets with that id.
 *
 * So nobody can have started a run that is refused, and its members simply wait again. */
#pragma once

#include "shuffle/group/group.h"

/* The KV entry of another node for the group. */
struct shuffle_group_entry {
    uint64_t node;
    struct bytes value;
};

/* Forms a run or explains the wait. `entries` are those of the other live nodes, in ascending order of
 * their ids. The group must be waiting. */
void shuffle_forming_review(struct shuffle_groups *all, struct shuffle_group *g,
        const struct shuffle_group_entry *entries, size_t count);

/* Starts the run if all members have greeted. */
void shuffle_forming_try_start(struct shuffle_groups *all, struct shuffle_group *g);

/* Answers the greeting or heartbeat of a run in which this node has no member. */
void shuffle_forming_on_unknown_run(
        struct shuffle_groups *all, uint64_t peer, const struct shuffle_wire_group_grant *grant);
