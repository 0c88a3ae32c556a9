/* Clusters of 2 to 7 nodes under the random faults of disturb.h. */
#include "tests/repeat.h"
#include "tests/sim/checkpoint/disturb.h"

TEST_SET(extended);

enum {
    RUNS = 15,
    EVENTS = 40,
};

TAP_TEST(faults_of_frames_and_cuts_break_no_invariant)
{
    for (struct seeds s = seeds_from(1, abridged(6, RUNS)); seeds_next(&s);) {
        struct prng prng;
        const struct choices c = {.prng = &prng};
        struct trouble t;

        prng_init(&prng, s.seed);
        t = disturb_start(c, s.seed, 2 + choose(c, 6));
        for (int event = 0; event < EVENTS; event++) {
            disturb_any(&t, c);
            world_run(t.w, choose(c, 1200));
        }
        disturb_end(&t);
    }
}
