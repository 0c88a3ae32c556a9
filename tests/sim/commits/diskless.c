#include "tests/sim/commits/diskless.h"

enum {
    ODDS = 12,
    SOURCE_MS = 2000, /* The longest time for which a source waits. */
};

static void restart_without_disk(struct trouble *t, uint64_t node)
{
    if (!world_is_down(t->w, node)) {
        world_apply(t->w, node, prng_below(t->chance, 2) == 0 ? WORLD_KILL : WORLD_LOSE);
    }
    world_restart_without_disk(t->w, node);
}

static void expect_source_to_wait(struct trouble *t, uint64_t node, const char *stage)
{
    size_t source = world_source(
            t->w, &(struct world_source_options){.node = node, .stage = stage, .records = 1});

    world_run(t->w, 1 + prng_below(t->chance, SOURCE_MS));
    if (world_program(t->w, source)->sent > 0) {
        world_fail(t->w, node, "lets a source send to stage %s without a data directory", stage);
    }
    if (!world_program_has_ended(t->w, source)) {
        world_kill_program(t->w, source);
    }
}

void diskless_disturb(struct trouble *t, const char *stage)
{
    size_t count = t->w->options.diskless_nodes;
    uint64_t node;

    if (count == 0 || prng_below(t->chance, ODDS) != 0) {
        return;
    }
    if (prng_below(t->chance, 2) == 0) {
        node = trouble_victim(t);
    } else {
        node = t->nodes + 1 + prng_below(t->chance, count);
    }
    restart_without_disk(t, node);
    expect_source_to_wait(t, node, stage);
}
