/* Cuts with lost streams and links, unlisted or paused nodes, and their outcomes. */
#include "shuffle/checkpoint/leader/suspension.h"
#include "shuffle/checkpoint/state/peers.h"
#include "tests/sim/streams/cluster.h"

/* ---- failures ---- */

CLUSTER_TEST(a_stream_that_is_lost_fails_the_cut, 2)
{
    struct spread s = cluster_spread(50);
    struct tap_attempt *a = cluster_propose(NULL);

    cluster_prepare(a, 2);
    script_leave(s.source);
    cluster_run(100);
    expect_failed_cut(a, 2, 1, "source 1 of node 1 was lost on stage words");
}

CLUSTER_TEST(a_local_source_that_fails_fails_the_cut, 2)
{
    struct spread s = cluster_spread(50);
    struct tap_attempt *a = cluster_propose(NULL);

    cluster_prepare(a, 1);
    script_leave(s.source);
    expect_failed_cut(a, 1, 0, "source 1 of words has failed: its program");
}

CLUSTER_TEST(a_sink_that_leaves_fails_the_cut, 2)
{
    struct spread s = cluster_spread(50);
    struct tap_attempt *a = cluster_propose(NULL);

    cluster_prepare(a, 2);
    script_leave(s.sinks[2]);
    expect_failed_cut(a, 2, 0, "the sink of words on this node has exited");
}

CLUSTER_TEST(failures_after_written_do_not_fail_the_cut, 2)
{
    struct spread s = cluster_spread(50);
    struct tap_attempt *a = cluster_cut(NULL);

    assert_true(cluster_run_cut(a, 100));
    script_leave(s.source);
    script_leave(s.sinks[2]);
    cluster_run(100);
    assert_false(a->at[1].has_failed || a->at[2].has_failed);
    cluster_check_cut(a);
}

/* A mark that counts lost records must fail its cut. */
CLUSTER_TEST(a_mark_of_an_ended_stream_fails_its_cut, 2)
{
    struct tap_attempt *a;

    cluster_spread(50);
    a = cluster_propose(NULL);
    forge_mark(a, 777, 0); /* it counts no record */
    assert_int_equal(cluster_streams(2)->alignment->early_count, 0);
    forge_mark(a, 777, 5);
    cluster_prepare(a, 2);
    expect_failed_cut(a, 2, 1, "node 1 sent a barrier for a source that had already ended here");
}

/* Both nodes begin a cut, and what node 1 sends to node 2 stays in flight. */
static struct tap_attempt *cut_with_stalled_link(void)
{
    struct tap_attempt *a = cluster_propose(NULL);

    shuffle_pool_want(&cluster_core(2)->pool, cluster_now_ms(2), 1);
    cluster_settle();
    cluster_run(10);
    world_set_tcp_cut(world, 1, 2, true);
    cluster_prepare(a, ALL_NODES);
    return a;
}

CLUSTER_TEST(a_broken_link_repeats_marks_and_barrier, 2)
{
    struct spread s = cluster_spread(50);
    struct tap_attempt *a;

    s.source->pace = 0; /* so that all is confirmed */
    cluster_run(100);
    a = cut_with_stalled_link();
    cluster_run(100);
    assert_int_equal(a->at[2].aligned_us, 0);
    cluster_break(1, 2);
    s.source->pace = 50;
    expect_exact_cut(a, 500);
    assert_int_equal(streams_tap.nodes[1].barriers, 2);
}

CLUSTER_TEST(a_barrier_is_repeated_until_its_peer_is_reached, 2)
{
    struct tap_attempt *a = cut_with_stalled_link();

    cluster_run(100);
    assert_true(a->at[1].is_written);
    cluster_refuse(1, 2, true);
    cluster_break(1, 2);
    cluster_run(1000);
    assert_false(a->at[2].is_written);
    cluster_refuse(1, 2, false);
    assert_true(cluster_run_cut(a, 500));
}

/* The Barrier would claim that none of the source's records is missing. */
CLUSTER_TEST(a_barrier_is_not_repeated_after_a_source_has_failed, 2)
{
    struct flow f = cluster_flow(1000, 0, 100);
    struct tap_attempt *a = cut_with_stalled_link();

    cluster_run(100);
    assert_true(a->at[1].is_written);
    cluster_refuse(1, 2, true);
    cluster_break(1, 2);
    script_leave(f.source);
    cluster_refuse(1, 2, false);
    cluster_run(1000);
    assert_int_equal(streams_tap.nodes[1].barriers, 1);
    assert_false(a->at[2].is_written);
}

