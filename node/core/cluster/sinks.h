/* The plain sinks of a node, as its keys have them: a list has at most CONTROL_STAGES_MAX
 * stages, so a node with more sinks publishes several. A sink that attaches goes into the
 * last list. */
#pragma once

#include "node/core/state/state.h"

void node_publish_sinks(struct node *n);

/* The member's sinks, the committing ones first; returns their number. The names are valid
 * until the next read. */
size_t node_read_sinks(struct node *n, const struct gossip_member *m,
        struct shuffle_member_sink sinks[static NODE_SINKS_MAX]);
