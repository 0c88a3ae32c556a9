/* Frames and connections between nodes: docs/internals/transport.md, from "Frames" on. */
#include "tests/unit/shuffle/link/pool_fixture.h"

#include "base/macros.h"

/* --- frames --- */

POOL_TEST(frames_cross_bit_for_bit_and_in_order)
{
    struct net *net = begin(2, false);
    const struct pipe *pipe;

    assert_int_equal(send_batch(net, 0, 2, 42), 0);
    send_barrier(net, 0, 2);
    assert_int_equal(net_hello(pool_of(net, 0), net->now_ms, 2, 0xDEADBEEF, NULL), 0);
    net_expect_log(net, 1, "up:1<laminar 05:1:316 02:1:24 04:1:8");
    pipe = &net->wires[0].pipe[0];
    assert_memory_equal(pipe->bytes,
            "\0\0\0\x09\x04\x01\0\0\0\0\0\0\0"
            "\0\0\x01\x3d\x05\x2a\0\0\0",
            13 + 9);
    assert_memory_equal(pipe->bytes + 22, batch().data, 312);
    assert_memory_equal(pipe->bytes + 22 + 312,
            "\0\0\0\x19\x02\x11\0\0\0\0\0\0\0\x2a\0\0\0\0\0\0\0\x01\0\0\0\0\0"
            "\0\0"
            "\0\0\0\x09\x04\xef\xbe\xad\xde\0\0\0\0",
            29 + 13);
    assert_int_equal(pipe->size, 22 + 312 + 29 + 13);
}

POOL_TEST(a_close_ends_the_link_and_reports_peer_and_reason)
{
    struct net *net = begin(1, false);
    struct wire *wire = peer_connects(net, 0);

    peer_writes(net, wire, HELLO_3 BARRIER_HEX "00000009 ff 677261636566756c");
    net_expect_log(net, 0, "up:3<laminar 02:3:24 down:3<other");
    assert_true(peer_is_closed(wire));
    assert_string_equal(peer_received(wire), "");
}

POOL_TEST(the_text_of_close_comes_with_down)
{
    struct net *net = begin(1, false);
    struct wire *wire = hello_connects(net);
    struct shuffle_pool *pool = pool_of(net, 0);
    struct shuffle_pool_action action;
    bool was_told = false;

    shuffle_pool_received(
            pool, net->now_ms, wire->link[1], bytes_of("\0\0\0\x0d\xffleaving: bye", 17));
    while (shuffle_pool_next(pool, &action)) {
        if (action.type == SHUFFLE_POOL_DOWN) {
            assert_int_equal(action.reason, SHUFFLE_CLOSE_LEAVING);
            assert_int_equal(action.node, 3);
            assert_string_equal(action.text, "leaving: bye");
            was_told = true;
        }
    }
    assert_true(was_told);
    wire->link[1] = 0;
}

struct malformed {
    const char *name;
    const char *hex;
    enum shuffle_drop drop;
    const char *class;
};

static const struct malformed malformed_table[] = {
        {"zero length", "00000000", SHUFFLE_DROP_EMPTY, "invalid data"},
        {"64 MiB and 1 announced", "04000002", SHUFFLE_DROP_TOO_LONG, "invalid input"},
        {"barrier of 23", "00000018 02 1100000000000000 2a00000000000000 01000000000000",
                SHUFFLE_DROP_BARRIER, "invalid data"},
        {"barrier of 25",
                "0000001a 02 1100000000000000 2a00000000000000 "
                "010000000000000000",
                SHUFFLE_DROP_BARRIER, "invalid data"},
        {"barrier of 100000", "000186a1 02", SHUFFLE_DROP_BARRIER, "invalid data"},
        {"hello of 7", "00000008 04 01000000000000", SHUFFLE_DROP_HELLO, "invalid data"},
        {"vnode data of 3", "00000004 05 000000", SHUFFLE_DROP_VNODE_DATA, "invalid data"},
        {"vnode data without Arrow", "00000005 05 2a000000", SHUFFLE_DROP_ARROW, "invalid data"},
        {"vnode data of junk", "0000000d 05 2a000000 ffffffff ffffff00", SHUFFLE_DROP_ARROW,
                "invalid data"},
        {"Arrow that ends at once", "0000000d 05 2a000000 ffffffff 00000000", SHUFFLE_DROP_ARROW,
                "invalid data"},
        {"close with broken UTF-8", "00000003 ff c328", SHUFFLE_DROP_CLOSE, "invalid data"},
        {"unknown tag", "00000001 7f", SHUFFLE_DROP_TAG, "invalid data"},
        {"the reserved tag 01", "00000001 01", SHUFFLE_DROP_TAG, "invalid data"},
        {"the reserved tag 03", "00000009 03 0000000000000000", SHUFFLE_DROP_TAG, "invalid data"},
        {"a Weft frame without greeting",
                "0000000d 35 0100000002000000000000"
                "00",
                SHUFFLE_DROP_WRONG_STATE, "protocol"},
};

