/* Cuts that move a stage to another placement. */
#include "tests/unit/shuffle/cut_fixture.h"

/* ---- rotation ---- */

/* A sink of "words" and an endless source, both on the first node. */
static size_t begin_on_one_node(struct harness *h)
{
    size_t source;

    h_recv(h, 0, "words", 0);
    source = h_send(h, 0, "words", 1, H_RECORDS_MAX);
    h->clients[source].pace = 50;
    h_run(h, 100);
    return source;
}

/* All nodes write a cut that rotates "words"; returns the placement for its Commit. */
static struct h_next_place cut_to_rotate(
        struct harness *h, uint64_t epoch, uint64_t ms)
{
    h_begin_all(h, epoch, "words");
    assert_true(h_run_cut(h, ms));
    return h_gather(h, "words", epoch);
}

/* The rest of the read that was in progress when the node stopped reading. */
static void read_more(struct harness *h, size_t source)
{
    struct h_client *client = &h->clients[source];
    uint64_t sent = client->sent;

    client->read_on = true;
    h_send_some(h, client);
    client->read_on = false;
    h_drain(h, client->node);
    assert_true(client->sent > sent);
}

H_TEST(a_late_sink_gets_its_keys_at_the_next_cut)
{
    struct harness *h = h_open(state, 3);
    size_t early[2] = {h_recv(h, 0, "words", 0), h_recv(h, 1, "words", 0)};
    size_t source = h_send(h, 0, "words", 2, 30000);
    struct h_next_place place;
    size_t late;

    h->clients[source].pace = 100;
    h_run(h, 200);
    late = h_recv(h, 2, "words", 0);
    h_run(h, 100);
    assert_int_equal(h->clients[late].state, SHUFFLE_STATE_WAITING);
    h_begin_all(h, 1, "words");
    expect_exact_cut(h, 1, 200);
    h_run(h, 100);
    /* Records that are read meanwhile wait: no sink gets any. */
    assert_false(h->clients[source].read_on);
    read_more(h, source);
    h_run(h, 100);
    assert_int_equal(
            h->clients[early[0]].received + h->clients[early[1]].received,
            h_mark_of(&h->clients[source], 1)->next);
    place = h_gather(h, "words", 1);
    h_decide_all(h, 1, committed, &place);
    assert_int_equal(h->clients[late].state, SHUFFLE_STATE_ATTACHED);
    assert_int_equal(h->nodes[0].places[0].epoch, 1);
    assert_int_equal(h->nodes[0].places[0].size, 3 * SHUFFLE_SINK_BYTES);
    h_run(h, 10);
    h_decide_all(
            h, 1, committed, &place); /* a repeated outcome changes nothing */
    h_run(h, 100);
    assert_true(h->clients[late].received > 0);
    /* The next cut includes all three. */
    h_begin_all(h, 2, NULL);
    expect_exact_cut(h, 2, 200);
    h_decide_all(h, 2, committed, NULL);
    h_run_until_closed(h, source, 10000);
    assert_true(h->clients[source].done);
    assert_int_equal(h->clients[source].rows_count, 3);
    assert_int_equal(h_arrived_records(h, source), 30000);
}

H_TEST(a_stream_that_opens_during_a_cut_is_marked_too)
{
    struct harness *h = h_open(state, 3);
    struct h_next_place place;
    size_t source;
    size_t late;

    h_recv(h, 1, "words", 0);
    source = h_send(h, 0, "words", 1, H_RECORDS_MAX);
    h->clients[source].pace = 50;
    h_run(h, 200);
    late = h_recv(h, 2, "words", 0);
    h_run(h, 100);
    place = cut_to_rotate(h, 1, 200);
    h->links[0][2].frozen = true;
    h_decide_all(h, 1, committed, &place);
    h_run(h, 100);
    h_begin_all(h, 2, NULL); /* the new stream is not open yet */
    h_run(h, 100);
    h->links[0][2].frozen = false;
    expect_exact_cut(h, 2, 500);
    assert_non_null(h_mark_of(&h->clients[late], 2));
    h_decide_all(h, 2, committed, NULL);
    h_run(h, 100);
    assert_true(h->clients[late].received > 0);
}

/* OPEN names the new placement, which the ended stream did not have. */
H_TEST(a_lost_done_is_repeated_after_a_rotation)
{
    struct harness *h = h_open(state, 3);
    size_t sink = h_recv(h, 1, "words", 1);
    size_t source = h_send(h, 0, "words", 1, 3000);
    struct h_next_place place;

    h->clients[source].pace = 10;
    h_run(h, 100);
    (void)h_recv(h, 2, "words", 1);
    h_run(h, 100);
    place = cut_to_rotate(h, 1, 200);
    h_decide_all(h, 1, committed, &place);
    h->clients[source].pace = SIZE_MAX;
    h_run_until_closed(h, sink, 1000);
    h_link_gone(h, 0, 1); /* DONE was in flight */
    h_run_until_closed(h, source, 1000);
    assert_true(h->clients[source].done);
}

