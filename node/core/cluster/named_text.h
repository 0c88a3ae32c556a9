/* Adds the names of nodes to a message when it is shown, so that the protocols need only ids. */
#pragma once

#include "node/core/state/state.h"

/* Turns "node 2" into "node 2 (beta)", and does the same for "node-2" and "nodes 1, 2 and 3". Quoted
 * text, suggested commands and ids that are already followed by a parenthesis are left alone, as are
 * nodes that share a name.
 *
 * Returns the result, which is written to `out`, or `text` itself if the result does not fit. */
struct bytes node_named_text(const struct node *n, struct bytes text, struct writer out);
