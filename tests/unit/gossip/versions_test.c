/* Protocol versions of Syns. */
#include "tests/unit/gossip/fixture.h"

#include "base/macros.h"
#include "base/prng.h"

static struct gossip_options options_with(enum gossip_protocol protocol)
{
    struct gossip_options o = reference_options();

    o.protocol = protocol;
    return o;
}

/* The version of the last datagram that a node sent, which must be a Syn. */
static enum gossip_version last_syn(const struct node *node)
{
    assert_true(node->last_size > GOSSIP_HEADER_BYTES);
    assert_int_equal(node->last[3], GOSSIP_SYN);
    return (enum gossip_version)node->last[2];
}

/* The version of a Syn that is sent to this address now, and lost. It must
 * match gossip_versions_peek. */
static enum gossip_version syn_to(struct world *w, struct gossip *g, const struct addr *to)
{
    bool was_cut = w->is_cut;
    enum gossip_version shown = gossip_versions_peek(&g->versions, to, w->now_ms);

    w->is_cut = true;
    assert_int_equal(gossip_test_send_syn(g, w->now_ms, to), 0);
    drain(w, g);
    w->is_cut = was_cut;
    assert_true(addr_equal(&node_of(w, g)->last_to, to));
    assert_int_equal(last_syn(node_of(w, g)), shown);
    return shown;
}

static enum gossip_version syn_to_node(struct world *w, struct gossip *g, size_t number)
{
    struct addr to = addr_of_node(number);

    return syn_to(w, g, &to);
}

/* The versions of several Syns in a row, as text: "1110". */
static const char *syns_to_node(struct world *w, struct gossip *g, size_t number, size_t count)
{
    static char text[16];

    assert_true(count < sizeof(text));
    for (size_t i = 0; i < count; i++) {
        text[i] = syn_to_node(w, g, number) == GOSSIP_V1 ? '1' : '0';
    }
    text[count] = '\0';
    return text;
}

/* The next round of a node that knows a single address: it sends one Syn. */
static enum gossip_version round_syn(struct world *w, struct gossip *g)
{
    struct node *node = node_of(w, g);
    size_t sent = node->sent;

    tick(w, g, gossip_deadline_ms(g));
    assert_int_equal(node->sent, sent + 1);
    return last_syn(node);
}

/* An empty message of this type and version from a node. */
static void receive_empty(struct world *w, struct gossip *g, size_t from,
        enum gossip_version version, enum gossip_type type)
{
    script_deliver(script_begin(version, type), w, g, from);
}

/* A Syn from node `from` with one digest entry, of a generation of node
 * `about`. */
static void receive_entry_of(struct world *w, struct gossip *g, size_t from,
        enum gossip_version version, size_t about, uint64_t generation)
{
    struct script *s = script_begin(version, GOSSIP_SYN);
    char name[32];
    struct gossip_id id = id_of_node(about, name);

    id.generation = generation;
    script_id(s, id, 1);
    script_deliver(s, w, g, from);
}

/* A node that knows node 2 and has received V1 from it. */
static struct gossip *with_proven(struct world *w, enum gossip_protocol protocol)
{
    struct gossip *g = world_add(w, 1, options_with(protocol));

    receive_entry_of(w, g, 2, GOSSIP_V1, 2, 1);
    return g;
}

/* A node on `v1` that has just stopped sending V1 to its seed. */
static struct gossip *with_refused(struct world *w)
{
    struct gossip *g = world_add(w, 1, options_with(GOSSIP_PROTOCOL_V1));
    struct addr seed = addr_of_node(2);

    gossip_seeds(g, &seed, 1);
    assert_string_equal(syns_to_node(w, g, 2, 4), "1110");
    return g;
}

/* The version that a Syn to this node would have now. */
static enum gossip_version version_for(const struct gossip *g, size_t number)
{
    return gossip_versions_peek(&g->versions, &member_of(g, number)->id.addr, g->members.now_ms);
}

