/* The specification of peers: each call of weft.h, made against real nodes. */
#include "tests/e2e/peers/c/fixture.h"

#include <poll.h>
#include <pthread.h>

static void restart(unsigned node)
{
    weft_peers_close(peer[node]);
    peer[node] = open_on(node);
}

PEERS_TEST(peer_knows_its_id_and_lists_all_peers_in_ascending_order)
{
    uint64_t ids[3];
    size_t count;

    assert_ok(2, weft_peers_id(peer[2], &ids[0]));
    assert_int_equal(ids[0], 2);
    assert_ok(2, weft_peers_list(peer[2], 3, ids, 3, &count));
    assert_true(count == 3 && ids[0] == 1 && ids[1] == 2 && ids[2] == 3);
    assert_int_equal(weft_peers_list(peer[2], 0, ids, 2, &count), WEFT_ERROR);
    assert_int_equal(count, 3);
}

PEERS_TEST(records_arrive_in_order_with_their_sender_and_need_no_flush)
{
    say(1, 2, "warp");
    say(1, 2, "");
    expect_text(2, 1, "warp");
    expect_text(2, 1, "");
    say(2, 2, "a note to myself");
    expect_text(2, 2, "a note to myself");
}

PEERS_TEST(barrier_keeps_its_place_at_every_peer_that_can_be_reached)
{
    const uint64_t nodes[] = {99, 2, 0, 3};
    const struct weft_barrier barrier = {.checkpoint = 7};
    int results[4];

    say(1, 2, "before");
    assert_int_equal(weft_peers_fan_out_barrier(peer[1], nodes, 4, &barrier, results), WEFT_ERROR);
    assert_contains(weft_peers_error(peer[1]), "2 nodes (99, 0)");
    assert_true(results[0] == WEFT_ERROR && results[1] == WEFT_OK && results[3] == WEFT_OK);
    say(1, 2, "after");

    expect_text(2, 1, "before");
    assert_int_equal(expect(2, WEFT_MESSAGE_BARRIER, 1).barrier.checkpoint, 7);
    expect_text(2, 1, "after");
    assert_int_equal(expect(3, WEFT_MESSAGE_BARRIER, 1).barrier.checkpoint, 7);
}

PEERS_TEST(invalid_record_is_an_error_that_leaves_the_handle_usable)
{
    assert_int_equal(weft_peers_send_to(peer[1], 2, "", SIZE_MAX), WEFT_ERROR);
    assert_contains(weft_peers_error(peer[1]), "the limit is 16 MiB");
    assert_int_equal(weft_peers_send_to(peer[1], 2, NULL, 1), WEFT_ERROR);
    say(1, 2, "valid");
    expect_text(2, 1, "valid");
}

PEERS_TEST(drain_never_waits_and_the_descriptor_announces_messages)
{
    struct weft_poll wanted = weft_peers_poll(peer[2]);
    struct weft_message message;
    size_t count;

    assert_ok(2, weft_peers_drain(peer[2], &message, 1, &count));
    assert_int_equal(count, 0);
    say(1, 2, "one");
    say(1, 2, "two");
    for (size_t received = 0; received < 2; received += count) {
        assert_int_equal(poll(&(struct pollfd){wanted.fd, wanted.events, 0}, 1, LIMIT_MS), 1);
        assert_ok(2, weft_peers_drain(peer[2], &message, 1, &count));
    }
    assert_memory_equal(message.record.data, "two", 3);
}

static void *drain_once(void *peers)
{
    struct weft_message message;
    size_t count;

    return weft_peers_drain(peers, &message, 1, &count) == WEFT_OK && count == 0 ? peers : NULL;
}

/* A flush would read for a handle that belongs to its own thread. */
static void give_to_another_thread(unsigned node)
{
    pthread_t thread;
    void *result;

    assert_int_equal(pthread_create(&thread, NULL, drain_once, peer[node]), 0);
    assert_int_equal(pthread_join(thread, &result), 0);
    assert_non_null(result);
}

PEERS_TEST(flush_waits_for_the_receiver_and_a_close_after_it_is_no_loss)
{
    give_to_another_thread(2);
    say(1, 2, "farewell");
    weft_peers_set_timeout(peer[1], 50);
    assert_int_equal(weft_peers_flush(peer[1]), WEFT_AGAIN);
    expect_text(2, 1, "farewell");
    weft_peers_set_timeout(peer[1], LIMIT_MS);
    assert_ok(1, weft_peers_flush(peer[1]));

    restart(1);
    say(1, 2, "hello");
    expect_text(2, 1, "hello");
}

PEERS_TEST(sender_that_restarts_without_a_flush_is_reported_as_lost)
{
    say(1, 2, "old");
    expect_text(2, 1, "old");
    restart(1);
    say(1, 2, "new");
    expect(2, WEFT_MESSAGE_LOST, 1);
    expect_text(2, 1, "new");
}

PEERS_TEST(receiver_that_restarts_resets_the_stream_and_learns_of_the_gap)
{
    say(1, 2, "never read");
    restart(2);
    expect(1, WEFT_MESSAGE_RESET, 2);
    assert_int_equal(weft_peers_flush(peer[1]), WEFT_ERROR);
    assert_contains(weft_peers_error(peer[1]), "messages to node 2 may have been lost");

    say(1, 2, "new");
    expect(2, WEFT_MESSAGE_LOST, 1);
    expect_text(2, 1, "new");
    assert_ok(1, weft_peers_flush(peer[1]));
}

PEERS_TEST(node_refuses_a_second_handle)
{
    struct weft_peers *second = open_on(1);

    assert_int_equal(weft_peers_send_to(second, 2, "x", 1), WEFT_ERROR);
    assert_contains(weft_peers_error(second), stage);
    weft_peers_close(second);
}
