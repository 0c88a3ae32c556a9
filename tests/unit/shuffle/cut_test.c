/* Cuts through the streams of several nodes: each rule of docs/wire.md,
 * "Barriers in streams". */
#include "tests/unit/shuffle/cut_fixture.h"

enum {
    ALIGN_MS = 8000,
};

static void set_sinks_pace(struct harness *h, size_t pace)
{
    for (size_t c = 0; c < h->clients_count; c++) {
        if (h->clients[c].is_sink) {
            h->clients[c].pace = pace;
        }
    }
}

/* ---- without faults ---- */

H_TEST(a_cut_splits_all_streams_at_the_same_records)
{
    struct harness *h = h_open(state, 3);
    size_t sources[2];

    for (size_t i = 0; i < 3; i++) {
        h_recv(h, i, "words", 0);
    }
    sources[0] = h_send(h, 0, "words", 3, 20000);
    sources[1] = h_send(h, 1, "words", 3, 20000);
    h->clients[sources[0]].pace = 100;
    h->clients[sources[1]].pace = 70;
    h_run(h, 300);
    for (uint64_t epoch = 1; epoch <= 5; epoch++) {
        h_begin_all(h, epoch, NULL);
        expect_exact_cut(h, epoch, 1000);
        h_decide_all(h, epoch, committed, NULL);
        h_run(h, 100);
    }
    for (size_t i = 0; i < 2; i++) {
        assert_int_equal(h->clients[sources[i]].marks_count, 5);
        assert_int_equal(h->clients[sources[i]].outcomes[committed], 5);
        h_run_until_closed(h, sources[i], 10000);
        assert_true(h->clients[sources[i]].done);
    }
}

H_TEST(a_node_alone_cuts_its_own_streams)
{
    struct harness *h = h_open(state, 1);
    size_t source = begin(h, 50);

    h_begin(h, 0, 1, 1, NULL);
    assert_true(h_run_cut(h, 100));
    h_check_cut(h, 1, 1);
    assert_true(h_mark_of(&h->clients[source], 1)->next > 0);
}

H_TEST(a_node_without_sinks_has_written_when_it_is_aligned)
{
    struct harness *h = h_open(state, 2);

    h_recv(h, 0, "words", 0);
    h_begin(h, 1, 1, h_all(h), NULL);
    h_run(h, 50);
    assert_true(h->nodes[1].cut.is_marked);
    assert_int_equal(h->nodes[1].cut.aligned_ms, 0);
    h_begin(h, 0, 1, h_all(h), NULL);
    assert_true(h_run_cut(h, 100));
}

/* The cut reaches every node in one round trip though no record moves. Records
 * that were read and find no room are before it. */
H_TEST(marks_overtake_records_and_count_the_spill)
{
    struct harness *h = h_open(state, 2);
    size_t source = begin(h, SIZE_MAX);
    struct h_client *client = &h->clients[source];
    struct shuffle_stage_info info;
    const struct shuffle_source *full;
    uint64_t sent;

    set_sinks_pace(h, 0);
    client->record_bytes = 2000;
    h_run(h, 1000);
    assert_false(client->read_on);
    for (size_t i = 0; i < 2; i++) {
        client->read_on = true; /* from the same read */
        h_send_some(h, client);
    }
    client->read_on = false;
    full = h->nodes[0].st.sources;
    assert_true(full->spill->size > full->spill_used);
    info.stage = NULL;
    assert_true(shuffle_streams_next_stage(&h->nodes[0].st, &info));
    assert_int_equal(info.waiting_bytes,
            full->spill->size - full->spill_used +
                    shuffle_outstream_waiting_bytes(full->streams[0]) +
                    shuffle_outstream_waiting_bytes(full->streams[1]) +
                    h->nodes[0].st.sinks->streams->waiting_bytes);
    sent = client->sent;
    h_begin_all(h, 1, NULL);
    h_run(h, 100);
    assert_true(h->nodes[0].cut.aligned_ms != 0);
    assert_true(h->nodes[1].cut.aligned_ms != 0);
    assert_int_equal(h_mark_of(client, 1)->next, sent);
    assert_false(h->nodes[1].cut.is_written);
    set_sinks_pace(h, 50);
    expect_exact_cut(h, 1, 60000);
}

