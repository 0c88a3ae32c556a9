/* A full connection: the turns of its streams, its unsent limit, and the proof that it works. */
#include "shuffle/link/congestion.h"

#include "tests/unit/shuffle/link/pool_fixture.h"

static void queue_data(struct net *net, uint32_t link, uint8_t stream, size_t bytes)
{
    struct block *block = block_new(&net->nodes[0].blocks, bytes);

    assert_non_null(block);
    memset(block_end(block), 0, bytes);
    *block_end(block) = stream;
    block_grow(block, bytes);
    block_frame(block, SHUFFLE_TAG_DATA);
    shuffle_pool_block(pool_of(net, 0), net->now_ms, link, block);
}

static void queue_frame(struct net *net, uint32_t link, uint8_t stream, uint8_t tag)
{
    const uint8_t payload[4] = {stream};

    assert_int_equal(shuffle_pool_frame(pool_of(net, 0), net->now_ms, link, tag,
                             bytes_of(payload, sizeof(payload)), bytes_of(NULL, 0)),
            0);
}

static uint32_t connect_to_2(struct net *net)
{
    net_want(net, 0, 2);
    net_take_log(net, 1);
    return shuffle_pool_link_to(pool_of(net, 0), 2);
}

/* --- turns --- */

POOL_TEST(small_block_passes_a_busy_stream_in_the_same_bucket)
{
    struct net *net = begin(2, true);
    uint32_t link = connect_to_2(net);

    queue_data(net, link, 1, 60000);
    queue_data(net, link, 1, 50);
    queue_data(net, link, 1 + SHUFFLE_FAIR_BUCKETS, 100);
    net_expect_log(net, 1, "32:1:100 32:1:60000 32:1:50");
}

POOL_TEST(busy_streams_get_equal_shares_of_the_bytes)
{
    struct net *net = begin(2, true);
    uint32_t link = connect_to_2(net);

    for (int i = 0; i < 2; i++) {
        queue_data(net, link, 1, 70000);
    }
    for (int i = 0; i < 4; i++) {
        queue_data(net, link, 2, 30000);
    }
    net_expect_log(net, 1, "32:1:30000 32:1:30000 32:1:70000 32:1:30000 32:1:30000 32:1:70000");
}

POOL_TEST(need_follows_its_records_and_holds_up_no_other_stream)
{
    struct net *net = begin(2, true);
    uint32_t link = connect_to_2(net);

    queue_data(net, link, 1, 60000);
    queue_frame(net, link, 1, SHUFFLE_TAG_NEED);
    queue_data(net, link, 2, 100);
    queue_frame(net, link, 3, SHUFFLE_TAG_OPEN);
    net_expect_log(net, 1, "30:1:4 32:1:100 32:1:60000 37:1:4");
}

POOL_TEST(fail_follows_its_records_and_precedes_the_next_open)
{
    struct net *net = begin(2, true);
    uint32_t link = connect_to_2(net);

    queue_data(net, link, 1, 60000);
    queue_frame(net, link, 1, SHUFFLE_TAG_FAIL);
    queue_frame(net, link, 2, SHUFFLE_TAG_OPEN);
    net_expect_log(net, 1, "32:1:60000 36:1:4 30:1:4");
}

POOL_TEST(close_follows_the_records_of_all_streams)
{
    struct net *net = begin(2, true);
    uint32_t link = connect_to_2(net);

    queue_data(net, link, 1, 60000);
    queue_data(net, link, 2, 60000);
    shuffle_pool_leave(pool_of(net, 0), net->now_ms);
    net_run(net);
    assert_int_equal(net->nodes[1].payload_bytes, 120000);
}

/* --- the unsent limit --- */

TEST(unsent_limit_settles_at_a_few_milliseconds_of_data)
{
    for (size_t bytes_per_ms = 4000; bytes_per_ms < 1000000; bytes_per_ms *= 3) {
        size_t limit = SHUFFLE_UNSENT_FIRST_BYTES;

        for (int i = 0; i < 8; i++) {
            limit = shuffle_congestion_adjust_limit(limit, limit / 2 / bytes_per_ms, false);
        }
        assert_in_range(limit / bytes_per_ms, 4, 18);
    }
}

TEST(unsent_limit_grows_for_a_late_process_and_falls_at_once_for_a_slow_link)
{
    assert_int_equal(shuffle_congestion_adjust_limit(1 << 16, 30, true), 1 << 17);
    assert_int_equal(shuffle_congestion_adjust_limit(1 << 16, 300, true), 1 << 16);
    assert_int_equal(shuffle_congestion_adjust_limit(SHUFFLE_UNSENT_MAX_BYTES, 5000, false),
            SHUFFLE_UNSENT_MIN_BYTES);
}

/* --- contact --- */

/* Node 1 sends one record to node 2, on a connection that moves only when trickle is called. */
static struct net *begin_long_record(void)
{
    struct net *net = begin(2, true);
    uint32_t link = connect_to_2(net);

    net->pipe_max = 2000;
    net->wires[0].unread[1] = true;
    shuffle_pool_stream_open(pool_of(net, 0), net->now_ms, link, true);
    queue_data(net, link, 1, 1000000);
    return net;
}

static void trickle(struct net *net, uint64_t ms)
{
    struct pipe *pipe = &net->wires[0].pipe[0];

    for (uint64_t end_ms = net->now_ms + ms; net->now_ms < end_ms;) {
        net_advance(net, 50);
        assert_true(pipe->taken < pipe->size);
        shuffle_pool_received(pool_of(net, 1), net->now_ms, net->wires[0].link[1],
                bytes_of(pipe->bytes + pipe->taken, pipe->size - pipe->taken));
        pipe->taken = pipe->size;
        net_drain(net, 1);
    }
    net_run(net);
    assert_int_equal(net->nodes[1].frames, 0);
}

POOL_TEST(both_nodes_have_contact_only_while_a_long_record_moves)
{
    struct net *net = begin_long_record();

    trickle(net, 5000);
    assert_int_equal(shuffle_congestion_condition(pool_of(net, 0), net->now_ms, 2).outgoing,
            SHUFFLE_PATH_FULL);
    assert_true(shuffle_congestion_condition(pool_of(net, 1), net->now_ms, 1).is_arriving);
    for (int i = 0; i < 2; i++) {
        assert_in_range(net->nodes[i].contacts, 16, 22);
        net->nodes[i].contacts = 0;
    }
    net_advance(net, 4000);
    assert_int_equal(net->nodes[0].contacts + net->nodes[1].contacts, 0);
    assert_int_equal(shuffle_congestion_condition(pool_of(net, 0), net->now_ms, 2).outgoing,
            SHUFFLE_PATH_STUCK);
    assert_false(shuffle_congestion_condition(pool_of(net, 1), net->now_ms, 1).is_arriving);
}

POOL_TEST(one_moving_connection_is_no_contact_if_the_other_is_cut)
{
    struct net *net = begin_long_record();

    net->nodes[0].is_listening = false;
    trickle(net, 5000);
    assert_int_equal(net->nodes[0].contacts + net->nodes[1].contacts, 0);
}
