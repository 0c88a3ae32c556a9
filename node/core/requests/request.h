#pragma once

#include "node/core/state/state.h"

void node_request(struct node *n, uint32_t client, const struct shuffle_wire_call *call);

/* The prefix that reserves the key for the node, or NULL if programs may write it. */
const char *node_reserved_prefix(struct bytes key);

/* Answers clients that wait for a number of members, if there are enough now. */
void node_answer_members(struct node *n);

/* Answers clients that wait until a change of keys that stay is stored. `why`: it could not
 * be. */
void node_answer_stored(struct node *n, uint64_t change, const char *why);

/* Answers clients that wait until this node has left. */
void node_answer_left(struct node *n);

/* Sends a changed key to the clients that watch it. */
void node_notify_key_changed(struct node *n, const struct gossip_action *event);

/* The same for all keys of a member that was found live or dead. */
void node_notify_liveness(struct node *n, const struct gossip_member *m);

/* Answers the client that requested the checkpoint. */
void node_answer_barrier(struct node *n, const struct checkpoint_action *answer);

/* Repeats the waiting requests `forget_source` and `forget_node` when that is due. */
void node_repeat_forgetting(struct node *n);

/* Makes node_repeat_forgetting due at once. */
void node_schedule_forgetting(struct node *n);
