/* The schedule and the bounds of early rounds. Whole nodes are in
 * tests/sim/node/joining_test.c. */
#include "tests/unit/gossip/fixture.h"

enum {
    INTERVAL_MS = 500,
    STRANGER = 9999,
};

static void receive_heartbeats(struct world *w, struct gossip *g, size_t last, uint64_t heartbeat)
{
    struct script *s = script_begin(GOSSIP_V0, GOSSIP_SYN);

    for (size_t number = 2; number <= last; number++) {
        script_digest_entry(s, number, heartbeat, 0, 0);
    }
    script_deliver(s, w, g, STRANGER);
}

static struct gossip *add_node(struct world *w, size_t number)
{
    struct gossip_options o = gossip_options_default(INTERVAL_MS);
    struct gossip *g;

    o.cluster = bytes_text("weft");
    g = world_add(w, number, o);
    set(g, "weft:gossip", "1");
    return g;
}

/* Returns node 1 of a cluster whose other nodes are live, but never answer. */
static struct gossip *add_node_among(struct world *w, size_t nodes)
{
    struct gossip *g = add_node(w, 1);

    for (uint64_t heartbeat = 1; heartbeat <= 4; heartbeat++) {
        w->now_ms += INTERVAL_MS;
        receive_heartbeats(w, g, nodes, heartbeat);
        tick(w, g, w->now_ms);
    }
    assert_int_equal(gossip_live_count(g), nodes - 1);
    return g;
}

/* Returns the number of datagrams sent until shortly before the next regular round. With
 * `keeps_changing`, a new series starts every millisecond. */
static size_t count_early_syns(struct world *w, struct gossip *g, bool keeps_changing)
{
    struct gossip_action action;
    size_t count = 0;

    for (; w->now_ms + 1 < g->next_round_ms; w->now_ms++) {
        if (keeps_changing) {
            gossip_early_start(g, w->now_ms, GOSSIP_AUDIENCE_LIVE, NULL);
        }
        gossip_tick(g, w->now_ms);
        while (gossip_next(g, &action)) {
            count += action.kind == GOSSIP_SEND ? 1 : 0;
        }
    }
    return count;
}

CUT_WORLD_TEST(series_to_silent_peers_ends_within_an_interval)
{
    struct world *w = *state;
    struct gossip *g = add_node_among(w, 3);
    unsigned sent = g->reach.sent;

    gossip_early_start(g, w->now_ms, GOSSIP_AUDIENCE_LIVE, NULL);
    assert_int_equal(gossip_deadline_ms(g), w->now_ms);
    assert_int_equal(count_early_syns(w, g, false), 2 * GOSSIP_EARLY_TRIES);
    assert_int_equal(gossip_deadline_ms(g), g->next_round_ms);
    assert_int_equal(g->reach.sent, sent);
}

CUT_WORLD_TEST(each_unanswered_syn_delays_the_next_round)
{
    struct world *w = *state;
    struct gossip *g = add_node_among(w, 21);

    /* The rounds are 20 times 4 ms apart. */
    assert_int_equal(count_early_syns(w, g, true), 20 * (1 + INTERVAL_MS / 80));
}

CUT_WORLD_TEST(silence_does_not_count_while_no_peer_answers)
{
    struct world *w = *state;
    struct gossip *g = add_node_among(w, 3);

    gossip_early_start(g, w->now_ms, GOSSIP_AUDIENCE_LIVE, NULL);
    assert_true(count_early_syns(w, g, false) > 0);
    assert_int_equal(gossip_early_silence_ms(g, &g->members.list[1]->id.addr), 0);
}

CUT_WORLD_TEST(constant_changes_are_limited_by_the_token_bucket)
{
    struct world *w = *state;
    struct gossip *g = add_node_among(w, 9);

    g->early.tokens = 40;
    assert_int_equal(count_early_syns(w, g, true), 40);
    for (int round = 0; round < 3; round++) {
        size_t count;

        tick(w, g, g->next_round_ms);
        count = count_early_syns(w, g, true);
        assert_true(round == 0 || count <= GOSSIP_EARLY_REFILL_SYNS);
    }
}

