/* The recent crashes and lost messages (incidents.h), as they appear in the rows of peers. */
#pragma once

#include "node/core/state/state.h"
#include "node/monitor/pipeline/view.h"

/* Returns true if gossip knows the node, and it has not left. It may be dead. */
bool pipeline_is_present(const struct node *n, uint64_t node);

/* Adds each incident to the row of its peer or group, and creates the rows that are missing. */
void pipeline_add_incidents(struct pipeline_view *view, const struct node *n);