H_TEST(records_behind_a_mark_are_parked)
{
    struct harness *h = h_open(state, 2);
    size_t source = begin(h, 100);
    uint64_t before;

    h_begin(h, 0, 1, h_all(h), NULL);
    before = h_mark_of(&h->clients[source], 1)->next;
    h_run(h, 500);
    assert_true(h->clients[source].sent > before + 1000);
    assert_int_equal(h->clients[0].received + h->clients[1].received, before);
    assert_true(shuffle_streams_parked_bytes(&h->nodes[1].st) > 1000);
    h_begin(h, 1, 1, h_all(h), NULL);
    expect_exact_cut(h, 1, 100);
    /* Nothing waits for the outcome. */
    h_run(h, 100);
    assert_true(h->clients[1].received > before);
    assert_int_equal(shuffle_streams_parked_bytes(&h->nodes[1].st), 0);
}

H_TEST(a_stream_that_has_drained_is_aligned)
{
    struct harness *h = h_open(state, 2);
    size_t sink = h_recv(h, 1, "words", 1);
    size_t source;

    h->clients[sink].pace = 1;
    source = h_send(h, 0, "words", 1, 100);
    h_run(h, 50);
    assert_int_equal(h->clients[source].sent, 100);
    assert_false(h->clients[source].closed);
    h_begin_all(h, 1, NULL);
    expect_exact_cut(h, 1, 2000);
}

H_TEST(done_of_a_sink_counts_as_its_echo)
{
    struct harness *h = h_open(state, 2);
    size_t sink = h_recv(h, 1, "words", 1);
    size_t source = h_send(h, 0, "words", 1, 100);

    h->clients[sink].pace = 10;
    h_run(h, 80);
    assert_true(h->clients[sink].marked);
    assert_false(h->clients[sink].done);
    h_begin_all(h, 1, NULL);
    assert_true(h_run_cut(h, 500));
    assert_int_equal(h->clients[sink].marks_count, 0);
    assert_true(h->clients[sink].done);
    h_run_until_closed(h, source, 100);
}

H_TEST(records_of_a_source_lost_before_the_cut_are_written_before_it)
{
    struct harness *h = h_open(state, 2);
    size_t sink =
            h_attach(h, 1, SHUFFLE_ROLE_SINK, SHUFFLE_FORMAT_WHOLE, 0, "words");
    size_t source = h_send(h, 0, "words", 1, H_RECORDS_MAX);
    uint64_t received;

    h->clients[sink].limit = 32 << 10; /* less than the window */
    h_ack(h, &h->clients[sink]);
    h->clients[sink].pace = 0;
    h->clients[source].record_bytes = 500;
    h_run(h, 1000);
    h_leave(h, source);
    h_run(h, 100);
    received = stream_at_2(h)->received_records;
    assert_true(stream_at_2(h)->waiting_bytes > 0);
    h_begin_all(h, 1, NULL);
    h_run(h, 100);
    assert_null(h_mark_of(&h->clients[sink], 1));
    h->clients[sink].pace = SIZE_MAX;
    assert_true(h_run_cut(h, 500));
    assert_int_equal(h_mark_of(&h->clients[sink], 1)->next, received);
}

H_TEST(a_source_established_during_a_cut_is_behind_it)
{
    struct harness *h = h_open(state, 2);
    size_t source;

    h_recv(h, 0, "words", 0);
    h_recv(h, 1, "words", 0);
    h_begin(h, 0, 1, h_all(h), NULL);
    source = h_send(h, 0, "words", 2, 1000);
    h_run(h, 200);
    assert_int_equal(h_mark_of(&h->clients[source], 1)->next, 0);
    assert_int_equal(h->clients[source].sent, 1000);
    assert_int_equal(h->clients[1].received, 0); /* it is parked */
    h_begin(h, 1, 1, h_all(h), NULL);
    expect_exact_cut(h, 1, 100);
    h_run_until_closed(h, source, 500);
}