CUT_WORLD_TEST(v0_always_sends_v0_syns)
{
    struct world *w = *state;
    struct gossip *g = with_proven(w, GOSSIP_PROTOCOL_V0);
    struct script *s;

    assert_int_equal(w->nodes[0]->last[2], GOSSIP_V1);
    assert_int_equal(w->nodes[0]->last[3], GOSSIP_SYN_ACK);
    assert_int_equal(syn_to_node(w, g, 2), GOSSIP_V0);
    s = script_begin(GOSSIP_V1, GOSSIP_ACK);
    script_node(s, 2, 0, 0);
    script_entry(s, "weft:protocol", "1", 1, KV_SET);
    script_deliver(s, w, g, 2);
    assert_known(g, 2, "weft:protocol", "1");
    assert_string_equal(syns_to_node(w, g, 2, 5), "00000");
}

CUT_WORLD_TEST(v1_falls_back_after_three_misses)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, options_with(GOSSIP_PROTOCOL_V1));
    struct addr seed = addr_of_node(2);
    uint64_t held_ms;

    gossip_seeds(g, &seed, 1);
    for (int i = 0; i < 3; i++) {
        assert_int_equal(round_syn(w, g), GOSSIP_V1);
    }
    assert_int_equal(logged_count(w->nodes[0], GOSSIP_UNANSWERED), 0);
    assert_int_equal(round_syn(w, g), GOSSIP_V0);
    held_ms = w->now_ms;
    while (gossip_deadline_ms(g) < held_ms + GOSSIP_FALLBACK_MS) {
        assert_int_equal(round_syn(w, g), GOSSIP_V0);
    }
    assert_int_equal(round_syn(w, g), GOSSIP_V1);
    assert_int_equal(w->now_ms, held_ms + GOSSIP_FALLBACK_MS);
    assert_int_equal(logged_count(w->nodes[0], GOSSIP_UNANSWERED), 1);
}

WORLD_TEST(v1_reaches_an_old_peer_in_the_fourth_round)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, options_with(GOSSIP_PROTOCOL_V1));
    struct gossip *old = world_add(w, 2, options_with(GOSSIP_PROTOCOL_V0));

    w->nodes[1]->is_old = true;
    set(old, "key", "value");
    gossip_seeds(g, &old->self->id.addr, 1);
    for (uint64_t round = 0; round < 3; round++) {
        tick(w, g, round * 1000);
        assert_null(known(g, 2, "key"));
    }
    tick(w, g, 3000);
    assert_known(g, 2, "key", "value");
}

CUT_WORLD_TEST(v1_is_tried_again_after_ten_minutes)
{
    struct world *w = *state;
    struct gossip *g = with_refused(w);

    w->now_ms += GOSSIP_FALLBACK_MS - 1;
    assert_int_equal(syn_to_node(w, g, 2), GOSSIP_V0);
    w->now_ms += 1;
    assert_string_equal(syns_to_node(w, g, 2, 6), "111000");
    assert_int_equal(logged_count(w->nodes[0], GOSSIP_UNANSWERED), 2);
}

TEST(any_v1_message_ends_a_refusal)
{
    static const enum gossip_type TYPES[] = {
            GOSSIP_SYN, GOSSIP_SYN_ACK, GOSSIP_ACK, GOSSIP_BAD_CLUSTER};

    for (size_t i = 0; i < COUNT_OF(TYPES); i++) {
        struct world w = {.is_cut = true};
        struct gossip *g = with_refused(&w);

        receive_empty(&w, g, 2, GOSSIP_V0, TYPES[i]);
        assert_int_equal(syn_to_node(&w, g, 2), GOSSIP_V0);
        receive_empty(&w, g, 2, GOSSIP_V1, TYPES[i]);
        assert_string_equal(syns_to_node(&w, g, 2, 4), "1110");
        world_close(&w);
    }
}

WORLD_TEST(auto_sends_v0_to_v0_nodes)
{
    struct world *w = *state;

    for (size_t i = 1; i <= 5; i++) {
        struct gossip *g =
                world_add(w, i, options_with(i <= 2 ? GOSSIP_PROTOCOL_AUTO : GOSSIP_PROTOCOL_V0));

        w->nodes[i - 1]->is_old = i > 2;
        gossip_seeds(g, &w->nodes[0]->g.self->id.addr, 1);
        set(g, "key", "value");
    }
    for (uint64_t round = 0; round < 60; round++) {
        for (size_t i = 0; i < w->count; i++) {
            tick(w, &w->nodes[i]->g, round * 1000);
            w->nodes[i]->log_count = 0;
        }
    }
    for (size_t i = 0; i < w->count; i++) {
        const struct gossip_counters *c = &w->nodes[i]->g.counters;

        assert_int_equal(gossip_live_count(&w->nodes[i]->g), 4);
        assert_true(c->sent_syns[GOSSIP_V0] > 60);
        assert_int_equal(c->sent_syns[GOSSIP_V1], 0);
        assert_int_equal(c->received_syns[GOSSIP_V1], 0);
    }
}

