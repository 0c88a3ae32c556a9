/* Complete exchanges between gossip cores. */
#include "tests/unit/gossip/fixture.h"
#include "tests/unit/hex.h"

WORLD_TEST(unknown_member_has_no_state)
{
    struct world *w = *state;
    struct gossip *a = world_add(w, 1, reference_options());

    assert_null(member_of(a, 2));
}

WORLD_TEST(digest_entry_has_heartbeat_last_gc_and_max_version)
{
    struct world *w = *state;
    struct gossip_options o = reference_options();
    struct gossip *a;
    struct gossip *b;
    struct gossip_message m;
    char name[2][32];
    struct gossip_id ids[] = {id_of_node(1, name[0]), id_of_node(2, name[1])};

    o.tombstone_grace_ms = 1000;
    a = world_add(w, 1, o);
    b = world_add(w, 2, o);
    set(a, "key", "1");
    set(b, "x", "1");
    assert_int_equal(gossip_kv_delete(b, 0, bytes_text("x"), NULL), 0);
    tick(w, b, 1000);
    set(b, "y", "1");
    exchange(w, a, b);
    m = last_sent(w->nodes[1]);
    assert_int_equal(m.type, GOSSIP_SYN_ACK);
    assert_int_equal(gossip_digest_find(&m, &ids[0])->last_gc, 0);
    assert_int_equal(gossip_digest_find(&m, &ids[0])->max_version, 0);
    assert_int_equal(gossip_digest_find(&m, &ids[1])->last_gc, 2);
    assert_int_equal(gossip_digest_find(&m, &ids[1])->max_version, 3);
}

WORLD_TEST(node_deltas_are_applied_independently)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, reference_options());
    struct script *s = script_begin(GOSSIP_V0, GOSSIP_SYN_ACK);

    script_digest_entry(s, 1, 1, 0, 0);
    script_digest_entry(s, 2, 1, 0, 0);
    script_digest_entry(s, 3, 1, 0, 0);
    gossip_encode_delta(&s->encoder);
    script_node(s, 2, 0, 0);
    script_entry(s, "a", "a1", 1, KV_SET);
    script_entry(s, "b", "b3", 3, KV_SET);
    script_node(s, 3, 0, 0);
    script_entry(s, "old", "x", 17, KV_SET);
    script_deliver(s, w, g, 9);

    s = script_begin(GOSSIP_V0, GOSSIP_ACK);
    script_node(s, 2, 0, 1);
    script_entry(s, "b", "b2", 2, KV_SET);
    script_entry(s, "a", "a4", 4, KV_SET);
    script_node(s, 3, 30, 0);
    script_entry(s, "new", "y", 32, KV_SET);
    script_deliver(s, w, g, 9);
    assert_known(g, 2, "a", "a4");
    assert_known(g, 2, "b", "b3");
    assert_null(known(g, 3, "old"));
    assert_known(g, 3, "new", "y");
    assert_int_equal(g->counters.resets, 1);
}

WORLD_TEST(delta_about_an_unknown_member_is_skipped)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, reference_options());
    struct script *s = script_begin(GOSSIP_V0, GOSSIP_ACK);

    script_node(s, 2, 0, 0);
    script_entry(s, "a", "1", 1, KV_SET);
    script_deliver(s, w, g, 9);
    assert_int_equal(g->members.count, 1);
}

WORLD_TEST(reset_clears_the_heartbeat)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, reference_options());
    struct script *s;

    receive_heartbeat(w, g, 2, 7);
    assert_int_equal(member_of(g, 2)->heartbeat, 7);
    s = script_begin(GOSSIP_V0, GOSSIP_ACK);
    script_node(s, 2, 5, 0);
    script_entry(s, "a", "1", 9, KV_SET);
    script_deliver(s, w, g, 9);
    assert_int_equal(member_of(g, 2)->heartbeat, 0);
    assert_int_equal(member_of(g, 2)->state.last_gc_version, 5);
    assert_int_equal(member_of(g, 2)->state.max_version, 9);
}

