/* What an operator does to the nodes of a cluster: adding, removing, emptying and giving them up.
 * The world must have been passed to recvs_open. */
#pragma once

#include "tests/sim/commits/recv.h"
#include "tests/sim/trouble.h"

/* A condition for world_within: all running nodes are active and know the latest roster, a later
 * epoch has confirmed that roster, and no leader is about to change it. */
bool operator_has_stable_voters(struct world *w, uint64_t unused);

/* Returns whether the node is running, and has the cluster's history or has heard of it. The
 * operator starts programs only on such nodes, because an empty node that is cut off from the
 * others could found a second history for them. */
bool operator_may_use(struct world *w, uint64_t node);

/* Runs `weft forget node` on a node, and returns its result. ERR_INVALID is a refusal. The run
 * fails if the command does not end. */
int operator_forget(struct world *w, uint64_t node, struct commit_forget forget, struct error *err);

/* Makes one random change, which may overlap with any fault: a node leaves, joins or has its disk
 * replaced, all nodes stop at once, or the network is split for more than 9 s. A disk is replaced
 * only if a majority of the voters keep theirs. */
void operator_change(struct trouble *t);

/* The next two functions need a cluster without faults, whose nodes are all running. */

/* Stops some of the nodes with SIGTERM at about the same time, and waits until they have exited. */
void operator_shrink(struct trouble *t);

/* Destroys the disks of a majority of the voters, and forces a recovery. The disks are lost at a
 * moment when a surviving node knows the latest epoch, so no record may be lost or repeated. */
void operator_recover(struct trouble *t);

/* The cluster's only seeds, which are consecutive nodes. */
struct operator_seeds {
    uint64_t first;
    uint64_t count;
    /* Their replacements expect a cluster that consists of the seeds alone. */
    bool has_low_expect;
};

/* Makes one or two nodes the only seeds of a cluster without faults. Returns false if it finds none
 * whose disks the voters can spare. */
bool operator_choose_seeds(struct trouble *t, struct operator_seeds *seeds);
void operator_stop_seeds(struct trouble *t, const struct operator_seeds *seeds);
/* Starts the stopped seeds with empty disks. They know only each other. */
void operator_replace_seeds(struct trouble *t, const struct operator_seeds *seeds);
