/* The requests about the keys and partitions of a stage: `owner`, `forget_partition` and
 * `forget_stage`. */
#pragma once

#include "node/api/request.h"
#include "node/core/state/state.h"

/* Answers from what this node knows, without asking the leader. */
void node_request_owner(struct node *n, uint32_t client, uint32_t call, const struct request *r);

/* Handles both forget requests. The client then waits with LOCAL_WAIT_FORGET_PARTITIONS. */
void node_forget_partitions(
        struct node *n, uint32_t client, uint32_t call, const struct request *r);

/* Repeats the client's request to the leader. Returns false once the client has been answered. */
bool node_continue_forgetting_partitions(struct node *n, uint32_t client);
