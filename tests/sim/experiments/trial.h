/* One trial of an experiment, in its own process. */
#pragma once

#include <stdio.h>

#include "tests/sim/experiments/experiment.h"

/* Options of the command line. */
struct trial_options {
    uint64_t seed;
    uint64_t until_ms; /* of the first world; 0: to its end */
    const char *only; /* nodes, "3,7"; NULL: all */
    bool traces;
};

/* Runs the experiment and writes its result to `report`, line by line: "= NUMBER" for a
 * sample, "# EVENT COUNT" for a count, "! SENTENCE" for a failure, and "." at the end. A process
 * that ends without the last line has failed. */
void trial_run(const struct experiment *experiment, const struct experiment_row *row,
        const struct trial_options *options, FILE *report);