H_TEST(a_rotation_removes_the_sink_of_a_draining_node)
{
    struct harness *h = h_open(state, 3);
    size_t source = begin(h, 100);
    struct h_next_place place;

    shuffle_streams_drain(&h->nodes[2].st, h->now_ms, h->now_ms + 6000);
    h_run(h, 100);
    assert_false(h->clients[2].marked);
    place = cut_to_rotate(h, 1, 200);
    assert_int_equal(place.count, 2);
    h_decide_all(h, 1, committed, &place);
    h_run_until_closed(h, 2, 500);
    assert_true(h->clients[2].done);
    assert_int_equal(h->clients[2].fails, 0);
    assert_true(shuffle_streams_is_idle(&h->nodes[2].st));
    h->clients[source].total = h->clients[source].sent + 1000;
    h_run_until_closed(h, source, 5000);
    assert_true(h->clients[source].done);
    assert_int_equal(h->clients[source].rows_count, 3);
    assert_int_equal(h_arrived_records(h, source), h->clients[source].total);
}

/* All its records there are acked: the source only waits for DONE. */
H_TEST(a_removed_sink_node_that_dies_fails_no_source)
{
    struct harness *h = h_open(state, 3);
    size_t source = begin(h, 100);
    struct h_next_place place;

    shuffle_streams_drain(&h->nodes[2].st, h->now_ms, h->now_ms + 6000);
    h_run(h, 100);
    h_begin_all(h, 1, "words");
    assert_true(h_run_cut(h, 200));
    h_run(h, 100);
    place = h_gather(h, "words", 1);
    h->links[0][2].frozen = true;
    h_decide_all(h, 1, committed, &place);
    h->clients[source].total = h->clients[source].sent + 1000;
    h_run(h, 2000);
    assert_false(h->clients[source].done);
    h_stop(h, 2);
    h_run_until_closed(h, source, 20000);
    assert_true(h->clients[source].done);
}

TEST(without_a_commit_the_old_placement_goes_on)
{
    static const enum shuffle_outcome_code codes[] = {
            SHUFFLE_OUTCOME_ABORTED, SHUFFLE_OUTCOME_UNKNOWN};

    for (size_t i = 0; i < 2; i++) {
        struct harness *h = h_new(2, 1);
        size_t sink = h_recv(h, 0, "words", 0);
        size_t source = h_send(h, 0, "words", 1, 5000);
        size_t late;

        h->clients[source].pace = 50;
        h_run(h, 100);
        late = h_recv(h, 1, "words", 0);
        h_begin_all(h, 1, "words");
        h_run(h, 100);
        h_decide_all(h, 1, codes[i], NULL);
        h_run_until_closed(h, source, 5000);
        assert_true(h->clients[source].done);
        assert_int_equal(h->clients[sink].received, 5000);
        assert_int_equal(h->clients[late].received, 0);
        h_end(h);
    }
}

H_TEST(a_source_that_missed_a_commit_fails_when_it_is_known)
{
    struct harness *h = h_open(state, 2);
    size_t source = begin_on_one_node(h);
    struct h_next_place place;

    h_recv(h, 1, "words", 0);
    place = cut_to_rotate(h, 1, 200);
    h_decide_all(h, 1, unknown, NULL);
    h_run(h, 200);
    assert_int_equal(h->clients[source].fails, 0);
    h_decide_all(h, 1, committed, &place);
    assert_int_equal(h->clients[source].fail_code, SHUFFLE_FAIL_NODE_LOST);
    assert_contains(h->clients[source].fail_text,
            "a checkpoint moved the stage to another placement, and this node "
            "had gone on without it: ");
}

/* One node gets the commit long before the other. */
H_TEST(an_open_of_the_new_placement_is_deferred_until_the_commit)
{
    struct harness *h = h_open(state, 2);
    size_t source = begin_on_one_node(h);
    size_t late;
    struct h_next_place place;

    late = h_recv(h, 1, "words", 0);
    place = cut_to_rotate(h, 1, 200);
    h_decide(h, 0, 1, committed, &place);
    h_run(h, 300);
    assert_int_equal(h->nodes[1].st.deferred.count, 1);
    assert_false(h->clients[source].read_on);
    read_more(h, source);
    h_run(h, 100);
    assert_int_equal(
            h->clients[0].received, h_mark_of(&h->clients[source], 1)->next);
    h_decide(h, 1, 1, committed, &place);
    h_run(h, 100);
    assert_true(h->clients[source].read_on);
    assert_true(h->clients[late].received > 0);
}

