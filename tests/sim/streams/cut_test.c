/* Cuts through the streams of several nodes: each rule of docs/internals/agreement.md,
 * "Barriers in streams". */
#include "shuffle/data_path/window.h"
#include "tests/sim/streams/cluster.h"

enum {
    ALIGN_MS = 8000,
};

static void set_sinks_pace(size_t pace)
{
    for (struct script *s = scripts; s != NULL; s = s->next) {
        s->pace = s->is_sink ? pace : s->pace;
    }
}

/* ---- without faults ---- */

CLUSTER_TEST(a_cut_splits_all_streams_at_the_same_records, 3)
{
    struct script *sources[2];

    for (size_t i = 0; i < 3; i++) {
        script_sink(i + 1, "words", 0);
    }
    sources[0] = script_source(1, "words", 3, 20000);
    sources[1] = script_source(2, "words", 3, 20000);
    sources[0]->pace = 100;
    sources[1]->pace = 70;
    cluster_run(300);
    for (int i = 0; i < 5; i++) {
        struct tap_attempt *a = cluster_cut(NULL);

        expect_exact_cut(a, 1000);
        cluster_decide(a, ALL_NODES, committed);
        cluster_run(100);
    }
    for (size_t i = 0; i < 2; i++) {
        assert_int_equal(sources[i]->program->marks_count, 5);
        assert_int_equal(sources[i]->outcomes[committed], 5);
        cluster_run_until_closed(sources[i], 10000);
        assert_true(sources[i]->is_done);
    }
}

CLUSTER_TEST(a_node_alone_cuts_its_own_streams, 1)
{
    struct spread s = cluster_spread(50);
    struct tap_attempt *a = cluster_propose(NULL);

    cluster_prepare(a, 1);
    assert_true(cluster_run_cut(a, 100));
    cluster_check_cut(a);
    assert_true(cluster_mark(s.source, a)->records > 0);
}

CLUSTER_TEST(a_node_without_sinks_has_written_when_it_is_aligned, 2)
{
    struct tap_attempt *a;

    script_sink(1, "words", 0);
    a = cluster_propose(NULL);
    cluster_prepare(a, 2);
    cluster_run(50);
    assert_true(a->at[2].is_marked);
    assert_int_equal(a->at[2].aligned_us, 0);
    cluster_prepare(a, 1);
    assert_true(cluster_run_cut(a, 100));
}

/* The cut reaches every node in one round trip though no record moves. Records
 * that were read and find no room are before it. */
CLUSTER_TEST(marks_overtake_records_and_count_the_spill, 2)
{
    struct spread s = cluster_spread(SIZE_MAX);
    struct shuffle_stage_info info;
    const struct shuffle_source *full;
    uint64_t sent;
    struct tap_attempt *a;

    set_sinks_pace(0);
    s.source->record_bytes = 2000;
    cluster_run(1000);
    assert_false(s.source->program->is_read);
    script_inject_records(s.source);
    script_inject_records(s.source);
    full = cluster_streams(1)->sources;
    assert_true(full->spill.block->size > full->spill.routed_bytes);
    info.stage = NULL;
    assert_true(shuffle_streams_next_stage(cluster_streams(1), &info));
    assert_int_equal(info.waiting_bytes, full->spill.block->size - full->spill.routed_bytes +
                                                 shuffle_outstream_waiting_bytes(full->streams[0]) +
                                                 shuffle_outstream_waiting_bytes(full->streams[1]) +
                                                 cluster_streams(1)->sinks->streams->waiting.bytes);
    sent = s.source->sent;
    a = cluster_cut(NULL);
    cluster_run(100);
    assert_true(a->at[1].aligned_us != 0);
    assert_true(a->at[2].aligned_us != 0);
    assert_int_equal(cluster_mark(s.source, a)->records, sent);
    assert_false(a->at[2].is_written);
    set_sinks_pace(50);
    expect_exact_cut(a, 60000);
}