/* After VnodeData a link uses the fast path for more of it. */
static void expect_malformed(const struct malformed *row, bool follows_data)
{
    struct net *net = begin(1, false);
    struct wire *wire = peer_connects(net, 0);

    print_message("  %s\n", row->name);
    peer_writes(net, wire, HELLO_3 BARRIER_HEX);
    if (follows_data) {
        peer_writes(net, wire, "0000000e 05 2a000000 ffffffff 01000000 00");
    }
    net_take_log(net, 0);
    peer_writes(net, wire, row->hex);
    net_expect_log(net, 0, "down:3<protocol");
    assert_true(peer_is_closed(wire));
    assert_string_equal(peer_received(wire), "");
    assert_int_equal(drops(net, 0, row->drop), 1);
    assert_string_equal(shuffle_drop_class(row->drop), row->class);
}

POOL_TEST(malformed_frames_end_the_link_with_their_class)
{
    for (size_t i = 0; i < COUNT_OF(malformed_table); i++) {
        expect_malformed(&malformed_table[i], false);
        expect_malformed(&malformed_table[i], true);
    }
}

/* Frames as on the wire, in the order in which the pool returned them. */
struct collected {
    uint8_t bytes[4096];
    size_t size;
};

static void collect(struct collected *c, const struct frame *frame)
{
    assert_true(c->size + FRAME_HEADER_BYTES + frame->payload.size <= sizeof(c->bytes));
    frame_put_header(c->bytes + c->size, frame->tag, frame->payload.size);
    memcpy(c->bytes + c->size + FRAME_HEADER_BYTES, frame->payload.data, frame->payload.size);
    c->size += FRAME_HEADER_BYTES + frame->payload.size;
}

/* One read, in memory of its exact size. */
static void read_and_collect(
        struct net *net, const struct wire *wire, struct bytes bytes, struct collected *c)
{
    struct shuffle_pool *pool = pool_of(net, 0);
    uint8_t *read = malloc(bytes.size + 1);
    struct shuffle_pool_action action;

    assert_non_null(read);
    memcpy(read + 1, bytes.data, bytes.size);
    shuffle_pool_received(pool, net->now_ms, wire->link[1], bytes_of(read + 1, bytes.size));
    while (shuffle_pool_next(pool, &action)) {
        if (action.type == SHUFFLE_POOL_LAMINAR) {
            assert_int_equal(action.node, 3);
            assert_int_equal(action.link, wire->link[1]);
            collect(c, &(struct frame){action.tag, action.payload});
        }
    }
    free(read);
}

/* The output for consecutive small frames, mixed with others. */
static struct bytes write_small_frames(struct net *net)
{
    static const size_t sizes[] = {9, 10, 64, 1, 312, 12};
    struct shuffle_pool *pool = pool_of(net, 0);
    const struct pipe *pipe = &net->wires[0].pipe[0];
    size_t before;

    assert_int_equal(send_batch(net, 0, 2, 1), 0);
    net_run(net);
    before = pipe->size;
    for (uint32_t i = 0; i < 6; i++) {
        uint8_t body[8 + 312] = "\xff\xff\xff\xff\x01";

        memset(body + 8, (int)i, sizes[i]);
        assert_int_equal(shuffle_pool_vnode_data(
                                 pool, net->now_ms, 2, i, bytes_of(body, 8 + sizes[i]), NULL, NULL),
                0);
        if (i == 3) {
            send_barrier(net, 0, 2);
        }
    }
    net_run(net);
    assert_int_equal(net->nodes[1].frames, 1 + 6 + 1);
    return bytes_of(pipe->bytes + before, pipe->size - before);
}

