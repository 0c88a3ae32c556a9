#include "clients/c/peers/peer_link.h"

#include "tests/unit/clients/peers/frames.h"

static void report(struct peer_link *link, uint64_t now_ms, uint8_t code)
{
    uint8_t state = shuffle_reason_is_refusal(code) ? SHUFFLE_STATE_REFUSED : SHUFFLE_STATE_WAITING;

    (void)peer_link_on_frame(link, now_ms, reason_frame(code), 0);
    (void)peer_link_on_frame(link, now_ms, state_frame(state, "the reason"), 0);
}

static void open_at(struct peer_link *link, uint64_t now_ms)
{
    assert_int_equal(peer_link_decide(link, now_ms), PEER_LINK_MUST_OPEN);
    peer_link_open(link, now_ms);
    assert_int_equal(peer_link_decide(link, now_ms), PEER_LINK_MUST_WAIT);
}

static void start(struct peer_link *link)
{
    (void)peer_link_on_frame(link, 0, state_frame(SHUFFLE_STATE_ATTACHED, ""), 0);
    assert_int_equal(peer_link_decide(link, 0), PEER_LINK_MAY_SEND);
}

static struct peer_link waiting_link(uint8_t code)
{
    struct peer_link link = {.state = PEER_LINK_CLOSED};

    open_at(&link, 0);
    report(&link, 0, code);
    return link;
}

static struct peer_link running_link(void)
{
    struct peer_link link = waiting_link(SHUFFLE_WAIT_OPENING);

    start(&link);
    return link;
}

static void expect_failure_at(struct peer_link *link, uint64_t at_ms)
{
    assert_int_equal(peer_link_decide(link, at_ms - 1), PEER_LINK_MUST_WAIT);
    assert_int_equal(peer_link_decide(link, at_ms), PEER_LINK_MUST_FAIL);
}

static enum peer_link_event end(struct peer_link *link, uint64_t acked, uint64_t sent)
{
    return peer_link_on_frame(link, 0, fail_frame(acked, SHUFFLE_FAIL_SINK_LEFT, "gone"), sent);
}

TEST(absent_peer_is_awaited_once_in_each_outage)
{
    struct peer_link link = waiting_link(SHUFFLE_WAIT_TARGET_NODE);

    report(&link, 2000, SHUFFLE_WAIT_NO_SINK);
    expect_failure_at(&link, 3000);
    start(&link);
    (void)end(&link, 1, 1);
    open_at(&link, 10000);
    report(&link, 10000, SHUFFLE_WAIT_NO_SINK);
    expect_failure_at(&link, 13000);
}

TEST(connecting_does_not_count_as_absence_but_is_bounded_too)
{
    struct peer_link link = waiting_link(SHUFFLE_WAIT_NO_SINK);

    report(&link, 100000, SHUFFLE_WAIT_OPENING);
    report(&link, 110000, SHUFFLE_WAIT_OPENING);
    expect_failure_at(&link, 100000 + PEER_LINK_CONNECT_MS);
}

TEST(unknown_id_is_asked_for_again_and_then_fails_at_once)
{
    struct peer_link link = waiting_link(SHUFFLE_WAIT_TARGET_NODE);

    report(&link, 3000, SHUFFLE_REFUSED_NO_SUCH_NODE);
    open_at(&link, 5000);
    report(&link, 5000, SHUFFLE_WAIT_TARGET_NODE);
    assert_int_equal(peer_link_decide(&link, 5000), PEER_LINK_MUST_FAIL);
}

TEST(refusal_fails_one_send)
{
    struct peer_link link = waiting_link(SHUFFLE_REFUSED_PARTITION_COUNT);

    assert_int_equal(peer_link_decide(&link, 0), PEER_LINK_MUST_FAIL);
    assert_string_equal(link.reason.text, "the reason");
    open_at(&link, 0);
}

TEST(sign_of_life_renews_an_expired_wait_only_once)
{
    struct peer_link link = waiting_link(SHUFFLE_WAIT_NO_SINK);

    peer_link_on_sign_of_life(&link, 1000);
    expect_failure_at(&link, 3000);
    peer_link_on_sign_of_life(&link, 5000);
    expect_failure_at(&link, 8000);
    peer_link_on_sign_of_life(&link, 9000);
    assert_int_equal(peer_link_decide(&link, 9000), PEER_LINK_MUST_FAIL);
}

TEST(broken_stream_owes_lost_until_a_later_stream_has_announced_it)
{
    struct peer_link link = running_link();

    assert_int_equal(end(&link, 5, 5), PEER_LINK_BROKE);
    open_at(&link, 0);
    start(&link);
    assert_int_equal(end(&link, 0, 0), PEER_LINK_ENDED);
    open_at(&link, 0);
    start(&link);
    assert_true(link.owes_lost);
    peer_link_announce_loss(&link);
    assert_false(link.owes_lost);
}

TEST(unacknowledged_messages_are_a_loss_however_the_stream_ends)
{
    const struct shuffle_wire_done done = {.taken = 4};
    struct peer_link links[] = {running_link(), running_link(), running_link()};

    assert_int_equal(end(&links[0], 4, 5), PEER_LINK_BROKE_WITH_LOSS);
    assert_int_equal(peer_link_on_disconnect(&links[1], "closed", 5), PEER_LINK_BROKE_WITH_LOSS);
    assert_int_equal(peer_link_on_frame(&links[2], 0, frame_of(SHUFFLE_TAG_DONE, &done), 5),
            PEER_LINK_BROKE_WITH_LOSS);
}

TEST(leaving_node_finishes_the_stream_without_a_loss)
{
    const struct shuffle_wire_done done = {.taken = 5};
    struct peer_link link = running_link();

    assert_int_equal(peer_link_on_frame(&link, 0, reason_frame(SHUFFLE_REFUSED_SHUTTING_DOWN), 5),
            PEER_LINK_MUST_FINISH);
    peer_link_finish(&link);
    assert_int_equal(peer_link_decide(&link, 1000000), PEER_LINK_MUST_WAIT);
    assert_int_equal(
            peer_link_on_frame(&link, 0, frame_of(SHUFFLE_TAG_DONE, &done), 5), PEER_LINK_ENDED);
    assert_false(link.owes_lost);
}
