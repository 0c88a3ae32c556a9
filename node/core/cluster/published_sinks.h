/* Publishes this node's at-most-once sinks and placements as KV entries, and reads the sinks and
 * placements of other members.
 *
 * One entry lists at most CONTROL_STAGES_MAX stages, so a node with more sinks publishes several
 * entries. A new sink is added to the last entry. */
#pragma once

#include "node/core/state/state.h"

void node_publish_sinks(struct node *n);
void node_publish_sink_list(
        struct node *n, const char *key, const struct shuffle_member_sink *sinks, size_t count);

/* Reads the member's sinks, with the committing sinks first, and returns their number. The stage
 * names are valid until the next control record is read. */
size_t node_read_sinks(struct node *n, const struct gossip_member *m,
        struct shuffle_member_sink sinks[static NODE_SINKS_MAX]);

/* Performs SHUFFLE_STREAMS_PUBLISH_PLACEMENT. */
void node_publish_placement(struct node *n, const struct shuffle_streams_action *action);

/* Reads the placements that the member publishes into `scratch`, and returns their number. */
size_t node_read_placements(struct node *n, const struct gossip_member *m);
