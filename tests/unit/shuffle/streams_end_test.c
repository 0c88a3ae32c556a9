/* How streams end: each row of docs/wire.md, "Streams". */
#include "tests/unit/shuffle/streams_fixture.h"

enum {
    CONNECT_MS = 3000,
    GIVE_UP_MS = 3 * CONNECT_MS,
    KEEP_MS = GIVE_UP_MS + 1000,
    REMEMBER_MS = 30000 + KEEP_MS,
};

H_TEST(a_source_client_that_dies_is_reported_to_the_sink)
{
    struct flow f = run_flow(state, 100000, 47, 300);
    char expected[128];

    h_leave(f.h, f.source->number - 1);
    run_until_closed(f.h, f.sink, 1000);
    (void)snprintf(expected, sizeof(expected),
            "source 1 of node 1 was lost after 1,%03llu records",
            (unsigned long long)f.sink->received - 1000);
    assert_int_equal(f.sink->fail_code, SHUFFLE_FAIL_SOURCE_LOST);
    assert_string_equal(f.sink->fail_text, expected);
    assert_int_equal(f.sink->fail_taken, f.sink->received);
    assert_true(f.sink->marked);
}

H_TEST(a_source_node_that_dies_is_reported_after_a_timeout)
{
    struct flow f = run_flow(state, 100000, 10, 300);

    h_stop(f.h, 0);
    h_run(f.h, 3000);
    assert_int_equal(f.sink->fails, 0);
    f.h->nodes[0].live = false;
    h_run(f.h, KEEP_MS - 3100);
    assert_int_equal(f.sink->fails, 0);
    run_until_closed(f.h, f.sink, 200);
    assert_int_equal(f.sink->fails, 1);
    assert_contains(f.sink->fail_text, "source 1 of node 1 was lost after");
    assert_int_equal(f.sink->fail_taken, f.sink->received);
}

H_TEST(a_silent_source_node_is_lost_after_a_timeout)
{
    struct flow f = run_flow(state, 100000, 10, 300);

    h_stop(f.h, 0); /* the failure detector does not notice */
    h_run(f.h, KEEP_MS - 50);
    assert_int_equal(f.sink->fails, 0);
    h_run(f.h, 100);
    assert_int_equal(f.sink->fails, 1);
}

/* The node's own end of the connection may last much longer than ours. */
H_TEST(a_lost_source_is_not_reported_twice)
{
    struct harness *h = h_open(state, 2);
    size_t sink = h_recv(h, 1, "words", 2);
    size_t source = h_send(h, 0, "words", 1, 100000);
    struct h_link *link = &h->links[0][1];

    h->clients[source].pace = 10;
    h_run(h, 300);
    link->frozen = true;
    shuffle_streams_link_down(&h->nodes[1].st, h->now_ms, link->in);
    h_run(h, 30000);
    assert_int_equal(h->clients[sink].fails, 1);
    link->frozen = false;
    h_link_gone(h, 0, 1);
    h_run_until_closed(h, source, GIVE_UP_MS);
    h_run(h, 1000);
    assert_int_equal(h->clients[sink].fails, 1);
    assert_true(h->clients[sink].attached);

    source = h_send(h, 0, "words", 1, 10); /* the second of two */
    h_run_until_closed(h, sink, 1000);
    finish(h, &h->clients[source], 1000);
}

H_TEST(a_source_node_that_restarts_loses_its_source)
{
    struct flow f = run_flow(state, 100000, 10, 300);

    h_stop(f.h, 0);
    h_run(f.h, 500);
    h_start(f.h, 0);
    run_until_closed(f.h, f.sink, 100);
    assert_int_equal(f.sink->fails, 1);
}

H_TEST(a_new_source_of_a_newer_generation_ends_older_ones)
{
    struct flow f = run_flow(state, 100000, 10, 300);

    f.h->gossip_off = true; /* only the connection shows the restart */
    h_stop(f.h, 0);
    h_run(f.h, 500);
    h_start(f.h, 0);
    h_publish(f.h, 1, 0);
    f.source = &f.h->clients[h_send(f.h, 0, "words", 1, 10)];
    run_until_closed(f.h, f.sink, 1000);
    assert_int_equal(f.sink->fails, 1);
}

/* Any process that can connect can send OPEN with a member's id and any
 * generation. */
H_TEST(a_claimed_generation_counts_while_its_link_is_up)
{
    struct harness *h = h_open(state, 2);
    struct shuffle_streams *st = &h->nodes[1].st;
    uint32_t link = ++h->links_made;
    size_t source;

    h_run(h, 100);
    shuffle_streams_link_up(st, h->now_ms, link, 1, false);
    shuffle_streams_claimed(st, link, 1, UINT64_MAX);
    assert_true(shuffle_members_has_restarted(&st->members, 1, UINT64_MAX - 1));
    shuffle_streams_link_down(st, h->now_ms, link);
    h_drain(h, 1);
    h_recv(h, 1, "words", 1);
    source = h_send(h, 0, "words", 1, 10);
    finish(h, &h->clients[source], 1000);
}

