/* The table of the node's counters and gauges, from which both `weft info` and the metrics read.
 *
 * Numbers for each member, peer or stage are not in this table. */
#pragma once

#include "node/core/state/state.h"

/* metrics.c prints ranges of these ids, so their order is the order of the output. */
enum counter_id {
    COUNTER_GOSSIP_ROUNDS,
    COUNTER_GOSSIP_SENT_PACKETS,
    COUNTER_GOSSIP_SENT_BYTES,
    COUNTER_GOSSIP_RECEIVED_PACKETS,
    COUNTER_GOSSIP_RECEIVED_BYTES,
    COUNTER_GOSSIP_ROUND_DELAY,
    COUNTER_SHUFFLE_CONNECTIONS,
    COUNTER_SHUFFLE_SENT_FRAMES,
    COUNTER_SHUFFLE_SENT_BYTES,
    COUNTER_SHUFFLE_RECEIVED_FRAMES,
    COUNTER_SHUFFLE_RECEIVED_BYTES,
    COUNTER_RECORD_MEMORY,
    COUNTER_RECORD_MEMORY_LIMIT,
    COUNTER_MEMORY_BUDGET,
    COUNTER_REMOTE_KV_MEMORY,
    COUNTER_REMOTE_KV_MEMORY_LIMIT,
    COUNTER_LOOP_BUSY,
    COUNTER_PROCESSOR_PRESSURE,
    COUNTER_LOOP_TURNS,
    COUNTER_LOOP_LONGEST_TURN,
};

struct counter {
    const char *field; /* Its name in `weft info`, or NULL if it is not shown there. */
    /* Its name in the metrics, without "weft_", or NULL if it is not shown there. A name that ends
     * in _total is a Prometheus counter, and any other name is a gauge. */
    const char *metric;
    const char *help;
    uint64_t value;
    double divisor; /* Converts the value to the metric's base unit, such as seconds. */
};

struct counter counters_read(const struct node *n, enum counter_id id);

/* The places at which the node drops input. */
enum counters_layer {
    COUNTERS_GOSSIP,
    COUNTERS_ENCRYPTION,
    COUNTERS_SHUFFLE,
};

enum {
    COUNTERS_DROPS_MAX = 64,
};

/* How often one layer has dropped input, for each reason. */
struct counters_drops {
    struct {
        const char *reason;
        uint64_t count;
    } rows[COUNTERS_DROPS_MAX];
    size_t count;
};

struct counters_drops counters_drops(const struct node *n, enum counters_layer layer);