POOL_TEST(small_frames_cut_at_every_byte_arrive_as_they_were)
{
    static uint8_t sent[4096];
    struct net *net = begin(2, false);
    struct bytes small = write_small_frames(net);
    size_t size = small.size;

    assert_true(size <= sizeof(sent));
    memcpy(sent, small.data, size);
    for (size_t cut = 0; cut <= size; cut++) {
        struct collected got = {.size = 0};
        struct wire *wire;

        net = begin(1, false);
        wire = peer_connects(net, 0);
        peer_writes(net, wire, HELLO_3 "0000000e 05 2a000000 ffffffff 01000000 00");
        read_and_collect(net, wire, bytes_of(sent, cut), &got);
        read_and_collect(net, wire, bytes_of(sent + cut, size - cut), &got);
        assert_int_equal(got.size, size);
        assert_memory_equal(got.bytes, sent, size);
    }
}

POOL_TEST(a_frame_cut_at_every_byte_is_an_unexpected_end)
{
    static const char session[] = "\0\0\0\x09\x04\x03\0\0\0\0\0\0\0"
                                  "\0\0\0\x19\x02\x11\0\0\0\0\0\0\0\x2a\0\0\0\0\0\0\0\x01\0\0\0\0\0"
                                  "\0\0"
                                  "\0\0\0\x09\xffgraceful";

    assert_int_equal(sizeof(session) - 1, 55);
    for (size_t cut = 0; cut < 55; cut++) {
        struct net *net = begin(1, false);
        struct wire *wire = peer_connects(net, 0);
        bool is_boundary = cut == 0 || cut == 13 || cut == 42;

        stranger_says_bytes(net, wire, bytes_of(session, cut));
        stranger_ends(net, wire);
        assert_true(peer_is_closed(wire));
        assert_int_equal(drops(net, 0, SHUFFLE_DROP_TRUNCATED), is_boundary ? 0 : 1);
        net_expect_log(net, 0,
                cut < 42    ? ""
                : cut == 42 ? "up:3<laminar 02:3:24 down:3<ended"
                            : "up:3<laminar 02:3:24 "
                              "down:3<ended");
    }
    assert_string_equal(shuffle_drop_class(SHUFFLE_DROP_TRUNCATED), "unexpected EOF");
}

POOL_TEST(exactly_64_mib_is_sent_and_taken_and_one_more_is_not)
{
    struct net *net = begin(2, false);
    size_t size = (size_t)64 * 1024 * 1024 - 4;
    uint8_t *body = calloc(1, size + 1);
    struct error err;

    assert_non_null(body);
    memcpy(body, "\xff\xff\xff\xff\x01\0\0\0", 8);
    assert_int_equal(send_body(net, 2, bytes_of(body, size + 1), &err), ERR_INVALID);
    net_run(net);
    assert_int_equal(net->wires_count, 0);
    assert_int_equal(send_body(net, 2, bytes_of(body, size), &err), 0);
    net_expect_log(net, 1, "up:1<laminar 05:1:67108864");
    assert_int_equal(net->nodes[1].budget.used_bytes, 16 << 20);
    free(body);
}

POOL_TEST(a_block_is_sent_without_a_copy_or_left_unchanged)
{
    struct net *net = begin(2, false);
    struct net_node *node = &net->nodes[0];
    size_t size = 3 << 20;
    struct block *own = block_new(&node->blocks, size);
    struct error err;

    assert_non_null(own);
    node->budget.max_bytes = node->budget.used_bytes; /* none for a copy */
    memset(block_end(own), 0, size);
    memcpy(block_end(own), "\xff\xff\xff\xff\x01\0\0\0", 8);
    block_grow(own, size);
    assert_int_equal(shuffle_pool_vnode_data(
                             pool_of(net, 0), net->now_ms, 99, 1, block_bytes(own), own, &err),
            ERR_NOT_FOUND);
    assert_int_equal(own->size, size);
    assert_int_equal(shuffle_pool_vnode_data(
                             pool_of(net, 0), net->now_ms, 2, 1, block_bytes(own), own, &err),
            0);
    net_expect_log(net, 1, "up:1<laminar 05:1:3145732");
    assert_int_equal(node->budget.used_bytes, 16 << 20);
}

/* --- the pool of connections --- */

