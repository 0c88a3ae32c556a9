/* Deadlines and backoff of connects, limits of connections and memory, and shutdown. */
#include "tests/unit/shuffle/link/pool_fixture.h"

#include "shuffle/data_path/outstream.h"

/* --- connecting --- */

POOL_TEST(after_a_long_silence_output_has_its_full_time)
{
    struct net *net = begin(2, true);
    struct shuffle_pool *pool = pool_of(net, 0);
    uint32_t link = link_to_2(net);

    net->now_ms += 100000;
    queue_block(net, 0, link);
    shuffle_pool_tick(pool, net->now_ms + 1);
    assert_int_equal(shuffle_pool_link_to(pool, 2), link);
}

POOL_TEST(link_numbers_stay_valid_for_streams_after_many_connections)
{
    struct net *net = begin(1, false);
    struct shuffle_pool *pool = pool_of(net, 0);
    struct shuffle_pool_action action;
    uint32_t link;

    for (int i = 0; i < 70000; i++) {
        assert_int_equal(shuffle_pool_accepted(pool, net->now_ms, &net->silent_address, &link), 0);
        assert_in_range(link, 1, SHUFFLE_LINK_SELF_BACK - 1);
        shuffle_pool_closed(pool, net->now_ms, link, "closed");
        while (shuffle_pool_next(pool, &action)) {
        }
    }
}

POOL_TEST(an_unanswered_connect_ends_at_its_deadline)
{
    struct net *net = begin(1, false);

    shuffle_pool_register(pool_of(net, 0), net->now_ms, 3, &net->silent_address);
    send_barrier(net, 0, 3);
    expect_after(net, 3000, "unreachable:3:-3 barrier:3:-3");
    assert_int_equal(drops(net, 0, SHUFFLE_DROP_CONNECT), 1);
    assert_int_equal(drops(net, 0, SHUFFLE_DROP_UNSENT), 1);
}

POOL_TEST(no_welcome_in_time_fails_the_attempt)
{
    struct net *net = begin(1, false);

    net->kv[3] = (struct shuffle_remote_facts){
            .id = 3, .generation = 300, .speaks_weft = true, .address = net->fake_peer_address};
    net_report(net, 0, 3);
    shuffle_pool_want(pool_of(net, 0), net->now_ms, 3);
    expect_after(net, 3000, "unreachable:3:-3");
    assert_int_equal(drops(net, 0, SHUFFLE_DROP_GREET_LATE), 1);
}

POOL_TEST(a_registered_address_is_tried_first_and_never_forgotten)
{
    struct net *net = begin(2, false);
    struct addr elsewhere = addr_ipv4(10, 0, 0, 66, 66);

    shuffle_pool_register(pool_of(net, 0), net->now_ms, 2, &elsewhere);
    send_batch(net, 0, 2, 1);
    net_expect_log(net, 1, "up:1<laminar 05:1:316");
    assert_int_equal(drops(net, 0, SHUFFLE_DROP_CONNECT), 1);
    assert_true(addr_equal(&pool_of(net, 0)->remotes.items[0]->registered_addr, &elsewhere));
}

POOL_TEST(a_registered_address_is_not_skipped_because_its_node_has_restarted)
{
    struct net *net = begin(2, true);
    struct addr registered = net->kv[2].address;

    net->kv[2].address = addr_ipv4(10, 0, 0, 66, 66);
    net->kv[2].generation--;
    net_report(net, 0, 2);
    shuffle_pool_register(pool_of(net, 0), net->now_ms, 2, &registered);
    net_want(net, 0, 2);
    assert_int_equal(pool_of(net, 0)->remotes.items[0]->close_reason, SHUFFLE_CLOSE_GENERATION);
    assert_true(addr_equal(&pool_of(net, 0)->remotes.items[0]->tried, &registered));
}

