/* Helpers for tests that send requests to simulated nodes and check the answers. */
#pragma once

#include "node/monitor/metrics/metrics.h"
#include "tests/sim/stories.h"

/* Starts a cluster whose nodes have data directories, and waits until all nodes are active. */
static inline struct world *begin_with_disks(
        size_t nodes, void (*tune)(struct node_options *options))
{
    struct world *w = story_open_with((struct world_options){.nodes = nodes,
            .seed = nodes,
            .link = {.delay_us = 500},
            .has_disk = true,
            .store_us = 1000,
            .node_template = harness_settings(INTERVAL_MS, tune)});

    assert_true(world_within(w, world_agrees, 0, 40 * INTERVAL_MS));
    return w;
}

/* Checks the exit code and a part of the program's next answer, and returns the whole answer. */
static inline const char *expect_reply(
        struct world *w, size_t program, unsigned exit_code, const char *part)
{
    struct shuffle_wire_result result;
    const char *json = expect_result(w, program, &result);

    assert_contains(json, part);
    assert_int_equal(result.exit, exit_code);
    return json;
}

/* Sends a request that the node answers within 100 ms, and checks it as expect_reply does. */
static inline const char *expect_answer(
        struct world *w, uint64_t node, const char *request, unsigned exit_code, const char *part)
{
    size_t program = call(w, node, request);

    world_run(w, 100);
    return expect_reply(w, program, exit_code, part);
}

/* Returns true if the node's metrics contain the text. */
static inline bool exports(struct world *w, uint64_t node, const char *text)
{
    char *metrics = node_metrics(world_node(w, node));
    bool is_found = strstr(metrics, text) != NULL;

    free(metrics);
    return is_found;
}

static inline void expect_three(struct node_options *options)
{
    options->checkpoint.expect = 3;
}
