/* A stream job that publishes each result exactly once while its copies join, leave and crash.
 * README.md explains it. Each node runs one copy.
 *
 * This file reads the arguments, opens the input and the store, and handles signals. A copy exits
 * with 0 only if the job is complete. After a signal, it exits with 128 plus its number. */
#define _GNU_SOURCE
#include <err.h>
#include <getopt.h>
#include <inttypes.h>
#include <unistd.h>

#include "job.h"
#include "migration.h"
#include "util.h"

#define USAGE "usage: auctions [--rate ROWS_PER_SECOND] [--copies N] [--follow] INPUT_DIR STORE_DIR"
#define STOPPED "stopped by a signal, and the job is incomplete"
#define STOP_LIMIT_S 20 /* How long a stopping copy waits for a commit. A member may be frozen. */

/* NOLINTNEXTLINE(cppcoreguidelines-avoid-non-const-global-variables) */
static volatile sig_atomic_t stop_requests, stop_signal;

static void exit_now(int number)
{
    static const char message[] = "auctions: " STOPPED "\n";

    (void)!write(STDERR_FILENO, message, sizeof(message) - 1);
    _exit(128 + number);
}

/* The alarm acts as a second request, after which the copy leaves without waiting for a commit. */
static void request_stop(int number)
{
    if (stop_requests++ == 0) {
        stop_signal = number;
        alarm(STOP_LIMIT_S);
    }
}

static uint64_t parse_count(const char *option, const char *text)
{
    const char *rest = text;
    uint64_t count;

    if (!scan_number(&rest, &count) || *rest != '\0' || count == 0) {
        errx(2, "%s is \"%s\", and must be a positive whole number", option, text);
    }
    return count;
}

static void parse_options(struct job *job, int argc, char **argv)
{
    static const struct option options[] = {
            {"rate", required_argument, NULL, 'r'},
            {"copies", required_argument, NULL, 'c'},
            {"follow", no_argument, NULL, 'f'},
            {0},
    };
    int option;

    while ((option = getopt_long(argc, argv, "", options, NULL)) != -1) {
        if (option == 'r') {
            job->rate = parse_count("--rate", optarg);
        } else if (option == 'c') {
            job->copies = parse_count("--copies", optarg);
        } else if (option == 'f') {
            job->follows = true;
        } else {
            errx(2, USAGE);
        }
    }
    if (argc - optind != 2) {
        errx(2, USAGE);
    }
    if (job->copies > MEMBERS_MAX) {
        errx(2, "--copies is %" PRIu64 ", and must be at most %d", job->copies, MEMBERS_MAX);
    }
}

int main(int argc, char **argv)
{
    struct job job = {0};
    struct input *input = &job.state.input;
    char stage[32];

    /* Until this copy has opened the stage, it has nothing to finish before it exits. */
    signal(SIGINT, exit_now);
    signal(SIGTERM, exit_now);
    setvbuf(stderr, NULL, _IOLBF, 0); /* Copies that share a terminal must print whole lines. */
    parse_options(&job, argc, argv);
    store_open(&job.store, argv[optind + 1]);
    input_open(input, argv[optind], job.follows);
    if (!store_has_job(&job.store)) {
        if (!job.follows) {
            input_require_valid(input); /* For later copies, the seal proves this. */
        }
        store_create_job(&job.store, input);
    }
    store_join_job(&job.store, input);
    migration_run(&job.store, input);
    state_check_input(&job.state, &job.store);

    /* A copy with the wrong store gets another stage, so it cannot stall this job. */
    snprintf(stage, sizeof(stage), "auctions-2-%016" PRIx64, job.store.identity.job_id);
    group_await_node();
    signal(SIGINT, request_stop);
    signal(SIGTERM, request_stop);
    signal(SIGALRM, request_stop);
    group_open(&job.group, stage, &stop_requests);
    bool is_complete = job_run(&job);

    group_close(&job.group);
    state_clear_tables(&job.state);
    input_close(input);
    if (is_complete) {
        warnx("the job is complete");
        return 0;
    }
    if (stop_signal != 0) {
        warnx(STOPPED);
        return 128 + stop_signal;
    }
    warnx("the job is incomplete: %s", job.group.failure);
    return 1;
}
