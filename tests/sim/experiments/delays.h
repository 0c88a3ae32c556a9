/* Delays that Weft does not cause, for the experiments on links (full_links.h).
 *
 * Foreign traffic fills the queues before one node, or before all nodes, until a round trip takes
 * up to two seconds. A part-time node runs for only a moment at a time, as under a processor quota.
 * A delay that begins suddenly may cause suspicion until the nodes have measured it. */
#pragma once

#include "tests/sim/experiments/full_links.h"

enum delay_kind {
    DELAY_SUDDEN,
    DELAY_GRADUAL,
    DELAY_PART_TIME,
    DELAY_KINDS,
};

struct delay {
    enum delay_kind kind;
    uint64_t node; /* The affected node, or 0 if foreign traffic affects all nodes. */
    uint64_t ms; /* The added round trip, or the length of each pause. */
    uint64_t begun_ms;
    uint64_t applied_ms; /* The round trip that has been added so far. */
    uint64_t switch_ms; /* When the part-time node is next paused or resumed. */
    bool is_paused;
    struct world_link quick; /* The links without the delay. */
};

/* Chooses a delay and begins it. */
void delay_begin(struct delay *d, struct full_links *f);

/* Call this at every step while the delay lasts. */
void delay_step(struct delay *d, struct full_links *f);

void delay_end(struct delay *d, struct full_links *f);
