/* Peers with threads, forks, event loops, full buffers and the largest records. */
#include "tests/e2e/peers/c/fixture.h"

#include <poll.h>
#include <pthread.h>
#include <sys/wait.h>
#include <unistd.h>

#include "base/macros.h"
#include "shuffle/wire/peer_frames.h"
#include "tests/e2e/support/resources.h"

enum {
    THREADS = 4,
    CROWD = 1100,
    RECORDS = 3000,
    MIB = 1 << 20,
};

static char buffer[16 * MIB];

PEERS_TEST(records_that_look_like_envelopes_arrive_unchanged_at_every_size)
{
    const size_t sizes[] = {7, 8, 32, 65507, 65508, 131072, 262144, sizeof(buffer)};

    for (size_t i = 0; i < sizeof(buffer); i++) {
        buffer[i] = (char)(i % 251);
    }
    memcpy(buffer, SHUFFLE_ENVELOPE_PREFIX "\0\1", SHUFFLE_ENVELOPE_HEAD_BYTES);
    for (size_t i = 0; i < COUNT_OF(sizes); i++) {
        struct weft_record record;

        assert_ok(1, weft_peers_send_to(peer[1], 2, buffer, sizes[i]));
        record = expect(2, WEFT_MESSAGE_RECORD, 1).record;
        assert_int_equal(record.size, sizes[i]);
        assert_int_equal(memcmp(record.data, buffer, sizes[i]), 0);
    }
}

/* Returns NULL on success. */
static void *send_numbers(void *thread)
{
    uint32_t record[512] = {*(uint32_t *)thread, 0};

    for (; record[1] < RECORDS; record[1]++) {
        if (weft_peers_send_to(peer[1], 1, record, sizeof(record)) != WEFT_OK ||
                (record[1] % 1000 == 0 && weft_peers_flush(peer[1]) != WEFT_OK)) {
            return thread;
        }
    }
    return NULL;
}

PEERS_TEST(threads_send_and_flush_while_one_receives)
{
    uint32_t numbers[THREADS] = {0, 1, 2, 3};
    uint32_t next[THREADS] = {0};
    pthread_t threads[THREADS];

    for (size_t i = 0; i < THREADS; i++) {
        assert_int_equal(pthread_create(&threads[i], NULL, send_numbers, &numbers[i]), 0);
    }
    for (int i = 0; i < THREADS * RECORDS; i++) {
        uint32_t head[2];

        memcpy(head, expect(1, WEFT_MESSAGE_RECORD, 1).record.data, sizeof(head));
        assert_int_equal(head[1], next[head[0]]++);
    }
    for (size_t i = 0; i < THREADS; i++) {
        void *failed;

        assert_int_equal(pthread_join(threads[i], &failed), 0);
        assert_null(failed);
    }
}

/* Sends as an event loop does, which relies on the descriptor alone. */
static int send_in_loop(uint64_t to)
{
    struct weft_poll wanted = weft_peers_poll(peer[1]);
    struct weft_message message;
    size_t count;
    int rc;

    while ((rc = weft_peers_send_to(peer[1], to, buffer, MIB / 8)) == WEFT_AGAIN) {
        assert_int_equal(poll(&(struct pollfd){wanted.fd, wanted.events, 0}, 1, LIMIT_MS), 1);
        assert_ok(1, weft_peers_drain(peer[1], &message, 1, &count));
    }
    return rc;
}

PEERS_TEST(event_loop_is_woken_for_a_connection_for_room_and_for_an_absent_peer)
{
    weft_peers_set_timeout(peer[1], 0);
    for (int i = 0; i < 200; i++) {
        assert_ok(1, send_in_loop(1));
    }
    assert_int_equal(send_in_loop(99), WEFT_ERROR);
}

/* Returns the number of records that were sent before a call timed out. */
static int flood(uint64_t to)
{
    for (int sent = 0; sent < 200; sent++) {
        int rc = weft_peers_send_to(peer[1], to, buffer, MIB);

        if (rc != WEFT_OK) {
            assert_int_equal(rc, WEFT_AGAIN);
            return sent;
        }
    }
    fail_msg("the sender was never held back");
    return 0;
}

PEERS_TEST(slow_peer_holds_up_no_other)
{
    say(1, 2, "first");
    weft_peers_set_timeout(peer[1], 300);
    (void)flood(2);
    weft_peers_set_timeout(peer[1], LIMIT_MS);
    say(1, 3, "unhindered");
    expect_text(3, 1, "unhindered");
}

