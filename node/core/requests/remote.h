/* Requests about other nodes: `weft info --node 3` asks this node, which asks node 3.
 *
 *   client ──CALL──► this node ──CONTROL 6: "12"──────────► node 3
 *          ◄─RESULT─           ◄─CONTROL 7: "12 {"id":…"── */
#pragma once

#include "node/core/state/state.h"

/* Asks the peer for its `info` on behalf of a client, which waits for the answer. */
void node_query_member(struct node *n, uint32_t client, uint64_t peer);
/* Answers a query that a peer has sent to this node. */
void node_answer_query(struct node *n, uint64_t peer, struct bytes question);
/* Forwards a peer's answer to the client that waits for it. */
void node_receive_query_answer(struct node *n, uint64_t peer, struct bytes text);

/* Sends an error to each client whose peer has not answered in time. */
void node_expire_queries(struct node *n);

/* Answers with the view of all stages, once it has been gathered from the live members. */
void node_request_pipeline(struct node *n, uint32_t client, uint32_t call, const struct request *r);