POOL_TEST(while_wanted_a_peer_is_tried_again_at_least_every_second)
{
    struct net *net = begin(2, true);
    struct shuffle_pool *pool = pool_of(net, 0);
    uint64_t attempts;

    net->nodes[1].is_listening = false;
    shuffle_pool_want(pool, net->now_ms, 2);
    net_advance(net, 50);
    attempts = drops(net, 0, SHUFFLE_DROP_CONNECT);
    assert_int_equal(attempts, 1);
    net_advance(net, 11900);
    attempts = drops(net, 0, SHUFFLE_DROP_CONNECT);
    /* 100, 200, 400 and 800 ms, each a quarter more or less, and then 1000 ms. */
    assert_in_range(attempts, 14, 16);
    net_advance(net, 100000);
    assert_in_range(drops(net, 0, SHUFFLE_DROP_CONNECT), attempts, attempts + 1);
}

POOL_TEST(in_back_off_a_message_fails_at_once_with_the_reason)
{
    struct net *net = begin(2, false);
    struct error err;

    net->nodes[1].is_listening = false;
    send_batch(net, 0, 2, 1);
    net_run(net);
    assert_int_equal(send_body(net, 2, batch(), &err), ERR_IO);
    assert_string_equal(err.text, "node 2 at 10.0.0.2:7742: connection refused");
    net->nodes[1].is_listening = true;
    net_advance(net, 200);
    assert_int_equal(send_batch(net, 0, 2, 1), 0);
    net_run(net);
    assert_contains(net_take_log(net, 1), "05:1:316");
}

POOL_TEST(new_facts_about_the_peer_end_a_back_off)
{
    struct net *net = begin(2, true);

    net->nodes[1].is_listening = false;
    for (int i = 0; i < 3; i++) {
        shuffle_pool_want(pool_of(net, 0), net->now_ms, 2);
        net_advance(net, 3000);
    }
    net_take_log(net, 0);
    net->nodes[1].is_listening = true;
    net->nodes[1].address.port = 1;
    net->kv[2].address.port = 1;
    net_report(net, 0, 2);
    net_expect_log(net, 0, "up:2>weft");
}

POOL_TEST(a_permanent_rejection_stops_until_facts_change)
{
    struct shuffle_pool_options options = net_options(2);
    struct net *net = begin_empty();

    net_add(net, 0);
    options.cluster = "prod";
    net_add_with(net, 1, options, (size_t)128 << 20);
    net_report_all(net);
    shuffle_pool_want(pool_of(net, 0), net->now_ms, 2);
    net_advance(net, 20000);
    net_expect_log(net, 0, "unreachable:2:-1");
    assert_int_equal(net->wires_count, 1);
    net_want(net, 0, 2);
    net_expect_log(net, 0, "unreachable:2:-1");
    net->kv[2].generation++;
    net_report(net, 0, 2);
    net_want(net, 0, 2);
    assert_int_equal(net->wires_count, 2);
}

POOL_TEST(a_reused_address_is_resolved_again)
{
    struct net *net = begin(3, true);

    /* Node 1 knows an outdated address of node 3, at which node 2 listens now. */
    net->kv[3].address = net->nodes[1].address;
    net_report(net, 0, 3);
    net->kv[3].address = net->nodes[2].address;
    net_want(net, 0, 3);
    net_expect_log(net, 0, "up:3>weft");
    assert_int_equal(net->nodes[0].resolves, 1);
    assert_int_equal(drops(net, 1, SHUFFLE_DROP_GREET), 1);
}

POOL_TEST(a_newer_generation_ends_the_old_link)
{
    struct net *net = begin(2, true);

    net_want(net, 0, 2);
    net_take_log(net, 0);
    net->kv[2].generation++;
    net_report(net, 0, 2);
    net_expect_log(net, 0, "down:2>generation");
}

/* The peer does not know the new generation from gossip yet. */
POOL_TEST(a_restarted_node_is_welcomed_at_once)
{
    struct net *net = begin(2, true);
    struct shuffle_pool_options options = net_options(1);

    net_kill(net, 0);
    options.generation++;
    net_add_with(net, 0, options, (size_t)128 << 20);
    net_report(net, 0, 2);
    net_want(net, 0, 2);
    net_expect_log(net, 0, "up:2>weft");
}

