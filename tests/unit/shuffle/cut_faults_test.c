/* Cuts with lost streams and links, unlisted or paused nodes, and their outcomes. */
#include "tests/unit/shuffle/cut_fixture.h"

/* ---- failures ---- */

H_TEST(a_stream_that_is_lost_fails_the_cut)
{
    struct harness *h = h_open(state, 2);
    size_t source = begin(h, 50);

    h_begin(h, 1, 1, h_all(h), NULL);
    h_leave(h, source);
    h_run(h, 100);
    assert_failed(h, 1, 1, "source 1 of node 1 was lost on stage words");
}

H_TEST(a_local_source_that_fails_fails_the_cut)
{
    struct harness *h = h_open(state, 2);
    size_t source = begin(h, 50);

    h_begin(h, 0, 1, h_all(h), NULL);
    h_leave(h, source);
    h_drain(h, 0);
    assert_failed(h, 0, 0, "source 1 of words has failed: its program has");
}

H_TEST(a_sink_that_leaves_fails_the_cut)
{
    struct harness *h = h_open(state, 2);

    begin(h, 50);
    h_begin(h, 1, 1, h_all(h), NULL);
    h_leave(h, 1);
    h_drain(h, 1);
    assert_failed(h, 1, 0, "the sink of words on this node has left");
}

H_TEST(failures_after_written_do_not_fail_the_cut)
{
    struct harness *h = h_open(state, 2);
    size_t source = begin(h, 50);

    h_begin_all(h, 1, NULL);
    assert_true(h_run_cut(h, 100));
    h_leave(h, source);
    h_leave(h, 1);
    h_run(h, 100);
    assert_false(h_has_failed(h));
    h_check_cut(h, 1, h_all(h));
}

/* A mark that counts lost records must fail its cut. */
H_TEST(a_mark_of_an_ended_stream_fails_its_cut)
{
    struct harness *h = h_open(state, 2);
    struct shuffle_wire_mark mark = {
            .stream = 777, .checkpoint = h_checkpoint(1), .epoch = 1};

    begin(h, 50);
    assert_true(inject_mark(h, 0, 1, &mark)); /* it counts no record */
    assert_int_equal(h->nodes[1].st.barriers.early_count, 0);
    mark.next = 5;
    assert_true(inject_mark(h, 0, 1, &mark));
    h_begin(h, 1, 1, h_all(h), NULL);
    assert_failed(h, 1, 1, "node 1 has marked a stream that had ended here");
}

H_TEST(a_broken_link_repeats_marks_and_barrier)
{
    struct harness *h = h_open(state, 2);
    size_t source = begin(h, 50);

    h->clients[source].pace = 0; /* so that all is confirmed */
    h_run(h, 100);
    h->links[0][1].frozen = true;
    h_begin_all(h, 1, NULL);
    h_run(h, 100);
    assert_int_equal(h->nodes[1].cut.aligned_ms, 0);
    h_link_gone(h, 0, 1);
    h->links[0][1].frozen = false;
    h->clients[source].pace = 50;
    expect_exact_cut(h, 1, 500);
    assert_int_equal(h->nodes[0].barriers, 2);
}

H_TEST(a_barrier_is_repeated_until_its_peer_is_reached)
{
    struct harness *h = h_open(state, 2);

    h->links[0][1].frozen = true;
    h_begin_all(h, 1, NULL);
    h_run(h, 100);
    assert_true(h->nodes[0].cut.is_written);
    h_link_gone(h, 0, 1);
    h->links[0][1].frozen = false;
    h->links[0][1].blocked = true;
    h_run(h, 1000);
    assert_false(h->nodes[1].cut.is_written);
    h->links[0][1].blocked = false;
    assert_true(h_run_cut(h, 500));
}

H_TEST(an_unsent_barrier_is_retried_after_200_ms)
{
    struct harness *h = h_open(state, 2);

    h->links[0][1].frozen = true;
    h_begin_all(h, 1, NULL);
    h_run(h, 100);
    assert_true(h->nodes[0].cut.is_written);
    shuffle_streams_barrier_sent(&h->nodes[0].st, h->now_ms, h->nodes[1].id,
            h_checkpoint(1), ERR_IO, "no way there");
    h_drain(h, 0);
    assert_in_range(shuffle_streams_deadline_ms(&h->nodes[0].st), h->now_ms,
            h->now_ms + 200);
}