/* The whole state may have been collected since. */
WORLD_TEST(max_version_is_that_of_the_last_entry)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, reference_options());
    struct script *s;

    receive_heartbeat(w, g, 2, 7);
    s = script_begin(GOSSIP_V0, GOSSIP_ACK);
    script_node(s, 2, 0, 0);
    assert_true(gossip_encode_max_version(&s->encoder, 9));
    script_deliver(s, w, g, 9);
    assert_int_equal(member_of(g, 2)->state.max_version, 9);
}

WORLD_TEST(delta_about_this_node_is_ignored)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, reference_options());
    struct script *s = script_begin(GOSSIP_V0, GOSSIP_ACK);

    set(g, "mine", "1");
    script_node(s, 1, 0, 0);
    script_entry(s, "foreign", "x", 9, KV_SET);
    script_deliver(s, w, g, 9);
    assert_null(known(g, 1, "foreign"));
    assert_int_equal(g->self->state.max_version, 1);
    assert_int_equal(g->counters.refused[GOSSIP_REFUSED_ABOUT_SELF], 1);
}

/* Sends the Syn and the SynAck of an exchange, and discards events. */
static void pull(struct gossip *b, struct gossip *a, uint64_t now_ms)
{
    struct gossip_action action;

    gossip_test_send_syn(b, now_ms, &a->self->id.addr);
    assert_true(gossip_next(b, &action));
    gossip_receive(a, now_ms, &b->self->id.addr, action.datagram);
    assert_true(gossip_next(a, &action));
    gossip_receive(b, now_ms, &a->self->id.addr, action.datagram);
    while (gossip_next(a, &action) || gossip_next(b, &action)) {
        /* the Ack, and events */
    }
}

CUT_WORLD_TEST(reset_larger_than_a_message_completes)
{
    struct world *w = *state;
    struct gossip_options o = reference_options();
    struct gossip *a;
    struct gossip *b;
    char key[16];
    int exchanges = 0;

    o.node_state_max_bytes = 64 << 20;
    o.tombstone_grace_ms = 1000;
    a = world_add(w, 1, o);
    b = world_add(w, 2, o);
    for (int i = 0; i < 20000; i++) {
        snprintf(key, sizeof(key), "key-%05d", i);
        set(a, key, "value");
    }
    do {
        pull(b, a, 0);
    } while (member_of(b, 1)->state.max_version < 20000);

    assert_int_equal(gossip_kv_delete(a, 0, bytes_text("key-00000"), NULL), 0);
    gossip_tick(a, 2000);
    assert_int_equal(a->self->state.last_gc_version, 20001);
    while (kv_state_count_newer(&member_of(b, 1)->state, 0) != 19999) {
        pull(b, a, 2000);
        assert_true(exchanges++ < 5);
    }
    assert_true(exchanges > 1);
    assert_null(known(b, 1, "key-00000"));
    assert_known(b, 1, "key-00001", "value");
    assert_known(b, 1, "key-19999", "value");
    assert_int_equal(member_of(b, 1)->state.last_gc_version, 20001);
}

WORLD_TEST(one_exchange_makes_two_nodes_equal)
{
    struct world *w = *state;
    struct gossip *a = world_add(w, 1, reference_options());
    struct gossip *b = world_add(w, 2, reference_options());

    set(a, "a1", "1");
    set(a, "a2", "2");
    set(b, "b1", "1");
    set(b, "b2", "2");
    for (int round = 0; round < 2; round++) {
        exchange(w, a, b);
        assert_known(a, 2, "b1", "1");
        assert_known(a, 2, "b2", "2");
        assert_known(b, 1, "a1", "1");
        assert_known(b, 1, "a2", "2");
        assert_int_equal(member_of(a, 2)->state.max_version, 2);
        assert_int_equal(member_of(b, 1)->state.max_version, 2);
    }
    set(a, "a1", "new");
    set(a, "a3", "3");
    set(b, "b2", "new");
    exchange(w, a, b);
    assert_known(b, 1, "a1", "new");
    assert_known(b, 1, "a3", "3");
    assert_known(a, 2, "b2", "new");
}

