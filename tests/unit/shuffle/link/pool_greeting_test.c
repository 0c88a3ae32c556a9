/* Links between Weft nodes: docs/internals/transport.md, "Greeting between Weft nodes", and
 * keepalive. */
#include "tests/unit/shuffle/link/pool_fixture.h"

#include "base/macros.h"

static void send_frame(struct net *net, uint32_t link, uint8_t tag, const char *payload)
{
    assert_int_equal(shuffle_pool_frame(pool_of(net, 0), net->now_ms, link, tag, bytes_text(""),
                             bytes_text(payload)),
            0);
}

/* --- greeting --- */

POOL_TEST(greet_is_answered_with_welcome)
{
    struct net *net = begin_9();
    struct wire *wire = peer_connects(net, 0);

    peer_writes(net, wire, hello_7);
    assert_string_equal(peer_received(wire), "");
    peer_writes(net, wire, greet_7_9);
    assert_string_equal(peer_received(wire),
            "000000301101000100090000000000000084030000000000000700000000000000"
            "00a8da769b0100000100000100000477656674");
    net_expect_log(net, 0, "up:7<weft");
    peer_writes(net, wire, "00000009 21 2a00000000000000");
    assert_contains(peer_received(wire), "00000009222a00000000000000");
    peer_writes(net, wire, "0000000d 35 01000000 0200000000000000");
    net_expect_log(net, 0, "down:7<protocol");
}

POOL_TEST(a_weft_connector_waits_for_welcome)
{
    struct net *net = begin(1, false);
    struct shuffle_remote_facts facts = {.id = 3, .generation = 300, .speaks_weft = true};
    struct wire *wire;

    facts.address = net->fake_peer_address;
    shuffle_pool_update_remote(pool_of(net, 0), net->now_ms, &facts);
    send_batch(net, 0, 3, 1);
    net_run(net);
    wire = peer_accepts(net);
    assert_string_equal(peer_received(wire),
            "00000009040100000000000000"
            "00000030100100010001000000000000006400000000000000030000000000"
            "00002c010000000000000100000100000477656674");
    peer_writes(net, wire,
            "00000030 11 0100 0100 0300000000000000 2c01000000000000 "
            "0100000000000000 6400000000000000 0100 00010000 0477656674");
    net_expect_log(net, 0, "up:3>weft");
    assert_contains(peer_received(wire), "0000013d0501000000");
}

static void report_old_node_7(struct net *net, uint64_t generation)
{
    shuffle_pool_update_remote(pool_of(net, 0), net->now_ms,
            &(struct shuffle_remote_facts){
                    .id = 7, .generation = generation, .speaks_weft = true, .is_too_old = true});
    net_run(net);
}

static void greet_as_node_7(struct net *net)
{
    struct wire *wire = peer_connects(net, 0);

    peer_writes(net, wire, hello_7);
    peer_writes(net, wire, greet_7_9);
}

POOL_TEST(link_is_closed_when_gossip_shows_that_its_node_is_too_old)
{
    const uint64_t generation_in_greet = UINT64_C(0x19b76daa800);
    struct net *net = begin_9();

    greet_as_node_7(net);
    net_expect_log(net, 0, "up:7<weft");
    report_old_node_7(net, generation_in_greet);
    net_expect_log(net, 0, "down:7<version");
    greet_as_node_7(net);
    net_expect_log(net, 0, "");
}

POOL_TEST(later_generation_of_an_old_node_is_welcome)
{
    struct net *net = begin_9();

    report_old_node_7(net, 5);
    greet_as_node_7(net);
    net_expect_log(net, 0, "up:7<weft");
}

struct greeting {
    const char *name;
    const char *hex; /* of GREET, to node 9 of generation 900 */
    enum shuffle_close_reason reason;
};