CLUSTER_TEST(an_unsent_barrier_is_retried_after_200_ms, 2)
{
    struct tap_attempt *a = cut_with_stalled_link();

    cluster_run(100);
    assert_true(a->at[1].is_written);
    shuffle_streams_on_barrier_sent(
            cluster_streams(1), cluster_now_ms(1), 2, a->checkpoint, ERR_IO, "no way there");
    cluster_settle();
    assert_in_range(shuffle_streams_deadline_ms(cluster_streams(1)), cluster_now_ms(1),
            cluster_now_ms(1) + 200);
}

CLUSTER_TEST(a_barrier_waits_for_streams_that_are_down, 2)
{
    struct spread s = cluster_spread(50);
    struct tap_attempt *a;

    s.source->pace = 0; /* so that all is confirmed */
    cluster_run(100);
    a = cluster_propose(NULL);
    world_set_link(world, 2, 1, &(struct world_link){.delay_us = 30000});
    cluster_break(1, 2);
    cluster_prepare(a, ALL_NODES);
    for (int ms = 0; shuffle_pool_link_to(&cluster_core(1)->pool, 2) == 0; ms++) {
        assert_true(ms < 1000);
        cluster_run(1);
    }
    cluster_run(20); /* OPENED is in flight */
    assert_int_equal(streams_tap.nodes[1].barriers, 0);
    assert_false(a->at[1].is_marked);
    assert_contains(blockers_at(1).text, "records for node 2 are still being sent");
    expect_exact_cut(a, 200);
}

CLUSTER_TEST(a_loss_before_prepare_fails_the_announced_cut, 2)
{
    struct spread s = cluster_spread(50);
    struct tap_attempt *a;

    s.sinks[2]->pace = 0;
    a = cluster_propose(NULL);
    cluster_prepare(a, 1);
    cluster_run(50);
    assert_int_equal(stream_at(2)->mark.cut_id, a->checkpoint);
    script_leave(s.source);
    cluster_run(50);
    cluster_prepare(a, 2);
    expect_failed_cut(a, 2, 1, "source 1 of node 1 was lost on stage words");
}

CLUSTER_TEST(an_unsent_barrier_fails_the_cut, 2)
{
    struct tap_attempt *a = cluster_propose(NULL);

    cluster_refuse(1, 2, true);
    cluster_break(1, 2);
    cluster_prepare(a, 1);
    cluster_run(50);
    expect_failed_cut(a, 1, 2, "the barrier to node 2 was not sent: ");
    assert_contains(a->at[1].text, "connection refused");
}

/* A checkpoint whose Prepare does not list the node. */
static struct tap_attempt *propose_without(uint64_t node)
{
    struct tap_attempt *a = cluster_propose(NULL);

    a->is_listed[node] = false;
    return a;
}

/* The same, and the others begin the cut whatever streams the node has. */
static struct tap_attempt *cut_without(uint64_t node)
{
    struct tap_attempt *a = propose_without(node);

    a->is_inexact = true;
    cluster_prepare(a, ALL_NODES);
    return a;
}

/* Node 1 sends to all three. First the leader does not know node 3, then node
 * 2's Prepare does not list node 1. */
CLUSTER_TEST(an_unlisted_peer_fails_the_attempt_and_loses_nothing, 3)
{
    struct spread s = cluster_spread(50);
    struct tap_attempt *a = propose_without(3);
    struct tap_attempt *b;

    cluster_prepare(a, 1);
    expect_failed_cut(a, 1, 3,
            "node 3 exchanges records with this node, but the leader does not "
            "know it yet");
    b = propose_without(1);
    cluster_prepare(b, 2);
    expect_failed_cut(b, 2, 1,
            "node 1 exchanges records with this node, but the leader does not "
            "know it yet");
    cluster_decide(a, ALL_NODES, aborted);
    cluster_decide(b, ALL_NODES, aborted);
    cluster_run(100);
    assert_int_equal(s.source->state, SHUFFLE_STATE_ATTACHED);
    expect_exact_cut(cluster_cut(NULL), 500);
}

CLUSTER_TEST(an_excluded_member_loses_its_streams, 3)
{
    struct spread s = cluster_spread(50);
    struct tap_attempt *a = propose_without(1);

    a->excluded = 1;
    cluster_prepare(a, 2);
    assert_false(a->at[2].has_failed);
    cluster_run(100);
    assert_int_equal(s.source->fail_code, SHUFFLE_FAIL_NODE_LOST);
}

