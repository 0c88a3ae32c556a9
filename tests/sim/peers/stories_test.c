/* The node's rules for peers, one at a time. tests/sim/peers/handles.h checks the messages
 * throughout. */
#include "shuffle/wire/record.h"
#include "tests/cmocka.h"
#include "tests/sim/node/requests.h"
#include "tests/sim/peers/handles.h"

enum {
    MOMENT_MS = 50,
    GOSSIP_MS = 2000,
    RECORD_BYTES = 32,
};

/* Nodes 1 and 2 have a handle, and node 3 has no program. */
static struct world *w;
static struct handles all;
static struct handle *sender;
static struct handle *receiver;

static int set_up(void **state)
{
    w = world_open(&(struct world_options){
            .nodes = 3, .seed = 1, .link = {.delay_us = 500}, .buffer_bytes = 1 << 20});
    world_run_intervals(w, 1);
    assert_true(world_within(w, world_agrees, 0, 10000));
    all = (struct handles){.w = w};
    sender = handle_open(&all, 1);
    receiver = handle_open(&all, 2);
    world_run(w, GOSSIP_MS);
    return 0;
}

static int tear_down(void **state)
{
    handles_close(&all);
    return 0;
}

#define STORY(name) TEST_WITH(name, set_up, tear_down)

static struct outlet *start(struct handle *h, uint64_t to)
{
    struct outlet *o = outlet_open(h, to);

    assert_true(world_within(w, world_is_running, o->program->number, 5000));
    return o;
}

static void send_records(struct outlet *o, size_t count, size_t bytes)
{
    for (size_t i = 0; i < count; i++) {
        outlet_send(o, bytes, false);
    }
    world_run(w, MOMENT_MS);
}

static void expect_success(size_t program)
{
    assert_true(world_within(w, world_program_has_ended, program, 3000));
    assert_int_equal(world_program(w, program)->state, WORLD_DONE);
}

static void finish(struct outlet *o)
{
    outlet_finish(o);
    expect_success(o->program->number);
}

static void set_reading(const struct handle *h, bool is_reading)
{
    world_hang_program(w, h->program->number, !is_reading);
    world_run(w, MOMENT_MS);
}

static void expect_reason(
        const struct world_program *c, enum shuffle_reason_code code, const char *text)
{
    world_run(w, MOMENT_MS);
    assert_int_equal(c->reason.code, code);
    assert_contains(c->state_text, text);
}

/* --- attaching and waiting --- */

STORY(handle_shares_its_stage_with_no_other_sink)
{
    expect_reason(handle_open(&all, 1)->program, SHUFFLE_REFUSED_OTHER_SINK, "has a peer");
    expect_reason(handle_open_ordinary(&all, 1)->program, SHUFFLE_REFUSED_OTHER_SINK, "has a peer");
    (void)handle_open_ordinary(&all, 3);
    world_run(w, MOMENT_MS);
    expect_reason(handle_open(&all, 3)->program, SHUFFLE_REFUSED_OTHER_SINK, "has a sink");
}

STORY(source_learns_why_its_peer_is_absent_and_does_not_stall_the_stage)
{
    const struct outlet *o = outlet_open(sender, 3);

    expect_reason(o->program, SHUFFLE_WAIT_NO_SINK, "that node has none");
    world_apply(w, 3, WORLD_STOP);
    world_run(w, 20000);
    expect_reason(o->program, SHUFFLE_WAIT_TARGET_NODE, "that node has left");
    assert_int_equal(world_node(w, 1)->streams.waits.count, 0);
}

STORY(keyed_source_says_why_it_waits_and_then_uses_only_ordinary_sinks)
{
    size_t source = world_source(
            w, &(struct world_source_options){.node = 1, .stage = HANDLES_STAGE, .pace_us = 20000});
    size_t sink;

    expect_reason(world_program(w, source), SHUFFLE_WAIT_MORE_SINKS, "only peers read it");
    sink = world_sink(w, &(struct world_sink_options){.node = 3, .stage = HANDLES_STAGE});
    world_run(w, GOSSIP_MS);
    expect_success(world_barrier(w, 1));
    world_run(w, GOSSIP_MS);
    world_end_source(w, source);
    expect_success(source);
    assert_true(world_program(w, sink)->taken > 0);
    assert_int_equal(world_program(w, sink)->taken, world_program(w, source)->sent);
}