WORLD_TEST(IPv6_members_exchange_state)
{
    static const char *const ADDRS[] = {"[2001:db8::1]:7946", "[2001:db8::2]:7946"};
    struct world *w = *state;
    struct gossip *g[2];
    struct gossip_id ids[2];
    char names[2][32];

    for (size_t i = 0; i < 2; i++) {
        struct gossip_options o = reference_options();

        ids[i] = id_of_node(i + 1, names[i]);
        assert_true(addr_parse(bytes_text(ADDRS[i]), &ids[i].addr));
        o.self = ids[i];
        g[i] = world_add(w, i + 1, o);
        set(g[i], "key", ADDRS[i]);
    }
    gossip_seeds(g[0], &ids[1].addr, 1);
    for (uint64_t t = 0; t < 5; t++) {
        tick(w, g[0], t * 1000);
        tick(w, g[1], t * 1000);
    }
    for (size_t i = 0; i < 2; i++) {
        const struct gossip_member *m = gossip_members_find(&g[i]->members, &ids[1 - i]);

        assert_non_null(m);
        assert_true(gossip_member_is_live(m));
        assert_true(
                bytes_equal_text(kv_state_get(&m->state, bytes_text("key"))->value, ADDRS[1 - i]));
    }
}

/* The largest heartbeats and versions, of other members and of this node. */
WORLD_TEST(largest_numbers_are_handled)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, reference_options());
    struct gossip *peer = world_add(w, 3, reference_options());
    struct script *s = script_begin(GOSSIP_V0, GOSSIP_SYN_ACK);
    const struct gossip_member *m;

    script_digest_entry(s, 1, UINT64_MAX, UINT64_MAX, UINT64_MAX);
    script_digest_entry(s, 2, UINT64_MAX, UINT64_MAX, UINT64_MAX);
    gossip_encode_delta(&s->encoder);
    script_node(s, 1, UINT64_MAX, 0);
    script_entry(s, "key", "theirs", UINT64_MAX, KV_SET);
    script_node(s, 2, UINT64_MAX - 1, 0);
    script_entry(s, "key", "v", UINT64_MAX, KV_DELETE_AFTER_TTL);
    script_deliver(s, w, g, 9);
    set(g, "key", "ours");
    assert_known(g, 1, "key", "ours");
    assert_int_equal(g->self->state.max_version, 1);
    assert_int_equal(g->self->heartbeat, 2);
    m = member_of(g, 2);
    assert_true(m->state.max_version == UINT64_MAX);
    exchange(w, peer, g);
    assert_known(peer, 1, "key", "ours");
    assert_known(peer, 2, "key", "v");
    tick(w, g, UINT64_C(3) * 3600 * 1000); /* after its grace period */
    assert_null(known(g, 2, "key"));
    assert_true(m->state.last_gc_version == UINT64_MAX);
    exchange(w, peer, g);
    set(g, "key", "ours again");
    assert_int_equal(g->self->state.max_version, 2);
}

WORLD_TEST(syn_of_another_cluster_gets_bad_cluster)
{
    struct world *w = *state;
    struct gossip_options o = reference_options();
    struct gossip *a = world_add(w, 1, o);
    struct gossip *b;
    struct addr seeds[3] = {[1] = addr_of_node(9)};

    o.cluster = bytes_text("other");
    b = world_add(w, 2, o);
    set(b, "key", "1");
    exchange(w, b, a);
    assert_int_equal(last_sent(w->nodes[0]).type, GOSSIP_BAD_CLUSTER);
    assert_int_equal(a->members.count, 1);
    assert_int_equal(a->self->heartbeat, 2);
    assert_int_equal(a->counters.refused[GOSSIP_REFUSED_FOREIGN_CLUSTER], 1);
    assert_int_equal(b->counters.refused[GOSSIP_REFUSED_BAD_CLUSTER], 1);
    /* not a seed */
    assert_int_equal(logged_count(w->nodes[1], GOSSIP_FOREIGN), 0);
    seeds[0] = seeds[2] = a->self->id.addr;
    gossip_seeds(b, seeds, 1);
    exchange(w, b, a);
    gossip_seeds(b, &seeds[1], 2); /* the other name sorts first */
    exchange(w, b, a);
    assert_int_equal(logged_count(w->nodes[1], GOSSIP_FOREIGN), 1);
    gossip_seeds(b, &seeds[1], 1);
    gossip_seeds(b, seeds, 1);
    exchange(w, b, a);
    assert_int_equal(logged_count(w->nodes[1], GOSSIP_FOREIGN), 2);
}

/* Node 3 takes over the address of node 2 while a reply of another cluster to
 * node 2 is on its way. */
