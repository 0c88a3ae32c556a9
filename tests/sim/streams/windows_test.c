/* How the default window follows slow and distant links (shuffle/data_path/window_limit.h). */
#include "shuffle/data_path/instream.h"
#include "shuffle/sources_sinks/laminar.h"
#include "tests/sim/commits/cluster.h"

TEST_SET(extended);

enum {
    SINK_NODE = 1,
    EARLY_NODE = 2,
    LATE_NODE = 3,
    LAMINAR_NODE = 4,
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
    return window_from(w, node) == SHUFFLE_FAR_WINDOW_BYTES;
}

static bool has_default_window(struct world *w, uint64_t node)
{
    return window_from(w, node) >= SHUFFLE_DEFAULT_WINDOW_BYTES;
}

/* Starts a distant stream, lets its window grow, and then takes all other memory that windows may
 * grow into. The first window of a later stream still fits. */
static struct world *open_crowded(void)
{
    struct world *w = agreed(&(struct world_options){.nodes = LAMINAR_NODE,
            .seed = 1,
            .link = {.delay_us = 200000},
            .buffer_bytes = 32 << 20});
    struct node *n = world_node(w, SINK_NODE);
    size_t first_reservation = 3 * SHUFFLE_FIRST_WINDOW_BYTES;

    (void)start_stream(w, EARLY_NODE, "early");
    assert_true(world_within(w, has_far_window, EARLY_NODE, 30000));
    /* Lowering the limit has the same effect as a charge, and leaves nothing to release. */
    n->budget.max_bytes -=
            budget_spare_bytes(&n->budget) - n->streams.headroom.bytes - first_reservation;
    return w;
}

static size_t lent_bytes(struct world *w)
{
    return world_node(w, SINK_NODE)->streams.headroom.lent_bytes;
}

static void start_borrower(struct world *w)
{
    (void)start_stream(w, LATE_NODE, "late");
    assert_true(world_within(w, has_default_window, LATE_NODE, 15000));
    assert_true(lent_bytes(w) > 0);
}

static void hang_sink(struct world *w, const char *stage, bool is_hung)
{
    for (size_t i = 0; i < world_programs(w); i++) {
        const struct world_program *p = world_program(w, i);

        if (p->role == WORLD_SINK && strcmp(p->stage, stage) == 0) {
            world_hang_program(w, i, is_hung);
            world_run(w, 3000);
            return;
        }
    }
    fail();
}

static bool has_laminar_bytes(struct world *w, uint64_t bytes)
{
    return world_node(w, SINK_NODE)->streams.laminar->waiting_bytes >= bytes;
}

/* Sends VnodeData with a payload of this size, for which no credit is needed. */
static void expect_laminar_frame_to_arrive(struct world *w, size_t payload_bytes)
{
    static const uint8_t arrow_start[] = {0xff, 0xff, 0xff, 0xff, 8, 0, 0, 0};
    struct world_node *sender = world_node_at(w, LAMINAR_NODE);
    size_t size = payload_bytes - SHUFFLE_VNODE_HEAD_BYTES;
    uint8_t *arrow = xcalloc(1, size);

    memcpy(arrow, arrow_start, sizeof(arrow_start));
    node_begin_control_event(&sender->core, world_clock_ms(sender));
    assert_int_equal(shuffle_pool_vnode_data(&sender->core.pool, world_clock_ms(sender), SINK_NODE,
                             1, bytes_of(arrow, size), NULL, NULL),
            0);
    free(arrow);
    world_settle(w, sender);
    assert_true(world_within(w, has_laminar_bytes, size, 15000));
}

static size_t max_frame_of(struct world *w)
{
    return world_node(w, SINK_NODE)->options.pool.max_frame_bytes;
}

TEST(later_stream_borrows_headroom_and_leaves_a_grown_window_alone)
{
    struct world *w = open_crowded();

    start_borrower(w);
    world_run(w, 3000);
    assert_true(has_far_window(w, EARLY_NODE));
    assert_int_equal(window_from(w, LATE_NODE), SHUFFLE_DEFAULT_WINDOW_BYTES);
    world_free(w);
}

TEST(window_of_a_stalled_sink_does_not_starve_a_later_stream)
{
    struct world *w = open_crowded();

    hang_sink(w, "early", true);
    start_borrower(w);
    world_free(w);
}

static bool is_repaid(struct world *w, uint64_t node)
{
    return headroom_recalled_bytes(&world_node(w, node)->streams.headroom) == 0;
}

TEST(largest_laminar_frame_does_not_wait_for_a_stalled_borrower)
{
    struct world *w = open_crowded();
    size_t loan_bytes;

    start_borrower(w);
    hang_sink(w, "late", true);
    loan_bytes = lent_bytes(w);
    expect_laminar_frame_to_arrive(w, max_frame_of(w));
    world_run(w, 3000);
    assert_false(is_repaid(w, SINK_NODE));
    assert_int_equal(lent_bytes(w), loan_bytes);
    assert_true(has_far_window(w, EARLY_NODE));

    hang_sink(w, "late", false);
    assert_true(world_within(w, is_repaid, SINK_NODE, 3000));
    assert_true(has_far_window(w, EARLY_NODE));
    world_free(w);
}

TEST(window_returns_its_loan_while_the_memory_is_taken)
{
    struct world *w = open_crowded();
    struct budget *budget = &world_node(w, SINK_NODE)->budget;

    start_borrower(w);
    assert_true(budget_take(budget, max_frame_of(w)));
    assert_false(is_repaid(w, SINK_NODE));
    assert_true(world_within(w, is_repaid, SINK_NODE, 3000));
    world_run(w, 3000);
    assert_true(is_repaid(w, SINK_NODE));
    assert_in_range(window_from(w, LATE_NODE), SHUFFLE_FIRST_WINDOW_BYTES, 1 << 19);
    assert_true(has_far_window(w, EARLY_NODE));

    budget_release(budget, max_frame_of(w));
    assert_true(world_within(w, has_default_window, LATE_NODE, 15000));
    world_free(w);
}

TEST(stream_that_ends_returns_its_own_loan_and_no_other)
{
    struct world *w = open_crowded();
    size_t loan_bytes;

    start_borrower(w);
    loan_bytes = lent_bytes(w);
    world_apply(w, EARLY_NODE, WORLD_STOP);
    world_run(w, 15000);
    assert_int_equal(window_from(w, EARLY_NODE), 0);
    assert_int_equal(lent_bytes(w), loan_bytes);
    world_apply(w, LATE_NODE, WORLD_STOP);
    world_run(w, 15000);
    assert_int_equal(lent_bytes(w), 0);
    world_free(w);
}
