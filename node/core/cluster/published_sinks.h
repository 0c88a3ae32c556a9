/* Publishes this node's at-most-once sinks and placements as KV entries, and reads the sinks and
 * placements of other members.
 *
 * The sinks are divided among several entries (shuffle/tables/sink_table.h). A new sink is added to
 * the first entry that has room, and stays there, so a change rewrites one short entry, and the
 * other nodes read only that entry. An entry for each stage would leave a tombstone for each
 * query, and ten queries a second would exhaust `kv.max_node_state`. */
#pragma once

#include "node/core/state/state.h"

void node_published_sinks_close(struct node *n);

/* Performs SHUFFLE_STREAMS_PUBLISH_SINKS, by making node_publish_sinks due. */
void node_note_sink_changed(struct node *n, struct bytes stage);

/* Makes node_publish_sinks due if a member cannot read some of the entries. */
void node_review_sink_lists(struct node *n);

void node_publish_sinks(struct node *n);
void node_publish_sink_list(
        struct node *n, const char *key, const struct shuffle_member_sink *sinks, size_t count);

/* Asserts that the node has published exactly the sinks that it has, unless that is due. */
void node_check_published_sinks(const struct node *n);

/* Passes the lists of sinks that have changed to the streams, if those know the member `id`. */
void node_read_sinks(struct node *n, uint64_t id, const struct gossip_member *m);

/* Performs SHUFFLE_STREAMS_PUBLISH_PLACEMENT. */
void node_publish_placement(struct node *n, const struct shuffle_streams_action *action);

/* Reads the placements that the member publishes into `scratch`, and returns their number. */
size_t node_read_placements(struct node *n, const struct gossip_member *m);