CLUSTER_TEST(records_behind_a_mark_are_parked, 2)
{
    struct spread s = cluster_spread(100);
    uint64_t before;
    struct tap_attempt *a = cluster_propose(NULL);

    cluster_prepare(a, 1);
    before = cluster_mark(s.source, a)->records;
    cluster_run(500);
    assert_true(s.source->sent > before + 1000);
    assert_int_equal(s.sinks[1]->received + s.sinks[2]->received, before);
    assert_true(shuffle_streams_count_parked_bytes(cluster_streams(2)) > 1000);
    cluster_prepare(a, 2);
    expect_exact_cut(a, 100);
    /* Nothing waits for the outcome. */
    cluster_run(100);
    assert_true(s.sinks[2]->received > before);
    assert_int_equal(shuffle_streams_count_parked_bytes(cluster_streams(2)), 0);
}

CLUSTER_TEST(a_stream_that_has_drained_is_aligned, 2)
{
    struct script *sink = script_sink(2, "words", 1);
    struct script *source;
    struct tap_attempt *a;

    sink->pace = 1;
    source = script_source(1, "words", 1, 100);
    cluster_run(50);
    assert_int_equal(source->sent, 100);
    assert_false(source->is_closed);
    a = cluster_cut(NULL);
    expect_exact_cut(a, 2000);
}

CLUSTER_TEST(done_of_a_sink_counts_as_its_echo, 2)
{
    struct script *sink = script_sink(2, "words", 1);
    struct script *source = script_source(1, "words", 1, 100);
    struct tap_attempt *a;

    sink->pace = 10;
    cluster_run(80);
    assert_true(sink->has_drained);
    assert_false(sink->is_done);
    a = cluster_cut(NULL);
    assert_true(cluster_run_cut(a, 500));
    assert_int_equal(sink->program->marks_count, 0);
    assert_true(sink->is_done);
    cluster_run_until_closed(source, 100);
}

CLUSTER_TEST(records_of_a_source_lost_before_the_cut_are_written_before_it, 2)
{
    struct script *sink = script_attach(2, SHUFFLE_ROLE_SINK, SHUFFLE_FORMAT_WHOLE, 0, "words");
    struct script *source = script_source(1, "words", 1, SCRIPT_ENDLESS);
    uint64_t received;
    struct tap_attempt *a;

    script_grant(sink, 32 << 10); /* less than the window */
    sink->pace = 0;
    source->record_bytes = 500;
    cluster_run(1000);
    script_leave(source);
    cluster_run(100);
    received = stream_at(2)->received_records;
    assert_true(stream_at(2)->waiting.bytes > 0);
    a = cluster_cut(NULL);
    cluster_run(100);
    assert_null(cluster_mark(sink, a));
    sink->pace = SIZE_MAX;
    assert_true(cluster_run_cut(a, 500));
    assert_int_equal(cluster_mark(sink, a)->records, received);
}

CLUSTER_TEST(a_source_established_during_a_cut_is_behind_it, 2)
{
    struct script *sink = script_sink(2, "words", 0);
    struct script *source;
    struct tap_attempt *a;

    script_sink(1, "words", 0);
    a = cluster_propose(NULL);
    cluster_prepare(a, 1);
    source = script_source(1, "words", 2, 1000);
    cluster_run(200);
    assert_int_equal(cluster_mark(source, a)->records, 0);
    assert_int_equal(source->sent, 1000);
    assert_int_equal(sink->received, 0); /* it is parked */
    cluster_prepare(a, 2);
    expect_exact_cut(a, 100);
    cluster_run_until_closed(source, 500);
}

/* Node 1 has given the cut up, so its new stream gets no MARK. */
CLUSTER_TEST(a_stream_that_begins_after_alignment_is_behind_the_cut, 2)
{
    struct script *sink = script_attach(2, SHUFFLE_ROLE_SINK, SHUFFLE_FORMAT_WHOLE, 0, "words");
    struct tap_attempt *a;

    /* the sink has no credit for them yet */
    script_source(1, "words", 1, 5000);
    cluster_run(200);
    a = cluster_cut(NULL);
    cluster_run(50);
    assert_true(a->at[2].aligned_us != 0);
    cluster_decide(a, 1, unknown);
    script_source(1, "words", 1, 100);
    cluster_run(200);
    script_grant(sink, 1 << 20);
    assert_true(cluster_run_cut(a, 200));
    assert_int_equal(cluster_mark(sink, a)->records, 5000);
    assert_int_equal(sink->received, 5100);
}

