/* The condition of the connections with another node.
 *
 * The pool is the only owner of this knowledge (shuffle/link/congestion.h). Streams, commits,
 * checkpoints and the monitor ask for it whenever they need it, and keep no copy. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* The bounds of the time that a node waits for an answer (shuffle/link/answer_timeout.h). */
enum {
    SHUFFLE_ANSWER_MIN_MS = 1000,
    SHUFFLE_ANSWER_MAX_MS = 9000,
};

enum shuffle_path {
    SHUFFLE_PATH_CLEAR,
    SHUFFLE_PATH_FULL, /* It carries data, but more has been waiting for a while. */
    SHUFFLE_PATH_STUCK, /* It is in use, but nothing moves on it. */
};

struct shuffle_condition {
    /* The state of the connection on which this node sends to the other node. */
    enum shuffle_path outgoing;
    /* What may delay an answer, which depends on both connections and on the network's queues. */
    enum shuffle_path answers;
    /* The node's frames are arriving in pieces. That also happens on a fast connection. */
    bool is_arriving;
    /* The node's connection has recently spent most of its time delivering frames. */
    bool is_saturated;
    /* During the last second, the connection from the node or to the node has moved data, and has
     * been full although its rate was low. */
    bool is_input_slow;
    bool is_output_slow;
    uint64_t timeout_ms; /* How long to wait for an answer from the node. */
    /* The timeout that its own answers justify, which tells a slow node from its neighbours. */
    uint64_t measured_ms;
};

/* Where to ask for conditions. With a zeroed struct, every connection is quick and idle. */
struct shuffle_conditions {
    struct shuffle_condition (*find)(const void *owner, uint64_t node);
    const void *owner;
};

static inline struct shuffle_condition shuffle_condition_of(
        const struct shuffle_conditions *conditions, uint64_t node)
{
    if (conditions->find == NULL) {
        return (struct shuffle_condition){
                .timeout_ms = SHUFFLE_ANSWER_MIN_MS, .measured_ms = SHUFFLE_ANSWER_MIN_MS};
    }
    return conditions->find(conditions->owner, node);
}
