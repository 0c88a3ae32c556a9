/* Loans and kept records where an embedded node makes no copy. */
#include "tests/e2e/embedded/fixture.h"

#include <pthread.h>
#include <semaphore.h>

#include "tests/e2e/support/loans.h"

enum {
    LARGE_BYTES = 300000,
};

static struct weft_embedded *nodes[2];
static struct weft_peers *ends[2];

static int open_pair(void **state)
{
    nodes[0] = start(NULL, "node.stop_timeout=8s");
    nodes[1] = start(nodes[0], NULL);
    for (size_t i = 0; i < 2; i++) {
        ends[i] = open_stage(nodes[i], "batches");
    }
    await_peers(ends[0], 2);
    return 0;
}

static int close_pair(void **state)
{
    for (size_t i = 0; i < 2; i++) {
        weft_peers_close(ends[i]);
    }
    for (size_t i = 0; i < 2; i++) {
        weft_embedded_stop(nodes[i]);
    }
    return 0;
}

#define PAIR_TEST(name) TEST_WITH(name, open_pair, close_pair)

static struct weft_record receive(size_t at)
{
    struct weft_message message;

    assert_ok(ends[at], weft_peers_recv(ends[at], &message));
    assert_int_equal(message.kind, WEFT_MESSAGE_RECORD);
    return message.record;
}

PAIR_TEST(large_record_is_kept_where_it_has_arrived_and_outlives_its_node)
{
    struct weft_record records[2];
    struct weft_kept *kept[2];

    for (size_t i = 0; i < 2; i++) {
        const char *arrived;

        assert_ok(ends[0], loan_send(ends[0], weft_embedded_id(nodes[i]), 1, LARGE_BYTES));
        records[i] = receive(i);
        arrived = records[i].data;
        kept[i] = weft_peers_keep(ends[i], &records[i]);
        assert_ptr_equal(records[i].data, arrived);
    }
    (void)close_pair(state);
    memset(nodes, 0, sizeof(nodes));
    memset(ends, 0, sizeof(ends));
    for (size_t i = 0; i < 2; i++) {
        loan_verify(records[i], 1, LARGE_BYTES);
        weft_kept_free(kept[i]);
    }
}

PAIR_TEST(node_that_stops_returns_the_records_although_the_handle_stays_open)
{
    uint64_t receiver = weft_embedded_id(nodes[1]);

    assert_ok(ends[0], loan_send(ends[0], receiver, 0, LARGE_BYTES));
    weft_peers_set_timeout(ends[0], 200);
    for (size_t i = 1; loan_send(ends[0], receiver, i, LARGE_BYTES) == WEFT_OK; i++) {
        assert_true(i < 1000);
    }
    assert_true(released_count < lent_count);
    weft_embedded_stop(nodes[0]);
    nodes[0] = NULL;
    loan_await_releases();
}

struct slow_loan {
    pthread_t sender;
    sem_t has_begun;
    atomic_bool has_ended;
};

static void release_slowly(void *context)
{
    struct slow_loan *loan = context;

    if (!pthread_equal(pthread_self(), loan->sender)) {
        (void)sem_post(&loan->has_begun);
        (void)nanosleep(&(struct timespec){0, 200000000}, NULL);
    }
    loan->has_ended = true;
}

/* Returns while the library's thread runs the release function. The send itself may get the record
 * back if it is preempted, so it is repeated then. */
static void begin_slow_release(struct slow_loan *loan)
{
    static const char record[LARGE_BYTES];
    int attempts = 0;

    loan->sender = pthread_self();
    assert_int_equal(sem_init(&loan->has_begun, 0, 0), 0);
    do {
        assert_true(attempts++ < 1000);
        loan->has_ended = false;
        assert_ok(ends[0],
                weft_peers_send_parts(ends[0], weft_embedded_id(nodes[1]),
                        &(struct weft_record){record, sizeof(record)}, 1, release_slowly, loan));
        (void)receive(1);
        for (int ms = 0; !loan->has_ended; ms++) {
            if (sem_trywait(&loan->has_begun) == 0) {
                return;
            }
            assert_true(ms < LIMIT_MS);
            (void)nanosleep(&(struct timespec){0, 1000000}, NULL);
        }
    } while (sem_trywait(&loan->has_begun) != 0);
}

PAIR_TEST(flush_and_close_wait_for_a_release_on_another_thread)
{
    static struct slow_loan loans[2];

    begin_slow_release(&loans[0]);
    assert_ok(ends[0], weft_peers_flush(ends[0]));
    assert_true(loans[0].has_ended);
    begin_slow_release(&loans[1]);
    weft_peers_close(ends[0]);
    ends[0] = NULL;
    assert_true(loans[1].has_ended);
}
