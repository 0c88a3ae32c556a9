/* How streams end: each row of docs/internals/streams.md, "Streams". */
#include "tests/sim/streams/cluster.h"

enum {
    CONNECT_MS = 3000,
    GIVE_UP_MS = 4 * CONNECT_MS,
    KEEP_MS = GIVE_UP_MS + 1000,
    REMEMBER_MS = 30000 + KEEP_MS,
};

/* A verdict that only the streams of the other nodes get. */
static void set_dead(uint64_t node, bool is_dead)
{
    streams_tap.nodes[node].seems_dead = is_dead;
    cluster_update_members();
}

CLUSTER_TEST(a_source_client_that_dies_is_reported_to_the_sink, 2)
{
    struct flow f = cluster_flow(100000, 47, 300);
    char expected[128];

    script_leave(f.source);
    cluster_run_until_closed(f.sink, 1000);
    (void)snprintf(expected, sizeof(expected), "source 1 of node 1 was lost after 1,%03llu records",
            (unsigned long long)f.sink->received - 1000);
    assert_int_equal(f.sink->fail_code, SHUFFLE_FAIL_SOURCE_LOST);
    assert_string_equal(f.sink->fail_text, expected);
    assert_int_equal(f.sink->fail_taken, f.sink->received);
    assert_true(f.sink->has_drained);
}

CLUSTER_TEST(a_source_node_that_dies_is_reported_after_a_timeout, 2)
{
    struct flow f = cluster_flow(100000, 10, 300);

    world_apply(world, 1, WORLD_KILL);
    cluster_run(KEEP_MS - 100);
    assert_false(world_is_live(world, 2, 1));
    assert_int_equal(f.sink->fails, 0);
    cluster_run_until_closed(f.sink, 200);
    assert_int_equal(f.sink->fails, 1);
    assert_contains(f.sink->fail_text, "source 1 of node 1 was lost after");
    assert_int_equal(f.sink->fail_taken, f.sink->received);
}

CLUSTER_TEST(a_silent_source_node_is_lost_after_a_timeout, 2)
{
    struct flow f = cluster_flow(100000, 10, 300);

    streams_tap.nodes[1].seems_live = true;
    world_apply(world, 1, WORLD_KILL);
    cluster_run(KEEP_MS - 50);
    assert_int_equal(f.sink->fails, 0);
    cluster_run(100);
    assert_int_equal(f.sink->fails, 1);
}

/* The node's own end of the connection may last much longer than ours. */
CLUSTER_TEST(a_lost_source_is_not_reported_twice, 2)
{
    struct script *sink = script_sink(2, "words", 2);
    struct script *source = script_source(1, "words", 1, 100000);

    source->pace = 10;
    cluster_run(300);
    world_isolate_tcp(world, 1);
    shuffle_pool_reject(&cluster_core(2)->pool, cluster_now_ms(2), cluster_link(1, 2));
    cluster_settle();
    cluster_run(2 * KEEP_MS);
    assert_int_equal(sink->fails, 1);
    assert_int_equal(source->fails, 0);
    cluster_break(1, 2);
    cluster_run_until_closed(source, GIVE_UP_MS);
    cluster_run(1000);
    assert_int_equal(sink->fails, 1);
    assert_true(script_is_attached(sink));
    source = script_source(1, "words", 1, 10); /* the second of two */
    cluster_run_until_closed(sink, 1000);
    expect_success(source, 1000);
}

CLUSTER_TEST(a_source_node_that_restarts_loses_its_source, 2)
{
    struct flow f = cluster_flow(100000, 10, 300);

    world_apply(world, 1, WORLD_KILL);
    cluster_run(500);
    world_restart(world, 1, false);
    cluster_run_until_closed(f.sink, 6 * CLUSTER_INTERVAL_MS);
    assert_int_equal(f.sink->fails, 1);
}

CLUSTER_TEST(a_new_source_of_a_newer_generation_ends_older_ones, 2)
{
    struct flow f = cluster_flow(100000, 10, 300);

    /* only the connection shows the restart */
    streams_tap.nodes[1].is_stale = true;
    world_apply(world, 1, WORLD_KILL);
    cluster_run(500);
    world_restart(world, 1, false);
    script_source(1, "words", 1, 10);
    cluster_run_until_closed(f.sink, 1000);
    assert_int_equal(f.sink->fails, 1);
}

/* Any process that can connect can send OPEN with a member's id and any
 * generation. */