CUT_WORLD_TEST(auto_sends_v1_to_an_address_that_sent_v1)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, options_with(GOSSIP_PROTOCOL_AUTO));

    receive_heartbeat(w, g, 2, 1);
    receive_heartbeat(w, g, 3, 1);
    assert_int_equal(syn_to_node(w, g, 2), GOSSIP_V0);
    receive_empty(w, g, 2, GOSSIP_V1, GOSSIP_SYN);
    assert_int_equal(syn_to_node(w, g, 2), GOSSIP_V1);
    assert_int_equal(syn_to_node(w, g, 3), GOSSIP_V0);
    assert_int_equal(version_for(g, 2), GOSSIP_V1);
    assert_int_equal(version_for(g, 3), GOSSIP_V0);
}

CUT_WORLD_TEST(only_consecutive_misses_count)
{
    struct world *w = *state;
    struct gossip *g = with_proven(w, GOSSIP_PROTOCOL_AUTO);

    assert_string_equal(syns_to_node(w, g, 2, 3), "111");
    receive_empty(w, g, 2, GOSSIP_V1, GOSSIP_SYN_ACK);
    assert_string_equal(syns_to_node(w, g, 2, 5), "11100");
    /* A refused address would be tried again if it were still proven. */
    w->now_ms += 2 * (uint64_t)GOSSIP_FALLBACK_MS;
    assert_int_equal(syn_to_node(w, g, 2), GOSSIP_V0);
}

TEST(new_member_at_an_address_is_unproven)
{
    for (size_t from = 2; from <= 3; from++) { /* its own Syn, or one of another node */
        struct world w = {.is_cut = true};
        struct gossip *g = with_proven(&w, GOSSIP_PROTOCOL_AUTO);

        assert_int_equal(syn_to_node(&w, g, 2), GOSSIP_V1);
        receive_entry_of(&w, g, from, GOSSIP_V0, 2, 1); /* no new member */
        assert_int_equal(syn_to_node(&w, g, 2), GOSSIP_V1);
        receive_entry_of(&w, g, from, GOSSIP_V0, 2, 2);
        assert_int_equal(syn_to_node(&w, g, 2), GOSSIP_V0);
        world_close(&w);
    }
}

CUT_WORLD_TEST(new_member_at_an_address_is_not_refused)
{
    struct world *w = *state;
    struct gossip *g = with_refused(w);

    receive_entry_of(w, g, 3, GOSSIP_V0, 2, 1); /* the first member there */
    assert_int_equal(syn_to_node(w, g, 2), GOSSIP_V0);
    receive_entry_of(w, g, 3, GOSSIP_V0, 2, 2);
    assert_string_equal(syns_to_node(w, g, 2, 4), "1110");
}

/* Node 3 has the former address of node 2, whose last heartbeats from there arrive late.
 * Node 2 is dead, or has a newer generation elsewhere. */
TEST(late_heartbeats_do_not_keep_an_address)
{
    const struct addr addr = addr_of_node(3);

    for (int has_moved = 0; has_moved < 2; has_moved++) {
        struct world w = {.is_cut = true};
        struct gossip *g = world_add(&w, 1, reference_options());
        uint64_t rounds = has_moved ? 6 : 60;
        char name[32];
        struct gossip_id former = id_of_node(2, name);

        former.addr = addr;
        former.generation = 0;
        for (uint64_t round = 1; round <= rounds; round++) {
            struct script *s = script_begin(GOSSIP_V0, GOSSIP_SYN);

            if (round == 3 || round == 4) {
                script_id(s, former, round);
            }
            script_digest_entry(s, 3, round, 0, 0);
            script_deliver(s, &w, g, 4);
            if (round > 4 && has_moved) {
                receive_heartbeat(&w, g, 2, round);
            }
            tick(&w, g, round * 1000);
        }
        assert_ptr_equal(gossip_versions_member(&g->versions, &addr), member_of(g, 3));
        world_close(&w);
    }
}