POOL_TEST(hello_identifies_the_peer_and_a_later_one_is_delivered)
{
    struct net *net = begin(2, false);

    assert_int_equal(net_hello(pool_of(net, 0), net->now_ms, 2, 1234, NULL), 0);
    net_expect_log(net, 1, "up:1<laminar 04:1:8");
}

POOL_TEST(four_messages_keep_their_order_on_one_connection)
{
    struct net *net = begin(2, false);

    send_batch(net, 0, 2, 1);
    net_run(net);
    net_hello(pool_of(net, 0), net->now_ms, 2, 9, NULL);
    send_barrier(net, 0, 2);
    send_batch(net, 0, 2, 2);
    net_expect_log(net, 1, "up:1<laminar 05:1:316 04:1:8 02:1:24 05:1:316");
    assert_int_equal(pool_of(net, 0)->links_count, 1);
    net_expect_log(net, 0, "up:2>laminar barrier:2:0");
}

POOL_TEST(frames_for_several_peers_each_go_their_own_way)
{
    struct net *net = begin(3, false);

    for (uint32_t i = 0; i < 3; i++) {
        assert_int_equal(send_batch(net, 0, 2, 1), 0);
        assert_int_equal(send_batch(net, 0, 3, 1), 0);
        assert_int_equal(send_batch(net, 0, 3, 1), 0);
        net_run(net);
    }
    net_expect_log(net, 1, "up:1<laminar 05:1:316 05:1:316 05:1:316");
    net_expect_log(net, 2,
            "up:1<laminar 05:1:316 05:1:316 05:1:316 05:1:316 05:1:316 "
            "05:1:316");
}

/* In LaminarDB `receive` waits for one message and `drain_available` takes all that
 * have arrived. */
POOL_TEST(next_is_receive_and_drain_available_in_one)
{
    struct net *net = begin(1, false);
    struct wire *wire = peer_connects(net, 0);
    struct shuffle_pool *pool = pool_of(net, 0);
    struct shuffle_pool_action action;
    uint8_t read[3 * 13];

    peer_writes(net, wire, HELLO_3 " 00000009 04 0100000000000000");
    net_expect_log(net, 0, "up:3<laminar 04:3:8");
    assert_false(shuffle_pool_next(pool, &action));
    for (uint8_t i = 0; i < 3; i++) {
        memcpy(read + 13 * i, "\0\0\0\x09\x04\0\0\0\0\0\0\0\0", 13);
        read[13 * i + 5] = i;
    }
    shuffle_pool_received(pool, net->now_ms, wire->link[1], bytes_of(read, sizeof(read)));
    for (uint8_t i = 0; i < 3; i++) {
        assert_true(shuffle_pool_next(pool, &action));
        assert_int_equal(action.type, SHUFFLE_POOL_LAMINAR);
        assert_int_equal(action.node, 3);
        assert_int_equal(action.payload.data[0], i);
    }
    assert_false(shuffle_pool_next(pool, &action));
}

POOL_TEST(an_unknown_peer_is_not_found)
{
    struct net *net = begin(1, false);
    struct error err;

    assert_int_equal(send_body(net, 99, batch(), &err), ERR_NOT_FOUND);
    assert_string_equal(err.text, "node 99 is unknown");
    shuffle_pool_want(pool_of(net, 0), net->now_ms, 99);
    send_barrier(net, 0, 99);
    net_expect_log(net, 0, "unreachable:99:-5 barrier:99:-5");
}

POOL_TEST(an_unpublished_address_is_waited_for_and_reported)
{
    struct net *net = begin(2, true);

    net->kv[2].address = (struct addr){.family = ADDR_NONE};
    net_report(net, 0, 2);
    shuffle_pool_want(pool_of(net, 0), net->now_ms, 2);
    net_advance(net, 2999);
    assert_int_equal(net->nodes[0].resolves, 1);
    net_expect_log(net, 0, "");
    net_advance(net, 1);
    net_expect_log(net, 0, "unreachable:2:-5");
    net->kv[2].address = net->nodes[1].address;
    net_report(net, 0, 2);
    net_expect_log(net, 0, "up:2>weft");
}

