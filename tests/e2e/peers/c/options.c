/* Peers that align barriers, watch their list and leave, and the kinds of their errors. */
#include "tests/e2e/peers/c/fixture.h"

#include <errno.h>
#include <pthread.h>
#include <stdbool.h>

enum {
    ROUNDS = 8,
    RECORDS = 40, /* Each peer gets so many from each sender in a round. */
};

static const uint64_t all[] = {1, 2, 3};

static int open_with_options(void **state)
{
    options = WEFT_PEERS_ALIGN | WEFT_PEERS_WATCH;
    (void)open_peers(state);
    for (unsigned i = 0; i < 9; i++) {
        struct weft_message message;

        assert_ok(1 + i / 3, weft_peers_recv(peer[1 + i / 3], &message));
        assert_int_equal(message.kind, WEFT_MESSAGE_JOINED);
    }
    return 0;
}

#define OPTIONS_TEST(name) TEST_WITH(name, open_with_options, close_peers)

static void assert_error(int result, int kind)
{
    assert_int_equal(errno, kind);
    assert_int_equal(result, WEFT_ERROR);
}

/* These two are threads, which return NULL on success. */
static void *send_rounds(void *handle)
{
    char record[50000] = {0};

    for (; record[0] < ROUNDS; record[0]++) {
        for (unsigned i = 0; i < 3 * RECORDS; i++) {
            if (weft_peers_send_to(handle, all[i % 3], record, sizeof(record)) != WEFT_OK) {
                return handle;
            }
        }
        if (weft_peers_fan_out_barrier(handle, all, 3, &(struct weft_barrier){0}, NULL) !=
                WEFT_OK) {
            return handle;
        }
    }
    return NULL;
}

static void *receive_rounds(void *handle)
{
    for (int round = 0; round < ROUNDS; round++) {
        for (int i = 0; i < 3 * (RECORDS + 1); i++) {
            struct weft_message m;

            if (weft_peers_recv(handle, &m) != WEFT_OK ||
                    (m.kind != WEFT_MESSAGE_BARRIER && m.record.data[0] != round)) {
                return handle;
            }
        }
        weft_peers_resume(handle, 0);
    }
    return NULL;
}

OPTIONS_TEST(cuts_are_exact_while_other_threads_send_far_ahead)
{
    pthread_t threads[6];

    for (size_t i = 0; i < 3; i++) {
        assert_int_equal(pthread_create(&threads[i], NULL, send_rounds, peer[i + 1]), 0);
        assert_int_equal(pthread_create(&threads[i + 3], NULL, receive_rounds, peer[i + 1]), 0);
    }
    for (size_t i = 0; i < 6; i++) {
        void *failed;

        assert_int_equal(pthread_join(threads[i], &failed), 0);
        assert_null(failed);
    }
}

OPTIONS_TEST(leave_ends_only_after_the_messages_of_a_paused_sender)
{
    struct weft_message message;
    size_t count;

    assert_ok(1, weft_peers_fan_out_barrier(peer[1], &all[1], 1, &(struct weft_barrier){0}, NULL));
    say(1, 2, "held");
    expect(2, WEFT_MESSAGE_BARRIER, 1);
    assert_ok(2, weft_peers_leave(peer[2]));
    expect(1, WEFT_MESSAGE_LEFT, 2);
    expect(2, WEFT_MESSAGE_LEFT, 2);
    assert_error(weft_peers_send_to(peer[1], 2, "late", 4), ENOENT);
    assert_error(weft_peers_recv(peer[2], &message), EINVAL);

    weft_peers_resume(peer[2], 1);
    expect_text(2, 1, "held");
    assert_int_equal(weft_peers_recv(peer[2], &message), WEFT_END);
    assert_int_equal(weft_peers_drain(peer[2], &message, 1, &count), WEFT_END);
    say(2, 1, "goodbye");
    expect_text(1, 2, "goodbye");
    assert_ok(2, weft_peers_flush(peer[2]));
    assert_ok(1, weft_peers_flush(peer[1]));
}

OPTIONS_TEST(errno_has_the_kind_of_each_error)
{
    uint64_t id;

    say(1, 2, "unread");
    weft_peers_close(peer[2]);
    peer[2] = weft_peers_open("/nonexistent/weft.sock", stage);
    assert_error(weft_peers_flush(peer[1]), EIO);
    assert_error(weft_peers_id(peer[2], &id), ESHUTDOWN);

    weft_peers_close(peer[2]);
    options = 128;
    peer[2] = open_on(2);
    assert_error(weft_peers_id(peer[2], &id), EINVAL);
}

static void *fail_with_own_reason(void *argument)
{
    bool has_failed = weft_peers_send_to(argument, 2, NULL, 1) == WEFT_ERROR;

    return has_failed && strstr(weft_peers_thread_error(), "is NULL") != NULL ? argument : NULL;
}

OPTIONS_TEST(each_thread_keeps_the_reason_for_its_own_error)
{
    pthread_t thread;
    void *result;

    assert_error(weft_peers_send_to(peer[1], 0, "x", 1), EINVAL);
    assert_int_equal(pthread_create(&thread, NULL, fail_with_own_reason, peer[1]), 0);
    assert_int_equal(pthread_join(thread, &result), 0);
    assert_non_null(result);
    assert_contains(weft_peers_error(peer[1]), "is NULL");
    assert_contains(weft_peers_thread_error(), "begin at 1");

    assert_error(weft_peers_flush(NULL), ENOMEM);
    assert_contains(weft_peers_thread_error(), "memory");
}

static int open_fair_peers(void **state)
{
    options = WEFT_PEERS_FAIR;
    return open_peers(state);
}

TEST_WITH(fair_handle_gets_no_reset_from_a_peer_that_has_finished, open_fair_peers, close_peers)
{
    struct weft_message message;

    say(1, 2, "farewell");
    expect_text(2, 1, "farewell");
    assert_ok(2, weft_peers_flush(peer[2]));
    weft_peers_close(peer[2]);
    peer[2] = NULL;
    weft_peers_set_timeout(peer[1], 500);
    assert_int_equal(weft_peers_recv(peer[1], &message), WEFT_AGAIN);
}