H_TEST(a_barrier_waits_for_streams_that_are_down)
{
    struct harness *h = h_open(state, 2);
    size_t source = begin(h, 50);

    h->clients[source].pace = 0; /* so that all is confirmed */
    h_run(h, 100);
    h->links[0][1].frozen = true;
    h_link_gone(h, 0, 1);
    h_begin_all(h, 1, NULL);
    h_run(h, 100); /* the link is up again, OPEN is in flight */
    assert_true(h->links[0][1].up);
    assert_int_equal(h->nodes[0].barriers, 0);
    assert_false(h->nodes[0].cut.is_marked);
    assert_contains(lack_of(h, 0).text, "a stream to node 2");
    h->links[0][1].frozen = false;
    expect_exact_cut(h, 1, 200);
}

H_TEST(a_loss_before_prepare_fails_the_announced_cut)
{
    struct harness *h = h_open(state, 2);
    size_t source = begin(h, 50);

    h->clients[1].pace = 0;
    h_begin(h, 0, 1, h_all(h), NULL);
    h_run(h, 50);
    assert_int_equal(stream_at_2(h)->mark.checkpoint, h_checkpoint(1));
    h_leave(h, source);
    h_run(h, 50);
    h_begin(h, 1, 1, h_all(h), NULL);
    assert_failed(h, 1, 1, "source 1 of node 1 was lost on stage words");
}

H_TEST(an_unsent_barrier_fails_the_cut)
{
    struct harness *h = h_open(state, 2);

    h->links[0][1].blocked = true;
    h_begin(h, 0, 1, h_all(h), NULL);
    h_run(h, 50);
    assert_failed(
            h, 0, 2, "the barrier to node 2 was not sent: connection refused");
}

/* Node 1 sends to all three. First the leader does not know node 3, then node
 * 2's Prepare does not list node 1. */
H_TEST(an_unlisted_peer_fails_the_attempt_and_loses_nothing)
{
    struct harness *h = h_open(state, 3);
    size_t source = begin(h, 50);

    h->is_exact = true;
    h_begin(h, 0, 1, 1U | 2U, NULL);
    assert_failed(h, 0, 3, "node 3, which has streams here, is not listed yet");
    h_begin(h, 1, 2, 2U | 4U, NULL);
    assert_failed(h, 1, 1, "node 1, which has streams here, is not listed yet");
    h_decide_all(h, 1, aborted, NULL);
    h_decide_all(h, 2, aborted, NULL);
    h_run(h, 100);
    assert_int_equal(h->clients[source].state, SHUFFLE_STATE_ATTACHED);
    h_begin_all(h, 3, NULL);
    expect_exact_cut(h, 3, 500);
}

H_TEST(an_excluded_member_loses_its_streams)
{
    struct harness *h = h_open(state, 3);
    size_t source = begin(h, 50);

    h->is_exact = true;
    h->excluded = 1;
    h_begin(h, 1, 1, 2U | 4U, NULL);
    assert_false(h->nodes[1].cut.has_failed);
    h_run(h, 100);
    assert_int_equal(h->clients[source].fail_code, 3);
}

H_TEST(another_prepare_cancels_the_cut)
{
    struct harness *h = h_open(state, 2);

    begin(h, 50);
    h->clients[1].pace = 0;
    h_begin_all(h, 1, NULL);
    h_run(h, 100);
    h->clients[1].pace = SIZE_MAX;
    h_begin_all(h, 2, NULL);
    expect_exact_cut(h, 2, 200);
}

/* ---- outcomes ---- */

