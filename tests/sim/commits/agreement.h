/* Checks that the nodes agree on their epochs and voters (commit/tables/roster.h).
 *
 *   1  Each epoch of a history has one value.
 *   2  A leader proposes only with promises from a majority of the current voters, and decides only
 *      when such a majority has stored the value. A term ends when the roster changes.
 *   3  No term proposes two values for an epoch.
 *   4  A cut never changes the roster, and a log never contradicts itself.
 *   5  Graceful departures never cost the majority while an active node remains.
 *   6  Commits resume whenever a majority of the voters is connected.
 *   7  The epochs of a directory never decrease, and each record appears once.
 *
 * This file checks 1 to 5. It counts the promises and acceptances that have reached the simulated
 * disks, so it does not depend on the leader's own count. Random runs check 6 when their faults
 * have ended (commits.h), and check.c checks 7 whenever a file gets its final name. */
#pragma once

#include "tests/sim/harness.h"

enum {
    AGREEMENT_NODES_MAX = 40,
};

/* The disk id with which each node has stored something, by node number; 0 if it has not. */
struct agreement_votes {
    uint64_t disks[AGREEMENT_NODES_MAX + 1];
};

struct agreement_term {
    struct epoch_term id;
    struct agreement_votes promises;
    bool is_forced;
};

/* A value that a leader has asked the voters to accept. */
struct agreement_proposal {
    struct epoch_term term;
    uint64_t epoch;
    uint64_t cut;
    /* The rosters before and after this epoch. */
    struct commit_roster before;
    struct commit_roster after;
    struct agreement_votes acceptances;
    bool is_decided;
};

/* What was last checked of a node. */
struct agreement_node {
    /* The counters of its disk, and how far its current file has been read. */
    uint64_t writes;
    uint64_t files;
    struct commit_journal_reader journal;
    uint64_t stored_disk;
    struct commit_roster stored_roster;
    /* Its latest proposal. */
    struct epoch_term term;
    uint64_t proposed_epoch;
    /* The latest epoch in the log of that process, under that disk id. */
    uint64_t life;
    uint64_t disk;
    uint64_t epoch;
    uint64_t cut;
};

struct agreement {
    /* Set by a test whose operator has requested a forced recovery. */
    bool allows_force;
    /* Set by a test that lets several histories decide the same epoch. */
    bool allows_histories;
    /* Set by a test while it causes no faults, which is the precondition of invariant 5. */
    bool checks_departures;

    /* The roster after the most recently decided epoch. */
    struct commit_roster roster;
    uint64_t epoch;

    struct agreement_term *terms;
    size_t terms_count;
    struct agreement_proposal *proposals;
    size_t proposals_count;
    struct agreement_node nodes[AGREEMENT_NODES_MAX + 1];
    struct control_memory state_memory;
    struct control_memory value_memory;
};

void agreement_init(struct agreement *a);
void agreement_close(struct agreement *a);

/* Call after each call into the core of a node. */
void agreement_check_node(struct agreement *a, struct world *w, const struct world_node *n);

/* Prints the state of each node, with its latest epoch and its roster. */
void agreement_print(struct world *w);

/* Call when a node has exited after SIGTERM. */
void agreement_check_departure(const struct agreement *a, struct world *w, uint64_t node);
