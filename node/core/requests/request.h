/* Executes the requests of local programs (docs/internals/requests.md).
 *
 * Most requests are answered at once. For the others the client waits, and the node calls one of
 * the functions below when the awaited event happens. */
#pragma once

#include "node/core/requests/answer.h"

enum {
    /* Members need room in the table of registered peers, so further ids are refused. An address
     * can always be replaced. */
    NODE_REGISTERED_MAX = 1024,
};

void node_request(struct node *n, uint32_t client, const struct shuffle_wire_call *call);

/* Answers clients that wait for a number of members, if there are enough now. */
void node_answer_members(struct node *n);

/* Answers clients that wait until this node has left. */
void node_answer_left(struct node *n);

/* Answers the client that requested the checkpoint. */
void node_answer_barrier(struct node *n, const struct checkpoint_action *answer);
