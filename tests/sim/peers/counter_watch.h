/* Checks that no counter or histogram in a node's metrics decreases while the node runs. Prometheus
 * would take that for a restart. */
#pragma once

#include "tests/sim/peers/handles.h"

/* Initialize this with zeros. */
struct counter_watch {
    uint64_t due_us;
    char *metrics[HANDLES_NODES_MAX + 1];
    uint64_t generations[HANDLES_NODES_MAX + 1];
};

/* Compares the metrics of the first nodes with their previous ones, at most twice a second. */
void counter_watch_check(struct counter_watch *watch, struct world *w);
void counter_watch_close(struct counter_watch *watch);