CUT_WORLD_TEST(new_member_that_sends_v1_is_proven)
{
    struct world *w = *state;
    struct gossip *g = with_proven(w, GOSSIP_PROTOCOL_AUTO);

    receive_entry_of(w, g, 2, GOSSIP_V1, 2, 2);
    assert_int_equal(syn_to_node(w, g, 2), GOSSIP_V1);
}

CUT_WORLD_TEST(unknown_addresses_are_not_recorded)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, options_with(GOSSIP_PROTOCOL_AUTO));
    struct addr to = addr_of_node(2);

    receive_empty(w, g, 2, GOSSIP_V1, GOSSIP_SYN);
    assert_false(gossip_versions_has(&g->versions, &to));
    assert_int_equal(syn_to_node(w, g, 2), GOSSIP_V0);
    receive_heartbeat(w, g, 2, 1);
    assert_true(gossip_versions_has(&g->versions, &to));
    assert_int_equal(syn_to_node(w, g, 2), GOSSIP_V0);
}

CUT_WORLD_TEST(unrecorded_address_gets_v0)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, options_with(GOSSIP_PROTOCOL_V1));

    assert_string_equal(syns_to_node(w, g, 2, 2), "00");
    receive_heartbeat(w, g, 2, 1);
    assert_string_equal(syns_to_node(w, g, 2, 4), "1110");
}

/* Ticks until a generation of node 2 is unknown. */
static void await_removal(struct world *w, struct gossip *g, uint64_t generation)
{
    char name[32];
    struct gossip_id id = id_of_node(2, name);

    id.generation = generation;
    while (gossip_members_find(&g->members, &id) != NULL) {
        tick(w, g, gossip_deadline_ms(g));
        w->nodes[0]->log_count = 0;
    }
}

CUT_WORLD_TEST(record_ends_with_the_last_member_at_its_address)
{
    struct world *w = *state;
    struct gossip_options o = options_with(GOSSIP_PROTOCOL_AUTO);
    struct addr to = addr_of_node(2);
    struct gossip *g;

    o.dead_grace_ms = 10000;
    g = world_add(w, 1, o);
    receive_entry_of(w, g, 2, GOSSIP_V1, 2, 1);
    tick(w, g, 5000);
    receive_entry_of(w, g, 2, GOSSIP_V1, 2, 2);
    await_removal(w, g, 1);
    assert_true(gossip_versions_has(&g->versions, &to));
    assert_int_equal(
            gossip_versions_peek(&g->versions, &to, w->now_ms), GOSSIP_V0); /* three misses */
    await_removal(w, g, 2);
    assert_false(gossip_versions_has(&g->versions, &to));
}

CUT_WORLD_TEST(record_of_a_seed_stays)
{
    struct world *w = *state;
    struct gossip_options o = options_with(GOSSIP_PROTOCOL_AUTO);
    struct addr to = addr_of_node(2);
    struct addr other = addr_of_node(3);
    struct gossip *g;

    o.dead_grace_ms = 10000;
    g = world_add(w, 1, o);
    gossip_seeds(g, &to, 1);
    receive_entry_of(w, g, 2, GOSSIP_V1, 2, 1);
    await_removal(w, g, 1);
    receive_empty(w, g, 2, GOSSIP_V1, GOSSIP_BAD_CLUSTER);
    assert_int_equal(syn_to_node(w, g, 2), GOSSIP_V1);
    gossip_seeds(g, &to, 1);
    assert_int_equal(syn_to_node(w, g, 2), GOSSIP_V1);
    /* The earlier member counts, although it was removed. */
    receive_entry_of(w, g, 3, GOSSIP_V0, 2, 2);
    assert_int_equal(syn_to_node(w, g, 2), GOSSIP_V0);
    gossip_seeds(g, &other, 1);
    assert_true(gossip_versions_has(&g->versions, &to));
    await_removal(w, g, 2);
    assert_false(gossip_versions_has(&g->versions, &to));
    assert_true(gossip_versions_has(&g->versions, &other));
}