CUT_WORLD_TEST(syn_ack_to_the_previous_owner_of_our_address_is_dropped)
{
    struct world *w = *state;
    struct gossip_options o = reference_options();
    struct gossip *g;
    struct script *s = script_begin(GOSSIP_V0, GOSSIP_SYN_ACK);

    o.self = (struct gossip_id){
            .node_id = bytes_text("node-3"), .generation = 7, .addr = addr_of_node(2)};
    g = world_add(w, 3, o);
    script_digest_entry(s, 1, 5, 0, 0);
    script_digest_entry(s, 2, 5, 0, 0);
    gossip_encode_delta(&s->encoder);
    script_deliver(s, w, g, 1);
    assert_int_equal(g->members.count, 1);
    assert_int_equal(g->counters.refused[GOSSIP_REFUSED_STRAY], 1);
    assert_int_equal(w->nodes[0]->sent, 0);
}

/* A capped digest without our entry is accepted from a seed. */
CUT_WORLD_TEST(syn_ack_without_our_entry_is_accepted_from_a_known_address)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 2, reference_options());
    const struct addr seed = addr_of_node(1);
    struct script *s = script_begin(GOSSIP_V0, GOSSIP_SYN_ACK);

    gossip_seeds(g, &seed, 1);
    script_digest_entry(s, 1, 5, 0, 0);
    gossip_encode_delta(&s->encoder);
    script_deliver(s, w, g, 1);
    assert_int_equal(g->members.count, 2);
}

/* The reply has the version of the message. */
TEST(each_message_gets_its_reply)
{
    static const struct {
        enum gossip_type type;
        int reply; /* -1: no reply */
    } ROWS[] = {{GOSSIP_SYN, GOSSIP_SYN_ACK}, {GOSSIP_SYN_ACK, GOSSIP_ACK}, {GOSSIP_ACK, -1},
            {GOSSIP_BAD_CLUSTER, -1}};

    for (size_t i = 0; i < 8; i++) {
        enum gossip_version version = i % 2 == 0 ? GOSSIP_V0 : GOSSIP_V1;
        struct world w = {0};
        struct gossip *g = world_add(&w, 1, reference_options());
        struct script *s = script_begin(version, ROWS[i / 2].type);

        printf("type %d in V%d\n", ROWS[i / 2].type, version);
        if (ROWS[i / 2].type == GOSSIP_SYN_ACK) {
            script_digest_entry(s, 1, 1, 0, 0);
            gossip_encode_delta(&s->encoder);
        }
        script_deliver(s, &w, g, 9);
        assert_int_equal(g->self->heartbeat, 2);
        if (ROWS[i / 2].reply < 0) {
            assert_int_equal(w.nodes[0]->sent, 0);
        } else {
            struct gossip_message m = last_sent(w.nodes[0]);
            struct addr to = addr_of_node(9);

            assert_int_equal(w.nodes[0]->sent, 1);
            assert_int_equal(m.type, ROWS[i / 2].reply);
            assert_int_equal(m.version, version);
            assert_true(addr_equal(&w.nodes[0]->last_to, &to));
        }
        world_close(&w);
    }
}

/* A seed may lead back to this node. */
WORLD_TEST(our_own_reply_does_not_count_as_an_exchange)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, reference_options());
    struct gossip *b;

    exchange(w, g, g);
    assert_int_equal(node_of(w, g)->sent, 3);
    assert_int_equal(g->counters.exchanges, 0);

    b = world_add(w, 2, reference_options());
    exchange(w, g, b);
    assert_int_equal(g->counters.exchanges, 1);
}

WORLD_TEST(only_valid_messages_raise_the_heartbeat)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, reference_options());
    struct addr from = addr_of_node(9);

    assert_int_equal(g->self->heartbeat, 1);
    gossip_receive(g, 0, &from, bytes_text("junk"));
    assert_int_equal(g->self->heartbeat, 1);
    assert_int_equal(g->counters.malformed[GOSSIP_DROP_MAGIC], 1);
    gossip_receive(g, 0, &from, bytes_of("\x53\xb0\x00\x03", 4));
    assert_int_equal(g->self->heartbeat, 2);
}

