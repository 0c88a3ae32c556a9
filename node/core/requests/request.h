/* Executes the requests of local programs (docs/reference/requests.md).
 *
 * Most requests are answered at once. For the others the client waits, and the node calls one of
 * the functions below when the awaited event happens. */
#pragma once

#include "node/core/state/state.h"

void node_request(struct node *n, uint32_t client, const struct shuffle_wire_call *call);

/* Returns the prefix that reserves this KV entry for the node, or NULL if programs may write it. */
const char *node_reserved_prefix(struct bytes key);

/* Answers clients that wait for a number of members, if there are enough now. */
void node_answer_members(struct node *n);

/* Answers the clients that wait for a change of a persistent KV entry, up to number `change`.
 * `why` is NULL if the write succeeded. */
void node_answer_stored(struct node *n, uint64_t change, const char *why);

/* Answers clients that wait until this node has left. */
void node_answer_left(struct node *n);

/* Sends a changed KV entry to the clients that watch it. */
void node_notify_kv_changed(struct node *n, const struct gossip_action *event);

/* Sends the KV entries of a member that has become live or dead to the clients that watch them. */
void node_notify_liveness(struct node *n, const struct gossip_member *m);

/* Answers the client that requested the checkpoint. */
void node_answer_barrier(struct node *n, const struct checkpoint_action *answer);

/* Repeats the waiting requests to forget something when that is due. */
void node_repeat_forgetting(struct node *n);
