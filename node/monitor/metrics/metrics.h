/* Formats the node's metrics in the Prometheus text format.
 *
 * Metrics use base units, and the names of counters end in _total. The labels are states, reasons,
 * stages, dead or suspended members, and the peers that this node sends to. The number of series
 * therefore does not grow with the size of a healthy cluster.
 *
 * Prometheus needs two samples to detect an increase, so a counter must be exported as 0 before it
 * is first incremented. A metric that is the same on all nodes carries the cluster's name as a
 * label, so that alerts and dashboards can count it once per cluster. */
#pragma once

#include "node/core/state/state.h"

/* Receives how often one layer has dropped input for one reason. */
typedef void node_drop_visitor(void *context, const char *reason, uint64_t count);

/* These call `visit` for each reason. `weft info` shows these counts too. */
void node_gossip_drops(const struct node *n, node_drop_visitor *visit, void *context);
void node_encryption_drops(const struct node *n, node_drop_visitor *visit, void *context);
void node_shuffle_drops(const struct node *n, node_drop_visitor *visit, void *context);

/* Returns the text of all metrics, which the caller frees. */
char *node_metrics(const struct node *n);

/* Counts a checkpoint whose outcome this node has just learned. */
void node_count_checkpoint(struct node *n, const struct checkpoint_entry *entry);

/* Counts a member that was declared dead after this much silence. */
void node_count_detection(struct node *n, uint64_t silence_ms);
