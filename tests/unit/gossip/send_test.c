/* Syns and their answers in small datagrams. Whole clusters are in
 * tests/sim/gossip/packets_test.c. */
#include "tests/unit/gossip/fixture.h"

enum {
    INTERVAL_MS = 500,
    MANY = 200, /* members, which need several spans */
};

/* Heartbeats of nodes 2 to `last`, as another node reports them. */
static void receive_heartbeats(struct world *w, struct gossip *g, size_t last, uint64_t heartbeat)
{
    struct script *s = script_begin(GOSSIP_V0, GOSSIP_SYN);

    for (size_t number = 2; number <= last; number++) {
        script_digest_entry(s, number, heartbeat, 0, 1);
    }
    script_deliver(s, w, g, 9999);
}

/* Node `number` of a cluster of MANY live ones, with no datagram to send. */
static struct gossip *add_member(struct world *w, size_t number)
{
    struct gossip_options o = gossip_options_default(INTERVAL_MS);
    struct script *keys;
    struct gossip *g;

    o.cluster = bytes_text("weft");
    g = world_add(w, number, o);
    set(g, "weft:gossip", "1");
    for (uint64_t heartbeat = 1; heartbeat <= 4; heartbeat++) {
        w->now_ms += INTERVAL_MS;
        receive_heartbeats(w, g, MANY, heartbeat);
        tick(w, g, w->now_ms);
    }
    keys = script_begin(GOSSIP_V0, GOSSIP_ACK);
    for (size_t other = 2; other <= MANY; other++) {
        if (other != number) {
            script_node(keys, other, 0, 0);
            script_entry(keys, "weft:gossip", "1", 1, KV_SET);
        }
    }
    script_deliver(keys, w, g, 9999);
    return g;
}

CUT_WORLD_TEST(all_peers_of_a_round_get_the_same_spans)
{
    struct world *w = *state;
    struct gossip *g = add_member(w, 1);
    struct gossip_action action;
    struct bytes before = {0};
    size_t distinct = 0;
    size_t count = 0;

    w->now_ms += INTERVAL_MS;
    gossip_tick(g, w->now_ms);
    while (gossip_next(g, &action)) {
        if (action.kind != GOSSIP_SEND) {
            continue;
        }
        assert_true(action.datagram.size <= GOSSIP_SMALL_BYTES);
        distinct += bytes_equal(action.datagram, before) ? 0 : 1;
        memcpy(w->nodes[0]->last, action.datagram.data, action.datagram.size);
        before = bytes_of(w->nodes[0]->last, action.datagram.size);
        count++;
    }
    assert_true(distinct > 1);
    assert_true(distinct * 3 <= count);
}

/* Starts an exchange with node 2, and returns the number of its Syns. */
static size_t count_spans(struct world *w, struct gossip *g)
{
    const struct addr peer = addr_of_node(2);
    const size_t before = node_of(w, g)->sent;

    assert_int_equal(gossip_test_send_syn(g, w->now_ms, &peer), 0);
    drain(w, g);
    return node_of(w, g)->sent - before;
}

CUT_WORLD_TEST(exchange_continues_where_the_previous_one_reached_its_limit)
{
    struct world *w = *state;
    struct gossip *g = add_member(w, 1);

    g->sending.rotation = MANY - 2;
    assert_int_equal(count_spans(w, g), 1);
    assert_true(count_spans(w, g) > 1); /* This exchange starts with the first member again. */
}

