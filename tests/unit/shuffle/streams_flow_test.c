/* Credit and memory of streams, frames that violate their rules, and their counters. */
#include "tests/unit/shuffle/streams_fixture.h"

/* ---- flow ---- */

H_TEST(a_stopped_sink_stops_its_sources_and_bounds_memory)
{
    struct flow f = flow_of(state, 190000);
    uint64_t sent;

    f.sink->pace = 0;
    h_run(f.h, 3000);
    sent = f.source->sent;
    assert_false(f.source->read_on);
    /* The first window, a full and a filling frame, and the rest of one
     * read. */
    assert_in_range(sent * 36, 256 << 10, (256 << 10) + 4 * (64 << 10));
    assert_true(f.h->nodes[0].budget.used_bytes < 2 << 20);
    assert_true(f.h->nodes[1].budget.used_bytes < 2 << 20);
    h_run(f.h, 5000);
    assert_int_equal(f.source->sent, sent);
    f.sink->pace = SIZE_MAX;
    finish(f.h, f.source, 60000);
}

H_TEST(a_slow_sink_does_not_slow_sources_without_records_for_it)
{
    struct harness *h = h_open(state, 2);
    size_t slow = h_recv(h, 1, "slow", 1);
    size_t stuck;
    size_t quick;

    h_recv(h, 1, "quick", 1);
    h->clients[slow].pace = 0;
    stuck = h_send(h, 0, "slow", 1, 100000);
    h_run(h, 1000);
    quick = h_send(h, 0, "quick", 1, 100000);
    finish(h, &h->clients[quick], 10000);
    assert_false(h->clients[stuck].closed);
}

H_TEST(a_single_record_waits_in_a_small_block)
{
    struct flow f = flow_of(state, 1000);
    const struct shuffle_instream *in;

    f.sink->pace = 0;
    f.source->pace = 0;
    h_run(f.h, 200);
    shuffle_streams_fence(&f.h->nodes[1].st, f.h->now_ms, true);
    f.source->pace = 1;
    h_run(f.h, 10);
    f.source->pace = 0;
    h_run(f.h, 100);
    in = f.h->nodes[1].st.sinks->streams;
    assert_non_null(in->waiting.head);
    assert_in_range(in->waiting.head->capacity, 1, 4096);
}

H_TEST(a_window_grows_while_the_sink_keeps_up)
{
    struct flow f = flow_of(state, 190000);
    uint64_t before;

    h_run(f.h, 300);
    f.sink->pace = 0;
    h_run(f.h, 100);
    before = f.sink->confirmed;
    h_run(f.h, 2000);
    /* Now the grown window is unacked. */
    assert_true((f.source->sent - before) * 36 > H_WINDOW / 2);
    f.sink->pace = SIZE_MAX;
    run_until_closed(f.h, f.source, 60000);
}

H_TEST(stages_in_opposite_directions_do_not_deadlock)
{
    struct harness *h = h_open(state, 2);
    size_t a = h_recv(h, 0, "a", 1); /* recv a | send b, here */
    size_t c = h_recv(h, 1, "c", 1); /* recv c | send d, there */
    size_t d = h_recv(h, 0, "d", 1);
    size_t b = h_recv(h, 1, "b", 1);
    size_t from_a = h_relay(h, 0, a, "b");
    size_t from_c = h_relay(h, 1, c, "d");
    size_t send_a = h_send(h, 1, "a", 1, 150000);
    size_t send_c = h_send(h, 0, "c", 1, 150000);

    h->is_random = true;
    h_run_until_closed(h, b, 200000);
    h_run_until_closed(h, d, 200000);
    h_run(h, 100);
    assert_int_equal(h->clients[b].received, 150000);
    assert_int_equal(h->clients[d].received, 150000);
    assert_true(has_ended_well(&h->clients[send_a]));
    assert_true(has_ended_well(&h->clients[send_c]));
    assert_true(has_ended_well(&h->clients[from_a]));
    assert_true(has_ended_well(&h->clients[from_c]));
}

/* The first one of a sink is accepted all the same: others may use the memory for long. */
/* The source sends one frame with at most so many records. Returns the bytes that still wait
 * for more when `ms` have passed. */
static size_t filling_after(
        struct harness *h, struct h_client *source, size_t records, uint64_t ms)
{
    struct shuffle_streams *st = &h->nodes[source->node].st;

    source->pace = records;
    if (records > 0) {
        h_send_some(h, source);
    }
    h->now_ms += ms;
    shuffle_streams_tick(st, h->now_ms);
    if (records > 0) {
        shuffle_streams_flush(st, h->now_ms);
    }
    h_drain(h, source->node);
    return shuffle_outstream_waiting_bytes(st->sources->streams[0]);
}