CUT_WORLD_TEST(v0_message_keeps_an_address_proven)
{
    struct world *w = *state;
    struct gossip *g = with_proven(w, GOSSIP_PROTOCOL_AUTO);
    struct script *s = script_begin(GOSSIP_V0, GOSSIP_SYN_ACK);

    assert_string_equal(syns_to_node(w, g, 2, 2), "11");
    script_digest_entry(s, 2, 3, 0, 1);
    gossip_encode_delta(&s->encoder);
    script_node(s, 2, 0, 0);
    script_entry(s, "key", "value", 1, KV_SET);
    script_deliver(s, w, g, 2);
    assert_known(g, 2, "key", "value");
    assert_int_equal(w->nodes[0]->last[2], GOSSIP_V0);
    assert_int_equal(w->nodes[0]->last[3], GOSSIP_ACK);
    assert_string_equal(syns_to_node(w, g, 2, 2), "10");
}

/* Another process at the address of a node, which was `old`. */
static void replace(struct world *w, struct gossip *g, struct gossip_options options, size_t number)
{
    char name[32];

    options.self = id_of_node(number, name);
    options.self.generation = g->self->id.generation + 1;
    gossip_check(g);
    gossip_close(g);
    assert_int_equal(gossip_init(g, &options, w->now_ms, NULL), 0);
}

WORLD_TEST(older_program_gets_v0_in_the_fourth_syn)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, options_with(GOSSIP_PROTOCOL_AUTO));
    struct gossip *peer = world_add(w, 2, options_with(GOSSIP_PROTOCOL_V1));
    uint64_t syns;

    gossip_seeds(peer, &g->self->id.addr, 1);
    tick(w, peer, 0);
    exchange(w, g, peer);
    assert_int_equal(g->counters.sent_syns[GOSSIP_V1], 1);
    replace(w, peer, options_with(GOSSIP_PROTOCOL_V0), 2);
    w->nodes[1]->is_old = true;
    syns = g->counters.sent_syns[GOSSIP_V0] + g->counters.sent_syns[GOSSIP_V1];
    for (int i = 0; i < 4; i++) {
        assert_null(gossip_members_find(&g->members, &peer->self->id));
        exchange(w, g, peer);
    }
    assert_non_null(gossip_members_find(&g->members, &peer->self->id));
    assert_int_equal(g->counters.sent_syns[GOSSIP_V0] + g->counters.sent_syns[GOSSIP_V1], syns + 4);
}

WORLD_TEST(two_nodes_on_auto_change_to_v1)
{
    struct world *w = *state;
    struct gossip *g[3];

    for (size_t i = 0; i < 3; i++) {
        g[i] = world_add(w, i + 1, options_with(i < 2 ? GOSSIP_PROTOCOL_AUTO : GOSSIP_PROTOCOL_V0));
        set(g[i], "weft:protocol", "1");
    }
    exchange(w, g[0], g[1]);
    assert_int_equal(g[0]->counters.sent_syns[GOSSIP_V0], 1);
    for (int i = 0; i < 5; i++) {
        exchange(w, g[0], g[1]);
        exchange(w, g[1], g[0]);
    }
    assert_int_equal(g[0]->counters.sent_syns[GOSSIP_V0], 1);
    assert_int_equal(g[0]->counters.sent_syns[GOSSIP_V1], 5);
    assert_int_equal(g[1]->counters.sent_syns[GOSSIP_V0], 0);
    assert_int_equal(g[1]->counters.sent_syns[GOSSIP_V1], 5);

    for (int i = 0; i < 3; i++) {
        exchange(w, g[2], g[0]);
        assert_int_equal(w->nodes[0]->last[3], GOSSIP_SYN_ACK);
        assert_int_equal(w->nodes[0]->last[2], GOSSIP_V0);
        exchange(w, g[0], g[2]);
        assert_int_equal(w->nodes[2]->last[3], GOSSIP_SYN_ACK);
        assert_int_equal(w->nodes[2]->last[2], GOSSIP_V1);
    }
    assert_int_equal(g[2]->counters.sent_syns[GOSSIP_V1], 0);
}

/* Only the latest member at an address decides. */
WORLD_TEST(replaced_weft_node_does_not_decide_the_version)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, options_with(GOSSIP_PROTOCOL_AUTO));
    struct gossip *weft = world_add(w, 2, options_with(GOSSIP_PROTOCOL_V0));

    set(weft, "weft:protocol", "1");
    exchange(w, g, weft);
    assert_int_equal(syn_to_node(w, g, 2), GOSSIP_V1);
    receive_entry_of(w, g, 3, GOSSIP_V0, 2, 2);
    assert_known(g, 2, "weft:protocol", "1");
    assert_string_equal(syns_to_node(w, g, 2, 2), "00");
}

