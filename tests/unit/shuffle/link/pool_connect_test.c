/* When a pool gives up connecting to a remote, when it retries, and when it forgets the remote. */
#include "tests/unit/shuffle/link/pool_fixture.h"

/* Queues a barrier on node 1 for a member that has not published its address. */
static void begin_resolving(struct net *net, uint64_t id)
{
    net->kv[id].address = (struct addr){.family = ADDR_NONE};
    net_report(net, 0, id);
    send_barrier(net, 0, id);
    net_expect_log(net, 0, "");
}

/* Node 1 connects to node 2, which ends the link after `lifetime_ms` and then listens again. */
static void connect_and_lose_link(struct net *net, uint64_t lifetime_ms)
{
    net_want(net, 0, 2);
    net_advance(net, lifetime_ms);
    net_kill(net, 1);
    net_add(net, 1);
    net_expect_log(net, 0, "up:2>weft down:2>ended");
}

/* --- unusable addresses --- */

static void expect_reason_for_address(struct net *net, struct addr address, const char *reason)
{
    net->kv[2].address = address;
    net_report(net, 0, 2);
    net_want(net, 0, 2);
    net_advance(net, pool_of(net, 0)->options.connect_timeout_ms);
    assert_contains(shuffle_remotes_find(&pool_of(net, 0)->remotes, 2)->why, reason);
}

POOL_TEST(member_with_the_address_of_this_node_is_not_called_unpublished)
{
    struct net *net = begin(2, true);

    expect_reason_for_address(net, pool_of(net, 0)->listening,
            "has the same shuffle.advertise as this node, 10.0.0.1:7742");
}

POOL_TEST(member_with_a_wildcard_address_is_not_called_unpublished)
{
    expect_reason_for_address(begin(2, true), addr_ipv4(0, 0, 0, 0, 7742),
            "0.0.0.0:7742, to which nobody can connect");
}

/* --- removed members --- */

POOL_TEST(a_removed_member_is_tried_only_at_its_registered_address)
{
    struct net *net = begin(2, false);
    struct addr elsewhere = addr_ipv4(10, 0, 0, 66, 66);

    assert_int_equal(shuffle_pool_register(pool_of(net, 0), net->now_ms, 2, &elsewhere), 0);
    shuffle_pool_remove_remote(pool_of(net, 0), net->now_ms, 2);
    net_want(net, 0, 2);
    net_expect_log(net, 0, "unreachable:2:-3");
    assert_int_equal(net->wires_count, 1);
}

POOL_TEST(a_member_removed_while_resolving_fails_at_once)
{
    struct net *net = begin(2, true);

    begin_resolving(net, 2);
    shuffle_pool_remove_remote(pool_of(net, 0), net->now_ms, 2);
    net_expect_log(net, 0, "unreachable:2:-5 barrier:2:-5");
    assert_int_equal(pool_of(net, 0)->remotes.count, 0);
}

POOL_TEST(a_member_removed_while_connecting_is_freed_when_the_attempt_fails)
{
    struct net *net = begin(2, true);

    net->kv[2].address = net->silent_address;
    net_report(net, 0, 2);
    net_want(net, 0, 2);
    shuffle_pool_remove_remote(pool_of(net, 0), net->now_ms, 2);
    expect_after(net, 3000, "unreachable:2:-3");
    assert_int_equal(pool_of(net, 0)->remotes.count, 0);
}

POOL_TEST(a_member_removed_in_back_off_is_freed_when_its_incoming_link_ends)
{
    struct net *net = begin(2, true);

    net_want(net, 1, 1);
    net->nodes[1].is_listening = false;
    net_want(net, 0, 2);
    net_expect_log(net, 0, "up:2<weft unreachable:2:-3");
    shuffle_pool_remove_remote(pool_of(net, 0), net->now_ms, 2);
    net_advance(net, 1000);
    assert_int_equal(pool_of(net, 0)->remotes.count, 1);
    net_kill(net, 1);
    net_run(net);
    assert_int_equal(pool_of(net, 0)->remotes.count, 0);
}

/* --- waiting for an address --- */

POOL_TEST(leaving_while_resolving_fails_at_once)
{
    struct net *net = begin(2, true);

    begin_resolving(net, 2);
    shuffle_pool_leave(pool_of(net, 0), net->now_ms);
    net_expect_log(net, 0, "unreachable:2:-3 barrier:2:-3");
}

POOL_TEST(each_resolving_remote_fails_at_its_own_deadline)
{
    struct net *net = begin(3, true);

    begin_resolving(net, 2);
    net_advance(net, 1000);
    begin_resolving(net, 3);
    expect_after(net, 2000, "unreachable:2:-5 barrier:2:-5");
    expect_after(net, 1000, "unreachable:3:-5 barrier:3:-5");
}

/* --- back-off --- */

POOL_TEST(only_two_short_links_in_a_row_start_a_back_off)
{
    struct net *net = begin(2, true);
    uint64_t long_ms = pool_of(net, 0)->options.connect_timeout_ms;

    connect_and_lose_link(net, long_ms);
    connect_and_lose_link(net, 0);
    connect_and_lose_link(net, long_ms);
    connect_and_lose_link(net, 0);
    connect_and_lose_link(net, long_ms - 1);
    assert_int_equal(send_batch(net, 0, 2, 1), ERR_IO);
}

POOL_TEST(a_fulfilled_request_for_a_link_is_not_retried_after_a_back_off)
{
    struct net *net = begin(2, true);

    connect_and_lose_link(net, 0);
    connect_and_lose_link(net, 0);
    assert_int_equal(send_batch(net, 0, 2, 1), ERR_IO);
    net_advance(net, 1000);
    net_expect_log(net, 0, "");
    assert_int_equal(send_batch(net, 0, 2, 1), 0);
}

POOL_TEST(a_request_for_a_link_shortens_a_long_back_off_to_one_second)
{
    struct net *net = begin(2, true);

    /* Seven failures raise the back-off to about 6.4 seconds. */
    net->nodes[1].is_listening = false;
    for (int i = 0; i < 7; i++) {
        net_advance(net, 10000);
        assert_int_equal(send_batch(net, 0, 2, 1), 0);
        net_expect_log(net, 0, "unreachable:2:-3");
    }
    net->nodes[1].is_listening = true;
    net_want(net, 0, 2);
    net_advance(net, 400);
    /* A second request must not postpone the attempt. */
    net_want(net, 0, 2);
    expect_after(net, 600, "up:2>weft");
}
