/* Scenario runner: one simulated run of a scenario, and its measurements.
 *
 * A run simulates the cluster of the scenario, applies the events, and observes the
 * nodes every 20 ms. Its result has samples, which are aggregated over many runs, and
 * moments: sentences with a time that describe the run. At the end of the scenario the
 * network is healed and all sources end, so that each record is counted. A violated
 * invariant aborts the process. Equal options give equal results, to the byte. */
#pragma once

#include <stdio.h>

#include "base/text/columns.h"
#include "sim/scenario/scenario.h"

#define SCENARIO_NEVER INT64_MAX /* The sample for an event that never happened. */

enum {
    SCENARIO_TEXT_BYTES = 640,
    SCENARIO_KIND_BYTES = 12,
    SCENARIO_MOMENTS_MAX = 2000, /* Further moments are only counted. */
};

/* The measures, which docs/internals/simulation.md defines. Times are in milliseconds. */
enum scenario_measure {
    SCENARIO_DEATH_DETECTION, /* One sample for each death. */
    SCENARIO_RECONVERGENCE, /* One sample for each healed partition. */
    /* This measure and the following ones have at most one sample per run. */
    SCENARIO_FALSE_DEATHS,
    SCENARIO_STALE,
    SCENARIO_UNCOMMITTED,
    SCENARIO_CONFIRMED,
    SCENARIO_LOST,
    SCENARIO_UNREPORTED,
    SCENARIO_BYTES,
    SCENARIO_MEASURES,
    /* These tags only appear in the stream from a worker to its parent. SCENARIO_MOMENT is
     * followed by a struct scenario_moment, and SCENARIO_END ends a run. */
    SCENARIO_MOMENT = SCENARIO_MEASURES,
    SCENARIO_END,
};

struct scenario_samples {
    int64_t *values;
    size_t count;
};

struct scenario_moment {
    uint64_t at_ms;
    /* One of "event", "members", "leader", "checkpoint", "keys" and "records". */
    char kind[SCENARIO_KIND_BYTES];
    char text[SCENARIO_TEXT_BYTES];
};

/* The combined results of several runs. Initialise it with zeros. */
struct scenario_result {
    struct scenario_samples samples[SCENARIO_MEASURES];
    struct scenario_moment *moments; /* Sorted by time. */
    size_t moments_count;
    size_t moments_left_out;
    size_t runs;
};

/* Performs one run, with the seed, settings and output fields of `options`. The result is
 * written to `out` in a binary form for scenario_result_read. */
void scenario_run(const struct scenario *s, const struct world_options *options, FILE *out);

/* Reads the result of the next run and adds it to `all`. Only the moments of the first run are
 * kept. Returns false if the result is incomplete. */
bool scenario_result_read(struct scenario_result *all, FILE *in);
void scenario_result_close(struct scenario_result *r);

/* Prints percentiles over all runs, and the moments of the first. Percentiles are by
 * nearest rank; SCENARIO_NEVER is greater than all other samples. */
void scenario_result_print(struct scenario_result *all, const struct scenario *s,
        const struct columns_style *style, FILE *out);
/* Prints the same results as one JSON object. */
void scenario_result_print_json(struct scenario_result *all, const struct scenario *s, FILE *out);
