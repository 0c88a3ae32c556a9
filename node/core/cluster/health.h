/* Health: whether this node is part of its cluster. Commands, probes, metrics and the
 * console all show the verdict of node_is_healthy.
 *
 * Not healthy is a node that others refuse, or that they cannot reach at the address that
 * they are told. A node that is alone stays healthy: it may be the first one, and one that
 * has lost all others cannot know which side is cut off. */
#pragma once

#include "node/core/state/state.h"

/* False if the node is not active, or not part of its cluster (node_health.c). `reason`
 * says why, or what the node is healthy with. Every verdict on a node comes from here. */
bool node_is_healthy(const struct node *n, struct error *reason);

/* A peer answers that this node lacks its key, or is of another cluster (0). */
void node_note_refusal(struct node *n, const struct addr *from, uint64_t key);

/* Gossip has come from there, with a key that this node lacks. True if it should be answered
 * with something that the sender refuses: every other time, since the sender may wait for a
 * refusal as well. */
bool node_asks_caller(struct node *n, const struct addr *from, uint64_t key);

/* True if the node has seeds and none has ever answered. */
bool node_is_unanswered(const struct node *n);

/* The node advertises another shuffle address, to which no peer has connected yet. */
void node_reset_probes(struct node *n);

/* A peer has connected, or has sent something by its connection. */
void node_note_connected(struct node *n);

/* Asks others to connect, if none has for a while. Logs that they do not reach this node,
 * or that it has lost them all. */
void node_check_health(struct node *n);