H_TEST(a_source_goes_on_when_gossip_removes_its_node)
{
    struct flow f = run_flow(state, 100, 1, 200);

    f.h->gossip_off = true;
    shuffle_streams_member_gone(&f.h->nodes[1].st, f.h->now_ms, 1);
    finish(f.h, f.source, 3000);
    assert_int_equal(f.sink->received, 100);
}

/* The node was declared dead, and comes back while its streams are kept. */
H_TEST(a_node_that_was_dead_for_a_moment_loses_nothing)
{
    struct flow f = flow_of(state, 100000);

    h_run(f.h, 200);
    f.sink->pace = 0; /* some records stay undelivered */
    h_run(f.h, 100);
    f.h->links[0][1].blocked = true;
    h_link_gone(f.h, 0, 1);
    f.h->nodes[0].live = false;
    f.h->nodes[1].live = false;
    h_run(f.h, GIVE_UP_MS - 1000);
    f.h->nodes[0].live = true;
    f.h->nodes[1].live = true;
    f.h->links[0][1].blocked = false;
    f.sink->pace = SIZE_MAX;
    finish(f.h, f.source, 5000);
    assert_int_equal(f.sink->received, 100000);
}

H_TEST(a_removed_member_stays_known_while_its_link_is_up)
{
    struct harness *h = h_open(state, 2);
    const struct shuffle_members *members = &h->nodes[0].st.members;

    h_recv(h, 1, "words", 1);
    h_send(h, 0, "words", 1, 100000);
    h_run(h, 200);
    h->gossip_off = true;
    shuffle_streams_member_gone(&h->nodes[0].st, h->now_ms, 2);
    assert_non_null(shuffle_members_find(members, 2));
    h_link_gone(h, 0, 1);
    assert_null(shuffle_members_find(members, 2));
}

H_TEST(a_sink_that_leaves_fails_the_source_with_counts)
{
    struct harness *h = h_open(state, 3);
    size_t sink = h_recv(h, 1, "words", 1);
    size_t other = h_recv(h, 2, "words", 1);
    size_t source = h_send(h, 0, "words", 2, 90000);
    struct h_client *client = &h->clients[source];

    h->clients[sink].pace = 20;
    h_run(h, 300);
    h_leave(h, sink);
    h_run_until_closed(h, source, 100);
    assert_int_equal(client->fail_code, SHUFFLE_FAIL_SINK_LEFT);
    assert_contains(client->fail_text, "the sink of words on node 2 left: ");
    assert_int_equal(client->rows_count, 2);
    assert_int_equal(client->rows[0].confirmed, h->clients[sink].confirmed);
    assert_int_equal(h_rows_records(client), client->sent);
    assert_contains(client->fail_text, "records not confirmed");
    h_run_until_closed(h, other, 1000);
    assert_int_equal(h->clients[other].fail_code, SHUFFLE_FAIL_SOURCE_LOST);
}

H_TEST(a_sink_that_leaves_after_all_acks_costs_nothing)
{
    struct harness *h = h_open(state, 2);
    size_t sink = h_recv(h, 1, "words", 2);
    size_t source = h_send(h, 0, "words", 1, 3);

    h_run(h, 1000);
    assert_int_equal(h->clients[sink].received, 3);
    h_leave(h, sink);
    h_run(h, 1000);
    assert_true(has_ended_well(&h->clients[source]));
}

H_TEST(the_counts_in_the_message_are_those_of_the_stream)
{
    struct harness *h = h_open(state, 1);
    size_t sink = h_recv(h, 0, "words", 1);
    size_t source = h_send(h, 0, "words", 1, 2000);

    h->clients[sink].pace = 0;
    h_run(h, 200);
    h->clients[sink].pace = 796;
    h_run(h, 10);
    h->clients[sink].pace = 0;
    h_run(h, 50);
    h_leave(h, sink);
    h_run_until_closed(h, source, 100);
    assert_string_equal(h->clients[source].fail_text,
            "the sink of words on node 1 left: 1,204 of 2,000 records not "
            "confirmed");
}

H_TEST(records_read_before_a_source_cancels_still_arrive)
{
    static const struct shuffle_wire_fail gives_up = {
            .code = SHUFFLE_FAIL_SOURCE_LOST};
    struct flow f = run_flow(state, 1000, 0, 200);

    f.source->pace = 7;
    h_send_some(f.h, f.source); /* in the same turn: */
    h_client_frame(f.h, f.source, SHUFFLE_TAG_FAIL,
            encoded(SHUFFLE_TAG_FAIL, &gives_up));
    h_drain(f.h, 0);
    h_run(f.h, 200);
    assert_int_equal(f.source->sent, 7);
    assert_int_equal(f.sink->received, 7);
    assert_int_equal(f.sink->lost, 1);
}

