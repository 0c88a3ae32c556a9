/* Nodes without a data directory in the random experiments.
 *
 * The last `diskless_nodes` of a world never have one. They are not among the nodes of trouble.h,
 * and they are running during every check of progress. Any other node may be started without its
 * data directory by mistake, until trouble.h restarts it correctly. */
#pragma once

#include "tests/sim/trouble.h"

/* Sometimes restarts a node without a data directory, and starts a source of the exactly-once stage
 * on it. */
void diskless_disturb(struct trouble *t, const char *stage);