STORY(handle_that_does_not_read_is_sent_only_the_latest_list)
{
    uint64_t before = receiver->lists;

    set_reading(receiver, false);
    send_records(start(sender, 2), 1, 4 * (size_t)WORLD_LOCAL_BYTES);
    for (int i = 0; i < 5; i++) {
        struct handle *third = handle_open(&all, 3);

        world_run(w, GOSSIP_MS);
        handle_kill(third);
        world_run(w, GOSSIP_MS);
    }
    (void)handle_open(&all, 3);
    world_run(w, GOSSIP_MS);
    set_reading(receiver, true);
    world_run(w, GOSSIP_MS);
    assert_int_equal(receiver->lists, before + 1);
    assert_int_equal(receiver->listed, 1 << 1 | 1 << 2 | 1 << 3);
}

/* --- order and losses --- */

STORY(restarted_sender_does_not_overtake_its_predecessor)
{
    struct outlet *first = start(sender, 2);
    struct outlet *second;

    set_reading(receiver, false);
    send_records(first, 100, 10000);
    handle_kill(sender);
    world_run(w, MOMENT_MS);
    second = start(handle_open(&all, 1), 2);
    send_records(second, 1, RECORD_BYTES);
    set_reading(receiver, true);
    finish(second);
    assert_true(first->received > 0);
    assert_int_equal(second->earlier_losses, 1);
}

STORY(later_source_waits_until_the_earlier_one_has_finished)
{
    struct outlet *first = start(sender, 2);
    struct outlet *second = start(sender, 2);

    send_records(second, 1, RECORD_BYTES);
    send_records(second, 1, 1 << 20);
    send_records(first, 1, RECORD_BYTES);
    assert_int_equal(second->received, 0);
    finish(first);
    finish(second);
    assert_int_equal(receiver->losses[1], 0);
}

STORY(source_that_died_during_an_outage_does_not_delay_its_successor)
{
    struct outlet *o = start(sender, 2);

    world_set_tcp_cut(w, 1, 2, true);
    world_kill_program(w, o->program->number);
    world_run(w, MOMENT_MS);
    world_break(w, 1, 2);
    world_set_tcp_cut(w, 1, 2, false);
    o = start(sender, 2);
    assert_int_equal(receiver->losses[1], 0);
    send_records(o, 1, RECORD_BYTES);
    assert_int_equal(o->received, 1);
    assert_int_equal(o->earlier_losses, 1);
}

STORY(empty_source_is_lost_unless_it_has_finished)
{
    struct outlet *o = start(sender, 2);

    world_set_tcp_cut(w, 1, 2, true);
    outlet_finish(o);
    world_run(w, 1);
    world_kill_program(w, o->program->number);
    world_run(w, 1);
    world_break(w, 1, 2);
    world_set_tcp_cut(w, 1, 2, false);
    world_run(w, 20000);
    assert_int_equal(receiver->losses[1], 0);
    assert_null(world_node(w, 1)->streams.sources);

    world_kill_program(w, start(sender, 2)->program->number);
    world_run(w, MOMENT_MS);
    assert_int_equal(receiver->losses[1], 1);
}

/* Peers that flush often soon fill the table of ended streams. */
STORY(forgotten_stream_is_not_delivered_again_after_a_reconnect)
{
    struct outlet *o = start(sender, 2);

    set_reading(receiver, false);
    outlet_send(o, RECORD_BYTES, false);
    outlet_finish(o);
    world_run(w, MOMENT_MS);
    world_set_tcp_cut(w, 2, 1, true);
    set_reading(receiver, true);
    for (int i = 0; i < SHUFFLE_ENDED_MAX; i++) {
        outlet_finish(start(receiver, 2));
    }
    world_run(w, MOMENT_MS);
    world_break(w, 1, 2);
    world_set_tcp_cut(w, 2, 1, false);
    world_run(w, GOSSIP_MS);
    assert_int_equal(o->program->state, WORLD_FAILED);
    assert_int_equal(o->received, 1);
}

STORY(handle_survives_when_its_node_is_declared_dead)
{
    uint64_t generation = world_generation(w, 2);
    struct outlet *o = start(sender, 2);

    world_apply(w, 2, WORLD_PAUSE);
    send_records(o, 1, RECORD_BYTES);
    world_run(w, 30000);
    assert_int_equal(sender->listed, 1 << 1);
    world_apply(w, 2, WORLD_RESUME);
    world_run(w, 5000);
    assert_true(world_node(w, 2)->options.generation > generation);
    assert_int_equal(receiver->losses[1], 1);
    o = start(sender, 2);
    send_records(o, 1, RECORD_BYTES);
    finish(o);
    finish(start(receiver, 1));
}

/* --- checkpoints --- */

