/* A group under random faults. A supervisor restarts its members, and each fault is aimed at a phase
 * from forming to finishing. In addition to the invariants of members.h, this checks progress:
 *
 *   - While the network works, every node reports a crashed member within GROUP_CRASH_MS, and a
 *     vanished node within four connect timeouts and two seconds. The crash of a member that has
 *     joined is also reported to the members that have not.
 *   - Whenever the faults pause, the members form a run and finish it.
 *   - In the end, all memory is returned. */
#pragma once

#include "tests/sim/groups/members.h"

enum {
    GROUP_CRASH_MS = 1000,
};

enum group_event {
    GROUP_FINISHED,
    GROUP_FAILED,
    GROUP_FINISHED_DESPITE_LOSS,
    GROUP_ABANDONED,
    GROUP_RECORDS,
    GROUP_RECONNECT,
    GROUP_OUTAGE,
    GROUP_PAUSE,
    GROUP_SILENCE,
    GROUP_SUSPENSION,
    GROUP_CRASH,
    GROUP_EARLY_CRASH,
    GROUP_KILL,
    GROUP_STOP,
    GROUP_WHILE_FORMING,
    GROUP_WHILE_FINISHING,
    GROUP_WHILE_BLOCKED,
    GROUP_EVENTS,
};

extern const char *const group_event_names[GROUP_EVENTS];

struct group_faults {
    struct node_options settings;
    uint32_t size;
    struct member_plan plan;
    uint64_t counts[GROUP_EVENTS];
    uint64_t crash_report_ms; /* The longest time that a node has needed to report a crash. */

    struct members *all;
    /* These are indexed by node. The members run on `size` nodes, starting with `first_node`. */
    struct member *latest[WORLD_SMALL_NODES + 1];
    bool is_stopping[WORLD_SMALL_NODES + 1];
    uint64_t first_node;
    uint64_t calm_us; /* When the cluster has recovered from the latest disturbance. */
};

/* Chooses a cluster of up to `nodes_max` nodes, a group and its load. The result refers to `f`. */
struct world_options group_faults_choose(
        struct group_faults *f, struct prng *chance, size_t nodes_max);

/* Causes this many faults in a world with those options, and frees the world. */
void group_faults_run(struct group_faults *f, struct world *w, size_t faults);