static const struct greeting greetings[] = {
        {"another version",
                "00000030 10 0200 0200 0700000000000000 00a8da769b010000 "
                "0900000000000000 0000000000000000 0100 00010000 0477656674",
                SHUFFLE_CLOSE_VERSION},
        {"another cluster",
                "00000030 10 0100 0100 0700000000000000 00a8da769b010000 "
                "0900000000000000 0000000000000000 0100 00010000 0470726f64",
                SHUFFLE_CLOSE_CLUSTER},
        {"another hash",
                "00000030 10 0100 0100 0700000000000000 00a8da769b010000 "
                "0900000000000000 0000000000000000 0200 00010000 0477656674",
                SHUFFLE_CLOSE_HASH},
        {"another number of vnodes",
                "00000030 10 0100 0100 0700000000000000 00a8da769b010000 "
                "0900000000000000 0000000000000000 0100 00020000 0477656674",
                SHUFFLE_CLOSE_VNODES},
        {"meant for another node",
                "00000030 10 0100 0100 0700000000000000 00a8da769b010000 "
                "0800000000000000 0000000000000000 0100 00010000 0477656674",
                SHUFFLE_CLOSE_ID},
        {"meant for an earlier life",
                "00000030 10 0100 0100 0700000000000000 00a8da769b010000 "
                "0900000000000000 8303000000000000 0100 00010000 0477656674",
                SHUFFLE_CLOSE_GENERATION},
        {"another id than in Hello",
                "00000030 10 0100 0100 0600000000000000 00a8da769b010000 "
                "0900000000000000 0000000000000000 0100 00010000 0477656674",
                SHUFFLE_CLOSE_ID},
        {"from an earlier life",
                "00000030 10 0100 0100 0700000000000000 0100000000000000 "
                "0900000000000000 0000000000000000 0100 00010000 0477656674",
                SHUFFLE_CLOSE_GENERATION},
        {"cut short", "00000003 10 0100", SHUFFLE_CLOSE_PROTOCOL},
};

POOL_TEST(an_incompatible_greeting_is_closed_with_its_reason)
{
    for (size_t i = 0; i < COUNT_OF(greetings); i++) {
        struct net *net = begin_9();
        struct wire *wire = peer_connects(net, 0);
        struct shuffle_remote_facts known = {.id = 7, .generation = 7};
        const struct pipe *heard = &wire->pipe[1];

        print_message("  %s\n", greetings[i].name);
        shuffle_pool_update_remote(pool_of(net, 0), net->now_ms, &known);
        peer_writes(net, wire, hello_7);
        peer_writes(net, wire, greetings[i].hex);
        assert_true(heard->size > FRAME_HEADER_BYTES);
        assert_int_equal(heard->bytes[4], SHUFFLE_TAG_CLOSE);
        assert_int_equal(shuffle_close_reason_parse(bytes_of(heard->bytes + 5, heard->size - 5)),
                greetings[i].reason);
        assert_true(heard->ended);
        stranger_ends(net, wire);
        assert_true(peer_is_closed(wire));
        net_expect_log(net, 0, "");
    }
}

POOL_TEST(two_weft_nodes_greet_and_exchange_both_ways)
{
    struct net *net = begin(2, true);
    uint32_t link = link_to_2(net);

    assert_int_not_equal(link, 0);
    assert_int_equal(shuffle_pool_frame(pool_of(net, 0), net->now_ms, link, SHUFFLE_TAG_OPEN,
                             bytes_text("head"), bytes_text("body")),
            0);
    net_expect_log(net, 1, "up:1<weft 30:1:8");
    assert_int_equal(shuffle_pool_frame(pool_of(net, 1), net->now_ms, net->nodes[1].last.link,
                             SHUFFLE_TAG_GRANT, bytes_text(""), bytes_text("g")),
            0);
    net_expect_log(net, 0, "up:2>weft 33:2:1");
}

POOL_TEST(control_overtakes_data_that_is_queued)
{
    struct net *net = begin(2, true);
    uint32_t link = link_to_2(net);

    net_take_log(net, 1);
    for (int i = 0; i < 2; i++) {
        queue_block(net, 0, link);
    }
    send_frame(net, link, SHUFFLE_TAG_FAIL, "f");
    send_frame(net, link, SHUFFLE_TAG_MARK, "m");
    net_expect_log(net, 1, "34:1:1 32:1:65536 32:1:65536 36:1:1");
}