/* ---- blockers ---- */

CLUSTER_TEST(blockers_are_named, 3)
{
    struct shuffle_cut_blockers blockers;
    struct spread s = cluster_spread(50);
    struct tap_attempt *a;

    blockers = blockers_at(2);
    assert_string_equal(blockers.text, "");
    a = cluster_propose(NULL);
    cluster_prepare(a, 2);
    cluster_prepare(a, 3);
    cluster_run(100);
    blockers = blockers_at(2);
    assert_contains(blockers.text, "no barrier from node 1; no barrier from node 1 on stage words");
    assert_int_equal(blockers.nodes_count, 1);
    assert_int_equal(blockers.nodes[0], 1);
    s.sinks[2]->pace = 0;
    cluster_run(50);
    cluster_prepare(a, 1);
    cluster_run(50);
    blockers = blockers_at(2);
    assert_contains(blockers.text, "the sink of words has ");
    assert_contains(blockers.text, " unread");
    assert_int_equal(blockers.nodes_count, 0);
    s.sinks[2]->pace = SIZE_MAX;
    s.sinks[2]->is_mute = true;
    cluster_run(50);
    blockers = blockers_at(2);
    assert_string_equal(blockers.text, "the sink of words has not confirmed the checkpoint");
    s.sinks[2]->is_mute = false;
    cluster_run(50);
    assert_true(a->at[2].is_written);
    assert_string_equal(blockers_at(2).text, "");
}

CLUSTER_TEST(a_few_unread_records_are_counted_in_bytes, 2)
{
    struct flow f = cluster_flow(1000, 0, 0);

    f.sink->pace = 0;
    f.source->pace = 1;
    cluster_run(100);
    cluster_cut(NULL);
    assert_contains(blockers_at(2).text, "the sink of words has 360 bytes unread");
}

CLUSTER_TEST(bytes_before_a_mark_are_counted_to_the_record, 2)
{
    const struct shuffle_instream *in;
    uint64_t waiting;
    uint64_t bytes = 0;

    cluster_spread(500);
    cluster_run(500); /* The window grows beyond the credit of the sink's program. */
    set_sinks_pace(0);
    cluster_run(3000);
    in = stream_at(2);
    waiting = in->received_records - in->delivered_records;
    assert_non_null(in->waiting.blocks.head->next); /* several blocks */
    for (uint64_t records = 1; records <= waiting; records++) {
        uint64_t before = bytes;

        bytes = shuffle_window_bytes_before(in, records);
        assert_true(bytes > before);
        assert_true(bytes - before < 1000);
    }
    assert_int_equal(bytes, in->waiting.bytes);
}

/* The source has marked its end, and some of its records find no room yet. */
CLUSTER_TEST(missing_records_of_an_ending_stream_are_blockers, 2)
{
    struct script *sink = script_sink(2, "words", 1);
    const struct shuffle_instream *in;
    char owed[64];
    struct tap_attempt *a;

    script_source(1, "words", 1, 8000);
    sink->pace = 0;
    cluster_run(1000);
    in = stream_at(2);
    assert_true(in->has_end && in->total_records == 8000);
    (void)snprintf(owed, sizeof(owed), "the sink of words has %d records still to arrive",
            (int)(in->total_records - in->received_records));
    a = cluster_propose(NULL);
    cluster_prepare(a, 2);
    assert_contains(blockers_at(2).text, owed);
}