POOL_TEST(wildcards_and_our_own_address_are_no_targets)
{
    struct net *net = begin(2, true);
    struct addr own = net->nodes[0].address;
    struct addr wildcard = addr_ipv4(0, 0, 0, 0, 4000);

    assert_int_equal(shuffle_pool_register(pool_of(net, 0), net->now_ms, 2, &own), ERR_INVALID);
    assert_int_equal(
            shuffle_pool_register(pool_of(net, 0), net->now_ms, 2, &wildcard), ERR_INVALID);
    net->kv[2].address = wildcard;
    net_report(net, 0, 2);
    shuffle_pool_want(pool_of(net, 0), net->now_ms, 2);
    net_advance(net, 3000);
    net_expect_log(net, 0, "unreachable:2:-5");
}

POOL_TEST(facts_about_this_node_are_ignored)
{
    struct net *net = begin(2, true);

    assert_int_equal(shuffle_pool_update_remote(pool_of(net, 0), net->now_ms, &net->kv[1]), 0);
    assert_int_equal(pool_of(net, 0)->remotes.count, 1);
}

POOL_TEST(a_removed_member_is_unknown_again)
{
    struct net *net = begin(2, true);

    shuffle_pool_remove_remote(pool_of(net, 0), net->now_ms, 2);
    assert_int_equal(pool_of(net, 0)->remotes.count, 0);
    assert_int_equal(send_batch(net, 0, 2, 1), ERR_NOT_FOUND);
}

POOL_TEST(a_removed_member_is_unknown_while_its_link_is_up)
{
    struct net *net = begin(2, false);

    assert_int_equal(send_batch(net, 0, 2, 1), 0);
    net_run(net);
    assert_int_equal(send_batch(net, 0, 2, 1), 0);
    shuffle_pool_remove_remote(pool_of(net, 0), net->now_ms, 2);
    assert_int_equal(pool_of(net, 0)->links_count, 1);
    assert_int_equal(send_batch(net, 0, 2, 1), ERR_NOT_FOUND);
}

/* --- limits and memory --- */

/* Node 9 with these limits. */
static struct net *begin_limited(uint32_t links_max, uint32_t per_host_max)
{
    struct shuffle_pool_options options = net_options(9);
    struct net *net = begin_empty();

    options.links_max = links_max;
    options.links_per_host_max = per_host_max;
    net_add_with(net, 0, options, (size_t)128 << 20);
    return net;
}

/* The peer's link is up, and from LaminarDB: it may be idle for any time. */
static struct wire *laminar_connects(struct net *net, uint8_t host)
{
    struct wire *wire = peer_connects_from(net, 0, addr_ipv4(10, 1, 1, host, 777));

    if (!peer_is_closed(wire)) {
        peer_writes(net, wire, HELLO_3 BARRIER_HEX);
    }
    return wire;
}

POOL_TEST(connections_are_limited_in_total_and_per_address)
{
    struct net *net = begin_limited(8, 2);

    for (uint8_t i = 0; i < 8; i++) {
        assert_int_equal(peer_is_closed(laminar_connects(net, i / 2)), i >= 6);
    }
    assert_int_equal(drops(net, 0, SHUFFLE_DROP_LINK_LIMIT), 2);

    net = begin_limited(8, 2);
    for (int i = 0; i < 3; i++) {
        assert_int_equal(peer_is_closed(laminar_connects(net, 1)), i == 2);
    }
    assert_int_equal(drops(net, 0, SHUFFLE_DROP_HOST_LIMIT), 1);
}

POOL_TEST(an_unfinished_handshake_gives_way_to_a_new_connection)
{
    struct wire *wires[8];

    for (int has_hello = 0; has_hello <= 1; has_hello++) {
        for (uint8_t hosts = 1; hosts <= 8; hosts += 7) {
            struct net *net = begin_limited(8, 3);

            for (uint8_t i = 0; i < 8; i++) {
                wires[i] = peer_connects_from(net, 0, addr_ipv4(10, 1, 1, i % hosts, 777));
                if (has_hello != 0) {
                    peer_writes(net, wires[i], hello_7);
                }
                net_advance(net, 1);
            }
            assert_true(peer_is_closed(wires[0]));
            assert_false(peer_is_closed(wires[7]));
            assert_false(peer_is_closed(laminar_connects(net, 0)));
        }
    }
}

