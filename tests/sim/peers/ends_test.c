/* What the senders of a peer are told when it ends (shuffle/peers/ends.h), on the library's real
 * cores. Node 1 sends to node 2, and node 3 is a bystander unless a test lets it send. */
#include "tests/sim/expect.h"
#include "tests/sim/node/requests.h"
#include "tests/sim/peers/library.h"

enum {
    NODES = 3,
    SETTLE_MS = 3000,
    LONG_MS = 40000, /* Any dead node has been given up after this time. */
};

static struct world *w;
static struct library *peer[NODES + 1];
static struct weft_message message;

static void run(uint64_t ms)
{
    for (uint64_t passed = 0; passed < ms; passed += 10) {
        for (size_t node = 1; node <= NODES; node++) {
            if (peer[node] != NULL) {
                library_tend(peer[node]);
                peer_handle_catch_up(&peer[node]->handle);
            }
        }
        world_run(w, 10);
    }
}

static int set_up(void **state)
{
    w = agreed(&(struct world_options){
            .nodes = NODES, .seed = 1, .link = {.delay_us = 500}, .buffer_bytes = 1 << 20});
    for (size_t node = 1; node <= NODES; node++) {
        peer[node] = library_open(w, node, WEFT_PEERS_FAIR);
    }
    run(SETTLE_MS);
    return 0;
}

static void end_peer(uint64_t node, bool is_crash)
{
    library_close(peer[node], is_crash);
    peer[node] = NULL;
}

static int tear_down(void **state)
{
    for (size_t node = 1; node <= NODES; node++) {
        if (peer[node] != NULL) {
            end_peer(node, true);
        }
    }
    world_free(w);
    return 0;
}

#define STORY(name) TEST_WITH(name, set_up, tear_down)

/* Repeats a call that does not wait, until it has a result. */
static int repeat_call(uint64_t node, struct peer_call request)
{
    for (int i = 0; i < 1000; i++) {
        int rc = library_begin(peer[node], &request);

        if (rc != WEFT_AGAIN) {
            return rc;
        }
        run(10);
    }
    return WEFT_AGAIN;
}

static int try_send(uint64_t from, uint64_t to, enum shuffle_envelope_kind kind)
{
    static const uint8_t zeros[SHUFFLE_BARRIER_BYTES];
    struct peer_send send = {.node = to, .kind = kind, .content = bytes_of(zeros, sizeof(zeros))};

    return repeat_call(
            from, (struct peer_call){.kind = PEER_CALL_SEND, .sends = &send, .sends_count = 1});
}

static void send_record(uint64_t from, uint64_t to)
{
    assert_int_equal(try_send(from, to, SHUFFLE_ENVELOPE_RECORD), WEFT_OK);
}

static int flush(uint64_t node)
{
    return repeat_call(node, (struct peer_call){.kind = PEER_CALL_FLUSH});
}

static int try_receive(uint64_t node)
{
    return library_begin(
            peer[node], &(struct peer_call){.kind = PEER_CALL_RECEIVE, .message = &message});
}

static void expect_message(uint64_t node, enum weft_message_kind kind, uint64_t from)
{
    assert_int_equal(try_receive(node), WEFT_OK);
    assert_int_equal(message.kind, kind);
    assert_int_equal(message.from, from);
}

/* Node 2 reads a record that the node `from` has flushed. */
static void deliver(uint64_t from)
{
    send_record(from, 2);
    assert_int_equal(flush(from), WEFT_OK);
    expect_message(2, WEFT_MESSAGE_RECORD, from);
    assert_null(world_node(w, from)->streams.sources);
}

/* Node 1 gets exactly one RESET with this text, or none if that is NULL. Node 3 gets nothing. */
static void expect_reset(uint64_t within_ms, const char *text)
{
    struct error reason;

    run(within_ms);
    if (text != NULL) {
        expect_message(1, WEFT_MESSAGE_RESET, 2);
        (void)error_set(&reason, 0, "%.*s", (int)message.record.size, message.record.data);
        assert_contains(reason.text, text);
    }
    run(LONG_MS);
    assert_int_equal(try_receive(1), WEFT_AGAIN);
    assert_int_equal(try_receive(3), WEFT_AGAIN);
}

