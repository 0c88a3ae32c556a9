/* Whether others reach a node at the address that it advertises. */
#include "gossip/reachability.h"
#include "tests/cmocka.h"

static const struct addr PEER = {.family = ADDR_IPV4, .port = 1};

/* Rounds of `interval_ms` with an answer; returns the time after them. */
static uint64_t answer(
        struct gossip_reach *r, uint64_t now_ms, unsigned rounds, uint64_t interval_ms)
{
    for (unsigned i = 0; i < rounds; i++) {
        gossip_reach_reply_received(r, now_ms, &PEER);
        gossip_reach_reply_received(r, now_ms, &PEER); /* of the same round */
        now_ms += interval_ms;
        gossip_reach_begin_round(r);
    }
    return now_ms;
}

TEST(answers_without_a_syn_show_a_wrong_address)
{
    struct gossip_reach r = {.rounds = 0};
    uint64_t now_ms = 1000;

    gossip_reach_start(&r, now_ms);
    now_ms = answer(&r, now_ms, GOSSIP_UNREACHABLE_ROUNDS - 1, 1000);
    assert_false(gossip_reach_is_unreachable(&r, now_ms));
    now_ms = answer(&r, now_ms, 1, 1000);
    assert_true(gossip_reach_is_unreachable(&r, now_ms));
    gossip_reach_start(&r, now_ms);
    assert_false(gossip_reach_is_unreachable(&r, now_ms));
}

TEST(rounds_without_an_answer_do_not_count)
{
    struct gossip_reach r = {.rounds = 0};

    gossip_reach_start(&r, 1000);
    for (int i = 0; i < 1000; i++) {
        gossip_reach_begin_round(&r);
    }
    assert_false(gossip_reach_is_unreachable(&r, 1000000));
}

TEST(others_may_have_a_longer_interval)
{
    struct gossip_reach r = {.rounds = 0};
    uint64_t now_ms = 1000;

    gossip_reach_start(&r, now_ms);
    now_ms = answer(&r, now_ms, 10 * GOSSIP_UNREACHABLE_ROUNDS, 49);
    assert_false(gossip_reach_is_unreachable(&r, now_ms));
    assert_true(gossip_reach_is_unreachable(&r, 1000 + GOSSIP_UNREACHABLE_MS));
}

TEST(the_latest_peers_are_kept)
{
    struct addr addrs[GOSSIP_REACH_PEERS];
    struct gossip_reach r = {.rounds = 0};

    for (uint16_t i = 1; i <= GOSSIP_REACH_PEERS + 1; i++) {
        gossip_reach_record_peer(&r, i, &(struct addr){.family = ADDR_IPV4, .port = i});
    }
    gossip_reach_record_peer(&r, 100, &(struct addr){.family = ADDR_IPV4, .port = 2});
    assert_int_equal(gossip_reach_peers(&r, 0, addrs), GOSSIP_REACH_PEERS);
    assert_int_equal(addrs[0].port, GOSSIP_REACH_PEERS + 1);
    assert_int_equal(gossip_reach_peers(&r, 18, addrs), 1);
    assert_int_equal(addrs[0].port, 2);
}

TEST(unanswered_syns_show_a_loss)
{
    struct gossip_reach r = {.rounds = 0};

    for (unsigned i = 0; i < 1000; i++) {
        gossip_reach_syn_sent(&r);
        gossip_reach_reply_received(&r, 1, &PEER);
        gossip_reach_reply_received(&r, 1, &PEER); /* in two datagrams */
        assert_false(gossip_reach_is_lossy(&r));
    }
    for (unsigned i = 0; i < GOSSIP_REACH_SYNS; i++) {
        gossip_reach_syn_sent(&r);
        if (i % 2 == 0) {
            gossip_reach_reply_received(&r, 1, &PEER);
        }
    }
    assert_true(gossip_reach_is_lossy(&r));
}
