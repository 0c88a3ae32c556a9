/* Shared memory that borrows from the room for a LaminarDB frame (base/headroom.h). */
#include "shuffle/sources_sinks/laminar.h"
#include "tests/sim/peers/pair.h"

enum {
    LAMINAR_NODE = 3,
    LIMIT_MS = 30000,
};

static struct node *receiving_node(const struct pair *p)
{
    return world_node(p->w, RECEIVER);
}

static size_t window_bytes(const struct pair *p)
{
    return pair_sink(p) == NULL || pair_sink(p)->streams == NULL
                   ? 0
                   : pair_sink(p)->streams->window_bytes;
}

static void stream_until(struct pair *p, bool (*holds)(const struct pair *p))
{
    for (int ms = 0; !holds(p); ms++) {
        assert_true(ms < LIMIT_MS);
        pair_step(p, 16);
    }
}

static bool has_area(const struct pair *p)
{
    return receiving_node(p)->local.areas.mapped_bytes > 0;
}

static bool has_far_window(const struct pair *p)
{
    return window_bytes(p) > SHUFFLE_DEFAULT_WINDOW_BYTES;
}

static bool has_default_window(const struct pair *p)
{
    return window_bytes(p) >= SHUFFLE_DEFAULT_WINDOW_BYTES;
}

static bool has_laminar_frame(const struct pair *p)
{
    return receiving_node(p)->streams.laminar->waiting_bytes > 0;
}

static bool lacks_room(const struct pair *p)
{
    const struct local *l = &receiving_node(p)->local;

    for (uint32_t i = 0; i < l->clients_count; i++) {
        if (l->clients[i].area != NULL && l->clients[i].area->lacks_room) {
            return true;
        }
    }
    return false;
}

static struct pair *open_distant(void)
{
    return pair_open((struct world_options){.nodes = LAMINAR_NODE,
                             .seed = 1,
                             .link = {.delay_us = 100000},
                             .buffer_bytes = 32 << 20},
            PAIR_RECORD_MAX);
}

/* Takes from the budget until only so many bytes are free beyond the headroom. Returns how many it
 * has taken. */
static size_t leave_spare(struct pair *p, size_t bytes)
{
    struct node *n = receiving_node(p);
    size_t taken_bytes = budget_spare_bytes(&n->budget) - n->streams.headroom.bytes - bytes;

    assert_true(budget_take(&n->budget, taken_bytes));
    return taken_bytes;
}

/* Sends VnodeData of the largest size, for which no credit is needed. */
static void send_laminar_frame(struct pair *p)
{
    static const uint8_t arrow_start[] = {0xff, 0xff, 0xff, 0xff, 8, 0, 0, 0};
    struct world_node *sender = world_node_at(p->w, LAMINAR_NODE);
    size_t size = sender->core.options.pool.max_frame_bytes - SHUFFLE_VNODE_HEAD_BYTES;
    uint8_t *arrow = xcalloc(1, size);

    memcpy(arrow, arrow_start, sizeof(arrow_start));
    node_begin_control_event(&sender->core, world_clock_ms(sender));
    assert_int_equal(shuffle_pool_vnode_data(&sender->core.pool, world_clock_ms(sender), RECEIVER,
                             1, bytes_of(arrow, size), NULL, NULL),
            0);
    free(arrow);
    world_settle(p->w, sender);
}

TEST(largest_laminar_frame_recalls_the_area_of_a_busy_distant_peer)
{
    struct pair *p = open_distant();
    const struct headroom *headroom = &receiving_node(p)->streams.headroom;
    const struct area_provider provider = receiving_node(p)->local.areas.provider;
    size_t taken_bytes;

    /* The window grows while the receiving node offers no shared memory. */
    receiving_node(p)->local.areas.provider.map = NULL;
    stream_until(p, has_far_window);
    taken_bytes = leave_spare(p, 0);
    receiving_node(p)->local.areas.provider = provider;
    stream_until(p, has_area);
    assert_int_equal(headroom->state, HEADROOM_LENT);

    send_laminar_frame(p);
    stream_until(p, has_laminar_frame);
    assert_false(has_area(p));
    stream_until(p, lacks_room);
    pair_catch_up(p);
    budget_release(&receiving_node(p)->budget, taken_bytes);
    pair_close(p);
}

TEST(window_reaches_the_default_size_beside_an_area_that_has_taken_its_room)
{
    struct pair *p = open_distant();
    size_t taken_bytes = leave_spare(p, 3 * SHUFFLE_DEFAULT_WINDOW_BYTES);

    stream_until(p, has_area);
    stream_until(p, has_default_window);
    assert_int_equal(receiving_node(p)->streams.headroom.state, HEADROOM_LENT);
    pair_catch_up(p);
    budget_release(&receiving_node(p)->budget, taken_bytes);
    pair_close(p);
}

TEST(distant_window_grows_beyond_the_default_size_beside_large_areas)
{
    struct pair *p = open_distant();
    struct headroom *headroom = &receiving_node(p)->streams.headroom;
    size_t other_areas_bytes = 36 << 20;
    size_t taken_bytes = leave_spare(p, 0);

    headroom->area_bytes += other_areas_bytes;
    stream_until(p, has_far_window);
    assert_int_equal(headroom->state, HEADROOM_LENT);
    pair_catch_up(p);
    headroom->area_bytes -= other_areas_bytes;
    budget_release(&receiving_node(p)->budget, taken_bytes);
    pair_close(p);
}

TEST(area_borrows_nothing_from_the_smallest_budget)
{
    struct pair *p = open_distant();
    struct node *n = receiving_node(p);
    size_t taken_bytes;

    n->budget.max_bytes = n->streams.headroom.bytes + (16 << 20);
    taken_bytes = leave_spare(p, 0);
    stream_until(p, lacks_room);
    assert_false(has_area(p));
    pair_catch_up(p);
    budget_release(&n->budget, taken_bytes);
    pair_close(p);
}
