/* Which tasks are woken, in which order their sends proceed, and what a cancellation leaves. */
#include "clients/c/peers/peer_tasks.h"

#include "base/prng.h"
#include "tests/cmocka.h"
#include "tests/unit/clients/peers/fixture.h"

enum {
    TASKS = 1000,
};

static struct peer_tasks all;
static struct peer_task tasks[TASKS];
static struct error err;
static int timeout_ms;

static int open_tasks(void **state)
{
    timeout_ms = -1;
    peer_tasks_init(&all, &h);
    for (size_t i = 0; i < TASKS; i++) {
        peer_task_init(&tasks[i], &all, 100 + i);
    }
    return 0;
}

static int close_tasks(void **state)
{
    peer_tasks_close(&all);
    for (size_t i = 0; i < TASKS; i++) {
        peer_task_close(&tasks[i]);
    }
    return close_handle(state);
}

#define TASKS_TEST(name) TEST_WITH(name, open_tasks, close_tasks)

static int ask(size_t task, struct peer_call request)
{
    request.timeout_ms = timeout_ms;
    return peer_task_run(&tasks[task], &request, &err);
}

static int send_message(
        size_t task, uint64_t to, enum shuffle_envelope_kind kind, struct bytes body)
{
    struct peer_send send = {.node = to, .kind = kind, .content = body};

    if (kind == SHUFFLE_ENVELOPE_RECORD &&
            fill_place(peer_task_reserve(&tasks[task], to, body), body)) {
        return WEFT_OK;
    }
    return ask(task, (struct peer_call){.kind = PEER_CALL_SEND, .sends = &send, .sends_count = 1});
}

static int send_record(size_t task, uint64_t to)
{
    return send_message(task, to, SHUFFLE_ENVELOPE_RECORD, BYTES("record"));
}

static int receive_in(size_t task)
{
    static struct weft_message message;

    if (!peer_task_is_pending(&tasks[task])) {
        peer_handle_begin_receive(&h, tasks[task].id);
    }
    return ask(task, (struct peer_call){.kind = PEER_CALL_RECEIVE, .message = &message});
}

static int flush_in(size_t task)
{
    return ask(task, (struct peer_call){.kind = PEER_CALL_FLUSH});
}

/* Serves the handle, and returns how many tasks that wakes. */
static size_t count_woken(void)
{
    size_t count = 0;

    peer_handle_catch_up(&h);
    peer_tasks_review(&all);
    peer_tasks_expire(&all, node.now_ms);
    while (peer_tasks_next_ready(&all) != NULL) {
        count++;
    }
    return count;
}

/* Makes the first `count` tasks wait in line for node 2. */
static void fill_line(size_t count)
{
    attach(0);
    back_up_stream(2);
    for (size_t i = 0; i < count; i++) {
        assert_int_equal(send_record(i, 2), WEFT_PENDING);
    }
    assert_int_equal(count_woken(), 0);
}

TASKS_TEST(only_its_own_repetition_performs_the_send_of_a_task)
{
    uint64_t accepted_bytes;

    fill_line(2);
    accepted_bytes = h.sources.accepted_bytes;
    node.connections[2].is_full = false;
    assert_int_equal(count_woken(), 1);
    assert_int_equal(send_record(1, 2), WEFT_PENDING);
    assert_int_equal(send_within(0, 2, BYTES("of a thread")), WEFT_AGAIN);
    peer_task_cancel(&tasks[0]);
    assert_int_equal(h.sources.accepted_bytes, accepted_bytes);
    assert_int_equal(count_woken(), 1);
    assert_int_equal(send_record(1, 2), WEFT_OK);
}

TASKS_TEST(tasks_with_room_are_woken_together_and_keep_their_order)
{
    fill_line(100);
    node.connections[2].is_full = false;
    assert_int_equal(count_woken(), 1);
    assert_int_equal(send_record(0, 2), WEFT_OK);
    assert_int_equal(count_woken(), 99);
    assert_int_equal(send_record(100, 2), WEFT_PENDING);
    for (size_t i = 1; i <= 100; i++) {
        assert_int_equal(send_record(i, 2), WEFT_OK);
    }
}

TASKS_TEST(overtaking_record_passes_waiting_records_but_no_barrier)
{
    for (size_t i = 0; i < 4; i++) {
        tasks[i].options = WEFT_TASK_OVERTAKE;
    }
    fill_line(2);
    node.connections[2].is_full = false;
    assert_int_equal(count_woken(), 1);
    assert_int_equal(send_record(2, 2), WEFT_PENDING); /* Only the first in line opens a frame. */
    assert_int_equal(send_record(0, 2), WEFT_OK);
    assert_int_equal(send_record(0, 2), WEFT_OK);
    assert_int_equal(
            send_message(3, 2, SHUFFLE_ENVELOPE_BARRIER, bytes_of(mebibyte, 24)), WEFT_PENDING);
    assert_int_equal(send_record(0, 2), WEFT_PENDING);
}

TASKS_TEST(sends_keep_their_order_while_the_handle_attaches)
{
    fake_node_open(&node, &h, 0);
    assert_int_equal(send_record(0, 2), WEFT_PENDING);
    list_peers(3, true);
    assert_int_equal(send_record(1, 2), WEFT_PENDING);
    assert_non_null(strstr(err.text, "earlier sends"));
}

TASKS_TEST(message_wakes_one_receiver_and_none_of_the_other_waiting_calls)
{
    fill_line(TASKS / 4);
    for (size_t i = TASKS / 4; i < TASKS; i += 3) {
        assert_int_equal(flush_in(i), WEFT_PENDING);
        assert_int_equal(
                ask(i + 1, (struct peer_call){.kind = PEER_CALL_LIST, .wanted = 4}), WEFT_PENDING);
        assert_int_equal(receive_in(i + 2), WEFT_PENDING);
    }
    (void)count_woken();
    deliver(3, BYTES("x"));
    assert_int_equal(count_woken(), 1);
    assert_int_equal(receive_in(TASKS / 4 + 2), WEFT_OK);
    assert_int_equal(count_woken(), 1); /* The next receiver takes over. */
}