CLUSTER_TEST(another_prepare_cancels_the_cut, 2)
{
    struct spread s = cluster_spread(50);

    s.sinks[2]->pace = 0;
    cluster_cut(NULL);
    cluster_run(100);
    s.sinks[2]->pace = SIZE_MAX;
    expect_exact_cut(cluster_cut(NULL), 200);
}

/* ---- outcomes ---- */

CLUSTER_TEST(clients_get_the_outcome_of_their_marks, 2)
{
    struct spread s = cluster_spread(50);
    struct script *late;
    struct tap_attempt *a = cluster_cut(NULL);
    struct tap_attempt *b;

    assert_true(cluster_run_cut(a, 100));
    late = script_sink(1, "lines", 0);
    cluster_decide(a, ALL_NODES, unknown);
    cluster_decide(a, ALL_NODES, committed);
    cluster_decide(a, ALL_NODES, committed); /* once is enough */
    for (const struct script *c = s.source; c != NULL; c = c->next) {
        assert_int_equal(c->outcomes[unknown], 1);
        assert_int_equal(c->outcomes[committed], 1);
        assert_int_equal(c->outcome_checkpoint, a->checkpoint);
    }
    assert_int_equal(late->outcomes[committed], 0);
    b = cluster_cut(NULL);
    cluster_run(100);
    cluster_decide(b, ALL_NODES, aborted);
    assert_int_equal(s.source->outcomes[aborted], 1);
    assert_string_equal(s.source->outcome_text, "node 9 is dead");
}

/* A list of blockers may be long. */
CLUSTER_TEST(the_longest_reason_is_sent_whole, 1)
{
    struct spread s = cluster_spread(50);
    struct tap_attempt *a = cluster_cut(NULL);
    char reason[SHUFFLE_REASON_BYTES];
    struct shuffle_cut_outcome outcome = {
            .cut_id = a->checkpoint, .epoch = a->epoch, .code = aborted, .text = reason};

    memset(reason, 'x', sizeof(reason));
    reason[sizeof(reason) - 1] = '\0';
    assert_true(cluster_run_cut(a, 100));
    tap_outcome(1, &outcome);
    cluster_settle();
    assert_string_equal(s.source->outcome_text, reason);
}

CLUSTER_TEST(the_outcome_of_an_unknown_cut_goes_to_all_clients, 1)
{
    struct spread s = cluster_spread(50);

    tap_outcome(1,
            &(struct shuffle_cut_outcome){.cut_id = 9, .epoch = 9, .code = committed, .text = ""});
    cluster_settle();
    assert_int_equal(s.source->outcomes[committed], 1);
    assert_int_equal(s.sinks[1]->outcomes[committed], 1);
}

CLUSTER_TEST(a_late_echo_is_accepted, 1)
{
    struct spread s = cluster_spread(50);
    struct tap_attempt *a;

    s.sinks[1]->is_mute = true;
    for (int i = 0; i < SHUFFLE_PENDING_MAX + 2; i++) {
        a = cluster_cut(NULL);
        cluster_run(50);
        cluster_decide(a, 1, aborted);
    }
    assert_int_equal(s.sinks[1]->program->marks_count, SHUFFLE_PENDING_MAX);
    s.sinks[1]->is_mute = false;
    a = cluster_cut(NULL);
    assert_true(cluster_run_cut(a, 100));
}

/* ---- nodes that take no part ---- */

CLUSTER_TEST(opens_of_unlisted_nodes_are_deferred_until_the_outcome, 3)
{
    struct script *source;
    struct tap_attempt *a;

    script_sink(2, "words", 0);
    a = cut_without(3);
    source = script_source(3, "words", 1, 100);
    cluster_run(500);
    assert_int_equal(source->state, SHUFFLE_STATE_WAITING);
    assert_int_equal(cluster_streams(2)->deferred.count, 1);
    script_leave(source); /* withdraws its OPEN */
    cluster_run(50);
    assert_int_equal(cluster_streams(2)->deferred.count, 0);
    source = script_source(3, "words", 1, 100);
    cluster_run(50);
    assert_int_equal(cluster_streams(2)->deferred.count, 1);
    cluster_decide(a, 2, aborted);
    cluster_run_until_closed(source, 500);
    assert_true(source->is_done);
}

CLUSTER_TEST(a_deferred_open_is_dropped_with_its_link, 3)
{
    script_sink(2, "words", 0);
    cut_without(3);
    script_source(3, "words", 1, 100);
    cluster_run(50);
    assert_int_equal(cluster_streams(2)->deferred.count, 1);
    cluster_refuse(3, 2, true);
    cluster_break(3, 2);
    assert_int_equal(cluster_streams(2)->deferred.count, 0);
}