/* --- crashes --- */

STORY(crash_after_a_flush_is_reported_however_late_it_is)
{
    deliver(1);
    run(2 * (uint64_t)SHUFFLE_PEER_END_MS);
    end_peer(2, true);
    expect_reset(100, "has crashed");
    run(SHUFFLE_PEER_END_MS);
    assert_null(strchr(world_get(w, 1, 2, NODE_PEER_ENDS_KEY), ':'));
}

STORY(crash_with_a_later_open_stream_is_reported_once)
{
    deliver(1);
    send_record(1, 2);
    run(100);
    end_peer(2, true);
    expect_reset(SETTLE_MS, "exited");
}

STORY(crash_is_reported_although_a_successor_has_opened)
{
    deliver(1);
    world_set_cut(w, 2, 1, true);
    world_set_cut(w, 2, 3, true);
    end_peer(2, true);
    run(10);
    peer[2] = library_open(w, 2, 0);
    run(1000);
    world_set_cut(w, 2, 1, false);
    world_set_cut(w, 2, 3, false);
    expect_reset(SETTLE_MS, "has crashed");
}

STORY(crash_is_reported_although_its_node_leaves_at_once)
{
    deliver(1);
    end_peer(2, true);
    world_run(w, 1);
    world_apply(w, 2, WORLD_STOP);
    expect_reset(SETTLE_MS, "has crashed");
}

STORY(loss_of_the_machine_is_reported)
{
    deliver(1);
    world_apply(w, 2, WORLD_LOSE);
    end_peer(2, true);
    expect_reset(LONG_MS, "lost with its node");
}

STORY(loss_of_the_machine_during_a_leave_is_reported)
{
    deliver(1);
    peer_sink_leave(&peer[2]->handle.sink);
    run(SETTLE_MS);
    world_apply(w, 2, WORLD_LOSE);
    end_peer(2, true);
    expect_reset(LONG_MS, "lost with its node");
}

STORY(restart_of_the_node_is_reported_although_the_new_sink_has_the_same_number)
{
    deliver(1);
    world_apply(w, 2, WORLD_KILL);
    end_peer(2, true);
    world_restart(w, 2, false);
    run(10);
    peer[2] = library_open(w, 2, 0);
    expect_reset(10000, "has restarted");
}

STORY(unfinished_program_is_reported)
{
    deliver(1);
    peer_handle_prepare_close(&peer[2]->handle, WEFT_ENDING_UNFINISHED);
    end_peer(2, true);
    expect_reset(SETTLE_MS, "before it had finished");
}

/* --- ordinary ends --- */

STORY(close_is_not_reported_even_if_the_machine_is_lost_later)
{
    deliver(1);
    end_peer(2, false);
    run(SETTLE_MS);
    world_apply(w, 2, WORLD_LOSE);
    expect_reset(0, NULL);
}

STORY(planned_stop_of_the_node_is_not_reported)
{
    deliver(1);
    world_apply(w, 2, WORLD_STOP);
    expect_reset(0, NULL);
}

STORY(node_that_rejoins_after_a_pause_is_not_reported)
{
    uint64_t generation = world_generation(w, 2);

    deliver(1);
    run(LONG_MS);
    world_apply(w, 2, WORLD_PAUSE);
    for (int i = 0; i < 300 && world_node(w, 1)->streams.members.items[0].facts.live; i++) {
        run(100);
    }
    run(2000);
    world_apply(w, 2, WORLD_RESUME);
    expect_reset(0, NULL);
    assert_true(world_node(w, 2)->options.generation > generation);
    end_peer(2, true);
    expect_reset(SETTLE_MS, "has crashed");
}

/* --- unread records --- */

