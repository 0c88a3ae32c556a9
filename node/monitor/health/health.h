/* The health check, which decides whether this node is part of its cluster. Commands, HTTP
 * probes, metrics and the console all show the result of node_is_healthy.
 *
 * A node is unhealthy if other nodes refuse it, or cannot reach it at its advertised address. A
 * node that is alone stays healthy: it may be the first node, and a node that has lost all
 * others cannot know which side of the partition is cut off.
 *
 * Disks and connections are judged by the clock, so a node that is throttled by a quota, or shares
 * an overloaded host, would seem to have a slow disk or a full connection. A node is *starved* if
 * its thread has waited for a processor for most of the last few seconds. The node reports that by
 * gossip, because it may be too slow to answer a query. Being starved is no fault, and only
 * explains other waits. */
#pragma once

#include "node/core/state/state.h"

#define NODE_STARVED_TEXT "lacks processor time"

enum {
    NODE_SLOW_DISKS_BYTES = 192,
};

/* Returns false if the node is not active, or is not part of its cluster. `reason`, which may be
 * NULL, receives a description of the node's condition in either case. */
bool node_is_healthy(const struct node *n, struct error *reason);

/* Works like node_is_healthy, but also requires that the same local peer has had `stage` open for
 * ten seconds without hanging, and that a node with seeds has met another node. A rollout can then
 * trust a new program. Other peers and earlier runs do not count, or a rollout could not repair a
 * broken cluster. */
bool node_is_peer_healthy(const struct node *n, struct bytes stage, struct error *reason);

/* Records that a peer has refused this node. `key` is the fingerprint of the peer's cluster key,
 * or 0 if the peer belongs to another cluster. */
void node_note_refusal(struct node *n, const struct addr *from, uint64_t key);

/* Records gossip that uses a cluster key that this node does not have. Returns true if the node
 * should reply with a challenge: a datagram that the sender will refuse, which confirms the
 * mismatch. It does so only every other time, because the sender may be waiting for a refusal
 * too. */
bool node_should_challenge_sender(struct node *n, const struct addr *from, uint64_t key);

/* Returns true if the node has seeds and none has ever answered. */
bool node_seeds_never_answered(const struct node *n);

/* Returns true, and sets `reason`, if this node knows why other nodes may be missing from its
 * cluster: it has recently refused their traffic, or none of its seeds has answered. */
bool node_find_join_trouble(const struct node *n, struct error *reason);

/* Restarts the check that peers can connect, because the node advertises a new shuffle address. */
void node_reset_probes(struct node *n);

/* Records that a peer has connected to this node, or has sent something over such a connection. */
void node_note_connected(struct node *n);

/* Asks another member to connect if none has done so recently. Logs a warning if other nodes
 * cannot reach this node, if it has lost contact with all of them, if a member is too old, or if a
 * limit on members or KV entries is reached. Logs a notice if more nodes are active than
 * `checkpoint.expect`. */
void node_check_health(struct node *n);

/* Judges the waits that the event loop has measured. Call this about once a second. */
void node_check_pressure(struct node *n);

/* Returns true if the node is running and has published that it is starved. */
bool node_is_starved(const struct node *n, uint64_t id);

/* Writes a clause that names the live nodes whose data_dir is on a slow disk. Returns the first of
 * these nodes, or 0 if there is none. A slow disk delays commits but does not stop them, so it does
 * not make a node unhealthy. */
uint64_t node_describe_slow_disks(const struct node *n, char text[static NODE_SLOW_DISKS_BYTES]);

/* Returns a node whose disk only seems slow because the node lacks processor time, or 0. The clause
 * above leaves such nodes out. */
uint64_t node_find_starved_writer(const struct node *n);
