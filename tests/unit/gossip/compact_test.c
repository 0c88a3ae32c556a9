/* Compact digests: docs/internals/gossip.md, "Gossip: compact digests". */
#include "gossip/wire/compact.h"

#include "base/macros.h"
#include "tests/unit/gossip/bytes.h"
#include "tests/unit/gossip/fixture.h"

enum {
    INTERVAL_MS = 500,
    MANY = 700, /* This many members need several compact spans. */
};

/* An exchange between nodes 1 and 2 of three. The lines are the digest, message and trailer. */
static const char SYN[] = "53b00105 f28a64d7ec42fbac 00 06 d00f0002 010000 040000"
                          "53b00100 00 040077656674"
                          "77656674 03 824030f13552d015 00000000 00000000 00";
static const char SYN_ACK[] = "53b00105 f28a64d7ec42fbac 00 07 02 d00f0002"
                              "53b00101 00 00"
                              "77656674 27 824030f13552d015 00000000 00000000 00";
static const char MISMATCH[] = "53b00105 0000000000000000 00 00"
                               "53b00101 00 00"
                               "77656674 07 824030f13552d015 00000000 00000000 00";

static struct gossip_member *copy_of(struct gossip *g, size_t number)
{
    char name[32];
    const struct gossip_id id = id_of_node(number, name);

    return gossip_members_find(&g->members, &id);
}

/* Adds nodes 1 to 3, which consider each other live and publish `level` as weft:gossip. */
static void add_nodes(struct world *w, struct gossip *g[static 3], const char *level)
{
    struct gossip_options o = gossip_options_default(INTERVAL_MS);

    o.cluster = bytes_text("weft");
    o.protocol = GOSSIP_PROTOCOL_V1;
    o.late_intervals = 0;
    for (size_t i = 0; i < 3; i++) {
        g[i] = world_add(w, i + 1, o);
        set(g[i], "weft:gossip", level);
    }
    for (size_t i = 0; i < 15; i++) {
        w->now_ms += 10;
        exchange(w, g[i % 3], g[(i + 1) % 3]);
    }
    assert_int_equal(gossip_live_count(g[0]), 2);
}

static struct bytes last_of(const struct node *node)
{
    return bytes_of(node->last, node->last_size);
}

/* Lets node 1 start the exchange of a regular round with node 2. Returns true if the last datagram
 * of node 1 was compact. */
static bool run_exchange(struct world *w)
{
    const struct gossip_pending_syn syn = {.to = addr_of_node(2), .is_compact = true};
    struct gossip *g = &w->nodes[0]->g;

    gossip_update_clock(g, w->now_ms);
    gossip_send_discard(g);
    assert_int_equal(gossip_send_syn(g, &syn), 0);
    drain(w, g);
    return gossip_is_compact(last_of(w->nodes[0]));
}

static void deliver(struct world *w, struct gossip *g, size_t from, struct bytes datagram)
{
    const struct addr addr = addr_of_node(from);
    uint8_t *copy = exact_copy(datagram);

    gossip_receive(g, w->now_ms, &addr, bytes_of(copy, datagram.size));
    free(copy);
    drain(w, g);
}

static void assert_sent(const struct node *node, const char *hex)
{
    uint8_t memory[128];
    const struct bytes golden = hex_decode(hex, memory, sizeof(memory));

    assert_int_equal(node->last_size, golden.size);
    assert_memory_equal(node->last, golden.data, golden.size);
}

WORLD_TEST(messages_have_the_golden_bytes)
{
    struct world *w = *state;
    struct gossip *g[3];

    add_nodes(w, g, "2");
    g[0]->self->heartbeat = 1000;
    g[1]->self->heartbeat = 999;
    copy_of(g[0], 2)->heartbeat = 999;
    copy_of(g[0], 3)->heartbeat = 1001;
    assert_true(run_exchange(w));
    assert_sent(w->nodes[0], SYN);
    assert_sent(w->nodes[1], SYN_ACK);
    assert_int_equal(member_of(g[0], 2)->heartbeat, 1000);
    assert_int_equal(member_of(g[1], 3)->heartbeat, 1001);

    w->is_cut = true;
    receive_heartbeat(w, g[1], 10, 1);
    deliver(w, g[1], 1, last_of(w->nodes[0]));
    assert_sent(w->nodes[1], MISMATCH);
}

WORLD_TEST(every_truncation_is_counted_and_has_no_effect)
{
    const char *const messages[] = {SYN, SYN_ACK, MISMATCH};
    struct world *w = *state;
    struct gossip *g[3];
    uint64_t heartbeat;
    uint64_t dropped = 0;
    uint64_t delivered = 0;

    add_nodes(w, g, "2");
    heartbeat = g[1]->self->heartbeat;
    w->nodes[1]->sent = 0;
    for (size_t i = 0; i < COUNT_OF(messages); i++) {
        uint8_t memory[128];
        const struct bytes whole = hex_decode(messages[i], memory, sizeof(memory));

        for (size_t size = 0; size < whole.size; size++) {
            deliver(w, g[1], 1, bytes_of(memory, size));
            delivered++;
        }
    }
    for (size_t why = 0; why < GOSSIP_DROP_COUNT; why++) {
        dropped += g[1]->counters.malformed[why];
    }
    assert_int_equal(dropped, delivered);
    assert_int_equal(w->nodes[1]->sent, 0);
    assert_int_equal(g[1]->self->heartbeat, heartbeat);
}

/* Decodes the bytes of `hex` followed by zeros. */
static bool decodes(const char *hex)
{
    uint8_t memory[128] = {0};
    struct gossip_compact c;
    struct bytes message;

    (void)hex_decode(hex, memory, sizeof(memory));
    return gossip_compact_decode(&c, bytes_of(memory, sizeof(memory)), &message);
}