PEERS_TEST(program_that_never_receives_is_told_to_and_loses_nothing)
{
    int sent;

    weft_peers_set_timeout(peer[1], -1);
    sent = flood(1);
    assert_true(sent >= 64);
    assert_contains(weft_peers_error(peer[1]), "receive them first");
    weft_peers_set_timeout(peer[1], LIMIT_MS);
    for (int i = 0; i < sent; i++) {
        assert_int_equal(expect(1, WEFT_MESSAGE_RECORD, 1).record.size, MIB);
    }
    assert_ok(1, weft_peers_flush(peer[1]));
}

static pthread_barrier_t crowd;

static void *send_and_flush_after_the_loss(void *results)
{
    int *rc = results;

    rc[0] = weft_peers_send_to(peer[1], 2, "unread", 6);
    (void)pthread_barrier_wait(&crowd);
    (void)pthread_barrier_wait(&crowd);
    rc[1] = weft_peers_flush(peer[1]);
    rc[2] = weft_peers_flush(peer[1]);
    return NULL;
}

PEERS_TEST(each_of_very_many_threads_is_told_of_a_loss_once)
{
    static pthread_t threads[CROWD];
    static int results[CROWD][3];
    pthread_attr_t small;

    assert_int_equal(pthread_attr_init(&small), 0);
    assert_int_equal(pthread_attr_setstacksize(&small, MIB / 4), 0);
    assert_int_equal(pthread_barrier_init(&crowd, NULL, CROWD + 1), 0);
    for (size_t i = 0; i < CROWD; i++) {
        assert_int_equal(
                pthread_create(&threads[i], &small, send_and_flush_after_the_loss, results[i]), 0);
    }
    (void)pthread_barrier_wait(&crowd);
    weft_peers_close(peer[2]);
    peer[2] = NULL;
    assert_int_equal(weft_peers_flush(peer[1]), WEFT_ERROR);
    (void)pthread_barrier_wait(&crowd);
    for (size_t i = 0; i < CROWD; i++) {
        assert_int_equal(pthread_join(threads[i], NULL), 0);
    }
    for (size_t i = 0; i < CROWD; i++) {
        assert_int_equal(results[i][0], WEFT_OK);
        assert_int_equal(results[i][1], WEFT_ERROR);
        assert_int_equal(results[i][2], WEFT_OK);
    }
}

static void *send_only(void *result)
{
    *(int *)result = weft_peers_send_to(peer[1], 2, "unread", 6);
    return NULL;
}

static void *flush_only(void *result)
{
    *(int *)result = weft_peers_flush(peer[1]);
    return NULL;
}

static int run_in_new_thread(void *(*function)(void *))
{
    pthread_t thread;
    int rc = WEFT_PENDING;

    assert_int_equal(pthread_create(&thread, NULL, function, &rc), 0);
    assert_int_equal(pthread_join(thread, NULL), 0);
    return rc;
}

/* A new thread usually gets the pthread_t of the thread that has just ended. */
PEERS_TEST(later_thread_is_not_told_of_a_loss_that_has_been_reported)
{
    assert_int_equal(run_in_new_thread(send_only), WEFT_OK);
    weft_peers_close(peer[2]);
    peer[2] = NULL;
    assert_int_equal(weft_peers_flush(peer[1]), WEFT_ERROR);
    assert_int_equal(run_in_new_thread(flush_only), WEFT_OK);
}

PEERS_TEST(thread_is_told_of_a_loss_although_it_has_flushed_another_handle)
{
    say(1, 2, "unread");
    weft_peers_close(peer[2]);
    peer[2] = NULL;
    assert_int_equal(run_in_new_thread(flush_only), WEFT_ERROR);
    assert_ok(3, weft_peers_flush(peer[3]));
    assert_int_equal(weft_peers_flush(peer[1]), WEFT_ERROR);
}

PEERS_TEST(forked_child_cannot_use_the_handle_and_does_not_disturb_it)
{
    pid_t child;
    int status;

    say(1, 2, "before");
    expect_text(2, 1, "before");
    child = fork();
    if (child == 0) {
        int rc = weft_peers_send_to(peer[1], 2, "child", 5);

        weft_peers_close(peer[1]);
        _exit(rc != WEFT_ERROR);
    }
    assert_int_equal(waitpid(child, &status, 0), child);
    assert_int_equal(status, 0);
    say(1, 2, "after");
    expect_text(2, 1, "after");
}

static void *receive_until_shut_down(void *handle)
{
    struct weft_message message;

    return weft_peers_recv(handle, &message) == WEFT_ERROR ? NULL : handle;
}

