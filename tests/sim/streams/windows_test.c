/* How the default window follows slow and distant links (shuffle/data_path/window_limit.h). */
#include "shuffle/data_path/instream.h"
#include "tests/sim/commits/cluster.h"

enum {
    SINK_NODE = 1,
    EARLY_NODE = 2,
    LATE_NODE = 3,
    RECORD_BYTES = 16000,
};

static size_t window_from(struct world *w, uint64_t node)
{
    const struct shuffle_streams *st = &world_node(w, SINK_NODE)->streams;
    const struct shuffle_instream *in = shuffle_instream_next(st, NULL);

    while (in != NULL && in->source.node != node) {
        in = shuffle_instream_next(st, in);
    }
    return in == NULL ? 0 : in->window_bytes;
}

static struct world_source_options source_on(uint64_t node, const char *stage)
{
    return (struct world_source_options){
            .node = node, .stage = stage, .record_bytes = RECORD_BYTES};
}

static size_t start_stream(struct world *w, uint64_t node, const char *stage)
{
    const struct world_source_options source = source_on(node, stage);

    (void)world_sink(w, &(struct world_sink_options){
                                .node = SINK_NODE, .stage = stage, .window_bytes = 4 << 20});
    return world_source(w, &source);
}

TEST_WITH(slow_link_shrinks_only_the_window_of_an_exactly_once_sink, cluster_set_up,
        cluster_tear_down)
{
    struct cluster *c = *state;
    const struct world_source_options source = source_on(LATE_NODE, "orders");

    c->settings = commits_settings(LATE_NODE, 8000);
    c->settings.streams.window_bytes = 0;
    cluster_open(c, (struct world_options){.nodes = LATE_NODE,
                            .seed = 1,
                            .uplink = {.bytes_per_s = 1250000, .queue_us = 50000}});
    (void)start_stream(c->w, EARLY_NODE, "rows");
    (void)world_recv(c->w, SINK_NODE, "orders");
    (void)world_checked_source(c->w, &source);
    world_run(c->w, 15000);
    assert_int_equal(window_from(c->w, EARLY_NODE), SHUFFLE_DEFAULT_WINDOW_BYTES);
    assert_in_range(window_from(c->w, LATE_NODE), 1, SHUFFLE_DEFAULT_WINDOW_BYTES / 2);
}

static bool has_far_window(struct world *w, uint64_t node)
{
    return window_from(w, node) >= 4 * SHUFFLE_DEFAULT_WINDOW_BYTES;
}

static bool has_default_window(struct world *w, uint64_t node)
{
    return window_from(w, node) >= SHUFFLE_DEFAULT_WINDOW_BYTES;
}

TEST(grown_window_gives_memory_back_for_a_later_stream)
{
    struct world *w = agreed(&(struct world_options){
            .nodes = LATE_NODE, .seed = 1, .link = {.delay_us = 200000}, .buffer_bytes = 32 << 20});
    struct node *n = world_node(w, SINK_NODE);
    size_t taken;

    (void)start_stream(w, EARLY_NODE, "early");
    assert_true(world_within(w, has_far_window, EARLY_NODE, 30000));
    /* Other streams use all the memory that windows may grow into. */
    taken = n->budget.max_bytes - n->budget.used_bytes - n->options.streams.max_frame_bytes;
    assert_true(budget_take(&n->budget, taken));
    (void)start_stream(w, LATE_NODE, "late");
    assert_true(world_within(w, has_default_window, LATE_NODE, 15000));
    budget_release(&n->budget, taken);
    assert_true(world_within(w, has_far_window, EARLY_NODE, 30000));
    world_free(w);
}