TEST(spans_and_varints_beyond_their_limits_are_rejected)
{
    assert_true(decodes("53b00105 0000000000000000 00 8108"));
    assert_false(decodes("53b00105 0000000000000000 00 8308"));
    assert_true(decodes("53b00105 0000000000000000 00 02 ffffffffffffffffff01"));
    assert_false(decodes("53b00105 0000000000000000 00 02 ffffffffffffffffff02"));
}

/* Gives both nodes MANY members with random heartbeats of 64 bits. */
static void add_many_members(struct world *w, struct gossip *g[static 2])
{
    for (size_t i = 0; i < 2; i++) {
        struct script *s = script_begin(GOSSIP_V0, GOSSIP_SYN);

        for (size_t number = 4; number <= MANY; number++) {
            script_digest_entry(s, number, prng_u64(&g[i]->prng), 0, 0);
        }
        script_deliver(s, w, g[i], 9999);
        w->nodes[i]->log_count = 0;
    }
}

WORLD_TEST(spans_carry_whole_heartbeats_between_tables_with_different_indexes)
{
    struct world *w = *state;
    struct gossip *g[3];

    add_nodes(w, g, "2");
    add_many_members(w, g);
    receive_heartbeat(w, g[1], 1000, 1);
    copy_of(g[1], 1000)->is_hidden = true; /* Digests omit it, like a member that is long dead. */
    assert_true(run_exchange(w));
    assert_int_equal(g[0]->versions.full_until_ms, 0);
    for (size_t number = 3; number <= MANY; number++) {
        assert_int_equal(member_of(g[0], number)->heartbeat, member_of(g[1], number)->heartbeat);
    }
}

WORLD_TEST(mismatch_is_repaired_at_once_and_suspends_compact_digests)
{
    /* Each node in turn has an extra member, in the middle of its table and at the end. */
    const size_t extras[] = {10, 11, 8, 9};
    struct world *w = *state;
    struct gossip *g[3];

    add_nodes(w, g, "2");
    for (size_t i = 0; i < COUNT_OF(extras); i++) {
        receive_heartbeat(w, g[i % 2], extras[i], 1);
        assert_false(run_exchange(w));
        assert_non_null(member_of(g[1 - i % 2], extras[i]));
        assert_int_equal(g[0]->reach.answered, g[0]->reach.sent);
        assert_false(run_exchange(w));
        w->now_ms += (uint64_t)GOSSIP_MISMATCH_INTERVALS * INTERVAL_MS;
        assert_true(run_exchange(w));
    }
}

WORLD_TEST(repeated_mismatch_repeats_the_exchange_only_once)
{
    struct world *w = *state;
    struct gossip *g[3];
    uint8_t memory[128];

    add_nodes(w, g, "2");
    w->is_cut = true;
    assert_true(run_exchange(w));
    w->nodes[0]->sent = 0;
    deliver(w, g[0], 2, hex_decode(MISMATCH, memory, sizeof(memory)));
    deliver(w, g[0], 2, hex_decode(MISMATCH, memory, sizeof(memory)));
    assert_int_equal(w->nodes[0]->sent, 1);
}

WORLD_TEST(deferred_delta_is_applied_after_the_members_have_changed)
{
    struct world *w = *state;
    struct gossip *g[3];
    struct script *s;

    add_nodes(w, g, "2");
    set(g[1], "first", "1");
    exchange(w, g[0], g[1]);
    set(g[1], "second", "2");
    w->is_cut = true;
    assert_true(run_exchange(w));
    deliver(w, g[1], 1, last_of(w->nodes[0]));
    assert_true(gossip_is_compact(last_of(w->nodes[1])));

    /* Node 3 lacks the first entry, so the reply has a gap there. */
    deliver(w, g[2], 2, last_of(w->nodes[1]));
    receive_heartbeat(w, g[2], 10, 1);
    assert_null(known(g[2], 2, "second"));
    s = script_begin(GOSSIP_V0, GOSSIP_ACK);
    script_node(s, 2, 0, 1);
    script_entry(s, "first", "1", 2, KV_SET);
    script_deliver(s, w, g[2], 2);
    assert_known(g[2], 2, "second", "2");
}

WORLD_TEST(earlier_release_gets_full_digests)
{
    struct gossip *g[3];

    add_nodes(*state, g, "1");
    assert_false(run_exchange(*state));
}

WORLD_TEST(next_generation_does_not_inherit_compact_digests)
{
    struct script *s = script_begin(GOSSIP_V0, GOSSIP_SYN);
    struct world *w = *state;
    struct gossip *g[3];
    struct gossip_id id;

    add_nodes(w, g, "2");
    id = g[1]->self->id;
    id.generation++;
    script_id(s, id, 1);
    w->is_cut = true;
    script_deliver(s, w, g[0], 9999);
    assert_false(run_exchange(w));
}

WORLD_TEST(unanswered_syn_is_followed_by_a_full_digest)
{
    struct world *w = *state;
    struct gossip *g[3];

    add_nodes(w, g, "2");
    w->is_cut = true;
    assert_true(run_exchange(w));
    assert_false(run_exchange(w));
}

WORLD_TEST(running_weft_node_gets_v1_although_it_does_not_answer)
{
    struct world *w = *state;
    struct gossip *g[3];

    add_nodes(w, g, "1");
    w->is_cut = true;
    for (uint64_t round = 0; round < 10; round++) {
        w->now_ms += INTERVAL_MS;
        receive_heartbeat(w, g[0], 2, 1000 + round);
        assert_false(run_exchange(w));
        assert_int_equal(last_sent(w->nodes[0]).version, GOSSIP_V1);
    }
    assert_int_equal(logged_count(w->nodes[0], GOSSIP_UNANSWERED), 0);
}