POOL_TEST(an_address_is_resolved_on_first_contact)
{
    struct net *net = begin(1, false);
    struct shuffle_remote_facts known = {.id = 2, .generation = 5};

    net_add(net, 1);
    net->kv[2].speaks_weft = false;
    shuffle_pool_update_remote(pool_of(net, 0), net->now_ms, &known);
    assert_int_equal(send_batch(net, 0, 2, 7), 0);
    net_run(net);
    assert_int_equal(net->nodes[0].resolves, 1);
    net_expect_log(net, 1, "up:1<laminar 05:1:316");
    send_batch(net, 0, 2, 7);
    net_run(net);
    assert_int_equal(net->nodes[0].resolves, 1);
}

POOL_TEST(a_peer_that_went_away_is_reached_again_at_its_new_address)
{
    struct net *net = begin(2, false);
    struct addr address = addr_ipv4(10, 0, 0, 77, 7777);
    struct shuffle_info row;

    send_batch(net, 0, 2, 7);
    net_run(net);
    net_kill(net, 1);
    net_expect_log(net, 0, "up:2>laminar down:2>ended");
    net_add(net, 1);
    net->nodes[1].address = address;
    net->kv[2].address = (struct addr){.family = ADDR_NONE};
    assert_int_equal(shuffle_pool_register(pool_of(net, 0), net->now_ms, 2, &address), 0);
    assert_int_equal(send_batch(net, 0, 2, 7), 0);
    net_expect_log(net, 1, "up:1<laminar 05:1:316");
    assert_int_equal(pool_of(net, 0)->links_count, 1);
    assert_true(shuffle_info_at(pool_of(net, 0), 0, &row));
    assert_int_equal(row.reconnects, 1);
}

POOL_TEST(both_directions_use_two_connections)
{
    struct net *net = begin(2, false);

    send_batch(net, 0, 2, 1);
    send_batch(net, 0, 2, 2);
    net_hello(pool_of(net, 1), net->now_ms, 1, 2, NULL);
    send_batch(net, 0, 2, 3);
    net_expect_log(net, 1, "up:1>laminar up:1<laminar 05:1:316 05:1:316 05:1:316");
    net_expect_log(net, 0, "up:2>laminar up:2<laminar 04:2:8");
}

POOL_TEST(a_barrier_reaches_every_peer)
{
    struct net *net = begin(3, false);
    struct shuffle_wire_barrier barrier = {
            .cut_id = 17, .epoch = 42, .flags = SHUFFLE_FLAG_FULL_SNAPSHOT};
    const uint64_t peers[] = {2, 3};

    net_barrier(pool_of(net, 0), net->now_ms, peers, 2, &barrier);
    net_expect_log(net, 0, "up:2>laminar barrier:2:0 up:3>laminar barrier:3:0");
    for (int i = 1; i <= 2; i++) {
        net_expect_log(net, i, "up:1<laminar 02:1:24");
    }
}

POOL_TEST(a_changed_address_is_found_through_the_kv_alone)
{
    struct net *net = begin(2, false);

    send_batch(net, 0, 2, 7);
    net_run(net);
    net_advance(net, 60000);
    net_kill(net, 1);
    net_run(net);
    net_take_log(net, 0);
    net_add(net, 1);
    net->nodes[1].address = addr_ipv4(10, 0, 0, 77, 7777);
    net->kv[2].address = net->nodes[1].address;
    net->kv[2].speaks_weft = false;
    /* Node 1 still has the old address: it is refused, so node 1 resolves again. */
    assert_int_equal(send_batch(net, 0, 2, 7), 0);
    net_run(net);
    assert_int_equal(net->nodes[0].resolves, 1);
    net_expect_log(net, 0, "up:2>laminar");
    net_expect_log(net, 1, "up:1<laminar 05:1:316");
}

POOL_TEST(a_stuck_consumer_bounds_memory_and_harms_nobody_else)
{
    struct net *net = begin(3, false);
    static uint8_t body[64 * 1024];
    int refused = 0;

    memcpy(body, "\xff\xff\xff\xff\x01\0\0\0", 8);
    shuffle_pool_pause_laminar(pool_of(net, 1), net->now_ms, true);
    for (int i = 0; i < 1000; i++) {
        refused += send_body(net, 2, bytes_of(body, sizeof(body)), NULL) == ERR_FULL;
        net_run(net);
    }
    assert_true(refused > 0);
    assert_true(net->nodes[0].used_max <= (size_t)(16 + 16 + 1) * 1024 * 1024);
    assert_true(net->nodes[1].used_max <= (size_t)(16 + 1) * 1024 * 1024);
    assert_int_equal(drops(net, 0, SHUFFLE_DROP_QUEUE), refused);
    assert_int_equal(send_body(net, 3, bytes_of(body, sizeof(body)), NULL), 0);
    net_expect_log(net, 2, "up:1<laminar 05:1:65540");
    shuffle_pool_pause_laminar(pool_of(net, 1), net->now_ms, false);
    net_run(net);
    assert_int_equal(net->nodes[1].frames, 1000 - refused);
    assert_int_equal(net->nodes[0].budget.used_bytes, 16 << 20);
}