/* ---- blockers ---- */

H_TEST(blockers_are_named)
{
    struct harness *h = h_open(state, 3);
    struct shuffle_cut_blockers lack;

    begin(h, 50);
    lack = lack_of(h, 1);
    assert_string_equal(lack.text, "");
    h_begin(h, 1, 1, h_all(h), NULL);
    h_begin(h, 2, 1, h_all(h), NULL);
    h_run(h, 100);
    lack = lack_of(h, 1);
    assert_contains(
            lack.text, "barrier of node 1; mark of node 1 on stage words");
    assert_int_equal(lack.nodes_count, 1);
    assert_int_equal(lack.nodes[0], 1);
    h->clients[1].pace = 0;
    h_run(h, 50);
    h_begin(h, 0, 1, h_all(h), NULL);
    h_run(h, 50);
    lack = lack_of(h, 1);
    assert_contains(lack.text, "stage words, ");
    assert_contains(lack.text, " unread");
    assert_int_equal(lack.nodes_count, 0);
    h->clients[1].pace = SIZE_MAX;
    h->clients[1].is_mute = true;
    h_run(h, 50);
    lack = lack_of(h, 1);
    assert_string_equal(lack.text, "echo of the sink of words");
    h->clients[1].is_mute = false;
    h_run(h, 50);
    assert_true(h->nodes[1].cut.is_written);
    assert_string_equal(lack_of(h, 1).text, "");
}

H_TEST(bytes_before_a_mark_are_counted_to_the_record)
{
    struct harness *h = h_open(state, 2);
    const struct shuffle_instream *in;
    uint64_t waiting;
    uint64_t bytes = 0;

    begin(h, 50);
    set_sinks_pace(h, 0);
    h_run(h, 3000);
    in = stream_at_2(h);
    waiting = in->received_records - in->delivered_records;
    assert_non_null(in->waiting.head->next); /* several blocks */
    for (uint64_t records = 1; records <= waiting; records++) {
        uint64_t before = bytes;

        bytes = shuffle_window_bytes_before(in, records);
        assert_true(bytes > before);
        assert_true(bytes - before < 1000);
    }
    assert_int_equal(bytes, in->waiting_bytes);
}

/* The source has marked its end, and some of its records find no room yet. */
H_TEST(missing_records_of_an_ending_stream_are_blockers)
{
    struct harness *h = h_open(state, 2);
    size_t sink = h_recv(h, 1, "words", 1);
    const struct shuffle_instream *in;
    char owed[64];

    h_send(h, 0, "words", 1, 8000);
    h->clients[sink].pace = 0;
    h_run(h, 1000);
    in = stream_at_2(h);
    assert_true(in->has_end && in->end_next == 8000);
    (void)snprintf(owed, sizeof(owed), "stage words, %d records to come",
            (int)(in->end_next - in->received_records));
    h_begin(h, 1, 1, h_all(h), NULL);
    assert_contains(lack_of(h, 1).text, owed);
}

H_TEST(records_behind_the_cut_are_no_blockers)
{
    struct harness *h = h_open(state, 2);
    size_t sink =
            h_attach(h, 1, SHUFFLE_ROLE_SINK, SHUFFLE_FORMAT_WHOLE, 0, "words");
    size_t source = h_send(h, 0, "words", 1, H_RECORDS_MAX);
    char expected[64];
    uint64_t parked;
    uint64_t unread;

    h->clients[sink].limit = 32 << 10; /* less than the window */
    h_ack(h, &h->clients[sink]);
    h->clients[sink].pace = 0;
    h->clients[source].record_bytes = 500;
    h->clients[source].pace = 40;
    h_run(h, 50);
    h_begin_all(h, 1, NULL);
    h_run(h, 50);
    parked = shuffle_streams_parked_bytes(&h->nodes[1].st);
    assert_true(parked > 4096);
    assert_true(stream_at_2(h)->delivered_records > 0);
    unread = (32 << 10) + stream_at_2(h)->waiting_bytes - parked;
    (void)snprintf(expected, sizeof(expected),
            "stage words, %" PRIu64 " KiB unread", unread >> 10);
    assert_contains(lack_of(h, 1).text, expected);
}

