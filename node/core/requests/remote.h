/* Requests about other nodes: `weft info --node 3` asks this node, which asks node 3.
 *
 *   client ──CALL──► this node ──CONTROL 6: "12"──────────► node 3
 *          ◄─RESULT─           ◄─CONTROL 7: "12 {"id":…"── */
#pragma once

#include "node/core/state/state.h"

/* A query whose number has this bit asks for the node's summary (pipeline/summary_json.h). Earlier
 * releases see an ordinary number, and answer with their whole `info`. */
#define NODE_QUERY_SUMMARY (UINT64_C(1) << 63)

/* No query has this number. An answer with it contains a sample (sampling.h). */
#define NODE_QUERY_SAMPLE NODE_QUERY_SUMMARY

enum {
    /* The limit on an answer's size, which is low because it uses the memory for urgent frames. */
    NODE_QUERY_ANSWER_BYTES = 256 * 1024,
};

/* Asks the peer for its `info` on behalf of a client, which waits for the answer. */
void node_query_member(struct node *n, uint32_t client, uint64_t peer);
/* Answers a query that a peer has sent to this node. */
void node_answer_query(struct node *n, uint64_t peer, struct bytes question);
/* Sends the answer with that number. It is lost if the peer cannot be reached. */
void node_send_answer(struct node *n, uint64_t peer, uint64_t number, const char *json);
/* Forwards a peer's answer to the client that waits for it. */
void node_receive_query_answer(struct node *n, uint64_t peer, struct bytes text);

/* Sends an error to each client whose peer has not answered in time. */
void node_expire_queries(struct node *n);