CLUSTER_TEST(records_behind_the_cut_are_no_blockers, 2)
{
    struct script *sink = script_attach(2, SHUFFLE_ROLE_SINK, SHUFFLE_FORMAT_WHOLE, 0, "words");
    struct script *source = script_source(1, "words", 1, SCRIPT_ENDLESS);
    char expected[64];
    uint64_t parked;
    uint64_t unread;

    script_grant(sink, 32 << 10); /* less than the window */
    sink->pace = 0;
    source->record_bytes = 500;
    source->pace = 40;
    cluster_run(50);
    cluster_cut(NULL);
    cluster_run(50);
    parked = shuffle_streams_count_parked_bytes(cluster_streams(2));
    assert_true(parked > 4096);
    assert_true(stream_at(2)->delivered_records > 0);
    unread = (32 << 10) + stream_at(2)->waiting.bytes - parked;
    (void)snprintf(expected, sizeof(expected), "the sink of words has %" PRIu64 " KiB unread",
            unread >> 10);
    assert_contains(blockers_at(2).text, expected);
}

CLUSTER_TEST(a_long_list_of_blockers_ends_with_a_whole_item, 1)
{
    struct shuffle_cut_member members[40];
    const struct shuffle_cut_order order = {
            .cut_id = 1, .announced = 1, .epoch = 1, .members = members, .members_count = 40};
    struct shuffle_cut_blockers blockers;

    for (size_t i = 0; i < order.members_count; i++) {
        members[i] = (struct shuffle_cut_member){100 + i, true};
    }
    tap_order(1, &order);
    blockers = blockers_at(1);
    assert_int_equal(blockers.nodes_count, 40);
    assert_string_equal(strrchr(blockers.text, ';'), "; no barrier from node 108");
}

/* ---- early and late marks ---- */

CLUSTER_TEST(the_latest_early_mark_is_kept_until_prepare, 2)
{
    struct tap_attempt *a;

    cluster_spread(50);
    /* The third cut's marks reach node 2 before its Prepare. */
    for (int i = 0; i < 3; i++) {
        a = cluster_propose(NULL);
        cluster_prepare(a, 1);
        cluster_run(50);
        assert_int_equal(stream_at(2)->mark.cut_id, a->checkpoint);
    }
    assert_int_equal(cluster_streams(2)->alignment->discarded, 2);
    cluster_prepare(a, 2);
    expect_exact_cut(a, 100);
}

CLUSTER_TEST(an_early_cut_fails_when_its_peer_begins_another, 2)
{
    struct tap_attempt *a;

    cluster_spread(50);
    a = cluster_propose(NULL);
    cluster_prepare(a, 1);
    cluster_run(50);
    cluster_prepare(cluster_propose(NULL), 1);
    cluster_run(50);
    cluster_prepare(a, 2);
    cluster_run(10);
    expect_failed_cut(a, 2, 0, "arrived before the leader's announcement, and were discarded");
}

/* Node 2 waits for node 3, and has parked what node 1 sent behind its mark. */
CLUSTER_TEST(a_running_cut_fails_when_its_peer_begins_another, 3)
{
    struct tap_attempt *a;
    struct tap_attempt *b;

    cluster_spread(50);
    a = cluster_propose(NULL);
    cluster_prepare(a, 1);
    cluster_prepare(a, 2);
    cluster_run(50);
    assert_false(a->at[2].has_failed);
    b = cluster_propose(NULL);
    cluster_prepare(b, 1);
    cluster_run(50);
    expect_failed_cut(a, 2, 1, "node 1 has started another checkpoint");
    cluster_prepare(b, 2);
    cluster_prepare(b, 3);
    expect_exact_cut(b, 100);
}

CLUSTER_TEST(a_peer_that_invents_cuts_displaces_only_its_own, 3)
{
    struct tap_attempt *a;

    cluster_spread(50);
    a = cluster_propose(NULL);
    cluster_prepare(a, 1);
    cluster_run(50);
    for (uint64_t i = 0; i < 8; i++) {
        const struct shuffle_wire_barrier barrier = {.cut_id = 1000 + i};

        shuffle_streams_on_barrier(cluster_streams(2), cluster_now_ms(2), 1000, 3, true, &barrier);
    }
    assert_int_equal(cluster_streams(2)->alignment->early_count, 2);
    cluster_prepare(a, 2);
    cluster_prepare(a, 3);
    expect_exact_cut(a, 100);
}

