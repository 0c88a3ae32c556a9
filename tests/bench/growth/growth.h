/* How a cost grows with the size of something: measured at several sizes, and told by
 * the exponent (1 = proportional, 0 = constant).
 *
 * Time is CPU time of this process, since other programs share the machine. */
#pragma once

#include "bench/bench.h"

enum {
    GROWTH_SIZES_MAX = 8,
};

struct growth {
    const char *name; /* of the cost */
    const char *of; /* what is counted by the sizes */
    const char *unit;
    size_t sizes[GROWTH_SIZES_MAX + 1]; /* ascending; 0 ends them */
    double (*measure)(size_t size); /* one round; more than 0 */
};

/* Measures each size once a round, and prints the medians and the exponent. */
void growth_print(const struct bench_settings *settings, const struct growth *growth);

/* CPU time of this process. */
double growth_cpu_us(void);

/* Memory from malloc that is in use. */
double growth_memory_bytes(void);

/* The subjects. */
void growth_gossip(const struct bench_settings *settings);
void growth_keys(const struct bench_settings *settings);
void growth_programs(const struct bench_settings *settings);
void growth_placement(const struct bench_settings *settings);
void growth_stages(const struct bench_settings *settings);
void growth_streams(const struct bench_settings *settings);
void growth_records(const struct bench_settings *settings);