H_TEST(a_missing_new_sink_fails_the_source)
{
    struct harness *h = h_open(state, 2);
    size_t source = begin_on_one_node(h);
    size_t late;
    struct h_next_place place;

    late = h_recv(h, 1, "words", 0);
    place = cut_to_rotate(h, 1, 200);
    h_leave(h, late);
    h_decide_all(h, 1, committed, &place);
    h_run(h, 200);
    assert_int_equal(h->clients[source].fail_code, SHUFFLE_FAIL_NODE_LOST);
    assert_contains(h->clients[source].fail_text,
            "node 2, new in the placement of words, has no sink of it any "
            "more: ");
}

/* The commit names the former sink. An OPEN for its successor on the same node
 * is answered after the outcome. */
TEST(an_open_of_a_rotating_stage_is_deferred_when_written)
{
    for (size_t from = 0; from < 2; from++) {
        struct harness *h = h_new(2, 1);
        size_t before = h_recv(h, 1, "words", 0);
        struct h_next_place place;
        size_t after;
        size_t source;

        h_run(h, 100);
        place = cut_to_rotate(h, 1, 200);
        h_leave(h, before);
        after = h_recv(h, 1, "words", 0);
        source = h_send(h, from, "words", 1, 1000);
        h_run(h, 300);
        assert_int_equal(h->clients[source].state, SHUFFLE_STATE_WAITING);
        assert_int_equal(h->clients[source].sent, 0);
        h_decide_all(h, 1, committed, &place);
        h_run_until_closed(h, source, 3000);
        assert_int_equal(h->clients[source].fails, 0);
        assert_int_equal(h->clients[after].received, 1000);
        h_end(h);
    }
}

H_TEST(a_waiting_source_uses_the_new_placement)
{
    struct harness *h = h_open(state, 3);
    size_t running = begin_on_one_node(h);
    size_t waiting;
    struct h_next_place place;

    h_recv(h, 1, "words", 0);
    h_begin_all(h, 1, "words");
    /* It is established during the cut, and held like the others. */
    waiting = h_send(h, 2, "words", 1, 2000);
    assert_true(h_run_cut(h, 200));
    h_run(h, 200);
    assert_int_equal(h->clients[waiting].sent, 0);
    place = h_gather(h, "words", 1);
    h_decide_all(h, 1, committed, &place);
    h_run_until_closed(h, waiting, 2000);
    assert_true(h->clients[waiting].done);
    assert_int_equal(h->clients[waiting].rows_count, 2);
    assert_int_equal(h->clients[running].fails, 0);
}

/* ---- the order in which nodes get the outcome ---- */

/* Sink 1 has a source, sink 2 attached late, and a cut is about to place the
 * stage on both. Node 3 only gets the outcome. */
static struct h_next_place start_moving(struct harness *h, size_t *source)
{
    h_recv(h, 0, "words", 0);
    h_run(h, 50);
    *source = h_send(h, 0, "words", 1, 100000);
    h->clients[*source].pace = 5;
    h_run(h, 300);
    (void)h_recv(h, 1, "words", 0);
    h_run(h, 300);
    return cut_to_rotate(h, 5, 2000);
}

/* The source's node has the outcome, those of the sinks do not: the source must
 * not start under the old placement, beside one that moves on. */
H_TEST(a_source_after_a_commit_uses_the_new_placement)
{
    struct harness *h = h_open(state, 3);
    size_t source;
    struct h_next_place place = start_moving(h, &source);
    size_t late;

    h_decide(h, 2, 5, committed, &place);
    late = h_send(h, 2, "words", 1, 100000);
    h->clients[late].pace = 5;
    h_run(h, 30);
    h_decide(h, 0, 5, committed, &place);
    h_decide(h, 1, 5, committed, &place);
    h_run(h, 3000);
    assert_int_equal(h->clients[source].fails + h->clients[late].fails, 0);
    assert_int_equal(h->nodes[0].st.sources->placement.epoch, 5);
    assert_int_equal(h->nodes[2].st.sources->placement.sinks_count, 2);
}

/* Node 1 leaves. The sink that takes over has no stream yet, and a new source
 * beside it sends OPEN before the one that moves. */
