/* A log message is one line, whatever names it contains, and never blocks. */
#include <fcntl.h>
#include <unistd.h>

#include "node/daemon/log_posix.h"
#include "tests/cmocka.h"

enum {
    PIPE_MAX_BYTES = 1024 * 1024,
};

struct fixture {
    struct log log;
    int reader;
    char said[PIPE_MAX_BYTES];
};

static int open_pipe(void **context)
{
    struct fixture *f = calloc(1, sizeof(*f));
    int ends[2];

    assert_non_null(f);
    assert_int_equal(pipe(ends), 0);
    assert_int_equal(fcntl(ends[0], F_SETFL, O_NONBLOCK), 0);
    f->reader = ends[0];
    log_init(&f->log, LOG_INFO, false);
    f->log.fd = ends[1];
    *context = f;
    return 0;
}

static int close_pipe(void **context)
{
    struct fixture *f = *context;

    close(f->reader);
    close(f->log.fd);
    free(f);
    return 0;
}

#define FIXTURE_TEST(name) TEST_WITH(name, open_pipe, close_pipe)

/* All that was written since. */
static const char *said(struct fixture *f)
{
    size_t size = 0;
    ssize_t got;

    while ((got = read(f->reader, f->said + size, sizeof(f->said) - size - 1)) > 0) {
        size += (size_t)got;
    }
    f->said[size] = '\0';
    return f->said;
}

static size_t lines_of(const char *text)
{
    size_t count = 0;

    for (; *text != '\0'; text++) {
        count += *text == '\n';
    }
    return count;
}

FIXTURE_TEST(a_line_has_its_time_level_and_text)
{
    struct fixture *f = *state;
    const char *line;

    log_line(&f->log, LOG_WARN, "node %d", 7);
    line = said(f);
    assert_int_equal(strlen(line), strlen("2026-01-01T00:00:00.000Z") + strlen(" warn  node 7\n"));
    assert_string_equal(line + 24, " warn  node 7\n");
    assert_int_equal(line[10], 'T');
    assert_int_equal(line[19], '.');
    assert_int_equal(line[23], 'Z');
}

FIXTURE_TEST(less_urgent_messages_are_not_written)
{
    struct fixture *f = *state;

    log_line(&f->log, LOG_DEBUG, "detail");
    assert_string_equal(said(f), "");
    assert_int_equal(f->log.dropped, 0);
    log_line(&f->log, LOG_ERROR, "mistake");
    assert_contains(said(f), "error mistake\n");
}

FIXTURE_TEST(text_of_a_remote_peer_adds_no_line_and_no_colour)
{
    struct fixture *f = *state;

    log_line(&f->log, LOG_INFO, "%s", "a\nb\x1b[2J");
    assert_contains(said(f), " a\\x0ab\\x1b[2J\n");
    f->log.json = true;
    log_line(&f->log, LOG_INFO, "%s", "a\nb\"\xff");
    assert_contains(said(f), "\"dropped\":0,\"message\":"
                             "\"a\\nb\\\"\xef\xbf\xbd\"}\n");
    log_line(&f->log, LOG_INFO, "%s", "\x7f \xc2\x9b \xe2\x80\xa8 \xc2\xa0 \xc2\x7f");
    assert_contains(said(f), "\"\\u007f \\u009b \\u2028 \xc2\xa0 \xef\xbf\xbd\\u007f\"}\n");
}

/* The longest sentence, at its worst, is still one line with its end. */
FIXTURE_TEST(the_longest_line_ends)
{
    struct fixture *f = *state;
    char worst[600];

    memset(worst, 1, sizeof(worst) - 1);
    worst[sizeof(worst) - 1] = '\0';
    for (int json = 0; json < 2; json++) {
        const char *line;

        f->log.json = json != 0;
        log_line(&f->log, LOG_INFO, "%s", worst);
        line = said(f);
        assert_int_equal(strcspn(line, "\n"), strlen(line) - 1);
        assert_contains(line, json ? "\"}\n" : "\\x01\n");
    }
}

