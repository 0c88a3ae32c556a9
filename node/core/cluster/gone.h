/* Members that died and were removed. Gossip keeps a dead member for `gossip.dead_grace`,
 * but its operator misses it for longer: until it returns or leaves, or for a week, since
 * another node may have taken its place. */
#pragma once

#include "node/core/state/state.h"

/* Gossip has removed a member. */
void node_note_removed(struct node *n, const struct gossip_member *m);

/* The next member that died, was removed, and has not returned; NULL at the end. `*next`
 * starts at 0. */
const struct node_gone *node_next_gone(const struct node *n, size_t *next);
