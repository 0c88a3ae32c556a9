/* Adds the names of nodes to a message when it is shown, so that the protocols need only ids. */
#pragma once

#include "node/core/cluster/member_view.h"

/* Returns the text that follows a node's id, such as " (beta)". It is empty unless the name is a
 * single word that no other node has. */
const char *node_name_suffix(const struct node *n, uint64_t id, char text[static NODE_PEER_BYTES]);

/* Names the node that a reason concerns: if `id` is 2, the first "node 2" becomes "node 2 (beta)".
 * Nothing else changes, and nothing is inserted into or after a suggested command.
 *
 * Returns the result, which is written to `out`, or `text` itself if the result does not fit. */
struct bytes node_named_text(
        const struct node *n, uint64_t id, struct bytes text, struct writer out);

/* Like node_named_text, for a message about a group. Programs may search such a message for
 * "member 1 (node 2) of group", so that form is kept, and "; node 2 is named beta" is appended. It
 * needs no `id`, which is 0 for a failure. */
struct bytes node_named_group_text(
        const struct node *n, uint64_t id, struct bytes text, struct writer out);