H_TEST(a_long_list_of_blockers_ends_with_a_whole_item)
{
    struct harness *h = h_open(state, 1);
    struct shuffle_cut_member members[40];
    const struct shuffle_cut_order order = {.checkpoint = h_checkpoint(1),
            .announced = 1,
            .epoch = 1,
            .members = members,
            .members_count = 40};
    struct shuffle_cut_blockers lack;

    for (size_t i = 0; i < order.members_count; i++) {
        members[i] = (struct shuffle_cut_member){100 + i, true};
    }
    shuffle_streams_cut(&h->nodes[0].st, h->now_ms, &order);
    lack = lack_of(h, 0);
    assert_int_equal(lack.nodes_count, 40);
    assert_string_equal(strrchr(lack.text, ';'), "; barrier of node 111");
}

/* ---- early and late marks ---- */

H_TEST(the_latest_early_mark_is_kept_until_prepare)
{
    struct harness *h = h_open(state, 2);

    begin(h, 50);
    /* The third cut's marks reach node 2 before its Prepare. */
    for (uint64_t epoch = 1; epoch <= 3; epoch++) {
        h_begin(h, 0, epoch, h_all(h), NULL);
        h_run(h, 50);
        assert_int_equal(stream_at_2(h)->mark.checkpoint, h_checkpoint(epoch));
    }
    assert_int_equal(h->nodes[1].st.barriers.discarded, 2);
    h_begin(h, 1, 3, h_all(h), NULL);
    expect_exact_cut(h, 3, 100);
}

H_TEST(an_early_cut_fails_when_its_peer_begins_another)
{
    struct harness *h = h_open(state, 2);

    begin(h, 50);
    for (uint64_t epoch = 1; epoch <= 2; epoch++) {
        h_begin(h, 0, epoch, h_all(h), NULL);
        h_run(h, 50);
    }
    h_begin(h, 1, 1, h_all(h), NULL);
    h_run(h, 10);
    assert_failed(h, 1, 0, "arrived before its Prepare, and were discarded");
}

/* Node 2 waits for node 3, and has parked what node 1 sent behind its mark. */
H_TEST(a_running_cut_fails_when_its_peer_begins_another)
{
    struct harness *h = h_open(state, 3);

    begin(h, 50);
    h_begin(h, 0, 1, h_all(h), NULL);
    h_begin(h, 1, 1, h_all(h), NULL);
    h_run(h, 50);
    assert_false(h->nodes[1].cut.has_failed);
    h_begin(h, 0, 2, h_all(h), NULL);
    h_run(h, 50);
    assert_failed(h, 1, 1, "node 1 has begun another checkpoint");
    h_begin(h, 1, 2, h_all(h), NULL);
    h_begin(h, 2, 2, h_all(h), NULL);
    expect_exact_cut(h, 2, 100);
}

H_TEST(a_peer_that_invents_cuts_displaces_only_its_own)
{
    struct harness *h = h_open(state, 3);

    begin(h, 50);
    h_begin(h, 0, 1, h_all(h), NULL);
    h_run(h, 50);
    for (uint64_t i = 0; i < 8; i++) {
        const struct shuffle_wire_barrier barrier = {.checkpoint = 1000 + i};

        shuffle_streams_barrier(&h->nodes[1].st, h->now_ms, h->links[2][1].in,
                h->nodes[2].id, true, &barrier);
    }
    assert_int_equal(h->nodes[1].st.barriers.early_count, 2);
    h_begin(h, 1, 1, h_all(h), NULL);
    h_begin(h, 2, 1, h_all(h), NULL);
    expect_exact_cut(h, 1, 100);
}

