/* The request `forget_node`, which removes voters that are permanently lost. */
#pragma once

#include "clients/protocol/request.h"
#include "node/core/state/state.h"

/* Checks a request, and prepares `forget` for a client that will wait with LOCAL_WAIT_FORGET_NODE. */
int node_forget_voters(
        struct node *n, struct local_forget *forget, const struct request *r, struct error *err);

/* Repeats the client's request to the leader. Returns false once it has answered the client. */
bool node_continue_forgetting_voters(struct node *n, uint32_t client);
