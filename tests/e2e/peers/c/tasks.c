/* Peers whose calls are made by tasks. */
#include "tests/e2e/peers/c/routines.h"

#include <errno.h>
#include <poll.h>
#include <sys/wait.h>

#include "base/macros.h"

enum {
    RECORD_BYTES = 30000,
    RECORDS = 600, /* These are 18 MB, which is far more than all buffers hold. */
    SENDERS = 8,
    CANCELLATIONS = 100000,
};

static const char filler[RECORD_BYTES];
static const uint64_t all_nodes[] = {1, 2, 3};
static struct server servers[4];
static struct routine routines[3 * SENDERS];
static atomic_bool must_stop;
static atomic_size_t accepted;

static int start_servers(void **state)
{
    (void)open_peers(state);
    for (unsigned node = 1; node <= 3; node++) {
        server_start(&servers[node], peer[node]);
    }
    must_stop = false;
    accepted = 0;
    return 0;
}

static int start_with_all_options(void **state)
{
    options = WEFT_PEERS_ALIGN | WEFT_PEERS_WATCH | WEFT_PEERS_PACE;
    return start_servers(state);
}

static int stop_servers(void **state)
{
    for (unsigned node = 1; node <= 3; node++) {
        server_stop(&servers[node]);
    }
    options = 0;
    return close_peers(state);
}

#define TASKS_TEST(name) TEST_WITH(name, start_servers, stop_servers)
#define OPTIONS_TEST(name) TEST_WITH(name, start_with_all_options, stop_servers)

static void receive_records(struct routine *r, size_t count)
{
    for (size_t i = 0; i < count; i++) {
        require(routine_receive(r).kind == WEFT_MESSAGE_RECORD);
    }
}

/* Sends 18 MB to the node whose id is the routine's number. */
static void send_plenty(struct routine *r)
{
    for (size_t i = 0; i < RECORDS; i++) {
        routine_send(r, r->number, filler, sizeof(filler));
    }
}

static void receive_plenty(struct routine *r)
{
    receive_records(r, RECORDS);
}

/* --- waiting for room --- */

static sem_t has_sent[4];

static void send_to_all_first(struct routine *r)
{
    for (size_t i = 0; i < 3 * RECORDS; i++) {
        routine_send(r, all_nodes[i % 3], filler, sizeof(filler));
    }
    (void)sem_post(&has_sent[r->node]);
}

/* The queue has room for two messages, and is read only after everything has been sent. */
static void fill_bounded_queue(struct routine *r)
{
    receive_records(r, 2);
    await_post(&has_sent[r->node]);
    receive_records(r, 3 * RECORDS - 2);
}

TASKS_TEST(peers_send_18_mb_to_each_other_before_they_receive)
{
    for (unsigned node = 1; node <= 3; node++) {
        assert_int_equal(sem_init(&has_sent[node], 0, 0), 0);
        routine_start(&routines[node - 1], node, 0, send_to_all_first);
        routine_start(&routines[node + 2], node, 0, fill_bounded_queue);
    }
    routines_close(routines, 6);
    assert_true(routines[0].wakes > 0);
}

TASKS_TEST(unread_message_does_not_keep_the_descriptor_readable)
{
    struct pollfd fd = {.events = POLLIN};
    int serves = 0;

    say(1, 2, "unread");
    assert_ok(1, weft_peers_flush(peer[1]));
    server_stop(&servers[2]);
    do {
        assert_true(++serves < 20);
        fd.fd = weft_peers_serve(peer[2]).fd;
    } while (poll(&fd, 1, 300) != 0);
    expect_text(2, 1, "unread");
}

TASKS_TEST(send_to_an_idle_peer_does_not_wait_for_the_own_busy_receiver)
{
    struct routine *flooder = &routines[2];

    routine_open(flooder, 3, 1);
    weft_peers_set_timeout(flooder->task, 500);
    routine_send(flooder, 1, "", 0);
    while (flooder->result == WEFT_OK) {
        AWAIT(flooder, weft_peers_send_to(flooder->task, 1, filler, sizeof(filler)))
    }
    assert_int_equal(flooder->result, WEFT_AGAIN);
    routine_start(&routines[0], 1, 2, send_plenty);
    routine_start(&routines[1], 2, 0, receive_plenty);
    routines_close(routines, 3);
}

/* --- options --- */

static void send_until_stopped(struct routine *r)
{
    require(weft_peers_set_task_options(r->task, r->number) == WEFT_OK);
    while (!must_stop) {
        routine_send(r, 2, filler, 100);
        accepted++;
    }
    routine_send(r, 2, "", 0);
}

