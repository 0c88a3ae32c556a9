/* The output of `weft stages`, which is made from two answers to the request `pipeline`. */
#pragma once

#include "cli/common/show.h"

/* Returns the later answer with rates in records per second: `rate_in` and `rate_out` for each
 * stage, and `rate` for each sink. A rate is null if the two answers' counters are not comparable.
 * The caller frees the text. Both answers must be JSON objects. */
char *stages_add_rates(struct bytes earlier, struct bytes later);

/* These views print a result of stages_add_rates. */
show_view stages_show_all; /* a row for each stage, and the causes of faults */
show_view
        stages_show_one; /* the same, followed by the sinks and named sources of the first stage */