H_TEST(early_cuts_are_discarded_after_align_timeout)
{
    struct harness *h = h_open(state, 2);

    begin(h, 20);
    h_begin(h, 0, 1, h_all(h), NULL);
    h_run(h, ALIGN_MS - 500);
    assert_true(shuffle_streams_parked_bytes(&h->nodes[1].st) > 0);
    h_run(h, 1000);
    assert_int_equal(shuffle_streams_parked_bytes(&h->nodes[1].st), 0);
    assert_int_equal(h->nodes[1].st.barriers.discarded, 1);
}

H_TEST(marks_of_a_finished_cut_are_ignored)
{
    struct harness *h = h_open(state, 2);

    begin(h, 20);
    h_decide(h, 1, 1, aborted, NULL);
    h_begin(h, 0, 1, h_all(h), NULL);
    h_run(h, 100);
    assert_int_equal(shuffle_streams_parked_bytes(&h->nodes[1].st), 0);
    assert_int_equal(h->nodes[1].st.barriers.early_count, 0);
}

H_TEST(an_outcome_releases_parked_records)
{
    struct harness *h = h_open(state, 2);

    begin(h, 20);
    h_begin(h, 0, 1, h_all(h), NULL);
    h_run(h, 200);
    assert_true(shuffle_streams_parked_bytes(&h->nodes[1].st) > 0);
    h_decide_all(h, 1, aborted, NULL);
    h_run(h, 50);
    assert_int_equal(shuffle_streams_parked_bytes(&h->nodes[1].st), 0);
}

/* ---- impossible counts ---- */

H_TEST(a_mark_below_the_received_records_fails_its_stream)
{
    struct harness *h = h_open(state, 2);
    size_t source = begin(h, 50);
    struct shuffle_wire_mark mark = {
            .next = 1, .checkpoint = h_checkpoint(1), .epoch = 1};
    char number[32];

    h_begin(h, 1, 1, h_all(h), NULL);
    mark.stream = stream_at_2(h)->number;
    (void)snprintf(number, sizeof(number), "and %llu have come already",
            (unsigned long long)stream_at_2(h)->received_records);
    assert_true(inject_mark(h, 0, 1, &mark));
    assert_failed(h, 1, 1, "marks 1 of its records on stage words");
    assert_failed(h, 1, 1, number);
    h_run(h, 50);
    assert_int_equal(h->clients[source].fail_code, SHUFFLE_FAIL_NODE_LOST);
    assert_int_equal(h->clients[1].fail_code, SHUFFLE_FAIL_SOURCE_LOST);
}

H_TEST(a_mark_beyond_the_end_fails_its_stream)
{
    struct harness *h = h_open(state, 2);
    struct shuffle_wire_mark mark = {
            .next = 1000000, .checkpoint = h_checkpoint(1), .epoch = 1};

    begin(h, 50);
    h_begin(h, 1, 1, h_all(h), NULL);
    mark.stream = stream_at_2(h)->number;
    assert_true(inject_mark(h, 0, 1, &mark));
    assert_false(h->nodes[1].cut.has_failed);
    mark = (struct shuffle_wire_mark){
            .stream = mark.stream, .next = 900000, .flags = SHUFFLE_FLAG_DRAIN};
    assert_true(inject_mark(h, 0, 1, &mark));
    assert_failed(h, 1, 1, "marks 1,000,000 of its records");
    assert_failed(h, 1, 1, "and 900,000 are all of them");
}

H_TEST(two_different_marks_of_one_cut_fail_the_stream)
{
    struct harness *h = h_open(state, 2);
    struct shuffle_wire_mark mark = {
            .next = 100000, .checkpoint = h_checkpoint(1), .epoch = 1};

    begin(h, 50);
    mark.stream = stream_at_2(h)->number;
    assert_true(inject_mark(h, 0, 1, &mark));
    assert_true(inject_mark(h, 0, 1, &mark)); /* repeated: ignored */
    mark.next++;
    assert_true(inject_mark(h, 0, 1, &mark));
    /* This cut is early: it fails when it is announced. */
    h_begin(h, 1, 1, h_all(h), NULL);
    assert_failed(h, 1, 1, "100,001 of its records");
    assert_failed(h, 1, 1, "100,000 were marked before");
}
