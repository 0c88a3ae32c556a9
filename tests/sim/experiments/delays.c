#include "tests/sim/experiments/delays.h"

#include "base/macros.h"

enum {
    RAMP_MS = 6000,
    RAMP_STEP_MS = 50,
    RUN_MS = 20, /* A part-time node runs this long between its pauses. */
};

static void add_round_trip(struct delay *d, const struct full_links *f, uint64_t ms)
{
    struct world_link slow = d->quick;

    slow.delay_us += ms * 1000 / 2;
    for (uint64_t from = 1; from <= f->nodes; from++) {
        for (uint64_t to = 1; to <= f->nodes; to++) {
            if (from != to && (d->node == 0 || d->node == from || d->node == to)) {
                world_set_link(f->w, from, to, &slow);
            }
        }
    }
    d->applied_ms = ms;
}

void delay_begin(struct delay *d, struct full_links *f)
{
    struct prng *chance = trial_chance(f->t);

    *d = (struct delay){.kind = (enum delay_kind)prng_below(chance, DELAY_KINDS),
            .node = trial_any_node(f->t),
            .begun_ms = world_now_ms(f->w),
            .quick = *world_link_of(f->w, 1, 2)};
    trial_count(f->t, FULL_FAULTS + d->kind, 1);
    if (d->kind == DELAY_PART_TIME) {
        d->ms = 200 + prng_below(chance, 1200);
        return;
    }
    d->ms = 500 + prng_below(chance, 1500);
    if (prng_below(chance, 3) == 0) {
        d->node = 0;
    }
    if (d->kind == DELAY_SUDDEN) {
        add_round_trip(d, f, d->ms);
    }
}

/* A fault that strikes the part-time node takes over from its pauses. */
static void run_part_time(struct delay *d, const struct full_links *f)
{
    uint64_t now_ms = world_now_ms(f->w);

    if (now_ms < d->switch_ms || (f->victim == d->node && !full_links_is_cut(f))) {
        return;
    }
    d->is_paused = !d->is_paused;
    d->switch_ms = now_ms + (d->is_paused ? d->ms : RUN_MS);
    world_apply(f->w, d->node, d->is_paused ? WORLD_PAUSE : WORLD_RESUME);
}

void delay_step(struct delay *d, struct full_links *f)
{
    uint64_t due_ms = d->ms * MIN(world_now_ms(f->w) - d->begun_ms, RAMP_MS) / RAMP_MS;

    if (d->kind == DELAY_PART_TIME) {
        run_part_time(d, f);
    } else if (due_ms >= d->applied_ms + RAMP_STEP_MS) {
        add_round_trip(d, f, due_ms);
    }
}

void delay_end(struct delay *d, struct full_links *f)
{
    if (d->kind != DELAY_PART_TIME) {
        add_round_trip(d, f, 0);
    } else if (f->victim != d->node || full_links_is_cut(f)) {
        world_apply(f->w, d->node, WORLD_RESUME);
    }
}
