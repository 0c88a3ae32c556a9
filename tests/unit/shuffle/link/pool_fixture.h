/* The net of pool_harness.h that the tests of the pool use, and their common steps. */
#pragma once

#include "tests/unit/shuffle/link/pool_harness.h"

#include "shuffle/link/info.h"

static struct net fixture;

/* The 312 bytes of one record batch: x = 1, 2, 3. */
static const char arrow_hex[] =
        "ffffffff800000001000000000000a0010000e00070008000a00000000000001100000"
        "0000000400080008000000040008000000040000000100000014000000100014000400"
        "00000f0010000000080010000000100000001400000000000002180000000100000078"
        "0000000000000008000c000800070008000000000000014000000000000000ffffffff"
        "8800000014000000000000000c00160014000f00100004000c00000018000000000000"
        "00000000031000000004000a0018000c00080004000a00000014000000380000000300"
        "0000000000000000000002000000000000000000000000000000000000000000000000"
        "0000001800000000000000000000000100000003000000000000000000000000000000"
        "010000000000000002000000000000000300000000000000ffffffff00000000";

static inline struct bytes batch(void)
{
    static uint8_t arrow[312];

    return hex_decode(arrow_hex, arrow, sizeof(arrow));
}

static inline int end(void **state)
{
    net_close(&fixture);
    return 0;
}

/* An empty net, in place of the one before. */
static inline struct net *begin_empty(void)
{
    net_close(&fixture);
    net_init(&fixture);
    return &fixture;
}

/* Nodes 1 to count, which know each other as Weft or as LaminarDB nodes. */
static inline struct net *begin(int count, bool speaks_weft)
{
    struct net *net = begin_empty();

    for (int i = 0; i < count; i++) {
        net_add(net, i);
        net->kv[i + 1].speaks_weft = speaks_weft;
    }
    net_report_all(net);
    return net;
}

static inline struct shuffle_pool *pool_of(struct net *net, int index)
{
    return &net->nodes[index].pool;
}

static inline int send_batch(struct net *net, int from, uint64_t to, uint32_t vnode)
{
    return shuffle_pool_vnode_data(pool_of(net, from), net->now_ms, to, vnode, batch(), NULL, NULL);
}

/* The body of VnodeData, from node 1. */
static inline int send_body(struct net *net, uint64_t to, struct bytes body, struct error *err)
{
    return shuffle_pool_vnode_data(pool_of(net, 0), net->now_ms, to, 1, body, NULL, err);
}

static inline void send_barrier(struct net *net, int from, uint64_t to)
{
    struct shuffle_wire_barrier barrier = {
            .cut_id = 17, .epoch = 42, .flags = SHUFFLE_FLAG_FULL_SNAPSHOT};

    shuffle_pool_barrier(pool_of(net, from), net->now_ms, to, &barrier);
}

/* A LaminarDB peer connects, and sends its Hello. */
static inline struct wire *hello_connects(struct net *net)
{
    struct wire *wire = peer_connects(net, 0);

    peer_writes(net, wire, HELLO_3);
    return wire;
}

static inline uint64_t drops(struct net *net, int index, enum shuffle_drop drop)
{
    return pool_of(net, index)->drops[drop];
}

/* Node 1 connects to node 2. */
static inline uint32_t link_to_2(struct net *net)
{
    net_want(net, 0, 2);
    return shuffle_pool_link_to(pool_of(net, 0), 2);
}

/* The first node takes these actions after exactly that time, and none before. */
static inline void expect_after(struct net *net, uint64_t ms, const char *expected)
{
    net_advance(net, ms - 1);
    net_expect_log(net, 0, "");
    net_advance(net, 1);
    net_expect_log(net, 0, expected);
}

static inline void expect_closed_after(struct net *net, const struct wire *wire, uint64_t ms)
{
    net_advance(net, ms - 1);
    assert_false(peer_is_closed(wire));
    net_advance(net, 1);
    assert_true(peer_is_closed(wire));
}

/* Hello 7 and a GREET from 7 to 9 as in docs/internals/transport.md. */
static const char hello_7[] = "00000009 04 0700000000000000";
static const char greet_7_9[] = "00000030 10 0100 0100 0700000000000000 00a8da769b010000 "
                                "0900000000000000 0000000000000000 0100 00010000 0477656674";

/* Node 7 connects, and is greeted. */
static inline struct wire *weft_connects(struct net *net)
{
    struct wire *wire = peer_connects(net, 0);

    peer_writes(net, wire, hello_7);
    peer_writes(net, wire, greet_7_9);
    return wire;
}

/* A lone node 9. */
static inline struct net *begin_9(void)
{
    struct net *net = begin_empty();

    net_add_with(net, 0, net_options(9), (size_t)128 << 20);
    return net;
}

static inline void queue_block(struct net *net, int index, uint32_t link)
{
    struct block *block = block_new(&net->nodes[index].blocks, 64 * 1024);

    block_grow(block, 64 * 1024);
    memset(block->memory + BLOCK_HEAD_BYTES, 0, 64 * 1024);
    block_frame(block, SHUFFLE_TAG_DATA);
    shuffle_pool_block(pool_of(net, index), net->now_ms, link, block);
}

#define POOL_TEST(name) TEST_WITH(name, NULL, end)
