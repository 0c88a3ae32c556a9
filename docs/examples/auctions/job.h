/* The job's main loop.
 *
 * The copies restore the committed snapshot, and work in rounds of two shuffles. From time to time,
 * they commit a new snapshot together with its results. Whatever goes wrong, the remedy is the
 * same: the copies that are present begin a new attempt from the committed snapshot. */
#pragma once

#include "group.h"
#include "state.h"

struct job {
    struct group group;
    struct store store;
    struct state state;

    uint64_t rate; /* Rows per second, or 0 for no limit. */
    double tokens; /* The number of rows that the rate allows at present. */
    uint64_t refilled_at_ms;
};

void job_run(struct job *job);
