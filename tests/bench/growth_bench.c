/* How costs grow with ten times the usual size of everything: members, keys, sinks,
 * sources, stages, records and backlogs.
 *
 *   growth_bench [--rounds N] [--json] */
#include "bench/growth/growth.h"

int main(int argc, char **argv)
{
    struct bench_settings settings = {.rounds = 9};

    bench_parse(&settings, argc, argv);
    growth_gossip(&settings);
    growth_keys(&settings);
    growth_placement(&settings);
    growth_programs(&settings);
    growth_streams(&settings);
    growth_stages(&settings);
    growth_records(&settings);
    return 0;
}
