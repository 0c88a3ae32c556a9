/* Steps of many stories, which fail the test if they do not end as expected. */
#pragma once

#include "tests/cmocka.h"
#include "tests/sim/harness.h"

/* A cluster whose nodes have agreed on their members. */
static inline struct world *agreed(const struct world_options *options)
{
    struct world *w = world_open(options);

    assert_true(world_within(w, world_agrees, 0, 30000));
    return w;
}

/* The program ends in that state within `ms`. */
static inline void expect_exit(
        struct world *w, size_t program, enum world_program_state state, uint64_t ms)
{
    assert_true(world_within(w, world_program_has_ended, program, ms));
    assert_int_equal(world_program(w, program)->state, state);
}
