/* Completes the cluster's view with what this node knows without asking: the decided placements and
 * partitions, and what the nodes that did not answer last published through gossip. */
#pragma once

#include "node/core/state/state.h"
#include "node/monitor/pipeline/view.h"

/* Call this once, after all summaries have been read. It also sorts
 * the rows of each stage. */
void pipeline_complete(struct pipeline_view *view, const struct node *n);

/* Returns PIPELINE_ANSWERED for the id 0, which stands for no node. */
enum pipeline_presence pipeline_presence_of(
        const struct node *n, const struct pipeline_view *view, uint64_t id);