H_TEST(clients_get_the_outcome_of_their_marks)
{
    struct harness *h = h_open(state, 2);
    size_t source = begin(h, 50);
    size_t late;

    h_begin_all(h, 1, NULL);
    assert_true(h_run_cut(h, 100));
    late = h_recv(h, 0, "lines", 0);
    h_decide_all(h, 1, unknown, NULL);
    h_decide_all(h, 1, committed, NULL);
    h_decide_all(h, 1, committed, NULL); /* once is enough */
    for (size_t c = 0; c <= source; c++) {
        assert_int_equal(h->clients[c].outcomes[unknown], 1);
        assert_int_equal(h->clients[c].outcomes[committed], 1);
        assert_int_equal(h->clients[c].outcome.checkpoint, h_checkpoint(1));
    }
    assert_int_equal(h->clients[late].outcomes[committed], 0);
    h_begin_all(h, 2, NULL);
    h_run(h, 100);
    h_decide_all(h, 2, aborted, NULL);
    assert_int_equal(h->clients[source].outcomes[aborted], 1);
    assert_string_equal(h->clients[source].outcome_text, "node 9 is dead");
}

/* A list of blockers may be long. */
H_TEST(the_longest_reason_is_sent_whole)
{
    struct harness *h = h_open(state, 1);
    size_t source = begin(h, 50);
    char reason[SHUFFLE_REASON_BYTES];
    struct shuffle_cut_outcome outcome = {.checkpoint = h_checkpoint(1),
            .epoch = 1,
            .code = aborted,
            .text = reason};

    memset(reason, 'x', sizeof(reason));
    reason[sizeof(reason) - 1] = '\0';
    h_begin_all(h, 1, NULL);
    assert_true(h_run_cut(h, 100));
    shuffle_streams_outcome(&h->nodes[0].st, h->now_ms, &outcome);
    h_drain(h, 0);
    assert_string_equal(h->clients[source].outcome_text, reason);
}

H_TEST(the_outcome_of_an_unknown_cut_goes_to_all_clients)
{
    struct harness *h = h_open(state, 1);
    size_t source = begin(h, 50);

    h_decide(h, 0, 9, committed, NULL);
    assert_int_equal(h->clients[source].outcomes[committed], 1);
    assert_int_equal(h->clients[0].outcomes[committed], 1);
}

H_TEST(a_late_echo_is_accepted)
{
    struct harness *h = h_open(state, 1);

    begin(h, 50);
    h->clients[0].is_mute = true;
    for (uint64_t epoch = 1; epoch <= SHUFFLE_PENDING_MAX + 2; epoch++) {
        h_begin(h, 0, epoch, 1, NULL);
        h_run(h, 50);
        h_decide(h, 0, epoch, aborted, NULL);
    }
    assert_int_equal(h->clients[0].marks_count, SHUFFLE_PENDING_MAX);
    h->clients[0].is_mute = false;
    h_begin(h, 0, 99, 1, NULL);
    assert_true(h_run_cut(h, 100));
}

/* ---- nodes that take no part ---- */

H_TEST(opens_of_unlisted_nodes_are_deferred_until_the_outcome)
{
    struct harness *h = h_open(state, 3);
    size_t source;

    h_recv(h, 1, "words", 0);
    h_begin(h, 0, 1, 3, NULL);
    h_begin(h, 1, 1, 3, NULL);
    source = h_send(h, 2, "words", 1, 100);
    h_run(h, 500);
    assert_int_equal(h->clients[source].state, SHUFFLE_STATE_WAITING);
    assert_int_equal(h->nodes[1].st.deferred.count, 1);
    h_leave(h, source); /* withdraws its OPEN */
    h_run(h, 50);
    assert_int_equal(h->nodes[1].st.deferred.count, 0);
    source = h_send(h, 2, "words", 1, 100);
    h_run(h, 50);
    assert_int_equal(h->nodes[1].st.deferred.count, 1);
    h_decide(h, 1, 1, aborted, NULL);
    h_run_until_closed(h, source, 500);
    assert_true(h->clients[source].done);
}

H_TEST(a_deferred_open_is_dropped_with_its_link)
{
    struct harness *h = h_open(state, 3);

    h_recv(h, 1, "words", 0);
    h_begin(h, 1, 1, 3, NULL);
    h_send(h, 2, "words", 1, 100);
    h_run(h, 50);
    assert_int_equal(h->nodes[1].st.deferred.count, 1);
    h->links[2][1].blocked = true;
    h_link_gone(h, 2, 1);
    h_drain(h, 1);
    assert_int_equal(h->nodes[1].st.deferred.count, 0);
}

