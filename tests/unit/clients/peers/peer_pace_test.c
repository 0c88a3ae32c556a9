#include "clients/c/peers/peer_pace.h"

#include "tests/unit/clients/peers/fixture.h"

/* Returns the next window of one of two senders, from which 16,000 were taken in all. */
static uint64_t window_after(uint64_t window, uint64_t taken, uint64_t worked_ms)
{
    struct peer_pace pace = {.window = window};

    peer_pace_resize(&pace, taken, (struct peer_period){worked_ms, 16000}, 2, 400, false);
    return pace.window;
}

TEST(window_is_the_work_of_the_target_and_never_closes)
{
    assert_int_equal(window_after(5000, 8000, 200), 16000);
    assert_int_equal(window_after(5000, 8000, 800), 4000);
    assert_int_equal(window_after(1, 0, 1000000), 1);
}

TEST(idle_sender_keeps_half_of_its_window_or_an_eighth_of_the_average)
{
    assert_int_equal(window_after(5000, 0, 200), 2500);
    assert_int_equal(window_after(2500, 0, 200), 2000);
}

TEST(window_among_many_senders_shrinks_slowly_unless_its_sender_is_held)
{
    struct peer_pace pace = {.window = 3000};

    peer_pace_resize(&pace, 0, (struct peer_period){100, 1}, 30, 400, false);
    assert_int_equal(pace.window, 2900);
    peer_pace_resize(&pace, 0, (struct peer_period){100, 1}, 30, 400, true);
    assert_int_equal(pace.window, 1450);
}

TEST(target_is_three_fixed_costs_except_in_a_trial)
{
    struct peer_pace_cost cost = {0};

    assert_int_equal(peer_pace_target_ms(&cost, (struct peer_period){600, 100}, true), 1200);
    for (int i = 0; i < 8; i++) {
        assert_int_equal(peer_pace_target_ms(&cost, (struct peer_period){900, 400}, true), 1500);
    }
    assert_int_equal(peer_pace_target_ms(&cost, (struct peer_period){900, 400}, false), 450);
}

HANDLE_TEST(time_in_a_waiting_receive_is_not_work)
{
    struct weft_message message;

    attach(WEFT_PEERS_PACE);
    assert_int_equal(run((struct peer_call){
                             .kind = PEER_CALL_RECEIVE, .timeout_ms = 5000, .message = &message}),
            PEER_CALL_SLEEPS);
    assert_int_equal(await_giving_up(), 5000);
    node.now_ms += 30;
    assert_int_equal(receive(), WEFT_AGAIN);
    assert_int_equal(h.worked_ms, 30);
}

static bool is_renewed_after_period(uint64_t from)
{
    peer_inbox_renew_limits(&h.sink.inbox);
    return peer_inbox_take_credit(&h.sink.inbox, peer_inbox_find(&h.sink.inbox, from)).window > 0;
}

HANDLE_TEST(pace_of_a_paused_sender_is_renewed_only_during_a_backlog)
{
    attach(WEFT_PEERS_PACE | WEFT_PEERS_ALIGN);
    deliver(2, BARRIER);
    deliver(2, bytes_of(mebibyte, 8 << 10));
    expect(WEFT_MESSAGE_BARRIER, 2, BYTES(""));
    assert_false(is_renewed_after_period(2));
    for (int i = 0; i < 5; i++) {
        deliver(3, BYTES("job"));
    }
    assert_true(is_renewed_after_period(2));
}
