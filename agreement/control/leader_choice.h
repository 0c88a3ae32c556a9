/* Leader selection: the eligible node with the lowest id leads.
 *
 * Checkpoints, commits and placements all use this rule, each with its own test of eligibility.
 * Commits refine it (agreement/commit/state/leadership.h). No messages are exchanged: every node
 * applies the rule to its own view of the members. Two nodes can therefore both believe that they
 * lead, and each protocol has to be safe in that case. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* A borrowed table of the other nodes. Its entries begin with the node's id, a uint64_t that is
 * never 0, and are in ascending order of that id. */
struct control_members {
    const void *entries;
    size_t count;
    size_t entry_bytes;
};

/* Returns the lowest id among `own_id` and the members that pass `is_eligible`. `own_id` is this
 * node's id if it is eligible itself, and otherwise 0. Returns 0 if no node is eligible. */
uint64_t control_leader(struct control_members members, uint64_t own_id,
        bool (*is_eligible)(const void *entry, const void *context), const void *context);