H_TEST(frames_to_several_sinks_fill_only_while_more_records_follow)
{
    struct harness *h = h_open(state, 3);
    struct h_client *source = &h->clients[h_send(h, 0, "words", 2, 10000)];

    h_recv(h, 1, "words", 1);
    h_recv(h, 2, "words", 1);
    source->pace = 0;
    h_run(h, 1000);
    assert_int_equal(filling_after(h, source, 100, 0), 0);
    assert_true(filling_after(h, source, SIZE_MAX, 0) > 0);
    assert_int_equal(filling_after(h, source, 1, 0), 0);
    assert_true(filling_after(h, source, SIZE_MAX, 0) > 0);
    assert_true(filling_after(h, source, 0, SHUFFLE_FILLING_MS - 1) > 0);
    assert_int_equal(filling_after(h, source, 0, 1), 0);
    source->pace = SIZE_MAX;
    finish(h, source, 2000);
}

H_TEST(without_memory_further_streams_are_refused_and_retried)
{
    struct harness *h = h_open(state, 2);
    struct budget *budget = &h->nodes[1].budget;
    size_t taken = budget->max_bytes - (300 << 10);
    size_t first;
    size_t source;

    h_recv(h, 1, "words", 2);
    assert_true(budget_take(budget, taken));
    first = h_send(h, 0, "words", 1, 1000);
    h->clients[first].pace = 0;
    h_run(h, 1000);
    assert_int_equal(h->clients[first].state, SHUFFLE_STATE_ATTACHED);
    source = h_send(h, 0, "words", 1, 1000);
    h_run(h, 11000);
    assert_int_equal(h->clients[source].state, SHUFFLE_STATE_WAITING);
    assert_contains(h->clients[source].state_text, "node 2 has no memory");
    budget_give(budget, taken);
    h->clients[first].pace = SIZE_MAX;
    finish(h, &h->clients[first], 1000);
    finish(h, &h->clients[source], 1000);
}

/* Returns how much it has taken. */
static size_t take_all_but(struct budget *budget, size_t left_bytes)
{
    size_t taken = budget->max_bytes - budget->used_bytes - left_bytes;

    assert_true(budget_take(budget, taken));
    return taken;
}

H_TEST(source_without_memory_sends_one_frame_at_a_time)
{
    struct flow f = run_flow(state, 100000, 0, 100);
    struct budget *budget = &f.h->nodes[0].budget;
    size_t taken;

    taken = take_all_but(budget, 1000);
    f.source->pace = SIZE_MAX;
    f.h->queued_max_bytes = 0;
    finish(f.h, f.source, 10000);
    assert_in_range(f.h->queued_max_bytes, 1, SHUFFLE_DATA_FRAME_MAX);
    budget_give(budget, taken);
}

/* The sink reads nothing: what waits in the window lies in its reserved memory. */
H_TEST(records_in_a_local_window_count_once)
{
    struct harness *h = h_open(state, 1);
    size_t sink = h_recv(h, 0, "words", 1);
    const struct shuffle_instream *in;
    struct h_node *node = &h->nodes[0];

    h->clients[sink].pace = 0;
    h_send(h, 0, "words", 1, 100000);
    h_run(h, 1000);
    in = node->st.sinks->streams;
    assert_true(in->received_bytes > 3 * SHUFFLE_DATA_FRAME_MAX);
    assert_in_range(node->budget.used_bytes - in->reserved_bytes, 0,
            2 * SHUFFLE_DATA_FRAME_MAX);
}

static size_t window_with(size_t left_bytes)
{
    void *harness;
    struct flow f = run_flow(&harness, 100000, 0, 100);
    struct budget *budget = &f.h->nodes[1].budget;
    size_t window;
    size_t taken;

    taken = take_all_but(budget, left_bytes);
    f.source->pace = 2000;
    h_run(f.h, 200);
    window = f.h->nodes[1].st.sinks->streams->window_bytes;
    budget_give(budget, taken);
    h_end(f.h);
    return window;
}

/* The next window takes 512 KiB more. */
TEST(window_grows_while_three_times_as_much_stays_free)
{
    assert_int_equal(window_with((2 << 20) - 1), 256 << 10);
    assert_int_equal(window_with(5 << 19), 512 << 10);
}

/* Memory for one frame of all streams, and with a little more also for a small
 * copy of it. */