STORY(checkpoint_waits_neither_for_a_handle_nor_for_its_stream_to_an_ordinary_sink)
{
    struct outlet *to_handle = start(sender, 2);
    struct outlet *to_ordinary;

    (void)handle_open_ordinary(&all, 3);
    to_ordinary = start(sender, 3);
    send_records(to_ordinary, 1, RECORD_BYTES);
    set_reading(receiver, false);
    send_records(to_handle, 100, 10000);
    for (int i = 0; i < 3; i++) {
        expect_success(world_barrier(w, 3));
        world_run(w, 20000);
    }
    set_reading(receiver, true);
    finish(to_handle);
    finish(to_ordinary);
}

/* --- ordinary sinks --- */

STORY(ordinary_sink_receives_plain_records_and_reports_of_gaps)
{
    const struct handle *ordinary = handle_open_ordinary(&all, 3);
    struct outlet *o = start(sender, 3);

    outlet_send(o, RECORD_BYTES, true);
    outlet_send_envelope(o, 99, bytes_text("from a later release"));
    outlet_send_envelope(o, SHUFFLE_ENVELOPE_LOST, bytes_text("\377"));
    outlet_send_envelope(o, SHUFFLE_ENVELOPE_LOST, bytes_text("it restarted"));
    outlet_send(o, RECORD_BYTES, false);
    /* Envelopes that are dropped must return their credit. */
    for (int i = 0; i < 10000; i++) {
        outlet_send_barrier(o);
    }
    finish(o);
    assert_int_equal(ordinary->program->taken, 2);
    assert_int_equal(o->earlier_losses, 2);
    assert_string_equal(
            ordinary->program->text, "records from node 1 may have been lost: it restarted");
}

STORY(each_worker_of_a_shared_sink_learns_the_senders_of_its_plain_records)
{
    const struct handle *workers[2];
    struct outlet *outlets[2];

    workers[0] = handle_open_ordinary(&all, 3);
    workers[1] = handle_open_ordinary(&all, 3);
    outlets[0] = start(sender, 3);
    outlets[1] = start(receiver, 3);
    for (size_t i = 0; i < 60; i++) {
        outlet_send(outlets[i % 2], RECORD_BYTES, true);
        outlet_send_barrier(outlets[i % 2]);
        world_run(w, MOMENT_MS);
    }
    outlet_send_envelope(outlets[0], SHUFFLE_ENVELOPE_LOST, bytes_text(""));
    for (size_t i = 0; i < 2; i++) {
        finish(outlets[i]);
        assert_true(workers[i]->received[1] > 0 && workers[i]->received[2] > 0);
        assert_int_equal(workers[i]->losses[1], 1);
    }
}

STORY(escaped_record_of_the_full_size_reaches_both_kinds_of_sink)
{
    (void)handle_open_ordinary(&all, 3);
    for (uint64_t to = 2; to <= 3; to++) {
        struct outlet *o = start(sender, to);

        outlet_send(o, SHUFFLE_BODY_MAX, true);
        finish(o);
    }
}

STORY(peer_that_hangs_is_named_and_its_loss_outlasts_it)
{
    static const char request[] = "{\"cmd\":\"pipeline\"}";
    struct outlet *o = start(sender, 2);

    expect_answer(w, 3, request, 0, "\"state\":\"running\"");
    receiver->program->hangs = true;
    send_records(o, 3, RECORD_BYTES);
    world_run(w, 6000);
    expect_answer(w, 3, request, 0, "has not read its messages for 6");
    send_records(o, 20, 60000);
    world_run(w, 10000);
    expect_answer(w, 3, request, 0, "\"wait_percent\":100");
    handle_kill(receiver);
    world_run(w, GOSSIP_MS);
    assert_contains(
            expect_answer(w, 3, request, 0, "\"state\":\"crashed\""), "\"lost_messages\":9");
    assert_true(exports(w, 1, "weft_stage_credit_wait_seconds_total{stage=\"mesh\"} 10."));
}

STORY(node_is_healthy_for_a_stage_only_with_a_peer_of_ten_seconds)
{
    static const char request[] = "{\"cmd\":\"health\",\"stage\":\"" HANDLES_STAGE "\"}";

    expect_answer(w, 2, request, 1, "open for 2 of the required 10 seconds");
    world_run(w, 8000);
    expect_answer(w, 2, request, 0, "active with 3 live members");
    expect_answer(w, 3, request, 1, "no program on this node has the stage open");
    handle_kill(receiver);
    world_run(w, MOMENT_MS);
    (void)handle_open(&all, 2);
    world_run(w, MOMENT_MS);
    expect_answer(w, 2, request, 1, "open for 0 of the required 10 seconds");
}
