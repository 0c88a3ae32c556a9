/* A node's summary: the part of its `info` from which the cluster's view is assembled.
 *
 * The summary has the fields `generation`, `stages` and `programs` under the same names as `info`.
 * The format is in docs/internals/queries.md, "Queries". */
#pragma once

#include "node/core/state/state.h"
#include "node/monitor/stages/view.h"

/* Returns this node's summary, which the caller frees. If it would be longer than
 * `bytes_max`, rows are left out, beginning with those that show no fault, and it says so. */
char *monitor_summary_write(const struct node *n, size_t bytes_max);

/* Adds the summary of a node to the view. The text is not trusted. Returns false, and adds nothing,
 * if it is no summary. */
bool monitor_summary_read(struct monitor_view *view, uint64_t node, struct bytes text);

/* Adds the reports that a member has gossiped, in place of the summary that it has not sent. */
void monitor_summary_read_gossip(struct monitor_view *view, const struct node *n, uint64_t node,
        enum monitor_presence presence);
