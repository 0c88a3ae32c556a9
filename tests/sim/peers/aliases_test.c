/* Large records that stay in the programs' areas while the nodes pass them on, as the aliases of
 * blocks. Each fault must hit such a record, and every byte must arrive. */
#include "tests/repeat.h"
#include "tests/sim/peers/pair.h"

TEST_SET(sanitized);

enum {
    LIMIT_MS = 20000,
};

static void encrypt_all(struct node_options *o)
{
    o->keys = harness_keys();
}

static bool has_sent_alias(const struct pair *p)
{
    const struct block *last = pair_outstream(p)->kept.last;

    return pair_outstream(p)->kept.first != NULL && last->alias != NULL;
}

static bool has_unreceived_alias(const struct pair *p)
{
    return has_sent_alias(p) &&
           pair_sink(p)->streams->received_records <= pair_outstream(p)->kept.last->first_record;
}

static bool has_waiting_alias(const struct pair *p)
{
    const struct block *tail = pair_sink(p)->streams->waiting.blocks.tail;

    return tail != NULL && tail->alias != NULL;
}

/* Streams until both programs have an area. Odd seeds are encrypted. */
static struct pair *begin(uint64_t seed)
{
    static const size_t sizes[] = {20000, 65536, PAIR_RECORD_MAX};
    struct pair *p = pair_open(
            (struct world_options){.seed = seed,
                    .link = {.delay_us = 500},
                    .node_template = harness_settings(500, seed % 2 == 1 ? encrypt_all : NULL)},
            sizes[seed % 3]);

    for (int ms = 0; p->sender->areas == 0 || p->receiver->areas == 0 || !has_sent_alias(p); ms++) {
        assert_true(ms < LIMIT_MS);
        pair_step(p, 16);
    }
    return p;
}

/* The receiver's program reads nothing, but its handle maps and returns areas. */
static void send_until_held(struct pair *p)
{
    for (int ms = 0; ms < 100; ms++) {
        (void)pair_send(p);
        (void)pair_send(p);
        world_run(p->w, 1);
        peer_handle_catch_up(&p->receiver->handle);
    }
    assert_true(has_waiting_alias(p));
}

/* Like send_until_held, but stops at the first record that waits. The sender's node then still has
 * credit, which matters because an area in which a frame waits for credit is not idle. */
static void send_until_first_is_held(struct pair *p)
{
    for (int records = 0; !has_waiting_alias(p); records++) {
        assert_true(records < 1000);
        (void)pair_send(p);
        for (int ms = 0; ms < 10; ms++) {
            world_run(p->w, 1);
            peer_handle_catch_up(&p->receiver->handle);
        }
    }
}

static size_t count_recalled_areas(const struct pair *p, uint64_t node)
{
    const struct local *local = &world_node(p->w, node)->local;
    size_t count = 0;

    for (uint32_t i = 0; i < local->clients_count; i++) {
        const struct area *area = local->clients[i].area;

        if (area != NULL && area->state == AREA_RECALLED) {
            count++;
        }
    }
    return count;
}

TEST(records_are_resent_from_the_area_after_a_broken_connection)
{
    for (struct seeds s = seeds_from(1, 6); seeds_next(&s);) {
        struct pair *p = begin(s.seed);

        for (int breaks = 0, ms = 0; breaks < 3; ms++) {
            assert_true(ms < LIMIT_MS);
            pair_step(p, 16);
            if (pair_outstream(p)->state == SHUFFLE_OUT_OPEN && has_unreceived_alias(p)) {
                world_break(p->w, SENDER, RECEIVER);
                world_run(p->w, 1);

                /* The record was lost with the connection, and its body is still in the area. */
                assert_int_not_equal(pair_outstream(p)->state, SHUFFLE_OUT_OPEN);
                assert_true(has_unreceived_alias(p));
                breaks++;
            }
        }
        pair_catch_up(p);
        pair_close(p);
    }
}

TEST(undelivered_records_survive_the_recall_of_both_areas)
{
    for (struct seeds s = seeds_from(1, 6); seeds_next(&s);) {
        struct pair *p = begin(s.seed);

        pair_catch_up(p);
        send_until_first_is_held(p);
        world_run(p->w, 3000);
        assert_int_equal(count_recalled_areas(p, SENDER), 1);
        assert_int_equal(count_recalled_areas(p, RECEIVER), 1);
        assert_true(has_waiting_alias(p));

        /* The sender returns its area before the receiver reads the record that waits. */
        for (int ms = 0; count_recalled_areas(p, SENDER) > 0; ms++) {
            assert_true(ms < LIMIT_MS);
            library_tend(p->sender);
            world_run(p->w, 1);
        }
        pair_catch_up(p);
        pair_close(p);
    }
}

TEST(records_of_a_killed_sender_arrive_intact_or_not_at_all)
{
    for (struct seeds s = seeds_from(1, 6); seeds_next(&s);) {
        struct pair *p = begin(s.seed);

        assert_true(has_unreceived_alias(p));
        assert_true(world_node(p->w, SENDER)->local.areas.annex_bytes > 0);
        library_close(p->sender, true);
        p->sender = NULL;
        for (int ms = 0; p->message.kind != WEFT_MESSAGE_LOST; ms++) {
            assert_true(ms < LIMIT_MS);
            pair_step(p, 0);
        }
        assert_int_equal(world_node(p->w, SENDER)->local.areas.annex_bytes, 0);
        pair_close(p);
    }
}

TEST(killed_receiver_leaves_no_memory_behind)
{
    for (struct seeds s = seeds_from(1, 2); seeds_next(&s);) {
        struct pair *p = begin(s.seed);

        send_until_held(p);
        library_close(p->receiver, true);
        p->receiver = NULL;
        world_run(p->w, 1000);
        assert_int_equal(node_queued_bytes(world_node(p->w, RECEIVER)), 0);
        pair_close(p);
    }
}

TEST(records_keep_flowing_when_both_budgets_are_full)
{
    for (struct seeds s = seeds_from(1, 3); seeds_next(&s);) {
        struct pair *p = begin(s.seed);

        pair_flow_with_full_budgets(p);
        pair_close(p);
    }
}