static void say_control(struct net *net, int index, uint64_t peer)
{
    struct error err;

    assert_int_equal(shuffle_pool_control(pool_of(net, index), net->now_ms, peer,
                             SHUFFLE_CONTROL_ACK, bytes_text("{}"), &err),
            0);
}

POOL_TEST(a_barrier_overtakes_data_and_never_a_mark)
{
    struct net *net = begin(2, true);
    uint32_t link = link_to_2(net);

    net_take_log(net, 1);
    queue_block(net, 0, link);
    say_control(net, 0, 2);
    send_frame(net, link, SHUFFLE_TAG_MARK, "m");
    send_barrier(net, 0, 2);
    send_frame(net, link, SHUFFLE_TAG_MARK, "mm");
    net_expect_log(net, 1, "20:1:3 34:1:1 02:1:24 34:1:2 32:1:65536");
}

POOL_TEST(control_and_barriers_keep_their_order_while_connecting)
{
    struct net *net = begin(2, true);

    say_control(net, 0, 2);
    send_barrier(net, 0, 2);
    say_control(net, 0, 2);
    net_expect_log(net, 0, "up:2>weft barrier:2:0");
    net_expect_log(net, 1, "up:1<weft 20:1:3 02:1:24 20:1:3");
    assert_int_equal(net->nodes[1].last.payload.size, 3);
}

POOL_TEST(control_for_an_unknown_peer_fails_at_once)
{
    struct net *net = begin(2, false);
    struct error err;

    assert_int_equal(shuffle_pool_control(pool_of(net, 0), net->now_ms, 99, SHUFFLE_CONTROL_ACK,
                             bytes_text("{}"), &err),
            ERR_NOT_FOUND);
    assert_string_equal(err.text, "node 99 is unknown, or is not a Weft node");
    /* Node 2 is LaminarDB's here. */
    assert_int_equal(shuffle_pool_control(pool_of(net, 0), net->now_ms, 2, SHUFFLE_CONTROL_ACK,
                             bytes_text("{}"), &err),
            ERR_NOT_FOUND);
}

POOL_TEST(a_paused_link_waits_and_others_do_not)
{
    struct net *net = begin(3, false);
    struct shuffle_pool *pool = pool_of(net, 0);
    uint32_t link;

    assert_int_equal(send_batch(net, 1, 1, 7), 0);
    net_run(net);
    link = net->nodes[0].last.link;
    net_take_log(net, 0);
    shuffle_pool_pause(pool, net->now_ms, link, true);
    net_run(net);
    assert_int_equal(send_batch(net, 1, 1, 7), 0);
    assert_int_equal(send_batch(net, 2, 1, 7), 0);
    net_expect_log(net, 0, "up:3<laminar 05:3:316");
    /* Pausing all LaminarDB links is independent of this. */
    shuffle_pool_pause_laminar(pool, net->now_ms, true);
    shuffle_pool_pause_laminar(pool, net->now_ms, false);
    net_expect_log(net, 0, "");
    shuffle_pool_pause(pool, net->now_ms, link, false);
    net_expect_log(net, 0, "05:2:316");
    shuffle_pool_pause(pool, net->now_ms, 0x770000, true); /* no such link */
}

/* Weft nodes do not send VnodeData to each other; a peer that does must not fill
 * the memory. */
POOL_TEST(a_weft_peer_with_vnode_data_can_be_paused)
{
    struct net *net = begin(3, true);
    struct shuffle_pool *pool = pool_of(net, 0);

    assert_int_equal(send_batch(net, 1, 1, 7), 0);
    net_run(net);
    shuffle_pool_pause_laminar(pool, net->now_ms, true);
    net_run(net);
    net_take_log(net, 0);
    assert_int_equal(send_batch(net, 1, 1, 7), 0);
    net_expect_log(net, 0, "");
    shuffle_pool_pause_laminar(pool, net->now_ms, false);
    net_expect_log(net, 0, "05:2:316");
}

