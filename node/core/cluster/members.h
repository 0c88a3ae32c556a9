/* A read-only view of the cluster's members, built on gossip.
 *
 * Gossip treats each generation of a node as a separate member. Functions that take a node id
 * use the newest generation. */
#pragma once

#include "node/core/state/state.h"

enum {
    NODE_PEER_BYTES = 96, /* "node 3 (loom)"; longer names are left out */
};

/* Formats the node's id and name for use in a message, and returns `text`. */
const char *node_peer_text(const struct node *n, uint64_t id, char text[static NODE_PEER_BYTES]);

/* Returns the value of one of the member's KV entries, or an empty value if it has no such
 * entry. */
struct bytes node_member_value(const struct gossip_member *m, const char *key);

/* Returns true if the node publishes `active`. */
bool node_is_active(const struct node *n, uint64_t id);

/* Returns the value of a KV entry of the node's newest generation, or an empty value. */
struct bytes node_value_of(const struct node *n, uint64_t id, const char *key);

/* Returns true if the member publishes this text as `node:state`. */
bool node_member_is_in_state(const struct gossip_member *m, const char *state);
bool node_member_has_left(const struct gossip_member *m);

/* The generation with which the node's session began. */
#define NODE_SESSION_KEY "weft:session"

/* Published by all nodes whose shuffle port is open as long as the process runs. */
#define NODE_PORT_KEY "weft:port"

/* Committing sinks; published by all nodes that take part in commits. */
#define NODE_COMMITS_KEY "weft:commits"

/* What a node that takes part in commits knows about the epochs. */
#define NODE_EPOCHS_KEY "weft:epochs"

/* Published by all nodes that take part in the placement of at-most-once stages. */
#define NODE_PLACING_KEY "weft:placing"

/* The newest known generation of a node, or NULL. */
const struct gossip_member *node_member(const struct node *n, uint64_t id);

/* Returns true if no other member is live. */
bool node_is_alone(const struct node *n);

/* Returns the number of live members, including this node, that publish `active`. Only the
 * newest generation of each node is counted. */
size_t node_active_count(const struct node *n);

/* Returns node_active_count minus the suspended members, which `weft members` does not show as
 * active. */
size_t node_shown_active_count(const struct node *n);

/* Returns the number of other live nodes. Gossip may briefly consider two generations of a
 * restarted node live, but they count as one. */
size_t node_live_count(const struct node *n);

/* The number of dead nodes, without those that have left and without older
 * generations. */
size_t node_dead_count(const struct node *n);
