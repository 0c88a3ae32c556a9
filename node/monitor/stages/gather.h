/* A scatter-gather query that collects the summaries of all live members.
 *
 * One gathering runs at a time, and answers all clients that asked before it ended, so the cost does
 * not grow with the number of clients. It has at most NODE_GATHER_QUERIES_MAX queries outstanding,
 * gives up on a member after NODE_GATHER_QUERY_MS, and ends after NODE_GATHER_MS at the latest. Each
 * summary is merged into the view (stages/view.h) as it arrives, and is not kept.
 * A member with a full connection gets the whole time. */
#pragma once

#include "node/core/state/state.h"
#include "node/monitor/stages/view.h"

/* A query whose number has this bit asks for the node's summary (stages/summary_json.h). */
#define NODE_QUERY_SUMMARY (UINT64_C(1) << 63)

/* No query has this number. An answer with it contains a sample (sampling.h). */
#define NODE_QUERY_SAMPLE NODE_QUERY_SUMMARY

enum {
    /* The limit on an answer's size, which is low because it uses the memory for urgent frames. */
    NODE_QUERY_ANSWER_BYTES = 256 * 1024,
    NODE_GATHER_QUERIES_MAX = 32,
    NODE_GATHER_QUERY_MS = 1000,
    NODE_GATHER_MS = 2000,
};

enum node_gather_purpose {
    NODE_GATHER_FOR_CLIENTS,
    NODE_GATHER_FOR_SAMPLE,
    NODE_GATHER_PURPOSES,
};

/* Receives the completed view, which is valid for the duration of the call. */
typedef void node_gathered(struct node *n, const struct monitor_view *view);

/* Begins a gathering or joins the running one, and calls `done` when it ends, which may be before
 * this function returns. A gathering remembers one such function for each purpose. */
void node_gather(struct node *n, enum node_gather_purpose purpose, node_gathered *done);

/* Handles a peer's answer to the query with that number. An unexpected answer is ignored. */
void node_receive_summary(struct node *n, uint64_t peer, uint64_t number, struct bytes text);

/* Handles timeouts. Call it at the time that node_gathering_deadline_ms returns. */
void node_continue_gathering(struct node *n);
uint64_t node_gathering_deadline_ms(const struct node *n);

void node_gathering_close(struct node *n);

/* Completes a view with what this node knows without asking: the decided placements and partitions,
 * and what the nodes that did not answer last published through gossip. A gathering calls this
 * once, after all summaries have been read. It also sorts the rows of each stage. */
void monitor_complete(struct monitor_view *view, const struct node *n);

/* Returns MONITOR_ANSWERED for the id 0, which stands for no node. */
enum monitor_presence monitor_presence_of(
        const struct node *n, const struct monitor_view *view, uint64_t id);

/* Sends the answer with that number. It is lost if the peer cannot be reached. */
void node_send_answer(struct node *n, uint64_t peer, uint64_t number, const char *json);