POOL_TEST(a_block_for_an_ended_link_is_freed)
{
    struct net *net = begin(1, true);
    struct block *block = block_new(&net->nodes[0].blocks, 10);

    shuffle_pool_block(pool_of(net, 0), net->now_ms, 0x10000, block);
    assert_int_equal(net->nodes[0].blocks.out_count, 0);
}

POOL_TEST(control_that_finds_no_room_ends_its_link)
{
    struct net *net = begin(2, true);
    struct shuffle_pool *pool = pool_of(net, 0);
    static uint8_t text[1 << 20];
    uint32_t link = link_to_2(net);
    int code = 0;

    net_take_log(net, 0);
    for (int i = 0; i < 100 && code == 0; i++) {
        code = shuffle_pool_frame(pool, net->now_ms, link, SHUFFLE_TAG_FAIL, bytes_text(""),
                bytes_of(text, sizeof(text) - 1));
    }
    assert_int_equal(code, ERR_FULL);
    assert_int_equal(shuffle_pool_frame(pool, net->now_ms, link, SHUFFLE_TAG_FAIL, bytes_text(""),
                             bytes_text("")),
            ERR_NOT_FOUND);
    net_expect_log(net, 0, "down:2>busy");
}

POOL_TEST(a_newer_greet_supersedes_behind_what_was_buffered)
{
    struct net *net = begin_9();
    struct wire *first = peer_connects(net, 0); /* not from the test's pool */
    struct wire *older = peer_connects(net, 0);
    struct wire *newer;

    assert_non_null(first);
    peer_writes(net, older, hello_7);
    peer_writes(net, older, greet_7_9);
    newer = weft_connects(net);
    assert_string_equal(peer_received(newer), "");
    net_advance(net, 10);
    peer_writes(net, older, "0000000d 36 01000000 0200000000000000");
    net_advance(net, 19);
    net_expect_log(net, 0, "up:7<weft 36:7:12");
    net_advance(net, 10);
    net_expect_log(net, 0, "down:7<superseded up:7<weft");
    assert_contains(peer_received(older), "ff73757065727365646564");
    assert_string_not_equal(peer_received(newer), "");
    assert_int_equal(drops(net, 0, SHUFFLE_DROP_SUPERSEDED), 1);
}

POOL_TEST(an_older_link_that_ends_lets_the_newer_in_at_once)
{
    struct net *net = begin_9();
    struct wire *older = weft_connects(net);

    (void)weft_connects(net);
    stranger_ends(net, older);
    net_expect_log(net, 0, "up:7<weft down:7<ended up:7<weft");
}

POOL_TEST(a_busy_older_link_delays_the_newer_for_a_limited_time)
{
    struct net *net = begin_9();
    struct wire *older = weft_connects(net);
    struct wire *newer = weft_connects(net);

    for (int i = 0; i < 151; i++) {
        peer_writes(net, older, "00000001 80");
        net_advance(net, 10);
    }
    assert_string_not_equal(peer_received(newer), "");
}

/* --- keepalive --- */

/* Node 1 with an outgoing Weft link to a simulated peer with id 3. */
static struct wire *greet_stranger(struct net *net)
{
    struct shuffle_remote_facts facts = {.id = 3, .generation = 300, .speaks_weft = true};
    struct wire *wire;

    facts.address = net->fake_peer_address;
    net->kv[3] = facts;
    shuffle_pool_update_remote(pool_of(net, 0), net->now_ms, &facts);
    net_want(net, 0, 3);
    wire = peer_accepts(net);
    peer_writes(net, wire,
            "00000030 11 0100 0100 0300000000000000 2c01000000000000 "
            "0100000000000000 6400000000000000 0100 00010000 0477656674");
    net_expect_log(net, 0, "up:3>weft");
    return wire;
}

POOL_TEST(without_a_stream_silence_is_no_failure)
{
    struct net *net = begin(1, true);
    struct wire *wire = greet_stranger(net);
    size_t heard = wire->pipe[0].size;

    net_advance(net, 1000000);
    assert_int_equal(wire->pipe[0].size, heard);
    net_expect_log(net, 0, "");
}

