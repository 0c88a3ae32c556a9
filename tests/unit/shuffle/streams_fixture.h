/* The streams of a single node, with a memory budget of their own. */
#pragma once

#include "base/xmalloc.h"
#include "shuffle/streams.h"
#include "tests/unit/shuffle/encoded.h"
#include "tests/unit/shuffle/streams_defaults.h"

/* Returns the default options with a new budget and block pool, which streams_close frees. */
static inline struct shuffle_streams_options streams_options(
        uint64_t id, uint64_t generation, size_t budget_bytes)
{
    struct shuffle_streams_options options = streams_defaults();

    options.id = id;
    options.generation = generation;
    options.budget = xcalloc(1, sizeof(*options.budget));
    options.budget->max_bytes = budget_bytes;
    options.blocks = xmalloc(sizeof(*options.blocks));
    block_pool_init(options.blocks, options.budget, 0);
    return options;
}

/* Closes the streams, and asserts that they have returned all memory. */
static inline void streams_close(struct shuffle_streams *st)
{
    const struct shuffle_streams_options options = st->options;

    shuffle_streams_close(st);
    block_pool_close(options.blocks);
    assert_int_equal(options.budget->used_bytes, 0);
    free(options.blocks);
    free(options.budget);
}

/* Frees a fixture whose first field is its streams. */
static inline int streams_tear_down(void **state)
{
    streams_close(*state);
    free(*state);
    return 0;
}