WORLD_TEST(digest_adds_unknown_members)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, reference_options());

    receive_heartbeat(w, g, 2, 7);
    assert_non_null(member_of(g, 2));
    assert_int_equal(kv_state_count_newer(&member_of(g, 2)->state, 0), 0);
    assert_int_equal(member_of(g, 2)->heartbeat, 7);
    assert_int_equal(w->nodes[0]->log[0].kind, GOSSIP_ADDED);
}

WORLD_TEST(exchange_transfers_heartbeats)
{
    struct world *w = *state;
    struct gossip *a = world_add(w, 1, reference_options());
    struct gossip *b = world_add(w, 2, reference_options());

    assert_int_equal(a->self->heartbeat, 1);
    gossip_tick(a, 0);
    assert_int_equal(a->self->heartbeat, 2);
    exchange(w, a, b);
    assert_int_equal(member_of(b, 1)->heartbeat, 2);
}

WORLD_TEST(newer_versions_of_us_report_a_cloned_identity)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, reference_options());
    struct script *s = script_begin(GOSSIP_V0, GOSSIP_SYN);

    set(g, "key", "1");
    drain(w, g);
    w->nodes[0]->log_count = 0;
    script_digest_entry(s, 1, 1, 0, 1);
    script_deliver(s, w, g, 9);
    assert_int_equal(w->nodes[0]->log_count, 0);
    s = script_begin(GOSSIP_V0, GOSSIP_SYN);
    script_digest_entry(s, 1, 50, 3, 9);
    script_deliver(s, w, g, 9);
    assert_int_equal(w->nodes[0]->log_count, 1);
    assert_int_equal(w->nodes[0]->log[0].kind, GOSSIP_IDENTITY_CLONED);
    assert_int_equal(g->self->state.max_version, 1);
    assert_int_equal(g->self->state.last_gc_version, 0);
    assert_int_equal(g->self->heartbeat, 3);

    s = script_begin(GOSSIP_V0, GOSSIP_SYN); /* nor was our heartbeat */
    script_digest_entry(s, 1, 50, 0, 1);
    script_deliver(s, w, g, 9);
    assert_int_equal(w->nodes[0]->log_count, 2);
}

WORLD_TEST(reply_that_was_not_fetched_is_counted)
{
    struct world *w = *state;
    struct gossip *g = world_add(w, 1, reference_options());
    struct addr from = addr_of_node(9);
    static const uint8_t SYN[] = {0x53, 0xb0, 0, 0, 0, 0, 4, 0, 'w', 'e', 'f', 't'};
    struct gossip_action action;

    gossip_receive(g, 0, &from, bytes_of(SYN, sizeof(SYN)));
    gossip_receive(g, 0, &from, bytes_of(SYN, sizeof(SYN)));
    assert_true(gossip_next(g, &action));
    assert_int_equal(action.kind, GOSSIP_SEND);
    assert_false(gossip_next(g, &action));
    assert_int_equal(g->counters.refused[GOSSIP_REFUSED_UNSENT], 1);

    /* A message without a reply discards an older reply, too. */
    gossip_receive(g, 0, &from, bytes_of(SYN, sizeof(SYN)));
    gossip_receive(g, 0, &from, bytes_of("\x53\xb0\x00\x03", 4));
    assert_false(gossip_next(g, &action));
    assert_int_equal(g->counters.refused[GOSSIP_REFUSED_UNSENT], 2);
}

/* Twenty thousand randomly changed datagrams: the core passes its checks, stays
 * within its memory bounds and keeps its own keys. */