H_TEST(a_stream_survives_a_broken_link_when_all_is_acked)
{
    struct flow f = flow_of(state, 5000);

    for (size_t i = 1; i <= 5; i++) {
        f.source->pace = 100;
        h_run(f.h, 10);
        f.source->pace = 0;
        h_run(f.h, 200);
        assert_int_equal(f.sink->confirmed, f.source->sent);
        h_link_gone(f.h, 0, 1);
        h_run(f.h, 500);
        assert_int_equal(f.source->fails, 0);
    }
    f.source->pace = SIZE_MAX;
    finish(f.h, f.source, 2000);
    assert_int_equal(f.sink->received, 5000);
}

/* What the sink sends next is in flight when the link breaks. */
static void lose_answer(struct flow *f)
{
    f->h->links[0][1].frozen = true;
    f->sink->pace = SIZE_MAX;
    h_run(f->h, 100);
    f->h->links[0][1].frozen = false;
    h_link_gone(f->h, 0, 1);
}

H_TEST(an_ack_lost_with_its_link_is_repeated)
{
    struct flow f = run_flow(state, 1000, 100, 40);

    f.source->pace = 0;
    h_run(f.h, 10);
    f.sink->pace = 0;
    h_run(f.h, 100);
    lose_answer(&f); /* GRANT */
    f.source->pace = SIZE_MAX;
    finish(f.h, f.source, 2000);
}

H_TEST(the_ack_of_a_single_record_is_repeated_too)
{
    struct flow f = flow_of(state, 1000);

    f.source->pace = 0;
    f.sink->pace = 0;
    h_run(f.h, 200);
    f.source->pace = 1;
    h_run(f.h, 10);
    f.source->pace = 0;
    h_run(f.h, 100);
    assert_int_equal(f.source->sent, 1);
    lose_answer(&f);
    f.source->pace = SIZE_MAX;
    finish(f.h, f.source, 2000);
}

H_TEST(a_broken_link_with_unacked_records_loses_nothing)
{
    struct flow f = run_flow(state, 5000, 100, 100);

    for (int i = 0; i < 20; i++) {
        f.sink->pace = i % 3 == 0 ? 0 : 50;
        h_run(f.h, 5);
        h_link_gone(f.h, 0, 1);
    }
    f.sink->pace = SIZE_MAX;
    f.source->pace = SIZE_MAX;
    finish(f.h, f.source, 5000);
    assert_int_equal(f.sink->received, f.source->sent);
}

H_TEST(an_unreachable_node_is_lost_on_both_ends)
{
    struct flow f = run_flow(state, 5000, 10, 200);

    f.h->links[0][1].blocked = true;
    h_link_gone(f.h, 0, 1);
    h_run(f.h, GIVE_UP_MS - 50);
    assert_int_equal(f.source->fails, 0);
    h_run(f.h, 100);
    assert_int_equal(f.source->fail_code, SHUFFLE_FAIL_NODE_LOST);
    assert_contains(f.source->fail_text,
            "node 2, with a sink of words, cannot be reached: ");
    assert_int_equal(f.sink->fails, 0);
    run_until_closed(f.h, f.sink, 1100);
    assert_int_equal(f.sink->fails, 1);
}

/* A node is declared dead by mistake. Its streams last until its link is silent. */
static void expect_loss_after_silence(
        struct flow *f, size_t dead, const struct h_client *client)
{
    f->h->nodes[dead].live = false;
    h_run(f->h, 8000);
    assert_int_equal(client->fails, 0);
    f->h->links[0][1].frozen = true;
    h_run(f->h, GIVE_UP_MS - 100);
    assert_int_equal(client->fails, 0);
    h_run(f->h, 200);
    assert_int_equal(client->fails, 1);
}

H_TEST(a_dead_node_is_lost_after_nine_silent_seconds)
{
    struct flow f = run_flow(state, 5000, 1, 200);

    expect_loss_after_silence(&f, 1, f.source);
    assert_int_equal(f.source->fail_code, SHUFFLE_FAIL_NODE_LOST);
    assert_contains(
            f.source->fail_text, "node 2, with a sink of words, is dead: ");
}

H_TEST(a_dead_source_node_with_an_open_link_is_lost_after_silence)
{
    struct flow f = run_flow(state, 5000, 1, 200);

    expect_loss_after_silence(&f, 0, f.sink);
    assert_contains(f.sink->fail_text, "source 1 of node 1 was lost after");
}

