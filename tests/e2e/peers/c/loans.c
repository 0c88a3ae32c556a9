/* Parts, loans and kept records, as far as they work alike with separate and embedded nodes. */
#include "tests/e2e/peers/c/fixture.h"

#include <errno.h>
#include <pthread.h>

#include "base/macros.h"
#include "tests/e2e/support/loans.h"

enum {
    RECORDS = 120,
    LARGE_BYTES = 300000,
};

struct kept_record {
    struct weft_kept *kept;
    struct weft_record record;
};

static size_t size_of(size_t number)
{
    static const size_t sizes[] = {
            0, 1, 7, 8, 9000, 9000, 16383, 16384, 40000, 65515, 65536, 262144, (1 << 20) + 1};

    return sizes[number % COUNT_OF(sizes)];
}

/* Returns NULL on success. Every fourth record is copied. */
static void *send_all(void *receiver)
{
    unsigned to = *(unsigned *)receiver;
    int rc = WEFT_OK;

    for (size_t i = 0; i < RECORDS && rc == WEFT_OK; i++) {
        if (i % 4 == 0) {
            struct loan *copied = loan_new(i, size_of(i));

            rc = weft_peers_send_parts(peer[2], to, copied->parts, LOAN_PARTS, NULL, NULL);
            explicit_bzero(copied->data, copied->size);
            free(copied);
        } else {
            rc = loan_send(peer[2], to, i, size_of(i));
        }
    }
    if (rc != WEFT_OK || weft_peers_flush(peer[2]) != WEFT_OK || released_count != lent_count) {
        return receiver;
    }
    return NULL;
}

static void keep_all(unsigned receiver, struct kept_record all[RECORDS])
{
    pthread_t sender;
    void *failure;

    assert_int_equal(pthread_create(&sender, NULL, send_all, &receiver), 0);
    for (size_t i = 0; i < RECORDS; i++) {
        all[i].record = expect(receiver, WEFT_MESSAGE_RECORD, 2).record;
        all[i].kept = weft_peers_keep(peer[receiver], &all[i].record);
        assert_non_null(all[i].kept);
        assert_int_equal((uintptr_t)all[i].record.data % 64, 0);
    }
    assert_int_equal(pthread_join(sender, &failure), 0);
    assert_null(failure);
}

PEERS_TEST(parts_arrive_as_one_record_which_outlives_the_handles_if_it_is_kept)
{
    static struct kept_record all[3][RECORDS];

    for (unsigned receiver = 1; receiver <= 3; receiver++) {
        keep_all(receiver, all[receiver - 1]);
    }
    for (unsigned node = 1; node <= 3; node++) {
        weft_peers_close(peer[node]);
        peer[node] = NULL;
    }
    for (size_t i = 0; i < 3 * (size_t)RECORDS; i++) {
        const struct kept_record *k = &all[i / RECORDS][i % RECORDS];

        loan_verify(k->record, i % RECORDS, size_of(i % RECORDS));
        weft_kept_free(k->kept);
    }
    weft_kept_free(NULL);
}

PEERS_TEST(records_of_one_drain_can_be_kept_in_any_order)
{
    struct weft_message messages[8];
    struct weft_kept *kept[COUNT_OF(messages)];
    size_t count;

    for (size_t i = 0; i < COUNT_OF(messages); i++) {
        assert_ok(2, loan_send(peer[2], 3, i, 20000));
    }
    say(2, 3, "last");
    weft_peers_set_timeout(peer[2], 0);
    for (int ms = 0; weft_peers_flush(peer[2]) != WEFT_OK; ms++) {
        uint64_t nodes[3];

        assert_true(ms < LIMIT_MS);
        assert_ok(3, weft_peers_list(peer[3], 0, nodes, 3, &count)); /* This fills the inbox. */
        (void)nanosleep(&(struct timespec){0, 1000000}, NULL);
    }
    assert_ok(3, weft_peers_drain(peer[3], messages, COUNT_OF(messages), &count));
    assert_int_equal(count, COUNT_OF(messages));
    for (size_t i = 0; i < count; i++) {
        size_t index = i * 3 % COUNT_OF(messages);

        kept[index] = weft_peers_keep(peer[3], &messages[index].record);
        assert_non_null(kept[index]);
    }
    expect_text(3, 2, "last");
    for (size_t i = 0; i < count; i++) {
        loan_verify(messages[i].record, i, 20000);
        weft_kept_free(kept[i]);
    }
}

PEERS_TEST(idle_sender_gets_its_records_back)
{
    assert_ok(2, loan_send(peer[2], 3, 1, LARGE_BYTES));
    loan_verify(expect(3, WEFT_MESSAGE_RECORD, 2).record, 1, LARGE_BYTES);
    loan_await_releases();
}

static void ignore_wake(void *context)
{
    (void)context;
}

PEERS_TEST(pending_send_lends_nothing_and_the_close_releases_the_earlier_ones)
{
    struct weft_peers *task = weft_peers_open_task(peer[2], ignore_wake, NULL);
    size_t sent = 0;
    int rc;

    assert_ok(2, loan_send(peer[2], 3, 0, LARGE_BYTES));
    while ((rc = loan_send(task, 3, ++sent, LARGE_BYTES)) == WEFT_OK) {
        assert_true(sent < 1000);
    }
    assert_int_equal(rc, WEFT_PENDING);
    weft_peers_close(task);
    weft_peers_close(peer[2]);
    peer[2] = NULL;
    assert_int_equal(released_count, lent_count);
}

static void refuse_release(void *context)
{
    (void)context;
    fail_msg("a record was released that was never lent");
}

static void expect_invalid(const struct weft_record *parts, size_t count, const char *reason)
{
    assert_int_equal(
            weft_peers_send_parts(peer[2], 3, parts, count, refuse_release, NULL), WEFT_ERROR);
    assert_int_equal(errno, EINVAL);
    assert_non_null(strstr(weft_peers_error(peer[2]), reason));
}

PEERS_TEST(invalid_parts_are_refused_and_no_parts_are_an_empty_record)
{
    static const char bytes[8];

    expect_invalid(NULL, 1, "is NULL");
    expect_invalid((struct weft_record[]){{bytes, 8}, {NULL, 1}}, 2, "is NULL");
    expect_invalid((struct weft_record[]){{bytes, 8}, {bytes, 16 << 20}}, 2, "the limit is");
    expect_invalid((struct weft_record[]){{bytes, 8}, {bytes, SIZE_MAX}}, 2, "the limit is");
    assert_ok(2, weft_peers_send_parts(peer[2], 3, NULL, 0, NULL, NULL));
    expect_text(3, 2, "");
}