CUT_WORLD_TEST(mutated_datagrams_do_not_change_our_state)
{
    struct world *w = *state;
    struct gossip_options o = reference_options();
    struct gossip *g;
    struct gossip *peer;
    struct prng prng;
    uint64_t malformed = 0;

    prng_init(&prng, 20000);
    o.members_max = 50;
    o.remote_max_bytes = 100000;
    g = world_add(w, 1, o);
    peer = world_add(w, 2, o);
    set(g, "mine", "1");
    for (int i = 0; i < 50; i++) {
        char key[16];

        snprintf(key, sizeof(key), "key-%d", i);
        set(peer, key, "a value that is worth packing, a value");
    }
    for (int i = 0; i < 20000; i++) {
        struct gossip *from = i % 4 == 0 ? g : peer;
        struct gossip_action action;
        uint8_t bytes[4096];
        size_t size;

        gossip_test_send_syn(from, 0, &from->self->id.addr);
        while (gossip_next(from, &action) && action.kind != GOSSIP_SEND) {
            /* only datagrams */
        }
        size = action.datagram.size < sizeof(bytes) ? action.datagram.size : sizeof(bytes);
        memcpy(bytes, action.datagram.data, size);
        for (uint64_t k = prng_below(&prng, 4); k > 0; k--) {
            bytes[prng_below(&prng, size)] = (uint8_t)prng_u64(&prng);
        }
        size -= (size_t)prng_below(&prng, 8) == 0 ? (size_t)prng_below(&prng, size) : 0;
        gossip_receive(i % 2 == 0 ? g : peer, 0, &(struct addr){0}, bytes_of(bytes, size));
    }
    for (size_t i = 0; i < GOSSIP_DROP_COUNT; i++) {
        malformed += g->counters.malformed[i];
    }
    assert_true(malformed > 2000);
    assert_true(g->members.count <= 51);
    assert_true(g->remote_budget.used_bytes <= 100000);
    assert_int_equal(g->self->state.max_version, 1);
    assert_known(g, 1, "mine", "1");
}

/* --- two recorded chitchat exchanges --- */

struct transcript {
    enum gossip_version version;
    const char *syn;
    const char *syn_ack;
    const char *ack;
    uint64_t heartbeat; /* heartbeat of node-2 before the Syn */
};

static const struct transcript TRANSCRIPTS[] = {
        {GOSSIP_V0,
                "53b00000010006006e6f64652d3100a8da769b010000040a0000010a1f0200"
                "00000000000000000000000000000200000000000000040077656674",
                "53b00001020006006e6f64652d3100a8da769b010000040a0000010a1f0200"
                "000000000000000000000000000000000000000000"
                "0006006e6f64652d327ba8da769b010000040a0000020a1f02000000000000"
                "000000000000000000020000000000000001650028b52ffd206ee50200e404"
                "0006006e6f64652d327ba8da769b010000040a0000020a1f00010a3a737461"
                "7465060061637469766501010c0073687566666c653a616464720e0031302e"
                "323a34303132330200000000000000000400728139"
                "8aea5257ab037800",
                "53b0000201650028b52ffd206ee50200e4040006006e6f64652d3100a8da76"
                "9b010000040a0000010a1f00010a3a7374"
                "617465060061637469766501010c0073687566666c653a616464720e003130"
                "2e313a343031323302000000000000000004007281398aea5257ab037800",
                1},
        {GOSSIP_V1,
                "53b00100022f0006006e6f64652d3100a8da769b010000040a0000010a1f02"
                "0000000000000000000000000000000200000000000000000400776566"
                "74",
                "53b00101013d0028b52ffd205ea50100740206006e6f64652d3100a8da769b"
                "010000040a0000010a1f0200327b020a1f"
                "0302000000000000000400a0136050aa2ca480310001650028b52ffd206ee5"
                "0200e4040006006e6f64652d327ba8da76"
                "9b010000040a0000020a1f00010a3a73746174650600616374697665010"
                "10c0073687566666c653a616464720e0031302e"
                "323a343031323302000000000000000004007281398aea5257ab037800",
                "53b0010201650028b52ffd206ee50200e4040006006e6f64652d3100a8da76"
                "9b010000040a0000010a1f00010a3a7374"
                "617465060061637469766501010c0073687566666c653a616464720e003130"
                "2e313a343031323302000000000000000004007281398aea5257ab037800",
                2},
};

static struct gossip *transcript_node(struct world *w, size_t number, const char *shuffle_addr)
{
    struct gossip_options o = reference_options();
    char name[32];
    struct gossip *g;

    o.self = id_of_node(number, name);
    o.self.generation = number == 1 ? 1767225600000 : 1767225600123;
    g = world_add(w, number, o);
    set(g, "node:state", "active");
    set(g, "shuffle:addr", shuffle_addr);
    return g;
}

/* Passes golden bytes to the core; its reply, if any, is then in
 * `node->last`. */
