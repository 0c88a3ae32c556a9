/* Lets a registered address bring two nodes into one cluster (shuffle/link/introduction.h).
 *
 * A stale address must not merge two clusters. The handshake therefore checks the registered id,
 * the cluster's name and the key, and nodes that know different commit histories stay apart. The
 * other node's address never becomes a seed, so it does not count towards founding a history.
 *
 * Gossip cannot be taken back, so a node that knows no history must choose one before it gossips
 * with a node that has one. It *pledges* itself to the first history that it is offered, whichever
 * side has connected, and from then on introduces itself as a node of that history. Its seeds may
 * lead to another history, so it pledges nothing until one of them has answered.
 *
 * A node of release 0.16 that has a history refuses the question for its id, but accepts a node
 * that reports the history 0. The newcomer then accepts no other history until it has had time to
 * learn the id from the gossip of that node. */
#pragma once

#include "node/core/state/state.h"

/* Introduces this node to a node that a program has registered. This happens even if that node
 * seems live, because gossip may still show its earlier run. */
void node_introductions_request(struct node *n, uint64_t id);

/* Repeats the introduction to each such node that is not a live member. */
void node_introductions_retry(struct node *n);

/* Returns true, and sets `why`, if the latest introduction to this node's registered address has
 * failed. This is a callback of the streams, whose owner is the local node. */
bool node_introductions_find_failure(const void *owner, uint64_t id, struct error *why);

/* These handle the pool's actions INTRODUCED and ANSWERED. */
void node_introductions_receive(struct node *n, const struct shuffle_pool_action *action);
void node_introductions_on_answer(struct node *n, const struct shuffle_pool_action *action);