STORY(close_tells_only_the_senders_of_unread_records)
{
    deliver(3);
    assert_int_equal(try_send(3, 2, SHUFFLE_ENVELOPE_BARRIER), WEFT_OK);
    for (int i = 0; i < 3; i++) {
        send_record(1, 2);
    }
    assert_int_equal(try_send(1, 2, SHUFFLE_ENVELOPE_BARRIER), WEFT_OK);
    assert_int_equal(flush(1), WEFT_OK);
    assert_int_equal(flush(3), WEFT_OK);
    end_peer(2, false);
    expect_reset(SETTLE_MS, "discarded unread records");
    assert_true(exports(w, 2, "weft_unread_records_total 3\n"));
    assert_int_equal(world_node(w, 2)->programs.incidents.count, 0);
}

STORY(no_flush_confirms_a_record_after_the_program_has_stopped_receiving)
{
    peer_handle_stop_receiving(&peer[2]->handle);
    run(SETTLE_MS);
    assert_int_equal(peer[1]->handle.sink.peers.count, NODES);
    send_record(1, 2);
    assert_int_equal(flush(1), PEER_LOSS);
    assert_int_equal(try_send(1, 2, SHUFFLE_ENVELOPE_RECORD), PEER_ABSENT);
    expect_reset(SETTLE_MS, "has stopped receiving");
    assert_int_equal(peer[1]->handle.sink.peers.count, NODES - 1);
    send_record(2, 1);
    assert_int_equal(flush(2), WEFT_OK);
}

/* --- handles that only send, or are abandoned --- */

STORY(handle_that_only_sends_is_never_listed)
{
    end_peer(2, false);
    run(SETTLE_MS);
    peer[2] = library_open(w, 2, WEFT_PEERS_SEND_ONLY | WEFT_PEERS_WATCH);
    for (int i = 0; i < 100; i++) {
        run(10);
        assert_false(peer_list_contains(&peer[1]->handle.sink.peers, 2));
        assert_false(peer_list_contains(&peer[2]->handle.sink.peers, 2));
    }
    expect_message(2, WEFT_MESSAGE_JOINED, 1);
    expect_message(2, WEFT_MESSAGE_JOINED, 3);
    assert_int_equal(try_receive(2), WEFT_END);
    assert_int_equal(try_send(1, 2, SHUFFLE_ENVELOPE_RECORD), PEER_ABSENT);
    send_record(2, 1);
    assert_int_equal(flush(2), WEFT_OK);
    expect_message(1, WEFT_MESSAGE_RECORD, 2);
    end_peer(2, true);
    run(SETTLE_MS);
    expect_answer(w, 1, "{\"cmd\":\"pipeline\"}", 0, "\"state\":\"crashed\"");
}

static uint64_t unconfirmed_records(uint64_t node)
{
    const struct shuffle_source *source = world_node(w, node)->streams.sources;

    return source->input.records - source->streams[0]->acked_records;
}

STORY(abandoned_handle_tells_the_others_and_leaves_no_incident)
{
    deliver(1);
    send_record(2, 3);
    send_record(3, 2);
    run(100);
    send_record(2, 3);
    send_record(3, 2);
    library_tend(peer[2]);
    library_tend(peer[3]);
    world_run(w, 100);
    assert_true(unconfirmed_records(2) > 0 && unconfirmed_records(3) > 0);

    peer_handle_abandon(&peer[2]->handle);
    assert_int_equal(try_receive(2), PEER_INVALID);
    assert_int_equal(flush(3), PEER_LOSS);
    run(SETTLE_MS);
    for (unsigned kinds = 0; kinds != (1U << WEFT_MESSAGE_LOST | 1U << WEFT_MESSAGE_RESET);) {
        assert_int_equal(try_receive(3), WEFT_OK);
        kinds |= message.kind == WEFT_MESSAGE_RECORD ? 0 : 1U << message.kind;
    }
    expect_reset(0, "has abandoned its handle");
    assert_int_equal(
            shuffle_pairs_touch(&world_node(w, 3)->streams.sinks->stage->pairs, 2, 0)->gaps, 0);
    for (size_t node = 1; node <= NODES; node++) {
        assert_int_equal(world_node(w, node)->programs.incidents.count, 0);
    }
}