static void receive_until_all_have_stopped(struct routine *r)
{
    for (size_t stopped = 0; stopped < SENDERS;) {
        struct weft_message message = routine_receive(r);

        stopped += message.kind == WEFT_MESSAGE_RECORD && message.record.size == 0;
    }
}

OPTIONS_TEST(tasks_keep_the_pace_of_their_receiver)
{
    struct routine *receiver = &routines[SENDERS];
    size_t ahead;

    routine_open(receiver, 2, 0);
    for (unsigned i = 0; i < SENDERS; i++) {
        routine_start(&routines[i], 1, WEFT_TASK_OVERTAKE, send_until_stopped);
    }
    for (int i = 0; i < 200; i++) {
        (void)routine_receive(receiver);
        (void)poll(NULL, 0, 5); /* This is the work. */
    }
    ahead = accepted;
    must_stop = true;
    receive_until_all_have_stopped(receiver);
    routines_close(routines, SENDERS + 1);
    assert_in_range(ahead, 1, 2000); /* Without a pace, the buffers hold over 20,000. */
}

OPTIONS_TEST(pending_receive_is_woken_by_a_resume_and_by_a_peer_that_leaves)
{
    struct routine *r = &routines[0];
    struct weft_message message;

    routine_open(r, 2, 0);
    for (size_t i = 0; i < 3; i++) {
        assert_int_equal(routine_receive(r).kind, WEFT_MESSAGE_JOINED);
    }
    assert_ok(1, weft_peers_fan_out_barrier(
                         peer[1], &all_nodes[1], 1, &(struct weft_barrier){.checkpoint = 7}, NULL));
    say(1, 2, "after");
    assert_ok(1, weft_peers_flush(peer[1]));
    assert_int_equal(routine_receive(r).barrier.checkpoint, 7);

    assert_int_equal(weft_peers_recv(r->task, &message), WEFT_PENDING);
    weft_peers_resume(peer[2], 0);
    await_post(&r->woken);
    assert_int_equal(routine_receive(r).record.size, 5);

    assert_int_equal(weft_peers_recv(r->task, &message), WEFT_PENDING);
    assert_ok(3, weft_peers_leave(peer[3]));
    await_post(&r->woken);
    assert_int_equal(routine_receive(r).kind, WEFT_MESSAGE_LEFT);
    routines_close(r, 1);
}

/* --- two stages --- */

static struct weft_peers *second[4];
static struct server second_servers[4];

static int start_two_stages(void **state)
{
    uint64_t ids[3];
    size_t count;

    (void)start_servers(state);
    stage[0] = 'T';
    for (unsigned node = 1; node <= 3; node++) {
        second[node] = open_on(node);
        server_start(&second_servers[node], second[node]);
    }
    for (unsigned node = 1; node <= 3; node++) {
        assert_int_equal(weft_peers_list(second[node], 3, ids, 3, &count), WEFT_OK);
    }
    return 0;
}

static int stop_two_stages(void **state)
{
    for (unsigned node = 1; node <= 3; node++) {
        server_stop(&second_servers[node]);
        weft_peers_close(second[node]);
    }
    return stop_servers(state);
}

static void relay(struct routine *r)
{
    struct weft_peers *next = weft_peers_open_task(second[r->node], wake_routine, r);

    for (size_t i = 0; i < RECORDS; i++) {
        struct weft_record record = routine_receive(r).record;

        AWAIT_OK(r, weft_peers_send_to(next, 3, record.data, record.size));
    }
    weft_peers_close(next);
}

static void receive_relayed(struct routine *r)
{
    weft_peers_close(r->task);
    r->task = weft_peers_open_task(second[r->node], wake_routine, r);
    receive_plenty(r);
}

TEST_WITH(relay_through_two_stages_finishes, start_two_stages, stop_two_stages)
{
    routine_start(&routines[0], 1, 2, send_plenty);
    routine_start(&routines[1], 2, 0, relay);
    routine_start(&routines[2], 3, 0, receive_relayed);
    routines_close(routines, 3);
}