/* After a refusal, a Weft node gets V1 again. */
WORLD_TEST(weft_node_returns_to_v1_after_a_refusal)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, options_with(GOSSIP_PROTOCOL_AUTO));
    struct gossip *weft = world_add(w, 2, options_with(GOSSIP_PROTOCOL_V0));

    set(weft, "weft:protocol", "1");
    exchange(w, g, weft);
    assert_string_equal(syns_to_node(w, g, 2, 5), "11100");
    w->now_ms += GOSSIP_FALLBACK_MS;
    exchange(w, g, weft);
    assert_int_equal(g->counters.sent_syns[GOSSIP_V1], 4);
    assert_string_equal(syns_to_node(w, g, 2, 3), "111");
}

CUT_WORLD_TEST(each_refusal_is_reported_once)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, options_with(GOSSIP_PROTOCOL_V1));
    struct addr to[4];

    for (size_t i = 0; i < 4; i++) {
        to[i] = addr_of_node(2 + i);
    }
    gossip_seeds(g, to, 4);
    for (int round = 0; round < 6; round++) {
        for (size_t i = 0; i < 4; i++) {
            assert_int_equal(gossip_test_send_syn(g, 0, &to[i]), 0);
        }
        drain(w, g);
        assert_int_equal(logged_count(w->nodes[0], GOSSIP_UNANSWERED), round < 3 ? 0 : 4);
    }
}

/* With heavy loss, a late reply ends the refusal, and the next misses start
 * another one. */
CUT_WORLD_TEST(refusal_is_reported_once_in_ten_minutes)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, options_with(GOSSIP_PROTOCOL_V1));
    struct addr to = addr_of_node(2);

    gossip_seeds(g, &to, 1);
    for (uint64_t i = 0; i < 5; i++) {
        receive_empty(w, g, 2, GOSSIP_V1, GOSSIP_ACK);
        assert_string_equal(syns_to_node(w, g, 2, 4), "1110");
        assert_int_equal(logged_count(w->nodes[0], GOSSIP_UNANSWERED), 1);
        w->now_ms += 3000;
    }
    receive_empty(w, g, 2, GOSSIP_V1, GOSSIP_ACK);
    w->now_ms += GOSSIP_FALLBACK_MS;
    assert_string_equal(syns_to_node(w, g, 2, 4), "1110");
    assert_int_equal(logged_count(w->nodes[0], GOSSIP_UNANSWERED), 2);
}

/* --- comparison with a model ---- */

enum {
    PLACES = 12, /* addresses */
    GENERATIONS = 4, /* members per address */
    SEEDS = 3,
    STEPS = 20000,
};

/* The rules of docs/internals/gossip.md for one address, written plainly. */
struct plain {
    bool is_seed;
    bool is_known[GENERATIONS];
    int last; /* the latest generation; -1: none */
    bool proven;
    bool waiting;
    unsigned misses;
    uint64_t fallback_until_ms;
    uint64_t reported_until_ms;
};

static bool is_kept(const struct plain *p)
{
    bool kept = p->is_seed;

    for (size_t i = 0; i < GENERATIONS; i++) {
        kept = kept || p->is_known[i];
    }
    return kept;
}

static void renew(struct plain *p)
{
    p->proven = false;
    p->waiting = false;
    p->misses = 0;
    p->fallback_until_ms = 0;
}

static void settle(struct plain *p)
{
    if (!is_kept(p)) {
        renew(p);
        p->reported_until_ms = 0;
        p->last = -1;
    }
}

static enum gossip_version model_begin_syn(
        struct plain *p, enum gossip_protocol protocol, uint64_t now_ms)
{
    if (protocol == GOSSIP_PROTOCOL_V0 || !is_kept(p) ||
            (protocol == GOSSIP_PROTOCOL_AUTO && !p->proven) || now_ms < p->fallback_until_ms) {
        return GOSSIP_V0;
    }
    if (p->waiting && ++p->misses == 3) {
        renew(p);
        p->fallback_until_ms = now_ms + GOSSIP_FALLBACK_MS;
        return GOSSIP_V0;
    }
    p->waiting = true;
    return GOSSIP_V1;
}

struct both {
    struct gossip_versions table;
    struct plain plain[PLACES];
    struct gossip_member members[PLACES][GENERATIONS];
    struct addr addrs[PLACES];
    struct prng prng;
    uint64_t now_ms;
};