CLUSTER_TEST(a_opened_generation_counts_while_its_link_is_up, 2)
{
    struct shuffle_streams *st = cluster_streams(2);
    const uint32_t link = 1000;
    struct script *source;

    cluster_run(100);
    shuffle_streams_on_link_up(st, cluster_now_ms(2), link, 1, false);
    shuffle_open_accept_note_generation(st, link, 1, UINT64_MAX);
    assert_true(shuffle_members_has_restarted(&st->members, 1, UINT64_MAX - 1));
    shuffle_streams_on_link_down(st, cluster_now_ms(2), link);
    cluster_settle();
    script_sink(2, "words", 1);
    source = script_source(1, "words", 1, 10);
    expect_success(source, 1000);
}

CLUSTER_TEST(a_source_goes_on_when_gossip_removes_its_node, 2)
{
    struct flow f = cluster_flow(100, 1, 200);

    cluster_hold_gossip(true);
    shuffle_streams_remove_member(cluster_streams(2), cluster_now_ms(2), 1);
    expect_success(f.source, 3000);
    assert_int_equal(f.sink->received, 100);
}

/* The node was declared dead, and comes back while its streams are kept. */
CLUSTER_TEST(a_node_that_was_dead_for_a_moment_loses_nothing, 2)
{
    struct flow f = cluster_flow(100000, SIZE_MAX, 0);

    cluster_run(200);
    f.sink->pace = 0; /* some records stay undelivered */
    cluster_run(100);
    cluster_refuse(1, 2, true);
    cluster_break(1, 2);
    set_dead(1, true);
    set_dead(2, true);
    cluster_run(GIVE_UP_MS - 1000);
    set_dead(1, false);
    set_dead(2, false);
    cluster_refuse(1, 2, false);
    f.sink->pace = SIZE_MAX;
    expect_success(f.source, 5000);
    assert_int_equal(f.sink->received, 100000);
}

CLUSTER_TEST(a_removed_member_stays_known_while_its_link_is_up, 2)
{
    const struct shuffle_members *members = &cluster_streams(1)->members;

    script_sink(2, "words", 1);
    script_source(1, "words", 1, 100000);
    cluster_run(200);
    cluster_hold_gossip(true);
    shuffle_streams_remove_member(cluster_streams(1), cluster_now_ms(1), 2);
    assert_non_null(shuffle_members_find(members, 2));
    shuffle_streams_on_link_down(
            cluster_streams(1), cluster_now_ms(1), shuffle_pool_link_to(&cluster_core(1)->pool, 2));
    assert_null(shuffle_members_find(members, 2));
}

CLUSTER_TEST(a_sink_that_leaves_fails_the_source_with_counts, 3)
{
    struct script *sink = script_sink(2, "words", 1);
    struct script *other = script_sink(3, "words", 1);
    struct script *source = script_source(1, "words", 2, 90000);

    sink->pace = 20;
    cluster_run(300);
    script_leave(sink);
    cluster_run_until_closed(source, 100);
    assert_int_equal(source->fail_code, SHUFFLE_FAIL_SINK_LEFT);
    assert_contains(source->fail_text, "the sink of words on node 2 exited: ");
    assert_int_equal(source->rows_count, 2);
    assert_int_equal(source->rows[0].confirmed, sink->confirmed);
    assert_int_equal(script_summary(source).records, source->sent);
    assert_contains(source->fail_text, "records not confirmed");
    cluster_run_until_closed(other, 1000);
    assert_int_equal(other->fail_code, SHUFFLE_FAIL_SOURCE_LOST);
}

CLUSTER_TEST(a_sink_that_leaves_after_all_acks_costs_nothing, 2)
{
    struct script *sink = script_sink(2, "words", 2);
    struct script *source = script_source(1, "words", 1, 3);

    cluster_run(1000);
    assert_int_equal(sink->received, 3);
    script_leave(sink);
    cluster_run(1000);
    assert_true(script_has_succeeded(source));
}

CLUSTER_TEST(a_sink_that_leaves_while_the_link_is_down_fails_the_source, 2)
{
    struct flow f = cluster_flow(5000, 10, 200);

    cluster_refuse(1, 2, true);
    cluster_break(1, 2);
    script_leave(f.sink);
    cluster_refuse(1, 2, false);
    cluster_run_until_closed(f.source, 500);
    assert_int_equal(f.source->fail_code, SHUFFLE_FAIL_SINK_LEFT);
}

