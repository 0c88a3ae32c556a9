/* Group formation: how the waiting members agree on one run, without a leader.
 *
 * The node of a waiting member publishes the KV entry `weft:group:NAME` with the group's size, a
 * ticket, which is a random number, and the member's launch. It ignores the entries of other
 * launches, but the launch 0 matches any. A node that sees exactly `size` matching entries on live
 * nodes begins to form a run, whose id is a hash of the tickets. It greets the other members with
 * that id, and starts once all of them have greeted it with the same id. It then deletes its entry.
 *
 * Views may differ while gossip is under way, so an attempt can fail. These rules make that safe:
 *
 *   1. A member forms one run at a time, and never a run that its node has given up or refused.
 *   2. A node refuses a run only if its member can never start it. A member that may still join the
 *      run stays silent.
 *   3. A member that has greeted gives a run up only after a refusal or a loss, because the others may
 *      have started. It then waits again.
 *   4. A member fails when it learns that a failed run had started elsewhere, because the members
 *      that it would wait for have failed too.
 *
 * A member keeps its ticket after a failed attempt. New tickets would outdate the views of all
 * nodes and cause further failures, so that a large group would never form. If the view remains that
 * of a failed run, only the first member takes a new ticket. */
#pragma once

#include "shuffle/group/group.h"

/* The KV entry of another node for the group. */
struct shuffle_group_entry {
    uint64_t node;
    struct bytes value;
};

/* Forms a run or explains the wait. `entries` are those of the other live nodes, in ascending order of
 * their ids. The group must not have started. */
void shuffle_forming_review(struct shuffle_groups *all, struct shuffle_group *g,
        const struct shuffle_group_entry *entries, size_t count);

/* Starts the run if all members have greeted. */
void shuffle_forming_try_start(struct shuffle_groups *all, struct shuffle_group *g);

/* Answers the greeting or heartbeat of a run in which this node has no member. */
void shuffle_forming_on_unknown_run(
        struct shuffle_groups *all, uint64_t node, const struct shuffle_wire_group_grant *grant);
