/* The log of an embedded node never waits for the program's function. */
#include "embedded/log_queue_posix.h"

#include <semaphore.h>

#include "tests/cmocka.h"

struct reader {
    sem_t is_blocked;
    sem_t may_return;
    size_t count;
    char latest[LOG_TEXT_BYTES];
};

static void read_message(void *context, enum weft_log_level level, const char *message)
{
    struct reader *r = context;

    if (r->count++ == 0) {
        (void)sem_post(&r->is_blocked);
        (void)sem_wait(&r->may_return);
    }
    (void)snprintf(r->latest, sizeof(r->latest), "%s", message);
}

TEST(full_queue_drops_messages_and_reports_their_number)
{
    struct reader r = {.count = 0};
    struct log_queue queue;
    struct log log;

    assert_int_equal(sem_init(&r.is_blocked, 0, 0) | sem_init(&r.may_return, 0, 0), 0);
    log_init(&log, LOG_INFO, false);
    log_queue_init(&queue, read_message, &r);
    assert_true(log_queue_start(&queue, &log));
    log_line(&log, LOG_INFO, "first");
    assert_int_equal(sem_wait(&r.is_blocked), 0);
    for (int i = 0; i < LOG_QUEUE_MAX + 7; i++) {
        log_line(&log, LOG_INFO, "message %d", i);
    }

    assert_int_equal(sem_post(&r.may_return), 0);
    log_queue_flush(&queue);
    assert_int_equal(r.count, 1 + LOG_QUEUE_MAX);
    log_line(&log, LOG_INFO, "last");
    log_queue_end(&queue);
    assert_string_equal(r.latest, "last (7 lines were dropped before this)");
    log_queue_close(&queue);
}
