/* Small messages are acknowledged in shared memory, and the GRANTs for them are postponed. Nobody
 * who waits for an acknowledgement may notice that. */
#include "tests/sim/peers/pair.h"

enum {
    PROMPT_MS = 20, /* This is far less than SHUFFLE_POSTPONE_MS. */
};

static uint64_t unacked_records(const struct pair *p)
{
    return pair_outstream(p)->sent_records - pair_outstream(p)->acked_records;
}

/* Sends one record at a time, until the acknowledgement of the latest is only in the page. */
static struct pair *begin(void)
{
    struct pair *p = pair_open((struct world_options){.seed = 1, .link = {.delay_us = 100}}, 64);

    for (int ms = 0; p->received < 40; ms++) {
        assert_true(ms < 1000);
        pair_step(p, 1);
    }
    pair_catch_up(p);
    world_run(p->w, PROMPT_MS);
    assert_true(pair_sink(p)->output.acked_records < p->received);
    assert_int_equal(atomic_load(&pair_sink(p)->acks.page->taken), p->received);
    return p;
}

static void expect_quick_flush(struct pair *p)
{
    int rc = library_begin(
            p->sender, &(struct peer_call){.kind = PEER_CALL_FLUSH, .timeout_ms = PROMPT_MS});

    while (rc == PEER_CALL_SLEEPS) {
        world_run(p->w, 1);
        rc = library_continue(p->sender);
    }
    assert_int_equal(rc, WEFT_OK);
    pair_close(p);
}

TEST(flush_succeeds_although_the_receiver_is_frozen)
{
    expect_quick_flush(begin());
}

TEST(flush_succeeds_although_the_receiver_was_killed)
{
    struct pair *p = begin();

    library_close(p->receiver, true);
    p->receiver = NULL;
    expect_quick_flush(p);
}

TEST(stopping_node_sends_its_postponed_acknowledgements_first)
{
    struct pair *p = begin();

    world_apply(p->w, RECEIVER, WORLD_STOP);
    world_run(p->w, 2);
    assert_int_equal(unacked_records(p), 0);
    pair_close(p);
}

TEST(acknowledgements_that_nobody_awaits_follow_within_the_limit)
{
    struct pair *p = begin();

    assert_true(unacked_records(p) > 0);
    world_run(p->w, SHUFFLE_POSTPONE_MS);
    assert_int_equal(unacked_records(p), 0);
    assert_int_equal(world_node(p->w, RECEIVER)->streams.acks_ms, UINT64_MAX);
    pair_close(p);
}

TEST(sender_that_lacks_memory_asks_for_its_acknowledgements)
{
    struct pair *p = begin();
    struct budget *budget = &world_node(p->w, SENDER)->budget;
    size_t taken = budget->max_bytes - budget->used_bytes;

    assert_int_equal(pair_sink(p)->streams->hurried_until_ms, 0);
    assert_true(budget_take(budget, taken));
    for (int i = 0; i < 10; i++) {
        uint64_t began_ms = world_now_ms(p->w);

        assert_true(pair_send(p));
        pair_catch_up(p);
        assert_in_range(world_now_ms(p->w) - began_ms, 0, PROMPT_MS);
    }

    /* Only a NEED from the sender sets this time. */
    assert_true(pair_sink(p)->streams->hurried_until_ms > 0);
    budget_release(budget, taken);
    pair_close(p);
}

TEST(page_cannot_acknowledge_records_that_were_not_delivered)
{
    struct pair *p = begin();
    struct shuffle_ack_page *page = pair_sink(p)->acks.page;

    atomic_store(&page->taken, p->received + 1);
    atomic_store(&page->awaited, UINT64_MAX);
    world_run(p->w, SHUFFLE_POSTPONE_MS);
    assert_true(unacked_records(p) > 0);
    pair_step(p, 1);
    pair_catch_up(p);
    expect_quick_flush(p);
}
