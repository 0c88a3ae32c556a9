/* The progress line, and the messages that replace it where there is no terminal. */
#define _XOPEN_SOURCE 700 /* posix_openpt and its like */

#include "connectors/common/progress_posix.h"

#include <sys/ioctl.h>

#include "tests/unit/connectors/peer.h"

static int wait_unseen(struct client *client, const void *options)
{
    struct progress p;

    (void)client;
    progress_init(&p, *(const bool *)options, false, NULL);
    progress_wait(&p, 1000, bytes_text("waits for b"));
    progress_clear(&p); /* the wait has ended */
    progress_wait(&p, 5000, bytes_text("waits for c"));
    progress_tick(&p, 4999 + PROGRESS_LONG_MS);
    progress_wait(&p, 6000, bytes_text("waits for d"));
    for (uint64_t now_ms = 5000; now_ms < 100000; now_ms += 1000) {
        progress_tick(&p, now_ms + PROGRESS_LONG_MS);
    }
    return 0;
}

TEST(a_long_wait_without_a_terminal_is_reported_once)
{
    static const struct {
        bool wanted;
        const char *messages;
    } ROWS[] = {{true, "weft: waits for d\n"}, {false, ""}};
    struct peer p;

    for (size_t i = 0; i < 2; i++) {
        peer_start(&p, wait_unseen, &ROWS[i].wanted);
        peer_expect_end(&p, 0, ROWS[i].messages);
    }
}

static int wait_for_changing_reasons(struct client *client, const void *options)
{
    static const char *const reasons[] = {"no sink", "no sink", "one sink", "one sink"};
    struct progress p;

    (void)client;
    (void)options;
    progress_init(&p, true, false, NULL);
    for (uint64_t i = 0; i < 4; i++) {
        progress_wait(&p, 1 + i * 10000, bytes_text(reasons[i]));
        progress_tick(&p, 1 + i * 10000 + PROGRESS_LONG_MS);
    }
    progress_stall(&p, "slow sink");
    progress_stall(&p, "slow sink");
    return 0;
}

TEST(a_wait_is_reported_again_when_its_reason_changes)
{
    struct peer p;

    peer_start(&p, wait_for_changing_reasons, NULL);
    peer_expect_end(&p, 0, "weft: no sink\nweft: one sink\nweft: slow sink\n");
}

/* A line of a terminal of that width, on standard error. */
static int count_on_terminal(struct client *client, const void *options)
{
    int terminal = posix_openpt(O_RDWR | O_NOCTTY);
    struct winsize size = {.ws_row = 24, .ws_col = *(const uint16_t *)options};
    struct progress p;

    (void)client;
    if (terminal < 0 || grantpt(terminal) != 0 || unlockpt(terminal) != 0 ||
            ioctl(terminal, TIOCSWINSZ, &size) != 0) {
        return 1;
    }
    (void)dup2(open(ptsname(terminal), O_RDWR | O_NOCTTY), STDERR_FILENO);
    (void)unsetenv("TERM");
    progress_init(&p, true, false, NULL);
    for (uint64_t ms = 1000; ms <= 5000; ms += PROGRESS_MS) {
        uint64_t records = ms < 3000 ? ms : 3000; /* 1,000/s, and then none */
        const char *waits;

        if (!progress_is_due(&p, ms, records) || progress_is_due(&p, ms + 1, records)) {
            return 2;
        }
        waits = progress_is_stalled(&p) ? "waiting for node 2" : "";
        progress_count(&p, 5, waits);
        if ((p.line[0] == '\0') != (ms < 1000 + PROGRESS_QUIET_MS)) {
            return 3;
        }
        if (ms == 3000 || ms == 5000) {
            (void)printf("%s\n", p.line);
        }
    }
    return 0;
}

TEST(the_progress_line_has_the_last_rate_and_one_row)
{
    static const struct {
        uint16_t width;
        const char *text;
    } ROWS[] = {
            {80, "3,000 records, 5 B, 1,000/s\n"
                 "3,000 records, 5 B, 0/s, waiting for node 2\n"},
            {20, "3,000 records, 5 B,\n3,000 records, 5 B,\n"},
    };
    struct peer p;

    for (size_t i = 0; i < 2; i++) {
        peer_start(&p, count_on_terminal, &ROWS[i].width);
        assert_int_equal(peer_end(&p), 0);
        assert_string_equal(p.output, ROWS[i].text);
    }
}

static int wait_with_growing_ages(struct client *client, const void *options)
{
    static const char *const reasons[] = {"1 sink for 900 ms", "1 sink for 12.0 s",
            "2 sinks for 1m 02s", "2 sinks for 1h 00m", "3 sinks for 1h 00m"};
    struct progress p;

    (void)client;
    (void)options;
    progress_init(&p, true, false, NULL);
    for (uint64_t i = 0; i < sizeof(reasons) / sizeof(reasons[0]); i++) {
        progress_wait(&p, 1, bytes_text(reasons[i]));
        progress_tick(&p, 1 + (i + 1) * PROGRESS_LONG_MS);
    }
    return 0;
}

TEST(a_reason_is_not_repeated_when_only_its_duration_has_changed)
{
    struct peer p;

    peer_start(&p, wait_with_growing_ages, NULL);
    peer_expect_end(
            &p, 0, "weft: 1 sink for 900 ms\nweft: 2 sinks for 1m 02s\nweft: 3 sinks for 1h 00m\n");
}