POOL_TEST(an_idle_weft_peer_gives_way_to_a_new_connection)
{
    struct net *net = begin_limited(8, 1);
    struct addr host = addr_ipv4(10, 1, 1, 1, 777);
    struct wire *idle = peer_connects_from(net, 0, host);

    peer_writes(net, idle, hello_7);
    peer_writes(net, idle, greet_7_9);
    net_advance(net, 2999);
    assert_true(peer_is_closed(peer_connects_from(net, 0, host)));
    net_run(net);
    assert_false(peer_is_closed(idle));
    net_advance(net, 1);
    assert_true(peer_is_closed(peer_connects_from(net, 0, host)));
    net_run(net);
    assert_true(peer_is_closed(idle));
    assert_false(peer_is_closed(peer_connects_from(net, 0, host)));
}

POOL_TEST(long_frames_wait_for_memory_first_come_first_served)
{
    struct net *net = begin(1, false);
    struct wire *wires[4];
    size_t left = (size_t)40 * 1024 * 1024;
    uint8_t *piece = calloc(1, left);

    assert_non_null(piece);
    for (int i = 0; i < 4; i++) {
        char hello[] = HELLO_3;

        hello[13] = (char)('3' + i);
        wires[i] = peer_connects(net, 0);
        peer_writes(net, wires[i], hello);
        /* 40 MiB of VnodeData: two of them fit into what 128 MiB leave. */
        peer_writes(net, wires[i], "02800005 05 2a000000 ffffffff 01000000 00 00");
    }
    assert_false(wires[1]->unread[1]);
    assert_true(wires[2]->unread[1]);
    assert_true(wires[3]->unread[1]);
    stranger_says_bytes(net, wires[3], bytes_of(piece, left));
    assert_true(net->nodes[0].used_max <= (size_t)128 << 20);
    stranger_says_bytes(net, wires[0], bytes_of(piece, left - 10));
    assert_false(wires[2]->unread[1]);
    assert_true(wires[3]->unread[1]);
    stranger_says_bytes(net, wires[1], bytes_of(piece, left - 10));
    assert_false(wires[3]->unread[1]);
    assert_contains(net_take_log(net, 0), "05:6:41943044");
    free(piece);
}

/* Its memory is part of the stream's credit. */
POOL_TEST(a_weft_frame_does_not_wait_behind_others)
{
    struct net *net = begin_9();
    static uint8_t data[100 << 10] = {0x00, 0x01, 0x8f, 0xfc, SHUFFLE_TAG_DATA};
    struct wire *wires[4];

    for (int i = 0; i < 3; i++) { /* of 64 MiB each */
        wires[i] = hello_connects(net);
        peer_writes(net, wires[i], "04000001 05 2a000000 ffffffff");
    }
    assert_true(wires[2]->unread[1]);
    wires[3] = weft_connects(net);
    net_take_log(net, 0);
    stranger_says_bytes(net, wires[3], bytes_of(data, 50 << 10));
    stranger_says_bytes(net, wires[3], bytes_of(data + (50 << 10), 50 << 10));
    assert_int_equal(net->nodes[0].frames, 1);
}

/* Each keeps one read of its frame while there is memory. */
POOL_TEST(a_long_frame_that_cannot_even_wait_ends_its_connection)
{
    struct net *net = begin_empty();
    struct shuffle_pool_options options = net_options(1);
    static uint8_t read[128 << 10] = {0x00, 0x80, 0x00, 0x05, SHUFFLE_TAG_VNODE_DATA};
    struct wire *wires[4];

    options.reserve_bytes = 512 << 10;
    net_add_with(net, 0, options, (size_t)1 << 20);
    for (int i = 0; i < 4; i++) {
        wires[i] = hello_connects(net);
        stranger_says_bytes(net, wires[i], bytes_of(read, sizeof(read)));
        assert_int_equal(peer_is_closed(wires[i]), i >= 2);
    }
    assert_int_equal(drops(net, 0, SHUFFLE_DROP_MEMORY), 2);
}