/* Only the answer to OPEN shows that the sink's node has restarted. */
CLUSTER_TEST(a_reopened_stream_without_its_sink_fails_the_source, 2)
{
    struct flow f = cluster_flow(5000, 10, 200);

    streams_tap.nodes[2].is_stale = true;
    world_apply(world, 2, WORLD_KILL);
    world_restart(world, 2, false);
    cluster_run_until_closed(f.source, 1000);
    assert_int_equal(f.source->fail_code, SHUFFLE_FAIL_SINK_LEFT);
}

CLUSTER_TEST(a_sink_that_leaves_between_its_last_ack_and_done_costs_nothing, 2)
{
    struct flow f = cluster_flow(100, SIZE_MAX, 0);
    const struct shuffle_wire_grant last = {.taken = 100, .limit = f.sink->limit};

    f.sink->pace = 0;
    cluster_run(100);
    assert_true(script_inject(f.sink, SHUFFLE_TAG_GRANT, encoded(SHUFFLE_TAG_GRANT, &last)));
    script_leave(f.sink);
    expect_success(f.source, 100);
}

CLUSTER_TEST(the_counts_in_the_message_are_those_of_the_stream, 1)
{
    struct script *sink = script_sink(1, "words", 1);
    struct script *source = script_source(1, "words", 1, 2000);

    sink->pace = 0;
    cluster_run(200);
    sink->pace = 796;
    cluster_run(10);
    sink->pace = 0;
    cluster_run(50);
    script_leave(sink);
    cluster_run_until_closed(source, 100);
    assert_string_equal(source->fail_text, "the sink of words on node 1 exited: 1,204 of "
                                           "2,000 records not confirmed");
}

CLUSTER_TEST(records_read_before_a_source_cancels_still_arrive, 2)
{
    struct flow f = cluster_flow(1000, 0, 200);

    f.source->pace = 7;
    script_inject_records(f.source);
    script_cancel(f.source); /* in the same turn */
    cluster_run(200);
    assert_int_equal(f.source->sent, 7);
    assert_int_equal(f.sink->received, 7);
    assert_int_equal(f.sink->lost, 1);
}

CLUSTER_TEST(a_stream_survives_a_broken_link_when_all_is_acked, 2)
{
    struct flow f = cluster_flow(5000, SIZE_MAX, 0);

    for (size_t i = 1; i <= 5; i++) {
        f.source->pace = 100;
        cluster_run(10);
        f.source->pace = 0;
        cluster_run(200);
        assert_int_equal(f.sink->confirmed, f.source->sent);
        cluster_break(1, 2);
        cluster_run(500);
        assert_int_equal(f.source->fails, 0);
    }
    f.source->pace = SIZE_MAX;
    expect_success(f.source, 2000);
    assert_int_equal(f.sink->received, 5000);
}

/* What the sink sends next is in flight when the link breaks. */
static void lose_answer(struct flow *f)
{
    world_set_tcp_cut(world, 2, 1, true);
    f->sink->pace = SIZE_MAX;
    cluster_run(100);
    cluster_break(1, 2);
}

CLUSTER_TEST(an_ack_lost_with_its_link_is_repeated, 2)
{
    struct flow f = cluster_flow(1000, 100, 40);

    f.source->pace = 0;
    cluster_run(10);
    f.sink->pace = 0;
    cluster_run(100);
    lose_answer(&f); /* GRANT */
    f.source->pace = SIZE_MAX;
    expect_success(f.source, 2000);
}

CLUSTER_TEST(the_ack_of_a_single_record_is_repeated_too, 2)
{
    struct flow f = cluster_flow(1000, SIZE_MAX, 0);

    f.source->pace = 0;
    f.sink->pace = 0;
    cluster_run(200);
    f.source->pace = 1;
    cluster_run(10);
    f.source->pace = 0;
    cluster_run(100);
    assert_int_equal(f.source->sent, 1);
    lose_answer(&f);
    f.source->pace = SIZE_MAX;
    expect_success(f.source, 2000);
}

CLUSTER_TEST(a_broken_link_with_unacked_records_loses_nothing, 2)
{
    struct flow f = cluster_flow(30000, 100, 100);

    for (int i = 0; i < 20; i++) {
        f.sink->pace = i % 3 == 0 ? 0 : 50;
        world_set_tcp_cut(world, 1, 2, i % 2 == 0); /* DATA stays in flight */
        cluster_run(25);
        cluster_break(1, 2);
        cluster_run(i % 4 == 0 ? 0 : 120);
    }
    f.sink->pace = SIZE_MAX;
    f.source->pace = SIZE_MAX;
    expect_success(f.source, 5000);
    assert_int_equal(f.sink->received, f.source->sent);
}