CLUSTER_TEST(streams_of_unlisted_nodes_are_lost_unless_acked, 3)
{
    struct script *words = script_sink(2, "words", 0);
    struct script *names = script_sink(3, "names", 0);
    struct script *sources[3];
    struct tap_attempt *a;

    script_sink(3, "lines", 0);
    sources[0] = script_source(3, "words", 1, SCRIPT_ENDLESS);
    sources[1] = script_source(2, "lines", 1, SCRIPT_ENDLESS);
    sources[2] = script_source(2, "names", 1, SCRIPT_ENDLESS);
    for (size_t i = 0; i < 3; i++) {
        sources[i]->pace = 50;
    }
    cluster_run(200);
    sources[1]->pace = 0; /* all its records get acked */
    names->pace = 0; /* and this sink reads nothing */
    cluster_run(200);
    a = cut_without(3);
    cluster_run(100);
    assert_true(a->at[2].is_written);
    assert_int_equal(words->lost, 1);
    assert_int_equal(sources[0]->fail_code, SHUFFLE_FAIL_NODE_LOST);
    assert_int_equal(sources[1]->fails, 0);
    assert_int_equal(sources[2]->fail_code, SHUFFLE_FAIL_NODE_LOST);
    assert_contains(sources[2]->fail_text, "node 3, which has a sink of names, "
                                           "was excluded from a checkpoint: ");
    assert_contains(sources[2]->fail_text, " records not confirmed");
}

/* ---- after a pause of the process ---- */

CLUSTER_TEST(a_fenced_node_delivers_nothing, 2)
{
    uint64_t received;
    struct spread s = cluster_spread(50);
    struct tap_attempt *a;

    shuffle_streams_set_fenced(cluster_streams(2), cluster_now_ms(2), true);
    cluster_settle();
    received = s.sinks[2]->received;
    a = cluster_cut(NULL);
    cluster_run(300);
    assert_int_equal(s.sinks[2]->received, received);
    assert_null(cluster_mark(s.sinks[2], a));
    shuffle_streams_set_fenced(cluster_streams(2), cluster_now_ms(2), false);
    expect_exact_cut(a, 100);
}

CLUSTER_TEST(an_unfenced_node_delivers_what_has_waited, 2)
{
    uint64_t received;
    struct spread s = cluster_spread(50);

    shuffle_streams_set_fenced(cluster_streams(2), cluster_now_ms(2), true);
    cluster_run(300);
    received = s.sinks[2]->received;
    shuffle_streams_set_fenced(cluster_streams(2), cluster_now_ms(2), false);
    cluster_settle();
    assert_true(s.sinks[2]->received > received);
}

CLUSTER_TEST(a_node_declared_dead_fails_its_clients_with_exact_counts, 2)
{
    struct spread s = cluster_spread(50);
    struct tap_attempt *a;

    s.sinks[2]->pace = 0;
    cluster_run(200);
    a = cluster_propose(NULL);
    cluster_prepare(a, 1);
    shuffle_streams_on_declared_dead(cluster_streams(1), cluster_now_ms(1), "was taken for dead");
    cluster_settle();
    assert_true(a->at[1].has_failed);
    assert_true(shuffle_streams_is_idle(cluster_streams(1)));
    assert_int_equal(s.source->fail_code, SHUFFLE_FAIL_NODE_LOST);
    assert_contains(s.source->fail_text, "node 1 was taken for dead: ");
    assert_int_equal(s.source->fail_taken, script_summary(s.source).confirmed);
    assert_int_equal(s.sinks[1]->fail_code, SHUFFLE_FAIL_NODE_LOST);
    s.sinks[2]->pace = SIZE_MAX;
    cluster_run(100);
    assert_int_equal(s.sinks[2]->lost, 1);
    shuffle_streams_set_generation(cluster_streams(1), world_generation(world, 1) + 1);
}

/* Its source ends while the node of the sink still waits for the Barrier of node 3. */
CLUSTER_TEST(stream_of_a_node_that_gave_up_is_behind_the_cut, 3)
{
    struct script *sink = script_sink(2, "words", 0);
    struct tap_attempt *a = cluster_propose(NULL);

    world_set_tcp_cut(world, 3, 2, true);
    cluster_prepare(a, ALL_NODES);
    cluster_run(100);
    assert_true(a->at[1].is_written);
    cluster_decide(a, 1, unknown);
    script_source(1, "words", 1, 100);
    cluster_run(500);
    world_set_tcp_cut(world, 3, 2, false);
    assert_true(cluster_run_cut(a, 2000));
    assert_int_equal(a->code, committed);
    assert_int_equal(cluster_mark(sink, a)->records, 0);
}