POOL_TEST(with_a_stream_the_connector_pings_and_times_out)
{
    struct net *net = begin(1, true);
    struct wire *wire = greet_stranger(net);
    size_t heard = wire->pipe[0].size;

    shuffle_pool_stream_open(pool_of(net, 0), net->now_ms, wire->link[0], true);
    net_advance(net, 1999);
    assert_int_equal(wire->pipe[0].size, heard);
    net_advance(net, 1);
    assert_int_equal(wire->pipe[0].size, heard + 13);
    peer_writes(net, wire, "00000009 22 0000000000000000");
    net_advance(net, 2000);
    assert_int_equal(wire->pipe[0].size, heard + 26);
    expect_after(net, 28000, "down:3>lost");
    assert_int_equal(drops(net, 0, SHUFFLE_DROP_SILENT), 1);
}

/* The answer to a CONTROL frame comes on another connection. */
POOL_TEST(silent_link_is_replaced_within_a_second_of_the_end_of_an_outage)
{
    struct net *net = begin(1, true);
    struct wire *wire = greet_stranger(net);

    shuffle_pool_stream_open(pool_of(net, 0), net->now_ms, wire->link[0], true);
    net->silent_address = net->fake_peer_address;
    net_advance(net, 7000);
    net_expect_log(net, 0, "");
    net->silent_address = (struct addr){.family = ADDR_NONE};
    peer_writes(net, wire, "00000001 80"); /* Only one direction has recovered. */
    net_advance(net, 1000);
    net_expect_log(net, 0, "down:3>lost");
}

POOL_TEST(link_that_works_again_after_an_outage_is_kept)
{
    struct net *net = begin(1, true);
    struct wire *wire = greet_stranger(net);

    shuffle_pool_stream_open(pool_of(net, 0), net->now_ms, wire->link[0], true);
    net->silent_address = net->fake_peer_address;
    net_advance(net, 7000);
    net->silent_address = (struct addr){.family = ADDR_NONE};
    peer_writes(net, wire, "00000009 22 0000000000000000");
    net_advance(net, 10000);
    net_expect_log(net, 0, "");
}

/* Reports `count` unanswered retransmissions to a silent link whose scouts all connect. */
static struct net *retransmit_on_silent_link(uint32_t count)
{
    struct net *net = begin(1, true);
    struct wire *wire = greet_stranger(net);

    shuffle_pool_stream_open(pool_of(net, 0), net->now_ms, wire->link[0], true);
    net_advance(net, 4000);
    shuffle_pool_retransmitted(pool_of(net, 0), net->now_ms, wire->link[0], count);
    return net;
}

POOL_TEST(link_that_a_firewall_has_forgotten_is_replaced_by_the_next_scout)
{
    expect_after(retransmit_on_silent_link(3), 500, "down:3>lost");
}

POOL_TEST(silent_link_with_few_retransmissions_is_kept)
{
    struct net *net = retransmit_on_silent_link(2);

    net_advance(net, 20000);
    net_expect_log(net, 0, "");
}

POOL_TEST(ping_after_a_long_silence_has_its_full_time)
{
    struct net *net = begin(1, true);
    struct wire *wire = greet_stranger(net);

    net_advance(net, 40000);
    assert_int_equal(shuffle_pool_control(pool_of(net, 0), net->now_ms, 3, SHUFFLE_CONTROL_ASK_INFO,
                             bytes_text("0"), NULL),
            0);
    net_advance(net, 27000);
    net_expect_log(net, 0, "");
    peer_writes(net, wire, "00000009 22 0000000000000000");
    net_advance(net, 100000);
    assert_int_equal(drops(net, 0, SHUFFLE_DROP_SILENT), 0);
}