static void feed(struct world *w, struct gossip *g, size_t from, const char *hex)
{
    uint8_t bytes[512];
    struct addr addr = addr_of_node(from);

    gossip_receive(g, w->now_ms, &addr, hex_decode(hex, bytes, sizeof(bytes)));
    drain(w, g);
}

static void assert_same_delta(const struct gossip_message *a, const struct gossip_message *b)
{
    assert_int_equal(a->node_count, b->node_count);
    assert_int_equal(a->entry_count, b->entry_count);
    for (size_t i = 0; i < a->node_count; i++) {
        assert_true(gossip_id_equal(&a->nodes[i].id, &b->nodes[i].id));
        assert_int_equal(a->nodes[i].last_gc, b->nodes[i].last_gc);
        assert_int_equal(a->nodes[i].from_excluded, b->nodes[i].from_excluded);
        assert_int_equal(a->nodes[i].max_version, b->nodes[i].max_version);
    }
    for (size_t i = 0; i < a->entry_count; i++) {
        assert_true(bytes_equal(a->entries[i].key, b->entries[i].key));
        assert_true(bytes_equal(a->entries[i].value, b->entries[i].value));
        assert_int_equal(a->entries[i].version, b->entries[i].version);
        assert_int_equal(a->entries[i].status, b->entries[i].status);
    }
}

static void assert_same_digest(const struct gossip_message *a, const struct gossip_message *b)
{
    assert_int_equal(a->digest_count, b->digest_count);
    for (size_t i = 0; i < a->digest_count; i++) {
        assert_true(gossip_id_equal(&a->digest[i].id, &b->digest[i].id));
        assert_int_equal(a->digest[i].heartbeat, b->digest[i].heartbeat);
        assert_int_equal(a->digest[i].last_gc, b->digest[i].last_gc);
        assert_int_equal(a->digest[i].max_version, b->digest[i].max_version);
    }
}

/* Asserts that the last datagram has the same contents as the golden bytes. */
static void assert_sent(struct node *node, const char *hex)
{
    struct gossip_decoder decoder;
    uint8_t bytes[512];
    struct gossip_message golden;
    struct gossip_message ours;

    gossip_decoder_init(&decoder);
    assert_int_equal(gossip_decode(&decoder, hex_decode(hex, bytes, sizeof(bytes)), &golden),
            GOSSIP_DROP_NONE);
    ours = last_sent(node);
    assert_int_equal(ours.type, golden.type);
    assert_int_equal(ours.version, golden.version);
    assert_same_digest(&ours, &golden);
    assert_same_delta(&ours, &golden);
    gossip_decoder_close(&decoder);
}

TEST(recorded_chitchat_exchange_is_reproduced)
{
    for (size_t i = 0; i < 2; i++) {
        const struct transcript *t = &TRANSCRIPTS[i];
        struct world w = {.is_cut = true};
        struct gossip *a = transcript_node(&w, 1, "10.0.0.1:40123");
        struct gossip *b = transcript_node(&w, 2, "10.0.0.2:40123");
        struct addr to = b->self->id.addr;

        printf("V%d\n", t->version);
        gossip_seeds(a, &to, 1);
        tick(&w, a, 0);
        if (t->version == GOSSIP_V0) {
            assert_sent(w.nodes[0], t->syn);
        }
        for (uint64_t beat = 1; beat < t->heartbeat; beat++) {
            gossip_tick(b, 0);
        }
        feed(&w, b, 1, t->syn);
        assert_sent(w.nodes[1], t->syn_ack);
        feed(&w, a, 2, t->syn_ack);
        assert_sent(w.nodes[0], t->ack);
        feed(&w, b, 1, t->ack);
        assert_int_equal(a->self->heartbeat, 3);
        assert_int_equal(b->self->heartbeat, t->heartbeat + 2);
        for (size_t k = 0; k < 2; k++) {
            const struct gossip *g = k == 0 ? a : b;
            const struct gossip_member *m[] = {g->members.list[0], g->members.list[1]};

            for (size_t n = 0; n < 2; n++) {
                assert_int_equal(m[n]->state.max_version, 2);
                assert_true(bytes_equal_text(
                        kv_state_get(&m[n]->state, bytes_text("shuffle:addr"))->value,
                        n == 0 ? "10.0.0.1:40123" : "10.0.0.2:40123"));
            }
        }
        world_close(&w);
    }
}