static void add_or_remove(struct both *b, size_t place)
{
    size_t generation = (size_t)prng_below(&b->prng, GENERATIONS);
    struct plain *p = &b->plain[place];

    if (p->is_known[generation]) {
        gossip_versions_member_removed(&b->table, &b->members[place][generation]);
        p->is_known[generation] = false;
        settle(p);
        return;
    }
    gossip_versions_member_added(&b->table, &b->members[place][generation]);
    if (p->last != -1 && p->last != (int)generation) {
        renew(p);
    }
    p->is_known[generation] = true;
    p->last = (int)generation;
}

static void reseed(struct both *b)
{
    struct addr seeds[SEEDS];
    size_t first = (size_t)prng_below(&b->prng, PLACES - SEEDS + 1);

    for (size_t i = 0; i < PLACES; i++) {
        b->plain[i].is_seed = i >= first && i < first + SEEDS;
        settle(&b->plain[i]);
    }
    memcpy(seeds, &b->addrs[first], sizeof(seeds));
    gossip_versions_seeds(&b->table, seeds, SEEDS);
}

/* True if a refusal that starts now is reported. */
static bool model_reports(struct plain *p, uint64_t now_ms)
{
    if (now_ms < p->reported_until_ms) {
        return false;
    }
    p->reported_until_ms = now_ms + GOSSIP_FALLBACK_MS;
    return true;
}

static void open_both(struct both *b, size_t place)
{
    struct plain *p = &b->plain[place];
    enum gossip_version shown = gossip_versions_peek(&b->table, &b->addrs[place], b->now_ms);
    uint64_t refused_ms = p->fallback_until_ms;
    bool is_news = gossip_versions_count_syn(&b->table, &b->addrs[place], b->now_ms);

    assert_int_equal(model_begin_syn(p, b->table.protocol, b->now_ms), shown);
    assert_int_equal(is_news, p->fallback_until_ms != refused_ms && model_reports(p, b->now_ms));
}

static void step(struct both *b)
{
    size_t place = (size_t)prng_below(&b->prng, PLACES);

    switch (prng_below(&b->prng, 8)) {
    case 0:
        add_or_remove(b, place);
        break;
    case 1:
        if (prng_below(&b->prng, 8) == 0) {
            reseed(b);
        }
        break;
    case 2:
        b->now_ms += prng_below(&b->prng, GOSSIP_FALLBACK_MS / 20);
        break;
    case 3:
        gossip_versions_message_received(&b->table, &b->addrs[place],
                &(struct gossip_message){.version = GOSSIP_V1, .type = GOSSIP_BAD_CLUSTER});
        if (is_kept(&b->plain[place])) {
            renew(&b->plain[place]);
            b->plain[place].proven = true;
        }
        break;
    default:
        open_both(b, place);
        break;
    }
    assert_int_equal(gossip_versions_has(&b->table, &b->addrs[place]), is_kept(&b->plain[place]));
}

static struct both *new_both(enum gossip_protocol protocol, uint64_t seed)
{
    struct both *b = calloc(1, sizeof(*b));

    assert_non_null(b);
    prng_init(&b->prng, seed);
    gossip_versions_init(&b->table, protocol, PLACES);
    for (size_t i = 0; i < PLACES; i++) {
        b->addrs[i] = addr_of_node(1 + i / 2);
        b->addrs[i].port = (uint16_t)(7946 + i % 2);
        b->plain[i].last = -1;
        for (size_t j = 0; j < GENERATIONS; j++) {
            b->members[i][j].id = (struct gossip_id){
                    .node_id = bytes_text("node"), .generation = j, .addr = b->addrs[i]};
        }
    }
    return b;
}

TEST(version_table_matches_a_model)
{
    const char *text = getenv("WEFT_SEED");
    uint64_t seed = text != NULL ? strtoull(text, NULL, 10) : 21;

    print_message("WEFT_SEED=%llu\n", (unsigned long long)seed);
    for (int protocol = GOSSIP_PROTOCOL_V0; protocol <= GOSSIP_PROTOCOL_AUTO; protocol++) {
        struct both *b = new_both((enum gossip_protocol)protocol, seed);

        for (size_t i = 0; i < STEPS; i++) {
            step(b);
            gossip_versions_check(&b->table);
        }
        gossip_versions_close(&b->table);
        free(b);
    }
}
