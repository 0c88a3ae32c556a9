/* Faults that last: slow disks, partial splits of the network, and replaced seeds.
 *
 * lasting_disturb mixes them into a run of other faults, which shows that they lose no record.
 * lasting_check causes them one at a time, and checks progress while each of them lasts: as long as
 * split_allows_commits holds, every source must have records committed at least once in
 * LASTING_GAP_MS. Slow disks add the time of LASTING_SYNCS syncs to this bound. */
#pragma once

#include "tests/sim/commits/operator.h"

enum {
    LASTING_GAP_MS = 15000,
    LASTING_SYNC_MAX_MS = 5000,
    /* The syncs that may lie between two commits of a source. An election or an epoch needs up to
     * two, because a write may wait for the previous one. A new leader and a new list of voters take
     * five such steps, and placing a sink takes three. A slow sink is evicted once, which repeats
     * these three and the cut, and a cut needs three syncs of the sink and two of the voters. That
     * makes 32, and the rest allows for the pauses that protect other stages from a slow one. */
    LASTING_SYNCS = 40,
    /* A random run calls lasting_disturb with one of this many other faults. */
    LASTING_ODDS = 12,
};

/* What a run counts, to show that its faults happen and that its checks apply. */
enum lasting_event {
    LASTING_SLOW_NODE,
    LASTING_SLOW_NODES,
    LASTING_SLOW_SINK,
    LASTING_SLOW_SINKS,
    LASTING_ONE_WAY_SPLIT,
    LASTING_TWO_WAY_SPLIT,
    LASTING_SEED_REPLACED,
    LASTING_EXPECT_TOO_LOW,
    /* The simulated disks count these, and lasting_check copies their number. */
    LASTING_TORN_ENTRY,
    /* All sources were required to commit at the end of a lasting fault, and did. */
    LASTING_CHECKED_SLOW_DISKS,
    LASTING_CHECKED_SPLIT,
    LASTING_CHECKED_SEEDS,
    LASTING_EVENTS,
};

struct lasting_counts {
    uint64_t of[LASTING_EVENTS];
};

/* Slows some disks down, or splits the network. The faults of nodes and links end with
 * trouble_end_some. The caller must reset the `sync_us` of the sinks when all faults end. */
void lasting_disturb(struct trouble *t, struct lasting_counts *counts);

/* Checks progress during a split, with slow disks, and after seeds were replaced, and lets an idle
 * node return during a split. It starts stages of its own, which have fixed partitions if `has_partitions` is set, and finishes them. The cluster
 * must have a history, two or more nodes, no faults, and no source of another exactly-once stage.
 * `loss` is the share of datagrams that are lost meanwhile. */
void lasting_check(
        struct trouble *t, struct lasting_counts *counts, bool has_partitions, double loss);
