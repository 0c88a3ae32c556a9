/* The request of `weft owner`, which finds the partition and the node that hold a key. */
#pragma once

#include "node/core/requests/answer.h"

/* Answers from what this node knows, without asking the leader. */
node_handler node_request_owner;