FIXTURE_TEST(lines_dropped_at_a_full_pipe_are_counted)
{
    struct fixture *f = *state;
    uint64_t dropped;

    while (f->log.dropped < 3) {
        log_line(&f->log, LOG_INFO, "line");
    }
    dropped = f->log.dropped;
    (void)said(f);
    log_line(&f->log, LOG_INFO, "again");
    assert_int_equal(dropped, 3);
    assert_contains(said(f), "again (3 lines were dropped before this)\n");
    log_line(&f->log, LOG_INFO, "again");
    assert_contains(said(f), "again\n");
}

/* The counts are written in time, and before a line after which they would mislead. */
FIXTURE_TEST(a_repeated_error_is_one_line_with_a_count)
{
    struct fixture *f = *state;

    log_tick(&f->log, 1000);
    for (int i = 0; i < 70; i++) {
        log_line(&f->log, LOG_ERROR, "no space left");
        log_line(&f->log, LOG_WARN, "node %d waits", 2);
    }
    assert_int_equal(lines_of(said(f)), 2);
    log_tick(&f->log, 1000 + LOG_REPEAT_MS - 1);
    assert_string_equal(said(f), "");
    log_tick(&f->log, 1000 + LOG_REPEAT_MS);
    assert_contains(said(f), "error no space left (repeated: 69)\n");
    assert_contains(f->said, "warn  node 2 waits (repeated: 69)\n");

    log_line(&f->log, LOG_ERROR, "no space left");
    assert_string_equal(said(f), "");
    f->log.json = true;
    log_line(&f->log, LOG_INFO, "there is space again");
    assert_contains(said(f), "\"repeated\":1,\"message\":\"no space left\"}\n");
    assert_int_equal(lines_of(f->said), 2);
    log_line(&f->log, LOG_ERROR, "no space left");
    assert_int_equal(lines_of(said(f)), 1);
    log_tick(&f->log, 1000 + 3 * LOG_REPEAT_MS);
    log_flush_repeats(&f->log);
    assert_string_equal(said(f), "");
}

FIXTURE_TEST(another_epoch_is_no_other_message)
{
    struct fixture *f = *state;

    for (int i = 8; i < 12; i++) {
        log_line(&f->log, LOG_WARN, "epoch %d aborted: node 3, epoch %d", i, i);
    }
    log_line(&f->log, LOG_WARN, "epoch 12 aborted: node 4, epoch 12");
    assert_int_equal(lines_of(said(f)), 2);
    log_flush_repeats(&f->log);
    assert_contains(said(f), "warn  epoch 11 aborted: node 3, epoch 11 (repeated: 3)\n");
    assert_int_equal(lines_of(f->said), 1);
}

/* More messages than are remembered: each is written again, with its count. */
FIXTURE_TEST(many_repeated_errors_lose_no_count)
{
    struct fixture *f = *state;

    for (int i = 0; i < 2 * LOG_REPEATS_MAX; i++) {
        log_line(&f->log, LOG_ERROR, "mistake %d", i);
        log_line(&f->log, LOG_ERROR, "mistake %d", i);
    }
    log_flush_repeats(&f->log);
    assert_int_equal(lines_of(said(f)), 4 * LOG_REPEATS_MAX);
    assert_contains(f->said, "mistake 0 (repeated: 1)\n");
}

FIXTURE_TEST(debug_lines_leave_room_for_a_warning)
{
    struct fixture *f = *state;

    f->log.level = LOG_DEBUG;
    for (int i = 0; i < 10000; i++) {
        log_line(&f->log, LOG_DEBUG, "trace %d", i);
    }
    assert_true(f->log.dropped > 0);
    log_line(&f->log, LOG_WARN, "the disk is full");
    assert_non_null(strstr(said(f), "warn  the disk is full"));
}

FIXTURE_TEST(debug_line_does_not_make_a_warning_repeat)
{
    struct fixture *f = *state;

    f->log.level = LOG_DEBUG;
    log_line(&f->log, LOG_WARN, "the disk is full");
    log_line(&f->log, LOG_DEBUG, "trace");
    log_line(&f->log, LOG_WARN, "the disk is full");
    assert_int_equal(lines_of(said(f)), 2);
}