/* Each greets and then leaves most of a frame unsent. */
POOL_TEST(unfinished_frames_take_no_memory_from_control)
{
    struct net *net = begin_9();
    static uint8_t read[40000] = {0x00, 0x00, 0xff, 0x00, SHUFFLE_TAG_VNODE_DATA};
    struct wire *wire;

    for (int i = 0; i < 200; i++) {
        struct addr from = addr_ipv4(10, 1, 0, (uint8_t)i, 1);

        wire = peer_connects_from(net, 0, from);
        peer_writes(net, wire, HELLO_3);
        stranger_says_bytes(net, wire, bytes_of(read, sizeof(read)));
        assert_false(peer_is_closed(wire));
    }
    assert_int_equal(pool_of(net, 0)->control_reserve.used_bytes, 0);
    assert_int_equal(drops(net, 0, SHUFFLE_DROP_MEMORY), 0);
}

/* A long frame with its memory, and a short one. */
POOL_TEST(a_frame_without_progress_ends_its_link)
{
    static const char *const beginnings[] = {
            "02800005 05 2a000000 ffffffff", "00010000 05 2a000000 ffffffff"};
    struct net *net = begin(1, false);

    for (int i = 0; i < 2; i++) {
        struct wire *wire = hello_connects(net);
        peer_writes(net, wire, beginnings[i]);
        expect_closed_after(net, wire, 10000);
        assert_int_equal(drops(net, 0, SHUFFLE_DROP_UNFINISHED), i + 1);
        assert_int_equal(net->nodes[0].budget.used_bytes, 16 << 20);
    }
}

/* This many bytes of a frame of 40 MiB, or of a short one, arrive every nine
 * seconds. */
static bool comes_whole(const char *beginning, size_t bytes)
{
    struct net *net = begin(1, false);
    struct wire *wire = peer_connects(net, 0);
    uint8_t *piece = calloc(1, bytes);
    bool is_whole;

    assert_non_null(piece);
    peer_writes(net, wire, HELLO_3);
    peer_writes(net, wire, beginning);
    while (net->nodes[0].frames == 0 && !peer_is_closed(wire)) {
        net_advance(net, 9000);
        stranger_says_bytes(net, wire, bytes_of(piece, bytes));
    }
    is_whole = net->nodes[0].frames > 0;
    free(piece);
    return is_whole;
}

POOL_TEST(a_frame_that_grows_too_slowly_ends_its_link)
{
    assert_false(comes_whole("02800005 05 2a000000 ffffffff 01000000", 1));
    assert_false(comes_whole("02800005 05 2a000000 ffffffff 01000000", 65536));
    assert_true(comes_whole("02800005 05 2a000000 ffffffff 01000000", 1 << 20));
    assert_false(comes_whole("00010000 05 2a000000 ffffffff 01000000", 1));
    assert_true(comes_whole("00010000 05 2a000000 ffffffff 01000000", 32768));
}

POOL_TEST(a_frame_does_not_time_out_while_its_link_is_paused)
{
    struct net *net = begin(1, false);
    struct wire *wire = hello_connects(net);

    peer_writes(net, wire, "00010000 05 2a000000 ffffffff");
    shuffle_pool_pause(pool_of(net, 0), net->now_ms, wire->link[1], true);
    net_advance(net, 60000);
    shuffle_pool_pause(pool_of(net, 0), net->now_ms, wire->link[1], false);
    expect_closed_after(net, wire, 10000);
}

POOL_TEST(no_memory_is_reserved_before_hello)
{
    struct net *net = begin(1, false);
    struct wire *wire = peer_connects(net, 0);

    peer_writes(net, wire, "02800005 05 2a000000 ffffffff");
    assert_true(peer_is_closed(wire));
    assert_int_equal(drops(net, 0, SHUFFLE_DROP_NO_HELLO), 1);
}

