/* Remembers dead members after gossip has removed them.
 *
 * Gossip keeps a dead member only for `gossip.dead_grace`, but the operator needs to know about
 * it for longer. The node reports it until it returns or leaves, but for at most a week, because
 * another node may have replaced it. */
#pragma once

#include "node/core/state/state.h"

/* Records that gossip has removed a member. */
void node_note_removed(struct node *n, const struct gossip_member *m);

/* Iterates over the members that died, were removed, and have not returned. Start with `*next`
 * at 0. Returns NULL at the end. */
const struct node_gone *node_next_gone(const struct node *n, size_t *next);