/* Otherwise the accepting node would time out. */
POOL_TEST(the_connector_pings_when_it_only_listens)
{
    struct net *net = begin(1, true);
    struct wire *wire = greet_stranger(net);
    size_t heard = wire->pipe[0].size;

    shuffle_pool_stream_open(pool_of(net, 0), net->now_ms, wire->link[0], true);
    for (int i = 0; i < 3; i++) {
        net_advance(net, 500);
        peer_writes(net, wire, "00000001 80");
    }
    assert_int_equal(wire->pipe[0].size, heard);
    net_advance(net, 500);
    assert_int_equal(wire->pipe[0].size, heard + 13);
}

POOL_TEST(frame_that_arrives_slowly_is_confirmed_four_times_a_second)
{
    struct net *net = begin_9();
    struct wire *wire = weft_connects(net);
    size_t heard = wire->pipe[1].size;

    peer_writes(net, wire, "00001000 32");
    stranger_says_bytes(net, wire, bytes_of((const uint8_t[100]){0}, 100));
    for (int i = 0; i < 6; i++) {
        net_advance(net, 125);
        peer_writes(net, wire, "00");
    }
    net_advance(net, 3000);
    assert_int_equal(wire->pipe[1].size - heard, 3 * 13);
}

POOL_TEST(a_silent_accepted_link_with_a_stream_times_out)
{
    struct net *net = begin_9();
    struct wire *wire = weft_connects(net);

    shuffle_pool_stream_open(pool_of(net, 0), net->now_ms, wire->link[1], true);
    net_advance(net, 29000);
    peer_writes(net, wire, "00000009 21 2a00000000000000");
    net_advance(net, 29999);
    net_expect_log(net, 0, "up:7<weft");
    net_advance(net, 1);
    net_expect_log(net, 0, "down:7<lost");
}

static void say_pings(struct net *net, struct wire *wire, int count)
{
    static const uint8_t PING[13] = {0, 0, 0, 9, 0x21, 7};

    for (int i = 0; i < count; i++) {
        pipe_write(&wire->pipe[0], bytes_of(PING, sizeof(PING)));
    }
    net_run(net);
}

/* The answers would use up the memory that all peers share. */
POOL_TEST(a_peer_that_leaves_answers_unread_is_not_read)
{
    struct net *net = begin_9();
    struct wire *wire = peer_connects(net, 0);
    size_t welcomed;

    net->pipe_max = 1024;
    peer_writes(net, wire, hello_7);
    peer_writes(net, wire, greet_7_9);
    shuffle_pool_stream_open(pool_of(net, 0), net->now_ms, wire->link[1], true);
    welcomed = wire->pipe[1].size;
    say_pings(net, wire, 300000);
    assert_true(wire->unread[1]);
    assert_true(pool_of(net, 0)->control_reserve.used_bytes < 512 * 1024);

    /* Slow, but making progress. */
    for (int i = 0; i < 4; i++) {
        net_advance(net, 20000);
        wire->pipe[1].taken += 1000;
        net_run(net);
    }
    net_expect_log(net, 0, "up:7<weft");
    net->pipe_max = SIZE_MAX / 2;
    net_run(net);
    assert_false(wire->unread[1]);
    assert_int_equal(wire->pipe[1].size, welcomed + 300000 * 13);
}

POOL_TEST(output_without_progress_loses_the_link)
{
    struct net *net = begin(1, false);
    struct wire *wire;
    static uint8_t body[300 * 1024];

    memcpy(body, "\xff\xff\xff\xff\x01\0\0\0", 8);
    shuffle_pool_register(pool_of(net, 0), net->now_ms, 3, &net->fake_peer_address);
    send_body(net, 3, bytes_of(body, sizeof(body)), NULL);
    net_advance(net, 20000);
    wire = peer_accepts(net);
    wire->pipe[0].taken += 1000;
    net_advance(net, 29999);
    net_expect_log(net, 0, "up:3>laminar");
    net_advance(net, 1);
    net_expect_log(net, 0, "down:3>lost");
    assert_int_equal(drops(net, 0, SHUFFLE_DROP_STALLED), 1);
    assert_int_equal(drops(net, 0, SHUFFLE_DROP_UNSENT), 1);
}
