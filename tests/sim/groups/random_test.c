/* A few seeds of the experiment `groups`, in small clusters. */
#include "tests/cmocka.h"
#include "tests/repeat.h"
#include "tests/sim/groups/faults.h"

enum {
    SEEDS = 4,
    NODES_MAX = 4,
    FAULTS = 4,
};

TEST(group_under_random_faults_delivers_each_record_or_names_a_loss)
{
    for (struct seeds s = seeds_from(1, SEEDS); seeds_next(&s);) {
        struct group_faults f;
        struct world_options options;
        struct prng chance;

        prng_init(&chance, s.seed);
        options = group_faults_choose(&f, &chance, NODES_MAX);
        options.seed = s.seed;
        group_faults_run(&f, world_open(&options), FAULTS);
        assert_true(f.counts[GROUP_FINISHED] >= f.size);
    }
}
