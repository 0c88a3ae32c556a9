/* Metrics of the node as Prometheus text.
 *
 * Names have base units, and end in _total if they only rise. Labels are states,
 * reasons, stages, members that are dead or suspended, and the peers that this node sends
 * to, so the number of series does not grow with a healthy cluster.
 *
 * Prometheus knows a rise from two samples: a counter has to exist with 0 before it
 * rises. What all nodes of a cluster report alike has its name as a label, so that
 * alerts and dashboards can take it once for each cluster. */
#pragma once

#include "node/core/state/state.h"

/* The caller frees the text. */
char *node_metrics(const struct node *n);

/* Counts a checkpoint whose outcome this node has just learned. */
void node_count_checkpoint(struct node *n, const struct checkpoint_entry *entry);

/* Counts a member that was declared dead after this much silence. */
void node_count_detection(struct node *n, uint64_t silence_ms);