static void get_on_with(size_t left_bytes)
{
    struct harness *h = h_new(3, 1);
    struct budget *budget = &h->nodes[0].budget;
    size_t source;
    size_t taken;

    (void)h_recv(h, 1, "words", 1);
    (void)h_recv(h, 2, "words", 1);
    h_run(h, 100);
    source = h_send(h, 0, "words", 2, 1000);
    h->clients[source].pace = 0;
    h_run(h, 100);
    taken = take_all_but(budget, left_bytes);
    h->clients[source].pace = 10;
    h_run_until_closed(h, source, 60000);
    assert_true(h->clients[source].done);
    budget_give(budget, taken);
    h_end(h);
}

TEST(memory_for_one_frame_serves_all_streams_in_turn)
{
    get_on_with(65 << 10);
    get_on_with(70 << 10);
}

/* ---- violations ---- */

static bool give(struct harness *h, size_t c, uint8_t tag, uint64_t first,
        const char *record)
{
    uint8_t payload[256];
    struct writer w = writer_of(payload, sizeof(payload));

    shuffle_wire_encode_data_head(&w, 0, first);
    shuffle_record_put_whole(&w, bytes_text(record));
    return shuffle_streams_client(&h->nodes[h->clients[c].node].st, h->now_ms,
            h->clients[c].number, tag, writer_bytes(&w), NULL);
}

/* Each node has a sink, and sources for both; their reserved memory uses the
 * whole budget. */
H_TEST(streams_progress_when_the_budget_is_exhausted)
{
    struct harness *h = h_open(state, 2);
    size_t taken = h->nodes[0].budget.max_bytes - ((size_t)13 << 20);
    size_t sources[16];

    for (size_t n = 0; n < 2; n++) {
        assert_true(budget_take(&h->nodes[n].budget, taken));
        (void)h_recv(h, n, "words", 0);
    }
    h_run(h, 100);
    for (size_t i = 0; i < 16; i++) {
        sources[i] = h_send(h, i % 2, "words", 2, 1000);
        h->clients[sources[i]].pace = 0;
    }
    h_run(h, 1000);
    for (size_t i = 0; i < 16; i++) {
        h->clients[sources[i]].pace = SIZE_MAX;
    }
    for (size_t i = 0; i < 16; i++) {
        h_run_until_closed(h, sources[i], 60000);
        assert_true(h->clients[sources[i]].done);
    }
    for (size_t n = 0; n < 2; n++) {
        budget_give(&h->nodes[n].budget, taken);
    }
}

H_TEST(malformed_client_frames_are_rejected)
{
    struct harness *h = h_open(state, 1);
    size_t sink = h_recv(h, 0, "words", 1);
    size_t source = h_send(h, 0, "words", 1, 100);
    const struct shuffle_wire_grant grant = {.taken = 1, .limit = 1000};

    h->clients[source].pace = 0;
    h_run(h, 100);
    assert_false(give(h, source, SHUFFLE_TAG_DATA, 7, "0:0:"));
    assert_false(give(h, source, SHUFFLE_TAG_GRANT, 0, "0:0:"));
    assert_false(give(h, source, SHUFFLE_TAG_OPEN, 0, "0:0:"));
    assert_false(give(h, sink, SHUFFLE_TAG_DATA, 0, "0:0:"));
    /* The sink acks a record that it never got. */
    assert_false(shuffle_streams_client(&h->nodes[0].st, h->now_ms,
            h->clients[sink].number, SHUFFLE_TAG_GRANT,
            encoded(SHUFFLE_TAG_GRANT, &grant), NULL));
}

H_TEST(a_peer_that_exceeds_its_credit_is_disconnected)
{
    struct harness *h = h_open(state, 2);
    size_t source;
    uint8_t *payload = calloc(1, 70000);
    struct writer w = writer_of(payload, 70000);
    struct h_link *link = &h->links[0][1];
    struct shuffle_streams *st = &h->nodes[1].st;
    size_t sink = h_recv(h, 1, "words", 1);
    uint64_t first = 0;

    source = h_send(h, 0, "words", 1, 100);
    h->clients[source].pace = 0;
    h->clients[sink].pace = 0;
    h_run(h, 100);
    for (size_t i = 0; i < 4; i++) {
        w.size = 0;
        shuffle_wire_encode_data_head(&w, 1, first++);
        writer_u32le(&w, 65000);
        assert_true(shuffle_streams_receive(st, h->now_ms, link->in, 1,
                SHUFFLE_TAG_DATA, bytes_of(payload, 12 + 4 + 65000)));
    }
    w.size = 0;
    shuffle_wire_encode_data_head(&w, 1, first);
    assert_false(shuffle_streams_receive(st, h->now_ms, link->in, 1,
            SHUFFLE_TAG_DATA, bytes_of(payload, 12 + 4 + 65000)));
    /* Wrong numbers, wrong direction, another node's source. */
    w.size = 0;
    shuffle_wire_encode_data_head(&w, 1, 99);
    assert_false(shuffle_streams_receive(st, h->now_ms, link->in, 1,
            SHUFFLE_TAG_DATA, bytes_of(payload, 12 + 4)));
    assert_false(shuffle_streams_receive(st, h->now_ms, link->in, 1,
            SHUFFLE_TAG_GRANT, bytes_of(payload, SHUFFLE_GRANT_BYTES)));
    assert_false(shuffle_streams_receive(&h->nodes[0].st, h->now_ms, link->out,
            2, SHUFFLE_TAG_DATA, bytes_of(payload, 16)));
    /* A frame of an unknown stream is late, not an error. */
    w.size = 0;
    shuffle_wire_encode_data_head(&w, 77, 0);
    assert_true(shuffle_streams_receive(st, h->now_ms, link->in, 1,
            SHUFFLE_TAG_DATA, bytes_of(payload, 16)));
    shuffle_streams_check(st);
    free(payload);
    /* The forged frames break the counts: end without the final check. */
    h->clients[sink].attached = false;
}