/* No socket has an event, so only the other thread can end the wait. */
PEERS_TEST(thread_that_waits_without_a_timeout_is_woken_by_another)
{
    pthread_t thread;
    void *failed;

    weft_peers_set_timeout(peer[1], -1);
    assert_int_equal(pthread_create(&thread, NULL, receive_until_shut_down, peer[1]), 0);
    (void)poll(NULL, 0, 100);
    weft_peers_shut_down(peer[1], 0);
    assert_int_equal(pthread_join(thread, &failed), 0);
    assert_null(failed);
}

/* Only the background thread transmits the end of each burst. The bursts continue until the report
 * of the locked handle has been due. */
static void *send_bursts(void *unused)
{
    for (int burst = 0; burst < 12; burst++) {
        (void)poll(NULL, 0, 100);
        for (int i = 0; i < 50; i++) {
            say(2, 3, "row");
        }
        for (int i = 0; i < 50; i++) {
            expect_text(3, 2, "row");
        }
    }
    return unused;
}

static void wait_for_bursts(void *has_waited, const struct weft_message *message)
{
    pthread_t thread;

    assert_int_equal(pthread_create(&thread, NULL, send_bursts, NULL), 0);
    assert_int_equal(pthread_join(thread, NULL), 0);
    *(bool *)has_waited = true;
}

PEERS_TEST(locked_handle_does_not_hold_up_the_records_of_others)
{
    bool has_waited = false;

    say(1, 1, "lock");
    await(weft_peers_drain_all(peer[1], wait_for_bursts, &has_waited) == WEFT_OK && has_waited);
}

/* Opens a handle on node 1 that sends to itself, in an event loop or with calls that sleep. */
static struct weft_peers *use_stage(int number, bool has_loop)
{
    struct weft_peers *handle;
    struct weft_message message;
    struct pollfd event = {.fd = -1, .events = POLLIN};

    (void)snprintf(stage, sizeof(stage), "query-%d", number);
    handle = open_on(1);
    if (has_loop) {
        event.fd = weft_peers_poll(handle).fd;
        weft_peers_set_timeout(handle, 0);
    }
    while (weft_peers_send_to(handle, 1, "row", 3) == WEFT_AGAIN) {
        assert_int_equal(poll(&event, 1, LIMIT_MS), 1);
    }
    while (weft_peers_recv(handle, &message) == WEFT_AGAIN) {
        assert_int_equal(poll(&event, 1, LIMIT_MS), 1);
    }
    assert_int_equal(message.record.size, 3);
    return handle;
}

PEERS_TEST(handles_share_one_thread_and_need_few_descriptors)
{
    struct weft_peers *handles[40];
    size_t threads = THREADS_OF_PROCESS;
    size_t descriptors = DESCRIPTORS;

    for (size_t i = 0; i < COUNT_OF(handles); i++) {
        handles[i] = use_stage((int)i, i % 2 == 0);
    }
    assert_in_range(THREADS_OF_PROCESS, 0, threads);
    /* Each pair of handles may need nine. An embedded node may meanwhile open a few connections. */
    assert_in_range(DESCRIPTORS, 0, descriptors + 9 * COUNT_OF(handles) / 2 + 12);
    for (size_t i = 0; i < COUNT_OF(handles); i++) {
        weft_peers_close(handles[i]);
    }
}

/* The heap and the descriptors of an embedded node would blur the figures. */
TEST(thousand_finished_stages_leave_nothing_in_the_program)
{
    size_t threads = THREADS_OF_PROCESS;
    size_t descriptors = DESCRIPTORS;
    size_t bytes = HEAP_BYTES;

    for (int i = 0; i < 1000; i++) {
        weft_peers_close(use_stage(100 + i, i % 2 == 0));
    }
    await(THREADS_OF_PROCESS <= threads);
    if (getenv("EMBED_3") == NULL) {
        assert_int_equal(DESCRIPTORS, descriptors);
        assert_in_range(HEAP_BYTES, 0, bytes + (16 << 10));
    }
}

TEST(handle_without_a_node_or_a_valid_stage_fails_every_call)
{
    struct weft_peers *handles[] = {NULL, weft_peers_open("/nonexistent/socket", "mesh"),
            weft_peers_open(getenv("SOCKET_1"), "a b")};
    const char *causes[] = {"memory", "no node answers", "the name of a stage"};
    struct weft_message message;

    for (size_t i = 0; i < COUNT_OF(handles); i++) {
        assert_int_equal(weft_peers_send_to(handles[i], 1, "", 0), WEFT_ERROR);
        assert_int_equal(weft_peers_recv(handles[i], &message), WEFT_ERROR);
        assert_int_equal(weft_peers_flush(handles[i]), WEFT_ERROR);
        assert_contains(weft_peers_error(handles[i]), causes[i]);
        weft_peers_close(handles[i]);
    }
}