TASKS_TEST(list_does_not_wait_behind_one_that_wants_more_peers)
{
    attach(0);
    for (size_t i = 0; i < 2; i++) {
        assert_int_equal(
                ask(i, (struct peer_call){.kind = PEER_CALL_LIST, .wanted = 5 - i}), WEFT_PENDING);
    }
    list_peers(4, true);
    assert_int_equal(count_woken(), 1);
    assert_int_equal(tasks[1].state, PEER_TASK_WOKEN);
}

TASKS_TEST(flush_covers_the_pending_sends_before_it_and_no_later_stream)
{
    fill_line(1);
    assert_int_equal(flush_in(1), WEFT_PENDING);
    start_stream(3);
    node.connections[2].is_full = false;
    assert_int_equal(flush_in(1), WEFT_PENDING);
    assert_int_equal(count_written(2, SHUFFLE_TAG_MARK), 0);
    (void)count_woken();
    assert_int_equal(send_record(0, 2), WEFT_OK);
    (void)count_woken();
    assert_int_equal(tasks[1].state, PEER_TASK_WOKEN);
    assert_int_equal(flush_in(1), WEFT_PENDING);
    assert_int_equal(count_written(2, SHUFFLE_TAG_MARK), 1);
    assert_int_equal(count_written(3, SHUFFLE_TAG_MARK), 0);
}

TASKS_TEST(other_call_of_a_pending_task_is_refused_and_changes_nothing)
{
    fill_line(1);
    assert_int_equal(send_record(0, 3), PEER_INVALID);
    assert_int_equal(flush_in(0), PEER_INVALID);
    assert_non_null(strstr(err.text, "another call pending"));
    node.connections[2].is_full = false;
    assert_int_equal(count_woken(), 1);
    assert_int_equal(send_record(0, 2), WEFT_OK);
}

TASKS_TEST(each_task_is_woken_at_its_own_timeout)
{
    int timeouts_ms[TASKS];
    struct prng chance;

    prng_init(&chance, 1);
    attach(0);
    for (size_t i = 0; i < TASKS; i++) {
        timeout_ms = timeouts_ms[i] = 2 + (int)prng_below(&chance, 200);
        assert_int_equal(receive_in(i), WEFT_PENDING);
    }
    for (size_t i = 1; i < TASKS; i += 2) {
        peer_task_cancel(&tasks[i]);
    }
    for (int passed_ms = 0; passed_ms <= 202; passed_ms++, node.now_ms++) {
        (void)count_woken();
        for (size_t i = 0; i < TASKS; i += 2) {
            assert_int_equal(tasks[i].state == PEER_TASK_WOKEN, timeouts_ms[i] <= passed_ms);
        }
    }
    assert_int_equal(peer_tasks_deadline_ms(&all), UINT64_MAX);
    assert_int_equal(receive_in(0), WEFT_AGAIN);
}

TASKS_TEST(send_times_out_only_after_the_task_before_it_has_had_its_turn)
{
    fill_line(1);
    timeout_ms = 0;
    assert_int_equal(send_record(1, 2), WEFT_AGAIN);
    node.connections[2].is_full = false;
    assert_int_equal(count_woken(), 1);
    assert_int_equal(send_record(1, 2), WEFT_PENDING);
    assert_int_equal(send_record(2, 2), WEFT_PENDING);
    node.now_ms += 1000; /* The first task is taking too long. */
    assert_int_equal(send_record(2, 2), WEFT_AGAIN);
    assert_int_equal(send_record(0, 2), WEFT_OK);
    assert_int_equal(send_record(1, 2), WEFT_OK);
}

TASKS_TEST(send_does_not_time_out_while_a_slow_loop_moves_its_line)
{
    fill_line(3);
    node.connections[2].is_full = false;
    assert_int_equal(count_woken(), 1);
    timeout_ms = 0;
    for (size_t i = 0; i < 3; i++) {
        assert_int_equal(send_record(3, 2), WEFT_PENDING);
        node.now_ms += 5000;
        assert_int_equal(send_record(i, 2), WEFT_OK);
    }
    assert_int_equal(send_record(3, 2), WEFT_OK);
}

TASKS_TEST(overdue_send_sleeps_until_its_line_is_blocked)
{
    fill_line(2);
    peer_task_cancel(&tasks[0]);
    assert_int_equal(count_woken(), 1);
    timeout_ms = 0;
    assert_int_equal(send_record(2, 2), WEFT_PENDING);
    node.now_ms += 500;
    assert_int_equal(count_woken(), 0);
    assert_int_equal(send_record(1, 2), WEFT_PENDING);
    assert_int_equal(count_woken(), 1);
    assert_int_equal(send_record(2, 2), WEFT_AGAIN);
}

TASKS_TEST(failure_of_the_handle_ends_every_pending_call)
{
    fill_line(2);
    assert_int_equal(receive_in(2), WEFT_PENDING);
    node.connections[0].has_ended = true;
    assert_int_equal(count_woken(), 2);
    assert_int_equal(send_record(0, 2), PEER_NODE_DOWN);
    assert_int_equal(count_woken(), 1);
    assert_int_equal(send_record(1, 2), PEER_NODE_DOWN);
    assert_int_equal(receive_in(2), PEER_NODE_DOWN);
    assert_non_null(strstr(err.text, "the local node has stopped"));
}