/* ---- reports ---- */

H_TEST(a_stage_counts_its_records)
{
    struct flow f = flow_of(state, 20000);
    struct shuffle_stage_info info;

    f.sink->pace = 0;
    h_run(f.h, 1000);
    info.stage = NULL;
    assert_true(shuffle_streams_next_stage(&f.h->nodes[0].st, &info));
    assert_true(bytes_equal_text(info.name, "words"));
    assert_int_equal(info.sources, 1);
    assert_int_equal(info.sinks, 0);
    assert_int_equal(shuffle_wire_sinks_count(&info.placement), 1);
    assert_in_range(info.longest_without_credit_ms, 500, 1000);
    assert_true(shuffle_streams_flow(&f.h->nodes[0].st, 2).unacked_records > 0);
    f.sink->pace = SIZE_MAX;
    run_until_closed(f.h, f.source, 5000);
    info.stage = NULL;
    assert_true(shuffle_streams_next_stage(&f.h->nodes[0].st, &info));
    assert_int_equal(info.sources, 0);
    assert_int_equal(info.records_in, 20000);
    assert_in_range(info.bytes_in, 20000 * 32, 20000 * 48);
    assert_int_equal(info.waiting_bytes, 0);
    info.stage = NULL;
    assert_true(shuffle_streams_next_stage(&f.h->nodes[1].st, &info));
    assert_int_equal(info.records_out, 20000);
    assert_int_equal(
            shuffle_streams_flow(&f.h->nodes[0].st, 2).unacked_records, 0);
    assert_false(shuffle_streams_next_stage(&f.h->nodes[1].st, &info));
}

/* The oldest unused stage is freed first. */
H_TEST(unused_stages_are_freed)
{
    struct harness *h = h_open(state, 1);
    struct shuffle_stage_info info;
    char name[16];
    size_t count = 0;

    h_recv(h, 0, "words", 1);
    for (int i = 0; i < SHUFFLE_STAGES_MAX; i++) {
        struct shuffle_wire_attach attach = {
                .role = SHUFFLE_ROLE_SINK, .format = SHUFFLE_FORMAT_WHOLE};

        (void)snprintf(name, sizeof(name), "s%d", i);
        attach.stage = bytes_text(name);
        shuffle_streams_attach(&h->nodes[0].st, h->now_ms, 1000, &attach);
        shuffle_streams_client_gone(&h->nodes[0].st, h->now_ms, 1000);
        shuffle_streams_flush(&h->nodes[0].st, h->now_ms);
        while (shuffle_streams_next(
                &h->nodes[0].st, &(struct shuffle_streams_action){0})) {
        }
    }
    info.stage = NULL;
    while (shuffle_streams_next_stage(&h->nodes[0].st, &info)) {
        assert_false(bytes_equal_text(info.name, "s0"));
        count++;
    }
    assert_int_equal(count, SHUFFLE_STAGES_MAX);
    info.stage = NULL;
    assert_true(shuffle_streams_next_stage(&h->nodes[0].st, &info));
    assert_true(bytes_equal_text(info.name, "words"));
}

H_TEST(published_sinks_are_sorted_and_numbered)
{
    struct harness *h = h_open(state, 1);
    struct shuffle_member_sink sinks[3];

    h_recv(h, 0, "words", 1);
    h_recv(h, 0, "lines", 1);
    assert_int_equal(
            shuffle_streams_sinks(&h->nodes[0].st, false, sinks, 3), 2);
    assert_true(bytes_equal_text(sinks[0].stage, "lines"));
    assert_int_equal(sinks[0].number, 2);
    assert_true(bytes_equal_text(sinks[1].stage, "words"));
    assert_int_equal(sinks[1].number, 1);
}