/* Small and large frames, to a peer that is being connected and to one that is up. */
POOL_TEST(a_queue_holds_512_kib)
{
    static const size_t sizes[] = {64, 1000, 24 << 10, 200 << 10};
    static uint8_t body[200 << 10] = "\xff\xff\xff\xff\x01";

    for (size_t i = 0; i < COUNT_OF(sizes); i++) {
        struct net *net = begin(2, false);
        size_t frame_bytes = FRAME_HEADER_BYTES + SHUFFLE_VNODE_HEAD_BYTES + sizes[i];
        uint64_t sent = 0;

        for (uint64_t full = 1; full <= 2; full++) {
            while (send_body(net, 2, bytes_of(body, sizes[i]), NULL) == 0) {
                sent++;
            }
            assert_int_equal(sent, full * ((512 << 10) / frame_bytes));
            assert_int_equal(drops(net, 0, SHUFFLE_DROP_QUEUE), full);
            net_run(net);
            assert_int_equal(net->nodes[1].frames, sent);
        }
    }
}

/* Each source sends its placement to the peer before its records. */
POOL_TEST(many_sources_open_streams_behind_a_full_queue)
{
    struct net *net = begin(2, true);
    struct shuffle_pool *pool = pool_of(net, 0);
    static uint8_t body[96 << 10] = "\xff\xff\xff\xff\x01";
    uint32_t link = link_to_2(net);

    while (send_body(net, 2, bytes_of(body, sizeof(body)), NULL) == 0) {
    }
    for (int i = 0; i < 36; i++) {
        assert_int_equal(shuffle_pool_frame(pool, net->now_ms, link, SHUFFLE_TAG_OPEN,
                                 bytes_text(""), bytes_of(body, sizeof(body))),
                0);
    }
}

POOL_TEST(a_fan_out_with_one_unreachable_reaches_the_others)
{
    struct net *net = begin(4, false);
    struct shuffle_wire_barrier barrier = {.cut_id = 3, .epoch = 3};
    const uint64_t peers[] = {2, 3, 4};

    net->nodes[1].is_listening = false;
    net_barrier(pool_of(net, 0), net->now_ms, peers, 3, &barrier);
    net_expect_log(net, 0,
            "up:3>laminar barrier:3:0 up:4>laminar barrier:4:0 "
            "unreachable:2:-3 barrier:2:-3");
    net_expect_log(net, 2, "up:1<laminar 02:1:24");
    net_expect_log(net, 3, "up:1<laminar 02:1:24");
}

POOL_TEST(a_silent_connection_ends_at_the_hello_deadline)
{
    struct net *net = begin(1, false);
    struct wire *wire = peer_connects(net, 0);

    expect_closed_after(net, wire, 3000);
    assert_int_equal(drops(net, 0, SHUFFLE_DROP_HELLO_LATE), 1);
    net_expect_log(net, 0, "");
}

POOL_TEST(a_connection_without_a_frame_after_hello_ends)
{
    struct net *net = begin(1, false);
    struct wire *wire = hello_connects(net);

    expect_closed_after(net, wire, 30000);
    assert_int_equal(drops(net, 0, SHUFFLE_DROP_HELLO_LATE), 1);
}

POOL_TEST(a_half_hello_ends_at_the_same_deadline)
{
    struct net *net = begin(1, false);
    struct wire *wire = peer_connects(net, 0);

    for (int i = 0; i < 6; i++) {
        peer_writes(net, wire, i == 0 ? "00" : i < 3 ? "00" : "09");
        net_advance(net, 400);
    }
    net_advance(net, 600);
    assert_true(peer_is_closed(wire));
}

