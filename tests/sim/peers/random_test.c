/* A few seeds of the experiment `peers`. */
#include "tests/cmocka.h"
#include "tests/repeat.h"
#include "tests/sim/peers/faults.h"

enum {
    SEEDS = 4,
    NODES_MAX = 4,
    FAULTS = 4,
};

TEST(peers_under_random_faults_keep_their_order_and_report_each_gap)
{
    for (struct seeds s = seeds_from(1, SEEDS); seeds_next(&s);) {
        struct peer_faults f;
        struct world_options options;
        struct prng chance;

        prng_init(&chance, s.seed);
        options = peer_faults_choose(&f, &chance, NODES_MAX);
        options.seed = s.seed;
        peer_faults_run(&f, world_open(&options), FAULTS);
        assert_true(f.counts[PEER_RECORDS] > 0);
    }
}
