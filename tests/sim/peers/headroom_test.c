/* Shared memory that borrows from the room for groups, commits and LaminarDB (base/headroom.h). */
#include "shuffle/sources_sinks/laminar.h"
#include "tests/sim/peers/pair.h"

TEST_SET(extended);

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
    return area_mapped_bytes(&receiving_node(p)->local.areas) > 0;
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
static size_t leave_spare(struct node *n, size_t bytes)
{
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

static bool has_no_area(const struct pair *p)
{
    return !has_area(p);
}

/* Lets the window grow, fills the budget up to the headroom, and waits until the receiver's area
 * has borrowed. Returns how many bytes it has taken from the budget. */
static size_t borrow_area(struct pair *p)
{
    struct node *n = receiving_node(p);
    const struct area_provider provider = n->local.areas.provider;
    size_t taken_bytes;

    n->local.areas.provider.map = NULL;
    stream_until(p, has_far_window);
    taken_bytes = leave_spare(n, 0);
    n->local.areas.provider = provider;
    stream_until(p, has_area);
    assert_true(n->streams.headroom.lent_bytes >= area_mapped_bytes(&n->local.areas) / 2);
    return taken_bytes;
}

TEST(largest_laminar_frame_recalls_the_area_of_a_busy_distant_peer)
{
    struct pair *p = open_distant();
    size_t taken_bytes = borrow_area(p);

    send_laminar_frame(p);
    stream_until(p, has_laminar_frame);
    stream_until(p, has_no_area);
    stream_until(p, lacks_room);
    pair_catch_up(p);
    assert_int_equal(headroom_recalled_bytes(&receiving_node(p)->streams.headroom), 0);
    budget_release(&receiving_node(p)->budget, taken_bytes);
    pair_close(p);
}

/* Only the lent memory is left for the group, and the borrower is stalled. */
TEST(group_gets_the_memory_that_an_area_has_borrowed)
{
    struct pair *p = open_distant();
    struct node *n = receiving_node(p);
    size_t taken_bytes = borrow_area(p);
    size_t rest_bytes = budget_spare_bytes(&n->budget) - n->streams.headroom.lent_bytes;

    assert_true(budget_take(&n->budget, rest_bytes));
    world_put(p->w, world_add_program(p->w, WORLD_CALLER, RECEIVER, "ranks"), SHUFFLE_TAG_ATTACH,
            &(struct shuffle_wire_attach){.role = SHUFFLE_ROLE_MEMBER,
                    .format = SHUFFLE_FORMAT_WHOLE,
                    .want = 2,
                    .stage = bytes_text("ranks")});
    world_run(p->w, 1000);
    assert_non_null(n->groups.first);
    assert_true(headroom_recalled_bytes(&n->streams.headroom) > 0);

    stream_until(p, has_no_area);
    pair_catch_up(p);
    assert_int_equal(headroom_recalled_bytes(&n->streams.headroom), 0);
    budget_release(&n->budget, taken_bytes + rest_bytes);
    pair_close(p);
}

TEST(loan_takes_no_room_from_the_records_that_await_a_commit)
{
    struct pair *p = open_distant();
    struct node *n = receiving_node(p);
    size_t taken_bytes = borrow_area(p);

    pair_catch_up(p);
    assert_true(has_area(p));
    assert_true(shuffle_outstream_room(&n->streams, pair_sink(p)->stage) >=
                n->streams.headroom.bytes - (4 << 20));
    budget_release(&n->budget, taken_bytes);
    pair_close(p);
}

static const struct area *find_waiting_area(const struct node *n)
{
    for (uint32_t i = 0; i < n->local.clients_count; i++) {
        if (area_is_waiting(n->local.clients[i].area)) {
            return n->local.clients[i].area;
        }
    }
    return NULL;
}

static bool sender_waits_for_credit(const struct pair *p)
{
    return find_waiting_area(world_node(p->w, SENDER)) != NULL;
}

static bool sender_has_repaid(const struct pair *p)
{
    return world_node(p->w, SENDER)->streams.headroom.lent_bytes == 0;
}

/* A sender under back-pressure has a waiting frame nearly all the time. */
TEST(area_is_recalled_while_its_frame_waits_for_credit)
{
    struct pair *p = open_distant();
    struct node *n = world_node(p->w, SENDER);
    size_t taken_bytes = leave_spare(n, 0);
    size_t rest_bytes;

    stream_until(p, sender_waits_for_credit);
    for (int ms = 0; ms < 5000; ms++) {
        (void)pair_send(p);
        world_run(p->w, 1);
    }
    assert_false(sender_has_repaid(p));
    rest_bytes = budget_spare_bytes(&n->budget);
    assert_true(budget_take(&n->budget, rest_bytes));
    world_run(p->w, 1000);
    assert_true(sender_waits_for_credit(p));
    assert_int_equal(find_waiting_area(n)->state, AREA_RECALLED);

    stream_until(p, sender_has_repaid);
    pair_catch_up(p);
    budget_release(&n->budget, taken_bytes + rest_bytes);
    pair_close(p);
}

TEST(window_reaches_the_default_size_beside_an_area_that_has_taken_its_room)
{
    struct pair *p = open_distant();
    size_t taken_bytes = leave_spare(receiving_node(p), 3 * SHUFFLE_DEFAULT_WINDOW_BYTES);

    stream_until(p, has_area);
    stream_until(p, has_default_window);
    assert_true(receiving_node(p)->streams.headroom.lent_bytes > 0);
    pair_catch_up(p);
    budget_release(&receiving_node(p)->budget, taken_bytes);
    pair_close(p);
}

TEST(distant_window_grows_beyond_the_default_size_beside_large_areas)
{
    struct pair *p = open_distant();
    struct headroom *headroom = &receiving_node(p)->streams.headroom;
    size_t other_areas_bytes = 36 << 20;
    size_t taken_bytes = leave_spare(receiving_node(p), 0);

    headroom->area_bytes += other_areas_bytes;
    stream_until(p, has_far_window);
    assert_true(headroom->lent_bytes > 0);
    pair_catch_up(p);
    headroom->area_bytes -= other_areas_bytes;
    budget_release(&receiving_node(p)->budget, taken_bytes);
    pair_close(p);
}