POOL_TEST(a_weft_frame_above_1_mib_is_refused_at_its_length)
{
    struct net *net = begin_9();
    struct wire *wire = weft_connects(net);

    peer_writes(net, wire, "00100001 34 00");
    net_expect_log(net, 0, "up:7<weft down:7<protocol");
    assert_int_equal(drops(net, 0, SHUFFLE_DROP_TOO_LONG), 1);
}

/* --- shutdown --- */

POOL_TEST(leaving_sends_close_and_waits_for_the_peer)
{
    struct net *net = begin(3, true);

    shuffle_pool_want(pool_of(net, 0), net->now_ms, 2);
    net_want(net, 2, 1);
    net_take_log(net, 0);
    net_take_log(net, 1);
    net_take_log(net, 2);
    shuffle_pool_leave(pool_of(net, 0), net->now_ms);
    net_expect_log(net, 0, "down:2>leaving down:3<leaving");
    net_expect_log(net, 1, "down:1<leaving");
    net_expect_log(net, 2, "down:1>leaving");
    assert_int_equal(pool_of(net, 0)->links_count, 0);
    assert_int_equal(send_batch(net, 0, 3, 1), ERR_IO);
    assert_true(peer_connects(net, 0)->pipe[1].ended);
    assert_int_equal(drops(net, 0, SHUFFLE_DROP_LEAVING), 1);
}

POOL_TEST(every_reason_has_a_name_from_the_start)
{
    for (int i = 0; i < SHUFFLE_DROP_COUNT; i++) {
        const char *name = shuffle_drop_name((enum shuffle_drop)i);

        assert_non_null(name);
        for (int j = 0; j < i; j++) {
            assert_string_not_equal(name, shuffle_drop_name((enum shuffle_drop)j));
        }
    }
    for (int i = 0; i < SHUFFLE_CLOSE_OTHER; i++) {
        const char *word = shuffle_close_reason_word((enum shuffle_close_reason)i);

        assert_int_equal(shuffle_close_reason_parse(bytes_text(word)),
                i == SHUFFLE_CLOSE_NONE ? SHUFFLE_CLOSE_OTHER : i);
    }
}

/* The reader of a frame may reject it after the link has ended. */
POOL_TEST(a_frame_can_be_rejected_by_its_reader)
{
    static const struct {
        void (*judge)(struct shuffle_pool *pool, uint64_t now_ms, uint32_t number);
        enum shuffle_drop drop;
    } ROWS[] = {{shuffle_pool_reject, SHUFFLE_DROP_WRONG_STATE},
            {shuffle_pool_no_memory, SHUFFLE_DROP_MEMORY}};

    for (size_t i = 0; i < 2; i++) {
        struct net *net = begin(2, false);
        struct shuffle_pool *pool = pool_of(net, 0);

        assert_int_equal(send_batch(net, 1, 1, 7), 0);
        net_run(net);
        assert_int_equal(pool->links_count, 1);
        ROWS[i].judge(pool, net->now_ms, net->nodes[0].last.link);
        ROWS[i].judge(pool, net->now_ms, 0x770000); /* no such link */
        net_run(net);
        net_advance(net, 2000);
        assert_int_equal(pool->links_count, 0);
        assert_int_equal(pool->drops[ROWS[i].drop], 1);
    }
}

POOL_TEST(counters_add_up_per_peer)
{
    struct net *net = begin(2, false);
    const struct shuffle_remote *remote;

    send_batch(net, 0, 2, 1);
    net_run(net);
    net_kill(net, 1);
    net_run(net);
    remote = pool_of(net, 0)->remotes.items[0];
    assert_int_equal(remote->id, 2);
    assert_int_equal(remote->count.frames_out, 2);
    assert_int_equal(pool_of(net, 0)->count.frames_out, 2);
    assert_int_equal(remote->count.bytes_out, 13 + 321);
    assert_int_equal(pool_of(net, 0)->count.bytes_out, 334);
}
