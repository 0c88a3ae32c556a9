/* A run with random faults of tests/sim/trouble.h and of the tap, for frames_test.c and its
 * fuzz target. CONTROL frames are lost, late, repeated and out of order, which no
 * connection does by itself. Cuts are slow, fail or never end. */
#pragma once

#include "tests/choices.h"
#include "tests/sim/checkpoint/tap.h"
#include "tests/sim/trouble.h"

static inline struct bytes disturb_stage(struct choices c)
{
    static const char *const stages[] = {"words", "lines", "pairs"};

    return bytes_text(stages[choose(c, 3)]);
}

static inline bool is_running(struct world *w, uint64_t node)
{
    return !world_is_down(w, node) && !world_is_paused(w, node);
}

/* A cluster that makes periodic checkpoints. */
static inline struct trouble disturb_start(struct choices c, uint64_t seed, size_t nodes)
{
    struct world *w = tap_open(nodes, seed, choose(c, 2) == 0);

    for (uint64_t id = 1; id <= nodes; id++) {
        settings(w, id)->interval_ms = 100 + choose(c, 1000);
    }
    assert_true(world_within(w, world_agrees, 0, 30000));
    return trouble_of(w, false);
}

static inline void disturb_frames(struct tap *t, struct choices c)
{
    t->loss = (double)(choose(c, 2) * choose(c, 200)) / 1000.0;
    t->doubled = (double)(choose(c, 2) * choose(c, 300)) / 1000.0;
    t->jitter_ms = choose(c, 2) * choose(c, 400);
    t->delay_ms = choose(c, 4) == 0 ? choose(c, 1000) : 0;
}

static inline void disturb_cuts(struct world *w, uint64_t id, struct choices c)
{
    static const uint64_t ids[TAP_NODES_MAX] = {1, 2, 3, 4, 5, 6, 7};
    struct tap *t = tap(id);

    t->cut_ms = choose(c, choose(c, 4) == 0 ? ALIGN_MS + 1000 : 5);
    t->is_stuck = choose(c, 8) == 0;
    t->cut_error = choose(c, 8) == 0 ? "a stream was lost" : NULL;
    t->blockers = (struct shuffle_cut_blockers){
            .text = "a barrier", .nodes = &ids[choose(c, w->options.nodes)]};
    t->blockers.nodes_count = choose(c, 2);
}

/* The node gets a sink, and gives up to two stages a new placement if it leads. */
static inline void disturb_stages(struct world *w, uint64_t id, struct choices c)
{
    const struct bytes stages[] = {disturb_stage(c), disturb_stage(c)};

    (void)world_sink(
            w, &(struct world_sink_options){.node = id, .stage = (const char *)stages[0].data});
    world_run(w, 1);
    if (is_running(w, id)) {
        checkpoint_set_stages_to_rotate(core(w, id), now_us(w, id), stages, choose(c, 3));
        settle(w, id);
    }
}

static inline void disturb_any(struct trouble *t, struct choices c)
{
    uint64_t id = 1 + choose(c, t->nodes);
    uint64_t kind = choose(c, 12);

    prng_init(t->chance, choose(c, UINT16_MAX));
    trouble_end_some(t);
    if (kind < 5) {
        trouble_begin(t);
    } else if (kind == 5) {
        for (id = 1; id <= t->nodes; id++) {
            disturb_frames(tap(id), c);
        }
    } else if (kind < 8) {
        disturb_cuts(t->w, id, c);
    } else if (world_is_down(t->w, id)) {
        return;
    } else if (kind == 8) {
        world_strike(t->w, id, WORLD_STRIKE_PAUSE, choose(c, 12));
    } else if (kind == 9) {
        disturb_stages(t->w, id, c);
    } else {
        (void)world_barrier(t->w, id);
    }
}

/* All faults stop, and a checkpoint commits with all members. */
static inline void disturb_end(struct trouble *t)
{
    struct world *w = t->w;

    for (uint64_t id = 1; id <= t->nodes; id++) {
        *tap(id) = (struct tap){.loss = 0.0};
    }
    trouble_end(t);
    world_run(w, 30000);
    expect_leader(w, 1, 1, t->nodes);
    for (uint64_t id = 1; id <= t->nodes; id++) {
        const struct checkpoint *c = core(w, id);
        const struct checkpoint_entry *ended =
                checkpoint_history_at(&c->history, latest(w, id)->is_running ? 1 : 0);

        assert_int_equal(ended->outcome, SHUFFLE_OUTCOME_COMMITTED);
        assert_int_equal(ended->leader, 1);
        assert_int_equal(ended->members_count, t->nodes);
        assert_int_equal(c->contradictions, 0);
        assert_int_equal(c->requests.clients_count, 0);
    }
}