CUT_WORLD_TEST(joining_node_of_a_large_cluster_has_no_early_rounds)
{
    struct world *w = *state;
    struct gossip *g = add_node_among(w, GOSSIP_EARLY_PEERS_MAX + 1);

    gossip_early_start(g, w->now_ms, GOSSIP_AUDIENCE_ALL, NULL);
    assert_int_equal(count_early_syns(w, g, false), 0);
}

CUT_WORLD_TEST(active_node_of_a_large_cluster_asks_the_leader_and_three_others)
{
    struct world *w = *state;
    struct gossip *g = add_node_among(w, GOSSIP_EARLY_PEERS_MAX + 2);
    const struct gossip_member *leader = g->members.list[20];

    gossip_early_start(g, w->now_ms, GOSSIP_AUDIENCE_LIVE, leader);
    assert_int_equal(count_early_syns(w, g, false), 4 * GOSSIP_EARLY_TRIES);
    assert_true(addr_equal(&g->early.peers[0].addr, &leader->id.addr));
}

CUT_WORLD_TEST(members_that_a_stranger_mentions_get_no_early_syns)
{
    struct world *w = *state;
    struct gossip *g = add_node(w, 1);

    tick(w, g, w->now_ms);
    receive_heartbeats(w, g, 20, 1);
    assert_int_equal(g->members.count, 20);
    gossip_early_start(g, w->now_ms, GOSSIP_AUDIENCE_ALL, NULL);
    assert_int_equal(count_early_syns(w, g, false), 0);
}

CUT_WORLD_TEST(unknown_seed_is_asked_less_and_less_often)
{
    struct world *w = *state;
    struct gossip *g = add_node(w, 1);
    struct addr seed = addr_ipv4(10, 0, 0, 2, 7741);

    gossip_seeds(g, &seed, 1);
    tick(w, g, w->now_ms);
    gossip_early_start(g, w->now_ms, GOSSIP_AUDIENCE_ALL, NULL);
    assert_int_equal(count_early_syns(w, g, false), 6);
}

CUT_WORLD_TEST(member_is_live_with_its_own_third_heartbeat_but_not_with_a_relayed_one)
{
    struct world *w = *state;
    struct gossip *g = add_node(w, 1);

    for (uint64_t heartbeat = 1; heartbeat <= 3; heartbeat++) {
        struct script *s = script_begin(GOSSIP_V0, GOSSIP_SYN);

        assert_int_equal(gossip_live_count(g), 0);
        script_digest_entry(s, 2, heartbeat, 0, 0);
        script_digest_entry(s, 3, heartbeat, 0, 0);
        script_deliver(s, w, g, 2);
    }
    assert_int_equal(gossip_live_count(g), 1);
    assert_true(g->members.list[1]->is_live);
}

CUT_WORLD_TEST(announcement_adds_a_round_and_keeps_the_regular_schedule)
{
    struct world *w = *state;
    struct gossip_options o = gossip_options_default(INTERVAL_MS);
    struct gossip *g;
    uint64_t regular_ms;

    o.cluster = bytes_text("weft");
    o.is_passive = true;
    g = world_add(w, 1, o);
    tick(w, g, w->now_ms);
    regular_ms = g->next_round_ms;
    w->now_ms += 123;
    gossip_announce(g, w->now_ms);
    tick(w, g, w->now_ms);
    assert_int_equal(g->counters.rounds, 2);
    assert_int_equal(g->next_round_ms, regular_ms);
    w->now_ms = regular_ms;
    tick(w, g, w->now_ms);
    assert_int_equal(g->next_round_ms, regular_ms + INTERVAL_MS);
}