/* Sends 6 MB on the stage that the partner reads last. */
static void cross_stages(struct routine *r)
{
    struct weft_peers *tasks[] = {r->task, weft_peers_open_task(second[r->node], wake_routine, r)};
    struct weft_message message;
    size_t count;

    require(weft_peers_drain(tasks[2 - r->node], &message, 0, &count) == WEFT_OK);
    for (size_t i = 0; i < RECORDS / 3; i++) {
        AWAIT_OK(r, weft_peers_send_to(tasks[r->node - 1], 3 - r->node, filler, sizeof(filler)));
    }
    for (size_t i = 0; i < RECORDS / 3; i++) {
        AWAIT_OK(r, weft_peers_recv(tasks[2 - r->node], &message));
    }
    weft_peers_close(tasks[1]);
}

TEST_WITH(cycle_through_two_stages_finishes, start_two_stages, stop_two_stages)
{
    routine_start(&routines[0], 1, 0, cross_stages);
    routine_start(&routines[1], 2, 0, cross_stages);
    routines_close(routines, 2);
}

/* --- flushing --- */

TASKS_TEST(flush_ends_while_other_tasks_send)
{
    struct routine *flusher = &routines[SENDERS + 1];

    for (unsigned i = 0; i < SENDERS; i++) {
        routine_start(&routines[i], 1, i % 2, send_until_stopped);
    }
    routine_start(&routines[SENDERS], 2, 0, receive_until_all_have_stopped);
    routine_open(flusher, 1, 0);
    for (size_t flushes = 0; flushes < 20 || accepted < 10000; flushes++) {
        AWAIT_OK(flusher, weft_peers_flush(flusher->task));
    }
    must_stop = true;
    routines_close(routines, SENDERS + 2);
}

TASKS_TEST(every_task_is_told_once_of_a_loss)
{
    server_stop(&servers[2]);
    for (unsigned i = 0; i < SENDERS; i++) {
        routine_open(&routines[i], 1, 0);
        routine_send(&routines[i], 2, "unread", 6);
    }
    weft_peers_close(peer[2]);
    peer[2] = NULL;
    for (struct routine *r = routines; r < routines + SENDERS; r++) {
        AWAIT(r, weft_peers_flush(r->task))
        assert_true(r->result == WEFT_ERROR && errno == EIO);
        assert_non_null(strstr(weft_peers_error(r->task), "node 2 may have been lost"));
        AWAIT_OK(r, weft_peers_flush(r->task));
    }
    routine_open(&routines[SENDERS], 1, 0);
    assert_int_equal(weft_peers_flush(routines[SENDERS].task), WEFT_OK);
    routines_close(routines, SENDERS + 1);
}

/* --- cancelling --- */

static atomic_size_t cancelled[3]; /* These count sends, barriers and receives. */

static bool has_cancelled_enough(void)
{
    return cancelled[0] + cancelled[1] >= CANCELLATIONS && cancelled[1] > 100 && cancelled[2] > 100;
}

/* Tosses a coin for a pending call. It is cancelled at once, cancelled once woken, or repeated. */
static bool is_cancelled(struct routine *r, unsigned *seed, size_t kind)
{
    int toss = rand_r(seed) % 8;

    if (toss < 2) {
        await_post(&r->woken);
    }
    if (toss == 0) {
        return false;
    }
    weft_peers_cancel(r->task);
    while (sem_trywait(&r->woken) == 0) {
    }
    cancelled[kind]++;
    return true;
}

/* Numbers the messages to node 2 that have succeeded, so each attempt repeats the number of a
 * cancelled one. The first routine uses the handle itself, and blocks like a thread. */
static void send_and_cancel(struct routine *r)
{
    struct weft_peers *caller = r->number == 0 ? peer[1] : r->task;
    uint64_t record[512] = {r->number, 0};
    unsigned seed = r->number;

    require(weft_peers_set_task_options(r->task, r->number % 2) == WEFT_OK);
    while (!has_cancelled_enough()) {
        const struct weft_barrier barrier = {record[0], record[1], 0};
        bool is_barrier = rand_r(&seed) % 16 == 0;
        int rc;

        do {
            rc = is_barrier ? weft_peers_fan_out_barrier(caller, &all_nodes[1], 1, &barrier, NULL)
                            : weft_peers_send_to(caller, 2, record, sizeof(record));
        } while (rc == WEFT_PENDING && !is_cancelled(r, &seed, is_barrier));
        require(rc == WEFT_OK || rc == WEFT_PENDING);
        record[1] += rc == WEFT_OK;
    }
    routine_send(r, 2, record, 2 * sizeof(*record));
}

