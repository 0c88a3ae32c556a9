/* Random faults in clusters of 2 to 7 checkpoint cores. Nodes are killed, paused
 * between any two actions, disconnected, slowed, drained and restarted, and frames
 * are lost, late, repeated and out of order. The harness asserts its invariants
 * after each step. At the end all faults stop, and a checkpoint commits with all
 * members. A seed is printed and replays the run. */
#include "tests/unit/node/checkpoint/faults.h"
#include "tests/repeat.h"

enum {
    RUNS = 15,
    EVENTS = 40,
};

static void run(uint64_t seed)
{
    struct harness h;
    const struct choices c = {.prng = &h.prng};

    h_init(&h, seed);
    fault_start(&h, c, 2 + choose(c, 6));
    for (int event = 0; event < EVENTS; event++) {
        fault_any(&h, c);
        h_run(&h, choose(c, 1200));
    }
    fault_end(&h);
    h_close(&h);
}

TEST(random_faults_break_no_invariant)
{
    for (struct seeds s = seeds_from(1, RUNS); seeds_next(&s);) {
        run(s.seed);
    }
}
