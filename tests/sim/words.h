/* Clusters that have agreed, and programs of the stage `words` in them. */
#pragma once

#include "tests/sim/expect.h"

enum {
    ALIGN_MS = 3000,
};

/* For `harness_settings`. */
static inline void align_soon(struct node_options *o)
{
    o->checkpoint.align_timeout_ms = ALIGN_MS;
    o->streams.align_timeout_ms = ALIGN_MS;
}

/* For `agreed`: nodes with disks, on a quick network. */
static inline struct world_options with_disks(size_t nodes, uint64_t seed)
{
    return (struct world_options){.nodes = nodes,
            .seed = seed,
            .link = {.delay_us = 200, .jitter_us = 300},
            .has_disk = true,
            .store_us = 3000,
            .node_template = harness_settings(500, align_soon)};
}

/* The latest message or answer of the program has these words. */
static inline bool says(struct world *w, size_t program, const char *words)
{
    return strstr(world_program(w, program)->text, words) != NULL;
}

static inline size_t sink_at(struct world *w, uint64_t node)
{
    return world_sink(w, &(struct world_sink_options){.node = node, .stage = "words"});
}

static inline size_t source_at(struct world *w, uint64_t node, uint32_t sinks, uint64_t pace_us)
{
    return world_source(
            w, &(struct world_source_options){
                       .node = node, .stage = "words", .sinks = sinks, .pace_us = pace_us});
}