static void check_numbers(struct routine *r)
{
    uint64_t expected[SENDERS] = {0};
    unsigned seed = 0;

    for (size_t stopped = 0; stopped < SENDERS;) {
        struct weft_message message;
        uint64_t numbers[2];
        int rc;

        while ((rc = weft_peers_recv(r->task, &message)) == WEFT_PENDING) {
            (void)is_cancelled(r, &seed, 2);
        }
        require(rc == WEFT_OK && message.kind <= WEFT_MESSAGE_BARRIER);
        numbers[0] = message.barrier.checkpoint;
        numbers[1] = message.barrier.epoch;
        if (message.kind == WEFT_MESSAGE_RECORD) {
            memcpy(numbers, message.record.data, sizeof(numbers));
            stopped += message.record.size == sizeof(numbers);
        }
        require(numbers[1] == expected[numbers[0]]++);
    }
}

TASKS_TEST(cancelled_calls_lose_repeat_and_deliver_nothing)
{
    for (unsigned i = 0; i < SENDERS; i++) {
        routine_start(&routines[i], 1, i, send_and_cancel);
    }
    routine_start(&routines[SENDERS], 2, 0, check_numbers);
    routines_close(routines, SENDERS + 1);
    print_message("cancelled %zu sends, %zu barriers and %zu receives\n", (size_t)cancelled[0],
            (size_t)cancelled[1], (size_t)cancelled[2]);
}

/* --- mistakes --- */

static void expect_invalid(struct weft_peers *object, int rc, const char *text)
{
    assert_true(rc == WEFT_ERROR && errno == EINVAL);
    assert_non_null(strstr(weft_peers_error(object), text));
}

TASKS_TEST(each_mistake_has_its_own_error)
{
    struct weft_peers *deaf = weft_peers_open_task(peer[1], NULL, NULL);
    struct weft_peers *task = weft_peers_open_task(deaf, wake_routine, &routines[0]);
    struct weft_message message;
    size_t count;

    assert_null(weft_peers_open_task(NULL, wake_routine, NULL));
    expect_invalid(deaf, weft_peers_flush(deaf), "without a wake function");
    expect_invalid(peer[1], weft_peers_set_task_options(peer[1], 0), "not a task");
    expect_invalid(task, weft_peers_set_task_options(task, 64), "options are 64");
    expect_invalid(task, weft_peers_send_to(task, 0, "x", 1), "begin at 1");
    expect_invalid(task, weft_peers_send_to(task, 2, NULL, 1), "is NULL");
    expect_invalid(task, weft_peers_fan_out_barrier(task, all_nodes, 3, NULL, NULL), "is NULL");
    assert_int_equal(weft_peers_recv(task, &message), WEFT_PENDING);
    expect_invalid(task, weft_peers_send_to(task, 2, "x", 1), "another call pending");
    expect_invalid(task, weft_peers_drain(task, &message, 1, &count), "another call pending");
    assert_non_null(strstr(weft_peers_error(deaf), "without a wake function"));

    server_stop(&servers[1]);
    weft_peers_close(peer[1]);
    peer[1] = NULL;
    expect_invalid(task, weft_peers_recv(task, &message), "has been closed");
    assert_int_equal(weft_peers_serve(task).fd, -1);
    weft_peers_close(task);
    weft_peers_close(deaf);
}

TEST(task_of_a_failed_handle_gets_the_cause)
{
    struct weft_peers *handle = weft_peers_open("/nowhere", "stage");
    struct weft_peers *task = weft_peers_open_task(handle, wake_routine, NULL);

    assert_true(weft_peers_serve(handle).fd >= 0);
    assert_true(weft_peers_send_to(task, 1, "x", 1) == WEFT_ERROR && errno == ESHUTDOWN);
    assert_non_null(strstr(weft_peers_error(task), "no node answers at /nowhere"));
    weft_peers_close(task);
    weft_peers_close(handle);
}

TASKS_TEST(forked_child_is_refused_and_leaves_the_pending_call_alone)
{
    struct routine *r = &routines[0];
    struct weft_message message;
    int status;
    pid_t child;

    routine_open(r, 2, 0);
    assert_int_equal(weft_peers_recv(r->task, &message), WEFT_PENDING);
    child = fork();
    if (child == 0) {
        bool is_refused = weft_peers_recv(r->task, &message) == WEFT_ERROR &&
                          strstr(weft_peers_error(r->task), "after the fork") != NULL;

        weft_peers_cancel(r->task);
        _exit(!is_refused);
    }
    assert_true(waitpid(child, &status, 0) == child && status == 0);
    say(1, 2, "after the fork");
    await_post(&r->woken);
    assert_int_equal(routine_receive(r).kind, WEFT_MESSAGE_RECORD);
    routines_close(r, 1);
}