CLUSTER_TEST(an_unreachable_node_is_lost_on_both_ends, 2)
{
    struct flow f = cluster_flow(5000, 10, 200);

    cluster_refuse(1, 2, true);
    cluster_break(1, 2);
    cluster_run(GIVE_UP_MS - 50);
    assert_int_equal(f.source->fails, 0);
    cluster_run(100);
    assert_int_equal(f.source->fail_code, SHUFFLE_FAIL_NODE_LOST);
    assert_contains(f.source->fail_text, "node 2, which has a sink of words, cannot be reached: ");
    assert_int_equal(f.sink->fails, 0);
    cluster_run_until_closed(f.sink, 1100);
    assert_int_equal(f.sink->fails, 1);
}

CLUSTER_TEST(a_stream_withdrawn_while_its_link_is_down_expires, 3)
{
    struct script *source;

    cluster_place_locally();
    script_sink(2, "words", 1);
    script_sink(3, "words", 1);
    world_set_tcp_cut(world, 1, 3, true);
    source = script_source(1, "words", 2, 10);
    cluster_run(500);
    cluster_refuse(1, 2, true);
    cluster_break(1, 2);
    script_leave(source);
    cluster_run(KEEP_MS - 100);
    assert_int_equal(cluster_streams(2)->instreams_count, 1);
    cluster_run(200);
    assert_int_equal(cluster_streams(2)->instreams_count, 0);
}

/* A node is declared dead by mistake. Its streams last until its link is silent. */
static void expect_loss_after_silence(struct flow *f, uint64_t dead, const struct script *client)
{
    set_dead(dead, true);
    cluster_run(8000);
    assert_int_equal(client->fails, 0);
    world_isolate_tcp(world, 1);
    cluster_run(GIVE_UP_MS - 100);
    assert_int_equal(client->fails, 0);
    cluster_run(200);
    assert_int_equal(client->fails, 1);
}

CLUSTER_TEST(a_dead_node_is_lost_after_twelve_silent_seconds, 2)
{
    struct flow f = cluster_flow(5000, 1, 200);

    expect_loss_after_silence(&f, 2, f.source);
    assert_int_equal(f.source->fail_code, SHUFFLE_FAIL_NODE_LOST);
    assert_contains(f.source->fail_text, "node 2, which has a sink of words, is dead: ");
}

CLUSTER_TEST(a_dead_source_node_with_an_open_link_is_lost_after_silence, 2)
{
    struct flow f = cluster_flow(5000, 1, 200);

    expect_loss_after_silence(&f, 1, f.sink);
    assert_contains(f.sink->fail_text, "source 1 of node 1 was lost after");
}

CLUSTER_TEST(frames_that_only_the_pool_received_count_as_activity, 2)
{
    struct flow f = cluster_flow(5000, 0, 200);

    set_dead(2, true);
    for (size_t i = 0; i < 20; i++) {
        cluster_run(1000);
        shuffle_streams_set_last_received(cluster_streams(1), 2, cluster_now_ms(1));
    }
    assert_int_equal(f.source->fails, 0);
}

CLUSTER_TEST(a_done_lost_with_its_link_is_repeated, 2)
{
    struct flow f = cluster_flow(1000, SIZE_MAX, 0);

    f.sink->pace = 0;
    cluster_run(300); /* all records and MARK DRAIN have arrived */
    lose_answer(&f); /* DONE */
    assert_true(f.sink->is_closed);
    expect_success(f.source, 1000);
}

/* Each ended stream is remembered for its own time. */
CLUSTER_TEST(a_remembered_done_outlives_an_older_stream, 2)
{
    struct script *early_sink = script_sink(2, "lines", 1);
    struct script *early = script_source(1, "lines", 1, 10);
    struct script *sink = script_sink(2, "words", 1);
    struct script *source = script_source(1, "words", 1, 1000);

    sink->pace = 0;
    cluster_run_until_closed(early_sink, 300);
    cluster_run_until_closed(early, 300);
    cluster_run(REMEMBER_MS - 1000);
    world_set_tcp_cut(world, 2, 1, true);
    sink->pace = SIZE_MAX;
    cluster_run_until_closed(sink, 100);
    cluster_refuse(1, 2, true);
    cluster_break(1, 2);
    cluster_run(2000);
    assert_non_null(cluster_streams(2)->ended);
    assert_null(cluster_streams(2)->ended->next);
    cluster_refuse(1, 2, false);
    expect_success(source, 2000);
}