H_TEST(an_old_placement_does_not_replace_an_adopted_one)
{
    struct harness *h = h_open(state, 3);
    struct h_next_place place;
    size_t moving;
    size_t quick;

    h_recv(h, 0, "words", 0);
    h_run(h, 50);
    moving = h_send(h, 2, "words", 1, 100000);
    h->clients[moving].pace = 5;
    h_run(h, 300);
    h_recv(h, 1, "words", 0);
    h_run(h, 300);
    shuffle_streams_drain(&h->nodes[0].st, h->now_ms, h->now_ms + 6000);
    h_run(h, 20);
    place = cut_to_rotate(h, 5, 2000);
    h_decide(h, 1, 5, committed, &place);
    quick = h_send(h, 1, "words", 1, 100000);
    h->clients[quick].pace = 5;
    h_run(h, 10);
    h_decide(h, 0, 5, committed, &place);
    h_decide(h, 2, 5, committed, &place);
    h_run(h, 3000);
    assert_int_equal(h->clients[moving].fails, 0);
    assert_int_equal(h->clients[quick].fails, 0);
}

/* A faulty peer: no epoch would ever be later than that of its placement. */
H_TEST(an_open_with_the_highest_epoch_does_not_block_a_rotation)
{
    struct harness *h = h_open(state, 3);
    struct shuffle_streams *st = &h->nodes[0].st;
    const struct shuffle_sink_id sink = {1, h->nodes[0].generation, 1};
    struct shuffle_wire_open open = {.stream = 77,
            .source = {3, h->nodes[2].generation, 9},
            .format = 1,
            .stage = bytes_text("words")};
    uint8_t packed[SHUFFLE_SINK_BYTES];
    uint8_t payload[256];
    struct writer sinks = writer_of(packed, sizeof(packed));
    struct writer w = writer_of(payload, sizeof(payload));
    struct h_next_place place;

    h_recv(h, 0, "words", 0);
    h->links[2][0].wanted = true;
    h_run(h, 50);
    shuffle_wire_put_sink(&sinks, &sink);
    open.sinks = (struct shuffle_wire_sinks){
            .epoch = UINT64_MAX, .packed = writer_bytes(&sinks)};
    open.placement_id = shuffle_placement_id(256, &open.sinks);
    shuffle_wire_encode(&w, SHUFFLE_TAG_OPEN, &open);
    assert_true(shuffle_streams_receive(st, h->now_ms, h->links[2][0].in, 3,
            SHUFFLE_TAG_OPEN, writer_bytes(&w)));
    h_drain(h, 0);
    h_begin_all(h, 5, "words");
    h_run(h, 500);
    place = h_gather(h, "words", 5);
    h_decide_all(h, 5, committed, &place);
    assert_int_equal(
            shuffle_stage_find(st, bytes_text("words"))->sink->epoch, 5);
}

H_TEST(a_placement_with_a_former_sink_does_not_end_the_new_one)
{
    struct harness *h = h_open(state, 2);
    size_t before = h_recv(h, 1, "words", 0);
    struct h_next_place place;
    size_t source;
    size_t after;

    h_run(h, 50);
    source = h_send(h, 0, "words", 1, 100);
    h_run(h, 10);
    place = cut_to_rotate(h, 5, 2000);
    h_decide_all(h, 5, SHUFFLE_OUTCOME_UNKNOWN, NULL);
    h_run_until_closed(h, source, 1000);
    h_leave(h, before);
    h_run(h, 1000);
    after = h_recv(h, 1, "words", 0);
    h_run(h, 100);
    source = h_send(h, 0, "words", 1, 1000);
    h->clients[source].pace = 1;
    h_run(h, 300);
    h_decide_all(h, 5, committed, &place);
    h_run(h, 3000);
    assert_true(h->clients[after].attached);
    assert_false(h->clients[after].marked);
}

/* The node gets only the commit; no stream is opened again by it. */
H_TEST(a_waiting_source_uses_the_new_placement_of_a_running_one)
{
    struct harness *h = h_open(state, 2);
    size_t running = begin(h, 50);
    struct h_next_place place;
    size_t waiting;

    shuffle_streams_drain(&h->nodes[1].st, h->now_ms, h->now_ms + 6000);
    h_run(h, 100);
    h_begin_all(h, 1, "words");
    waiting = h_send(h, 0, "words", 1, 2000);
    assert_true(h_run_cut(h, 200));
    h_run(h, 200);
    assert_int_equal(h->clients[waiting].sent, 0);
    place = h_gather(h, "words", 1);
    assert_int_equal(place.count, 1);
    h->gossip_off = true;
    h_decide_all(h, 1, committed, &place);
    h_run_until_closed(h, waiting, 2000);
    assert_true(h->clients[waiting].done);
    assert_int_equal(h->clients[running].fails, 0);
}
