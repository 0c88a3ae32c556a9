/* The roster: the part of the decided state that says who decides the next epoch.
 *
 * A *history* is one unbroken sequence of epochs. Its id is the cut id of the epoch that
 * started it. Its *voters* are listed by node id and disk id. A node draws its disk id at random
 * and stores it with its promises, so a node that has lost its promises is no longer a voter.
 *
 * Every epoch carries the whole roster. State that Weft 0.3 or earlier has written has none; its
 * `history` is 0, and commit/policy/keeper.h has the rule for it. */
#pragma once

#include "commit/wire/epoch_message.h"

struct commit_roster {
    /* The id of the history, or 0 if there is none yet. */
    uint64_t history;
    /* The history that a forced recovery has replaced with this one, or 0. */
    uint64_t former_history;
    /* The latest epoch that changed the roster. */
    uint64_t epoch;
    /* In ascending order of node id, each with its disk id. */
    struct control_node voters[CONTROL_VOTERS_MAX];
    size_t voters_count;
    /* Nodes that are shutting down, in ascending order of node id, each with its generation. They
     * are never made voters. If the list is full, further nodes delay their shutdown until there is
     * room. */
    struct control_node leaving[CONTROL_LEAVING_MAX];
    size_t leaving_count;
};

/* Copies the roster out of a message. */
void commit_roster_read(struct commit_roster *roster, const struct epoch_roster *msg);

/* Puts the roster into a message, which borrows its lists. */
void commit_roster_write(const struct commit_roster *roster, struct epoch_roster *msg);

/* Returns the voter with this node id, whatever its disk id is, or NULL. */
const struct control_node *commit_roster_find_voter(
        const struct commit_roster *roster, uint64_t id);

bool commit_roster_has_voter(const struct commit_roster *roster, uint64_t id, uint64_t disk);
bool commit_roster_has_leaving(
        const struct commit_roster *roster, uint64_t id, uint64_t generation);
bool commit_roster_has_same_voters(const struct commit_roster *a, const struct commit_roster *b);

static inline bool commit_roster_is_majority(const struct commit_roster *roster, size_t voters)
{
    return 2 * voters > roster->voters_count;
}