POOL_TEST(a_barrier_first_ends_at_once_and_delivers_nothing)
{
    struct net *net = begin(1, false);
    struct wire *wire = peer_connects(net, 0);

    peer_writes(net, wire, BARRIER_HEX);
    assert_true(peer_is_closed(wire));
    assert_int_equal(drops(net, 0, SHUFFLE_DROP_NO_HELLO), 1);
    net_expect_log(net, 0, "");
}

POOL_TEST(a_hello_with_an_invalid_id_is_rejected)
{
    static const char *const hellos[] = {
            "00000009 04 0000000000000000", "00000009 04 0100000000000000"};

    for (int i = 0; i < 2; i++) {
        struct net *net = begin(1, false);
        struct wire *wire = peer_connects(net, 0);

        peer_writes(net, wire, hellos[i]);
        assert_true(peer_is_closed(wire));
        assert_int_equal(drops(net, 0, SHUFFLE_DROP_HELLO_ID), 1);
    }
}

POOL_TEST(two_first_sends_share_one_connection)
{
    for (int weft = 0; weft <= 1; weft++) {
        struct net *net = begin(2, weft == 1);

        send_batch(net, 0, 2, 1);
        send_batch(net, 0, 2, 2);
        net_want(net, 0, 2);
        assert_int_equal(net->wires_count, 1);
        net_expect_log(
                net, 1, weft ? "up:1<weft 05:1:316 05:1:316" : "up:1<laminar 05:1:316 05:1:316");
    }
}

POOL_TEST(two_connections_of_one_laminar_id_are_both_read)
{
    struct net *net = begin(1, false);
    struct wire *first = hello_connects(net);
    struct wire *second = hello_connects(net);
    peer_writes(net, first, BARRIER_HEX);
    peer_writes(net, second, BARRIER_HEX);
    peer_writes(net, first, BARRIER_HEX);
    net_expect_log(net, 0, "up:3<laminar 02:3:24 up:3<laminar 02:3:24 02:3:24");
}

/* --- what a LaminarDB peer sees, in both directions --- */

POOL_TEST(a_laminar_acceptor_gets_its_frames_and_nothing_else)
{
    struct net *net = begin(1, false);
    struct wire *wire;

    shuffle_pool_register(pool_of(net, 0), net->now_ms, 3, &net->fake_peer_address);
    send_barrier(net, 0, 3);
    net_run(net);
    net_advance(net, 100000);
    wire = peer_accepts(net);
    assert_int_equal(shuffle_pool_frame(pool_of(net, 0), net->now_ms, wire->link[0],
                             SHUFFLE_TAG_CONTROL, bytes_text("\x01"), bytes_text("{}")),
            ERR_NOT_FOUND);
    shuffle_pool_stream_open(pool_of(net, 0), net->now_ms, wire->link[0], true);
    net_advance(net, 100000);
    assert_string_equal(peer_received(wire),
            "00000009040100000000000000"
            "000000190211000000000000002a000000000000000100000000000000");
    peer_writes(net, wire, HELLO_3);
    net_take_log(net, 0);
    peer_writes(net, wire, "00000009 ff 677261636566756c");
    net_expect_log(net, 0, "down:3>other");
}

POOL_TEST(nothing_is_written_back_before_greet)
{
    struct net *net = begin(1, false);
    struct wire *wire = hello_connects(net);

    net_advance(net, 20000);
    peer_writes(net, wire,
            BARRIER_HEX "00000001 80"
                        "00000009 21 0000000000000000");
    assert_true(peer_is_closed(wire));
    assert_string_equal(peer_received(wire), "");
    assert_int_equal(drops(net, 0, SHUFFLE_DROP_SKIPPED), 1);
    assert_int_equal(drops(net, 0, SHUFFLE_DROP_WRONG_STATE), 1);
}

POOL_TEST(leaving_says_nothing_to_a_laminar_connector)
{
    struct net *net = begin(1, false);
    struct wire *wire = peer_connects(net, 0);

    peer_writes(net, wire, HELLO_3 BARRIER_HEX);
    shuffle_pool_leave(pool_of(net, 0), net->now_ms);
    net_run(net);
    assert_true(peer_is_closed(wire));
    assert_string_equal(peer_received(wire), "");
    assert_int_equal(pool_of(net, 0)->links_count, 0);
}