/* ---- sources that a checkpoint does not cover ---- */

/* Each node has a sink, and all records of the source on node 1 are acknowledged. */
static struct spread spread_and_rest(void)
{
    struct spread s = cluster_spread(50);

    s.source->pace = 0;
    cluster_run(200);
    return s;
}

/* Suspends node 3 for one checkpoint, which the other nodes write. */
static struct tap_attempt *write_without_node_3(const char *rotate)
{
    struct checkpoint *leader = &cluster_core(1)->checkpoint;
    struct checkpoint_peer *peer = checkpoint_peers_find(leader, 3);
    struct tap_attempt *a;

    peer->checkpoints_to_skip = 1;
    checkpoint_suspension_set(leader, peer, true);
    a = cluster_propose(rotate);
    assert_false(a->is_listed[3]);
    a->excluded = 3;
    cluster_prepare(a, ALL_NODES);
    assert_true(cluster_run_cut(a, 200));
    cluster_run(10);
    return a;
}

static void decide_without_node_3(const struct tap_attempt *a, enum shuffle_outcome_code code)
{
    cluster_decide(a, 1, code);
    cluster_decide(a, 2, code);
}

/* Readmits node 3, and commits a checkpoint on all nodes. */
static void commit_with_node_3(void)
{
    struct checkpoint *leader = &cluster_core(1)->checkpoint;
    struct tap_attempt *a;

    checkpoint_suspension_set(leader, checkpoint_peers_find(leader, 3), false);
    cluster_run(500);
    a = cluster_cut(NULL);
    assert_true(a->is_listed[3] && cluster_run_cut(a, 200));
    cluster_run(10);
    cluster_decide(a, ALL_NODES, committed);
}

static void expect_outcomes(const struct script *s, unsigned commits, unsigned aborts)
{
    assert_int_equal(s->fails, 0);
    assert_int_equal(s->outcomes[committed], commits);
    assert_int_equal(s->outcomes[aborted], aborts);
}

CLUSTER_TEST(only_a_source_with_records_at_a_suspended_node_is_told_of_an_abort, 3)
{
    struct spread s = spread_and_rest();
    struct script *empty = script_source(1, "words", 3, SCRIPT_ENDLESS);
    struct script *elsewhere;

    empty->pace = 0;
    script_sink(2, "names", 0);
    elsewhere = script_source(1, "names", 1, SCRIPT_ENDLESS);
    elsewhere->pace = 50;
    cluster_run(500);
    decide_without_node_3(write_without_node_3(NULL), committed);
    expect_outcomes(s.source, 0, 1);
    assert_contains(s.source->outcome_text, "without the sink of words on node 3");
    expect_outcomes(empty, 1, 0);
    expect_outcomes(elsewhere, 1, 0);
    commit_with_node_3();
    expect_outcomes(s.source, 1, 1);
}

CLUSTER_TEST(a_late_commit_without_a_sink_is_reported_as_an_abort, 3)
{
    struct spread s = spread_and_rest();
    struct tap_attempt *a = write_without_node_3(NULL);

    decide_without_node_3(a, unknown);
    decide_without_node_3(a, committed);
    assert_int_equal(s.source->outcomes[unknown], 1);
    expect_outcomes(s.source, 0, 1);
}

CLUSTER_TEST(a_suspended_sink_that_lost_its_keys_is_needed_for_one_checkpoint, 3)
{
    struct spread s = spread_and_rest();

    decide_without_node_3(write_without_node_3("words"), committed);
    assert_int_equal(cluster_streams(1)->sources->placement.sinks_count, 2);
    decide_without_node_3(write_without_node_3(NULL), committed);
    expect_outcomes(s.source, 0, 2);
    commit_with_node_3();
    decide_without_node_3(write_without_node_3(NULL), committed);
    expect_outcomes(s.source, 2, 2);
}

CLUSTER_TEST(records_of_a_sink_that_exits_while_suspended_are_never_covered, 3)
{
    struct spread s = spread_and_rest();

    decide_without_node_3(write_without_node_3("words"), committed);
    cluster_run(100);
    script_leave(s.sinks[3]);
    script_sink(3, "words", 0);
    commit_with_node_3();
    expect_outcomes(s.source, 0, 2);
}
