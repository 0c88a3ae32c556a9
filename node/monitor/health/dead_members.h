/* Decides which dead members the operator still needs to know about.
 *
 * Gossip keeps a dead member only for `gossip.dead_grace`, but the operator needs to know about
 * it for longer. The node reports it for at most a week, until it returns or is *dismissed*:
 *
 *   - A node with the same name and a new id appears after the member was last heard, as a pod
 *     does that has lost its disk. Several nodes on one host may share a name, so each new node
 *     replaces only one member, and a node that merely restarts replaces none.
 *   - It had no disk, gossip has removed it, and the cluster has as many live members as before its
 *     death, as when a new container has taken its place.
 *   - The operator forgets the member. The order reaches the other nodes as a KV entry.
 *
 * A dismissal lapses when the member is heard again. The latest NODE_GONE_MAX removed members, and
 * as many dismissals, are kept. */
#pragma once

#include "node/core/state/state.h"

/* Records that gossip has removed a member. */
void node_note_removed(struct node *n, const struct gossip_member *m);

/* Forgets the removed members that had no disk, once the cluster has regained its earlier size. */
void node_drop_replaced(struct node *n);

/* Handles a changed KV entry of another node, which may be the name of a replacement or an order
 * to forget a member. */
void node_gone_read_entry(
        struct node *n, const struct gossip_member *m, const struct kv_entry *entry);

/* Dismisses a member on all nodes. */
void node_forget_member(struct node *n, uint64_t id);

/* Returns true if a dead member that gossip still lists has been replaced or forgotten. */
bool node_is_dismissed(const struct node *n, const struct gossip_member *m);

/* Iterates over the members that died, were removed, and have not returned. Start with `*next`
 * at 0. Returns NULL at the end. */
const struct node_gone *node_next_gone(const struct node *n, size_t *next);

/* Returns true if this node knows or remembers the member, and the member had no data directory. */
bool node_is_known_diskless(const struct node *n, uint64_t id);

/* Returns true if gossip lists the member, or this node remembers its removal. */
bool node_remembers_member(const struct node *n, uint64_t id);
