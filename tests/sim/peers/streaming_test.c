/* One seed of the experiment `streaming` for each shape, with and without faults. */
#include "tests/sim/peers/streaming.h"

#include "tests/cmocka.h"
#include "tests/repeat.h"

TEST_SET(sanitized);

TEST(streaming_peers_align_and_leave_without_a_hang_or_a_silent_loss)
{
    for (struct seeds s = seeds_from(1, (uint64_t)2 * STREAMER_SHAPES); seeds_next(&s);) {
        struct streaming t;
        struct world_options options;
        struct prng chance;

        prng_init(&chance, s.seed);
        options = streaming_choose(&t, &chance, 3);
        options.seed = s.seed;
        t.all.shape = (enum streamer_shape)(s.seed / 2 % STREAMER_SHAPES);
        t.all.has_faults = s.seed % 2 == 0;
        streaming_run(&t, world_open(&options), 2);
        assert_true(t.counts[STREAMING_RECORDS] > 0);
    }
}