/* The answer of `g` to a Syn that `from` sends: the number of its datagrams. */
static size_t answer(struct world *w, struct gossip *g, struct gossip *from)
{
    struct node *sender = node_of(w, from);
    struct gossip_action action;
    size_t replies = 0;

    assert_int_equal(gossip_test_send_syn(from, w->now_ms, &g->self->id.addr), 0);
    assert_true(gossip_next(from, &action));
    assert_int_equal(action.kind, GOSSIP_SEND);
    gossip_receive(g, w->now_ms, &from->self->id.addr, action.datagram);
    while (gossip_next(g, &action)) {
        if (action.kind == GOSSIP_SEND) {
            assert_true(action.datagram.size <= GOSSIP_SMALL_BYTES);
            if (replies == 0) {
                sender->last_size = action.datagram.size;
                memcpy(sender->last, action.datagram.data, sender->last_size);
            }
            replies++;
        }
    }
    return replies;
}

/* Compressed, the entries of a span fit into one datagram again. */
CUT_WORLD_TEST(reply_to_a_span_fills_its_datagrams)
{
    struct world *w = *state;
    struct gossip *a = add_member(w, 1);
    struct gossip *b = add_member(w, 2);

    for (size_t i = 0; i < b->members.count; i++) {
        b->members.list[i]->heartbeat += 1000;
    }
    assert_in_range(answer(w, b, a), 1, 2);
}

/* So a joining node finds at once that its id is taken. */
CUT_WORLD_TEST(reply_begins_with_a_duplicate_id)
{
    struct world *w = *state;
    struct gossip *g = add_member(w, 1);
    struct gossip_options o = gossip_options_default(INTERVAL_MS);
    char name[32];
    struct gossip_id twin = id_of_node(MANY, name);
    struct gossip *joining;

    o.cluster = bytes_text("weft");
    o.is_passive = true;
    o.self = twin;
    o.self.addr = addr_of_node(999);
    joining = world_add(w, 999, o);
    assert_int_not_equal(answer(w, g, joining), 0);
    gossip_receive(joining, w->now_ms, &g->self->id.addr,
            bytes_of(w->nodes[1]->last, w->nodes[1]->last_size));
    assert_non_null(gossip_members_find(&joining->members, &twin));
}

/* A peer's exchange may cover a span without the member that has this node's name. */
CUT_WORLD_TEST(exchange_of_a_peer_is_no_answer_to_a_joining_node)
{
    struct world *w = *state;
    struct gossip_options o = gossip_options_default(INTERVAL_MS);
    struct gossip *joining;
    struct script *answer;

    o.cluster = bytes_text("weft");
    o.is_passive = true;
    joining = world_add(w, 1, o);
    receive_heartbeats(w, joining, 2, 1);
    script_deliver(script_begin(GOSSIP_V0, GOSSIP_ACK), w, joining, 2);
    assert_int_equal(joining->counters.exchanges, 0);

    answer = script_begin(GOSSIP_V0, GOSSIP_SYN_ACK);
    script_digest_entry(answer, 2, 2, 0, 1);
    script_deliver(answer, w, joining, 2);
    assert_int_equal(joining->counters.exchanges, 1);
}

/* Node 2 is an older Weft node: it has keys, but not weft:gossip. */
WORLD_TEST(large_datagrams_without_a_reply_are_reported)
{
    struct gossip_options o = gossip_options_default(INTERVAL_MS);
    struct addr to = addr_of_node(2);
    struct world *w = *state;
    struct gossip *g;
    struct script *s;

    o.cluster = bytes_text("weft");
    g = world_add(w, 1, o);
    for (uint64_t round = 1; round <= 12; round++) {
        w->now_ms += INTERVAL_MS;
        receive_heartbeats(w, g, 41, round);
        if (round == 1) {
            s = script_begin(GOSSIP_V0, GOSSIP_ACK);
            script_node(s, 2, 0, 0);
            script_entry(s, "node:state", "active", 1, KV_SET);
            script_deliver(s, w, g, 9999);
        }
        tick(w, g, w->now_ms);
        if (round > 5) {
            assert_int_equal(gossip_test_send_syn(g, w->now_ms, &to), 0);
            drain(w, g);
        }
    }
    assert_int_equal(logged_count(w->nodes[0], GOSSIP_TOO_LARGE), 1);
}