static void sigterm(uint64_t node)
{
    streams_tap.holds_checkpoints = false;
    world_apply(world, node, WORLD_STOP);
}

CLUSTER_TEST(sigterm_lets_streams_end_and_refuses_new_ones, 2)
{
    struct flow f = cluster_flow(2000, 10, 500);
    const struct shuffle_wire_attach attach = {.role = SHUFFLE_ROLE_SOURCE,
            .format = SHUFFLE_FORMAT_WHOLE,
            .stage = bytes_text("words")};
    struct shuffle_streams_action answer;
    struct shuffle_wire_state refusal;
    struct script *late;

    sigterm(1);
    cluster_run(20);
    assert_false(shuffle_streams_is_idle(cluster_streams(1)));
    late = script_source(1, "words", 1, 10);
    assert_int_equal(late->state, SHUFFLE_STATE_REFUSED);
    assert_contains(late->state_text, "this node is shutting down");
    /* The streams refuse too, should the node pass ATTACH on. */
    shuffle_streams_attach(cluster_streams(1), cluster_now_ms(1), 1000, &attach);
    assert_true(shuffle_streams_next(cluster_streams(1), &answer));
    assert_int_equal(answer.tag, SHUFFLE_TAG_REASON);
    assert_int_equal(answer.payload.data[0], SHUFFLE_REFUSED_SHUTTING_DOWN);
    assert_true(shuffle_streams_next(cluster_streams(1), &answer));
    assert_true(shuffle_wire_decode(SHUFFLE_TAG_STATE, answer.payload, &refusal));
    assert_true(bytes_equal_text(refusal.text, "the node is shutting down"));
    assert_true(shuffle_streams_next(cluster_streams(1), &answer));
    assert_int_equal(answer.type, SHUFFLE_STREAMS_CLIENT_CLOSE);
    expect_success(f.source, SHUFFLE_DRAIN_MS - 1000);
    expect_success(f.sink, 100);
    assert_true(shuffle_streams_is_idle(cluster_streams(1)));
}

/* After SIGTERM to a node, the source fails when the time for the rest is over. */
static void expect_end_of_drain(struct flow *f, uint64_t node)
{
    sigterm(node);
    cluster_run(SHUFFLE_DRAIN_MS - 20);
    assert_int_equal(f->source->fails, 0);
    cluster_run(50);
    assert_int_equal(f->source->fail_code, SHUFFLE_FAIL_DRAINING);
}

CLUSTER_TEST(sigterm_at_the_sources_node_counts_after_six_seconds, 2)
{
    struct flow f = cluster_flow(90000, 10, 500);

    expect_end_of_drain(&f, 1);
    assert_contains(f.source->fail_text, "node 1 is shutting down: ");
    assert_int_equal(script_summary(f.source).records, f.source->sent);
    cluster_run_until_closed(f.sink, 100);
    assert_int_equal(f.sink->fail_code, SHUFFLE_FAIL_SOURCE_LOST);
    assert_true(world_is_down(world, 1));
}

CLUSTER_TEST(sigterm_at_the_sinks_node_counts_after_six_seconds, 2)
{
    struct flow f = cluster_flow(90000, 10, 500);

    expect_end_of_drain(&f, 2);
    assert_contains(f.source->fail_text, "node 2, which has a sink of words, is shutting down: ");
    assert_int_equal(script_summary(f.source).confirmed, f.sink->confirmed);
    assert_int_equal(f.sink->fail_code, SHUFFLE_FAIL_DRAINING);
    assert_true(f.sink->is_closed);
}

CLUSTER_TEST(sigterm_ends_waiting_clients_at_once, 1)
{
    struct script *sink = script_sink(1, "words", 1);
    struct script *source = script_source(1, "lines", 1, 10);

    cluster_run(50);
    sigterm(1);
    cluster_run(20);
    assert_int_equal(sink->fail_code, SHUFFLE_FAIL_DRAINING);
    assert_int_equal(source->state, SHUFFLE_STATE_REFUSED);
    assert_true(world_is_down(world, 1));
}