CLUSTER_TEST(early_cuts_are_discarded_after_align_timeout, 2)
{
    struct tap_attempt *a;

    cluster_spread(20);
    a = cluster_propose(NULL);
    cluster_prepare(a, 1);
    cluster_run(ALIGN_MS - 500);
    assert_true(shuffle_streams_count_parked_bytes(cluster_streams(2)) > 0);
    cluster_run(1000);
    assert_int_equal(shuffle_streams_count_parked_bytes(cluster_streams(2)), 0);
    assert_int_equal(cluster_streams(2)->alignment->discarded, 1);
}

CLUSTER_TEST(marks_of_a_finished_cut_are_ignored, 2)
{
    struct tap_attempt *a;

    cluster_spread(20);
    a = cluster_propose(NULL);
    cluster_decide(a, 2, aborted);
    cluster_prepare(a, 1);
    cluster_run(100);
    assert_int_equal(shuffle_streams_count_parked_bytes(cluster_streams(2)), 0);
    assert_int_equal(cluster_streams(2)->alignment->early_count, 0);
}

CLUSTER_TEST(an_outcome_releases_parked_records, 2)
{
    struct tap_attempt *a;

    cluster_spread(20);
    a = cluster_propose(NULL);
    cluster_prepare(a, 1);
    cluster_run(200);
    assert_true(shuffle_streams_count_parked_bytes(cluster_streams(2)) > 0);
    cluster_decide(a, ALL_NODES, aborted);
    cluster_run(50);
    assert_int_equal(shuffle_streams_count_parked_bytes(cluster_streams(2)), 0);
}

/* ---- impossible counts ---- */

CLUSTER_TEST(a_mark_below_the_received_records_fails_its_stream, 2)
{
    struct spread s = cluster_spread(50);
    struct tap_attempt *a = cluster_propose(NULL);
    char number[64];

    cluster_prepare(a, 2);
    (void)snprintf(number, sizeof(number), "but %" PRIu64 " have already arrived",
            stream_at(2)->received_records);
    forge_mark(a, stream_at(2)->number, 1);
    expect_failed_cut(a, 2, 1, "placed the checkpoint after 1 records of stage words");
    expect_failed_cut(a, 2, 1, number);
    cluster_run(50);
    assert_int_equal(s.source->fail_code, SHUFFLE_FAIL_NODE_LOST);
    assert_int_equal(s.sinks[2]->fail_code, SHUFFLE_FAIL_SOURCE_LOST);
}

CLUSTER_TEST(a_mark_beyond_the_end_fails_its_stream, 2)
{
    struct shuffle_wire_mark end = {.records_before = 900000, .flags = SHUFFLE_FLAG_DRAIN};
    struct tap_attempt *a;

    cluster_spread(50);
    a = cluster_propose(NULL);
    cluster_prepare(a, 2);
    end.stream = stream_at(2)->number;
    forge_mark(a, end.stream, 1000000);
    assert_false(a->at[2].has_failed);
    assert_true(cluster_forge(1, 2, SHUFFLE_TAG_MARK, encoded(SHUFFLE_TAG_MARK, &end)));
    cluster_settle();
    expect_failed_cut(a, 2, 1, "the checkpoint after 1,000,000 records");
    expect_failed_cut(a, 2, 1, "but 900,000 were sent in total");
}

CLUSTER_TEST(two_different_marks_of_one_cut_fail_the_stream, 2)
{
    struct tap_attempt *a;

    cluster_spread(50);
    a = cluster_propose(NULL);
    forge_mark(a, stream_at(2)->number, 100000);
    forge_mark(a, stream_at(2)->number, 100000); /* repeated: ignored */
    forge_mark(a, stream_at(2)->number, 100001);
    /* This cut is early: it fails when it is announced. */
    cluster_prepare(a, 2);
    expect_failed_cut(a, 2, 1, "after 100,001 records");
    expect_failed_cut(a, 2, 1, "100,000 were reported earlier");
}
