/* Epochs on both sides of a split cluster whose members restart on the other side. */
#include "tests/repeat.h"
#include "tests/sim/words.h"

enum {
    DETECTION_MS = 12 * 500, /* P2 */
    SEEDS = 3,
};

static void tune(struct node_options *o)
{
    align_soon(o);
    o->checkpoint.expect = 3;
}

static struct world *cluster(uint64_t seed)
{
    struct world_options options = with_disks(3, seed);

    options.node_template = harness_settings(500, tune);
    return agreed(&options);
}

static bool commits(struct world *w, uint64_t at)
{
    size_t call = world_barrier(w, at);

    (void)world_within(w, world_program_has_ended, call, 15000);
    return strstr(world_program(w, call)->text, "\"outcome\":\"committed\"") != NULL;
}

/* Nodes 2 and 3 commit an epoch. Node 3 restarts on the side of node 1, which leads
 * and knows nothing of that. Only the disk of node 3 prevents the same epoch; the
 * world checks it. */
TEST(no_epoch_is_committed_on_both_sides)
{
    for (uint64_t seed = 1; seed <= repeated(SEEDS); seed++) {
        struct world *w = cluster(seed);
        size_t before;

        assert_true(commits(w, 1));
        world_isolate(w, 1);
        world_run(w, 2 * DETECTION_MS);
        before = world_commits(w);
        assert_true(commits(w, 2));
        world_apply(w, 3, WORLD_KILL);
        world_heal(w);
        world_isolate(w, 2);
        world_run(w, 2 * DETECTION_MS);
        world_restart(w, 3, true);
        world_run(w, DETECTION_MS);
        assert_true(commits(w, 1));
        assert_int_equal(world_commits(w), before + 2);
        world_free(w);
    }
}

/* Nodes publish their reservation before they are listed, so that no attempt is
 * refused. */
TEST(no_checkpoint_fails_after_a_restart)
{
    for (uint64_t id = 1; id <= 3; id++) {
        struct world *w = cluster(20 + id);

        assert_true(commits(w, 1));
        world_apply(w, id, WORLD_KILL);
        world_run(w, 1000);
        world_restart(w, id, true);
        assert_true(world_within(w, world_agrees, 0, 30000));
        assert_true(commits(w, 2));
        assert_true(world_committed_epoch(w) > 1024);
        world_free(w);
    }
}
