/* The calls that bindings to other languages need. */
#include "tests/e2e/peers/c/fixture.h"

#include <errno.h>
#include <pthread.h>
#include <semaphore.h>

static int results[4]; /* By node: what the failure function has been told. */
static sem_t is_asleep;

static void note_failure(void *context, uint64_t node, int result, const char *reason)
{
    results[node % 4] = reason[0] == '\0' ? WEFT_OK : result;
}

static void count(void *counter)
{
    ++*(int *)counter;
}

static void count_message(void *counter, const struct weft_message *message)
{
    count(counter);
}

static int sleep_and_end_call(void *context, void (*sleep)(void *), void *call)
{
    sleep(call);
    return 1;
}

static int announce_and_sleep(void *context, void (*sleep)(void *), void *call)
{
    (void)sem_post(&is_asleep);
    sleep(call);
    return 0;
}

PEERS_TEST(sleep_function_interrupts_a_call_and_the_handle_stays_usable)
{
    struct weft_message message;

    weft_peers_on_sleep(peer[1], sleep_and_end_call, NULL);
    assert_true(weft_peers_recv(peer[1], &message) == WEFT_ERROR && errno == EINTR);
    weft_peers_on_sleep(peer[1], NULL, NULL);
    say(2, 1, "later");
    expect_text(1, 2, "later");
}

static void *wait_for_four(void *peers)
{
    uint64_t ids[4];
    size_t found;

    return weft_peers_list(peers, 4, ids, 4, &found) == WEFT_ERROR && errno == EINVAL ? peers
                                                                                      : NULL;
}

PEERS_TEST(shutting_down_ends_the_calls_of_other_threads)
{
    struct weft_peers_status status;
    pthread_t threads[3];
    void *result;

    assert_int_equal(sem_init(&is_asleep, 0, 0), 0);
    weft_peers_on_sleep(peer[1], announce_and_sleep, NULL);
    for (size_t i = 0; i < 3; i++) {
        assert_int_equal(pthread_create(&threads[i], NULL, wait_for_four, peer[1]), 0);
        assert_int_equal(sem_wait(&is_asleep), 0);
    }
    say(1, 2, "unflushed");
    weft_peers_prepare_exit(peer[1], 0);
    expect_text(2, 1, "unflushed");
    weft_peers_shut_down(peer[1], WEFT_ENDING_ABORT);
    for (size_t i = 0; i < 3; i++) {
        assert_int_equal(pthread_join(threads[i], &result), 0);
        assert_non_null(result);
    }
    assert_int_equal(weft_peers_get_status(peer[1], &status), WEFT_ERROR);
    (void)expect(2, WEFT_MESSAGE_LOST, 1);
}

/* The later records are large enough to arrive in shared memory. */
PEERS_TEST(message_stays_valid_after_a_shut_down)
{
    static char record[100000];
    struct weft_message message;

    for (int i = 0; i < 100; i++) {
        memset(record, i, sizeof(record));
        assert_ok(1, weft_peers_send_to(peer[1], 2, record, sizeof(record)));
        message = expect(2, WEFT_MESSAGE_RECORD, 1);
    }
    weft_peers_shut_down(peer[2], 0);
    (void)expect(1, WEFT_MESSAGE_RESET, 2);
    assert_memory_equal(message.record.data, record, sizeof(record));
}

PEERS_TEST(abandoning_ends_the_calls_of_other_threads)
{
    pthread_t thread;
    void *result;

    assert_int_equal(sem_init(&is_asleep, 0, 0), 0);
    weft_peers_on_sleep(peer[1], announce_and_sleep, NULL);
    assert_int_equal(pthread_create(&thread, NULL, wait_for_four, peer[1]), 0);
    assert_int_equal(sem_wait(&is_asleep), 0);
    say(1, 2, "unflushed");
    weft_peers_push(peer[1]);
    expect_text(2, 1, "unflushed");
    weft_peers_abandon(peer[1]);
    assert_int_equal(pthread_join(thread, &result), 0);
    assert_non_null(result);
    assert_int_equal(weft_peers_send_to(peer[1], 2, "x", 1), WEFT_ERROR);
    (void)expect(2, WEFT_MESSAGE_LOST, 1);
}

PEERS_TEST(each_peer_that_a_failure_concerns_is_named)
{
    static const uint64_t nodes[] = {4, 2};

    weft_peers_on_failure(peer[1], note_failure, NULL);
    assert_int_equal(
            weft_peers_fan_out_barrier(peer[1], nodes, 2, &(struct weft_barrier){1, 0, 0}, NULL),
            WEFT_ERROR);
    assert_true(results[0] == WEFT_ERROR && results[2] == WEFT_OK);
    weft_peers_list_unflushed(peer[1], note_failure, NULL);
    assert_int_equal(results[2], WEFT_AGAIN);
    weft_peers_shut_down(peer[2], 0);
    assert_true(weft_peers_flush(peer[1]) == WEFT_ERROR && errno == EIO);
    assert_int_equal(results[2], WEFT_ERROR);
}

PEERS_TEST(task_can_forget_a_loss_that_has_been_reported)
{
    int wakes = 0;
    struct weft_peers *task = weft_peers_open_task(peer[1], count, &wakes);

    say(1, 2, "unread");
    weft_peers_shut_down(peer[2], 0);
    assert_int_equal(weft_peers_flush(peer[1]), WEFT_ERROR);
    weft_peers_forget_losses(task);
    assert_int_equal(weft_peers_flush(task), WEFT_OK);
    weft_peers_close(task);
}

PEERS_TEST(deferred_send_keeps_its_place_and_a_quiet_one_wakes_nobody)
{
    int wakes = 0;
    struct weft_peers *first = weft_peers_open_task(peer[1], count, &wakes);
    struct weft_peers *second = weft_peers_open_task(peer[1], count, &wakes);

    say(1, 2, "opens the stream");
    assert_ok(1, weft_peers_set_task_options(first, WEFT_TASK_DEFER | WEFT_TASK_QUIET));
    assert_int_equal(weft_peers_send_to(first, 2, "1", 1), WEFT_PENDING);
    assert_int_equal(weft_peers_send_to(second, 2, "2", 1), WEFT_PENDING);
    assert_int_equal(weft_peers_send_to(first, 2, "1", 1), WEFT_OK);
    assert_int_equal(wakes, 0);
    (void)weft_peers_serve(peer[1]);
    assert_int_equal(wakes, 1);
    assert_int_equal(weft_peers_send_to(second, 2, "2", 1), WEFT_OK);
    weft_peers_close(first);
    weft_peers_close(second);
}

static void *drain_all(void *counter)
{
    return weft_peers_drain_all(peer[2], count_message, counter) == WEFT_OK ? counter : NULL;
}

PEERS_TEST(flush_serves_the_handle_of_a_thread_that_has_ended)
{
    struct weft_peers_status status;
    pthread_t thread;
    int messages = 0;

    assert_int_equal(pthread_create(&thread, NULL, drain_all, &messages), 0);
    assert_int_equal(pthread_join(thread, NULL), 0);
    for (int i = 0; i < 1000; i++) {
        say(1, 2, "x");
    }
    assert_ok(1, weft_peers_flush(peer[1]));
    assert_ok(2, weft_peers_get_status(peer[2], &status));
    assert_true(status.id == 2 && status.records == 1000 && status.failure == NULL);
    assert_non_null(drain_all(&messages));
    assert_int_equal(messages, 1000);
}