H_TEST(streams_of_unlisted_nodes_are_lost_unless_acked)
{
    struct harness *h = h_open(state, 3);
    size_t sources[3];

    h_recv(h, 1, "words", 0);
    h_recv(h, 2, "lines", 0);
    h_recv(h, 2, "names", 0);
    sources[0] = h_send(h, 2, "words", 1, H_RECORDS_MAX);
    sources[1] = h_send(h, 1, "lines", 1, H_RECORDS_MAX);
    sources[2] = h_send(h, 1, "names", 1, H_RECORDS_MAX);
    for (size_t i = 0; i < 3; i++) {
        h->clients[sources[i]].pace = 50;
    }
    h_run(h, 200);
    h->clients[sources[1]].pace = 0; /* all its records get acked */
    h->clients[2].pace = 0; /* and this sink reads nothing */
    h_run(h, 200);
    h_begin(h, 0, 1, 3, NULL);
    h_begin(h, 1, 1, 3, NULL);
    h_run(h, 100);
    assert_true(h->nodes[1].cut.is_written);
    assert_int_equal(h->clients[0].lost, 1);
    assert_int_equal(h->clients[sources[0]].fail_code, SHUFFLE_FAIL_NODE_LOST);
    assert_int_equal(h->clients[sources[1]].fails, 0);
    assert_int_equal(h->clients[sources[2]].fail_code, SHUFFLE_FAIL_NODE_LOST);
    assert_contains(h->clients[sources[2]].fail_text,
            "node 3, with a sink of names, takes no part in a checkpoint: ");
    assert_contains(h->clients[sources[2]].fail_text, " records not confirmed");
}

/* ---- after a pause of the process ---- */

H_TEST(a_fenced_node_delivers_nothing)
{
    struct harness *h = h_open(state, 2);
    uint64_t received;

    begin(h, 50);
    shuffle_streams_fence(&h->nodes[1].st, h->now_ms, true);
    h_drain(h, 1);
    received = h->clients[1].received;
    h_begin_all(h, 1, NULL);
    h_run(h, 300);
    assert_int_equal(h->clients[1].received, received);
    assert_null(h_mark_of(&h->clients[1], 1));
    shuffle_streams_fence(&h->nodes[1].st, h->now_ms, false);
    expect_exact_cut(h, 1, 100);
}

H_TEST(an_unfenced_node_delivers_what_has_waited)
{
    struct harness *h = h_open(state, 2);
    uint64_t received;

    begin(h, 50);
    shuffle_streams_fence(&h->nodes[1].st, h->now_ms, true);
    h_run(h, 300);
    received = h->clients[1].received;
    shuffle_streams_fence(&h->nodes[1].st, h->now_ms, false);
    h_drain(h, 1);
    assert_true(h->clients[1].received > received);
}

H_TEST(a_node_declared_dead_fails_its_clients_with_exact_counts)
{
    struct harness *h = h_open(state, 2);
    size_t source = begin(h, 50);

    h->clients[1].pace = 0;
    h_run(h, 200);
    h_begin(h, 0, 1, h_all(h), NULL);
    shuffle_streams_declared_dead(
            &h->nodes[0].st, h->now_ms, "was taken for dead");
    h_drain(h, 0);
    assert_true(h->nodes[0].cut.has_failed);
    assert_true(shuffle_streams_is_idle(&h->nodes[0].st));
    assert_int_equal(h->clients[source].fail_code, SHUFFLE_FAIL_NODE_LOST);
    assert_contains(
            h->clients[source].fail_text, "node 1 was taken for dead: ");
    assert_int_equal(h->clients[source].fail_taken,
            h_rows_confirmed(&h->clients[source]));
    assert_int_equal(h->clients[0].fail_code, SHUFFLE_FAIL_NODE_LOST);
    h->clients[1].pace = SIZE_MAX;
    h_run(h, 100);
    assert_int_equal(h->clients[1].lost, 1);
    shuffle_streams_generation(&h->nodes[0].st, h->nodes[0].generation + 1);
}
