/* A stream job that publishes each result exactly once while its copies join, leave and crash.
 * docs/learn/auctions.md explains it. Each node runs one copy:
 *
 *     auctions [--rate ROWS_PER_SECOND] INPUT_DIR STORE_DIR
 *
 * This file reads the arguments, opens the input and the store, and handles signals. */
#define _GNU_SOURCE
#include <err.h>
#include <string.h>
#include <unistd.h>

#include "job.h"
#include "util.h"

/* NOLINTNEXTLINE(cppcoreguidelines-avoid-non-const-global-variables) */
static volatile sig_atomic_t is_stopping;

static void exit_now(int number)
{
    (void)number;
    _exit(0);
}

static void request_stop(int number)
{
    (void)number;
    is_stopping = true;
}

static bool parse_rate(const char *text, uint64_t *rate)
{
    return scan_number(&text, rate) && *text == '\0' && *rate > 0;
}

int main(int argc, char **argv)
{
    struct job job = {0};
    struct input *input = &job.state.input;
    bool has_rate = argc > 2 && strcmp(argv[1], "--rate") == 0;

    setvbuf(stderr, NULL, _IOLBF, 0); /* Copies that share a terminal must print whole lines. */
    if (argc != (has_rate ? 5 : 3)) {
        errx(2, "usage: auctions [--rate ROWS_PER_SECOND] INPUT_DIR STORE_DIR");
    }
    if (has_rate && !parse_rate(argv[2], &job.rate)) {
        errx(2, "--rate is \"%s\", and must be a positive whole number", argv[2]);
    }

    /* Until this copy has joined the group, it has nothing to finish before it exits. */
    signal(SIGINT, exit_now);
    signal(SIGTERM, exit_now);
    store_open(&job.store, argv[argc - 1]);
    input_open(input, argv[argc - 2]);
    if (!store_has_job(&job.store)) {
        input_require_valid(input); /* For later copies, the input's checksum proves this. */
        store_create_job(&job.store, input->checksum);
    }
    group_open(&job.group, store_join_job(&job.store, input->checksum), &is_stopping);

    signal(SIGINT, request_stop);
    signal(SIGTERM, request_stop);
    job_run(&job);

    group_close(&job.group);
    state_clear_tables(&job.state);
    input_close(input);
    return 0;
}