H_TEST(frames_that_only_the_pool_received_count_as_activity)
{
    struct flow f = run_flow(state, 5000, 0, 200);

    f.h->nodes[1].live = false;
    for (size_t i = 0; i < 20; i++) {
        h_run(f.h, 1000);
        shuffle_streams_received_at(&f.h->nodes[0].st, 2, f.h->now_ms);
    }
    assert_int_equal(f.source->fails, 0);
}

H_TEST(a_done_lost_with_its_link_is_repeated)
{
    struct flow f = flow_of(state, 1000);

    f.sink->pace = 0;
    h_run(f.h, 300); /* all records and MARK DRAIN have arrived */
    lose_answer(&f); /* DONE */
    assert_true(f.sink->closed);
    finish(f.h, f.source, 1000);
}

/* Each ended stream is remembered for its own time. */
H_TEST(a_remembered_done_outlives_an_older_stream)
{
    struct harness *h = h_open(state, 2);
    size_t early_sink = h_recv(h, 1, "lines", 1);
    size_t early = h_send(h, 0, "lines", 1, 10);
    size_t sink = h_recv(h, 1, "words", 1);
    size_t source = h_send(h, 0, "words", 1, 1000);

    h->clients[sink].pace = 0;
    h_run_until_closed(h, early_sink, 300);
    h_run_until_closed(h, early, 300);
    h_run(h, REMEMBER_MS - 1000);
    h->links[0][1].frozen = true;
    h->clients[sink].pace = SIZE_MAX;
    h_run_until_closed(h, sink, 100);
    h->links[0][1].frozen = false;
    h->links[0][1].blocked = true;
    h_link_gone(h, 0, 1);
    h_run(h, 2000);
    assert_non_null(h->nodes[1].st.ended);
    assert_null(h->nodes[1].st.ended->next);
    h->links[0][1].blocked = false;
    finish(h, &h->clients[source], 2000);
}

static void sigterm(struct harness *h, size_t node)
{
    shuffle_streams_drain(
            &h->nodes[node].st, h->now_ms, h->now_ms + SHUFFLE_DRAIN_MS);
}

H_TEST(sigterm_lets_streams_end_and_refuses_new_ones)
{
    struct flow f = run_flow(state, 2000, 10, 500);
    size_t late;

    sigterm(f.h, 0);
    assert_false(shuffle_streams_is_idle(&f.h->nodes[0].st));
    late = h_send(f.h, 0, "words", 1, 10);
    h_run(f.h, 20);
    assert_int_equal(f.h->clients[late].state, SHUFFLE_STATE_REFUSED);
    assert_contains(f.h->clients[late].state_text, "draining");
    finish(f.h, f.source, SHUFFLE_DRAIN_MS - 1000);
    finish(f.h, f.sink, 100);
    assert_true(shuffle_streams_is_idle(&f.h->nodes[0].st));
}

/* After SIGTERM to a node, the source fails when the time for the rest is over. */
static void expect_end_of_drain(struct flow *f, size_t node)
{
    sigterm(f->h, node);
    h_run(f->h, SHUFFLE_DRAIN_MS - 20);
    assert_int_equal(f->source->fails, 0);
    h_run(f->h, 50);
    assert_int_equal(f->source->fail_code, SHUFFLE_FAIL_DRAINING);
}

H_TEST(sigterm_at_the_sources_node_counts_after_six_seconds)
{
    struct flow f = run_flow(state, 90000, 10, 500);

    expect_end_of_drain(&f, 0);
    assert_contains(f.source->fail_text, "node 1 is leaving: ");
    assert_int_equal(h_rows_records(f.source), f.source->sent);
    run_until_closed(f.h, f.sink, 100);
    assert_int_equal(f.sink->fail_code, SHUFFLE_FAIL_SOURCE_LOST);
    assert_true(shuffle_streams_is_idle(&f.h->nodes[0].st));
}

H_TEST(sigterm_at_the_sinks_node_counts_after_six_seconds)
{
    struct flow f = run_flow(state, 90000, 10, 500);

    expect_end_of_drain(&f, 1);
    assert_contains(
            f.source->fail_text, "node 2, with a sink of words, is leaving: ");
    assert_int_equal(h_rows_confirmed(f.source), f.sink->confirmed);
    assert_int_equal(f.sink->fail_code, SHUFFLE_FAIL_DRAINING);
    assert_true(f.sink->closed);
}

H_TEST(sigterm_ends_waiting_clients_at_once)
{
    struct harness *h = h_open(state, 1);
    size_t sink = h_recv(h, 0, "words", 1);
    size_t source = h_send(h, 0, "lines", 1, 10);

    h_run(h, 50);
    sigterm(h, 0);
    h_run(h, 20);
    assert_int_equal(h->clients[sink].fail_code, SHUFFLE_FAIL_DRAINING);
    assert_int_equal(h->clients[source].state, SHUFFLE_STATE_REFUSED);
    assert_true(shuffle_streams_is_idle(&h->nodes[0].st));
}
