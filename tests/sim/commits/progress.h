/* The progress of a committing stage: how long no record of it has reached a file.
 *
 *   struct progress p = progress_of(w, "orders");
 *
 *   while (progress_update(&p) <= PROGRESS_GAP_MS) {
 *       world_run(w, PROGRESS_STEP_MS);
 *   }
 *   progress_print(&p);
 *
 * Epochs are decided once a second while records flow, so that the gap of a healthy stage
 * is little more than a second. */
#pragma once

#include "tests/sim/commits/recv.h"

enum {
    PROGRESS_GAP_MS = 2000, /* longest of a stage without a fault of its own */
    PROGRESS_STEP_MS = 20,
};

struct progress {
    struct world *w;
    const char *stage; /* borrowed */
    uint64_t node; /* Only the sources on this node count, unless it is 0. */
    uint64_t records; /* in files with final names */
    uint64_t since_ms; /* when the latest of them got there */
};

struct progress progress_of(struct world *w, const char *stage);
/* The same for the records of the stage's sources on one node. They must have no names. */
struct progress progress_of_node(struct world *w, const char *stage, uint64_t node);

/* Returns the milliseconds since records were committed last, or since progress_of. */
uint64_t progress_update(struct progress *p);

/* Prints which stage stands still, what the nodes say about it, and their state. */
void progress_print(const struct progress *p);
