#include "clients/c/peers/peer_pace.h"

#include "tests/unit/clients/peers/fixture.h"

static uint64_t window_after(uint64_t taken, uint64_t mean_bytes, uint64_t worked_ms)
{
    struct peer_pace pace = {.window_bytes = 5000};

    peer_pace_resize(&pace, taken, (struct peer_period){worked_ms, mean_bytes});
    return pace.window_bytes;
}

TEST(window_is_twice_the_work_of_200_ms_and_never_closes)
{
    assert_int_equal(window_after(8000, 8000, 200), 16000);
    assert_int_equal(window_after(8000, 8000, 800), 4000);
    assert_int_equal(window_after(0, 0, 200), 1);
}

TEST(idle_sender_gets_an_eighth_of_the_average_window)
{
    assert_int_equal(window_after(0, 8000, 200), 2000);
}

TEST(window_only_grows_within_a_period)
{
    struct peer_pace pace = {.window_bytes = 5000, .period_start = 1000};

    peer_pace_grow(&pace, 2000);
    assert_int_equal(pace.window_bytes, 5000);
    peer_pace_grow(&pace, 5000);
    assert_int_equal(pace.window_bytes, 8000);
}

HANDLE_TEST(senders_share_16_kib_until_the_program_has_worked_for_a_period)
{
    const struct bytes record = bytes_of(mebibyte, 100 - SHUFFLE_WHOLE_HEAD_BYTES);

    attach(WEFT_PEERS_PACE);
    for (int i = 0; i < 2; i++) {
        deliver(2, record);
        expect(WEFT_MESSAGE_RECORD, 2, record);
        assert_int_equal(peer_inbox_find(&h.sink.inbox, 2)->pace.window_bytes, (16 << 10) / 3);
        node.now_ms += PEER_PACE_PERIOD_MS / 2;
        assert_int_equal(receive(), WEFT_AGAIN);
        node.now_ms += 5000; /* Idle time is not work. */
    }
    assert_int_equal(peer_inbox_find(&h.sink.inbox, 2)->pace.window_bytes, 400);
}

static bool is_renewed_after_period(uint64_t from)
{
    peer_inbox_end_period(&h.sink.inbox, PEER_PACE_PERIOD_MS);
    return peer_inbox_take_credit(&h.sink.inbox, peer_inbox_find(&h.sink.inbox, from)).window > 0;
}

HANDLE_TEST(pace_of_a_paused_sender_is_renewed_only_during_a_backlog)
{
    attach(WEFT_PEERS_PACE | WEFT_PEERS_ALIGN);
    deliver(2, BARRIER);
    deliver(2, bytes_of(mebibyte, 8 << 10));
    expect(WEFT_MESSAGE_BARRIER, 2, BYTES(""));
    assert_false(is_renewed_after_period(2));
    deliver(3, LARGE);
    assert_true(is_renewed_after_period(2));
}
