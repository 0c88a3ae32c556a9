/* The loads of the benchmark "streaming" on Weft's peers, in the stage $STAGE.
 *
 *     loads INDEX COUNT LOAD NUMBER...
 *
 * rounds ROUNDS                      Aligns barriers, without any records between them.
 * latency RECORDS PERIOD_NS          Sends on a schedule from an event loop, and reports each
 *                                    record's nanoseconds from its due time to its arrival.
 * latency-threads RECORDS PERIOD_NS  Does the same with a sending and a receiving thread.
 * pressure COST_NS                   Sends at full speed to slow consumers, with a barrier for each
 *                                    SIGUSR1. Reports the time of each alignment, and the number of
 *                                    records that were consumed until then.
 *
 * Records go to all peers in turn. The program fails if a record or a barrier is out of order.
 * It reports in the file INDEX/result, and creates INDEX/ready before the load and INDEX/done after
 * it. The load begins when the standard input ends. The nodes must have the ids 1 to COUNT. */
#ifndef _GNU_SOURCE
#define _GNU_SOURCE
#endif

#include <err.h>
#include <inttypes.h>
#include <poll.h>
#include <pthread.h>
#include <signal.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include "clients/c/weft.h"

enum {
    PEERS_MAX = 64,
    DRAIN_MESSAGES = 256,
    WARM_UP_ROUNDS = 5,
    SECOND_NS = 1000000000,
    SLEEP_MIN_NS = 1000000,
    CATCH_UP_MAX_NS = 5000000,
};

struct record {
    uint64_t number; /* Counts the records from one sender to one receiver. */
    int64_t due_ns;
    char padding[112];
};

struct load {
    struct weft_peers *peers;
    uint64_t nodes[PEERS_MAX];
    size_t index;
    size_t count;
    FILE *result;
    int64_t cost_ns; /* If this is 0, the receiver reports latencies instead of working. */
    _Atomic uint64_t barriers_requested;

    /* These fields belong to the sender. */
    uint64_t records_sent;
    uint64_t barriers_sent;

    /* These fields belong to the receiver. */
    uint64_t records_from[PEERS_MAX + 1];
    uint64_t records_received;
    uint64_t alignments;
    size_t paused_senders;
    int64_t busy_until_ns;
};

static void require(bool condition, const char *failure)
{
    if (!condition) {
        errx(1, "%s", failure);
    }
}

static void check(const struct load *load, int result)
{
    if (result != WEFT_OK) {
        errx(1, "%s", weft_peers_error(load->peers));
    }
}

static int64_t now_ns(void)
{
    struct timespec now;

    clock_gettime(CLOCK_MONOTONIC, &now);
    return now.tv_sec * SECOND_NS + now.tv_nsec;
}

/* Waits until the deadline, or returns true as soon as `fd`, which may be -1, is readable. */
static bool wait_until(int64_t deadline_ns, int fd)
{
    int64_t rest_ns = deadline_ns - now_ns();
    struct timespec rest = {rest_ns / SECOND_NS, rest_ns % SECOND_NS};

    return rest_ns > 0 && ppoll(&(struct pollfd){.fd = fd, .events = POLLIN}, 1, &rest, NULL) > 0;
}

static FILE *create(const struct load *load, const char *name)
{
    char path[64];
    FILE *file;

    snprintf(path, sizeof(path), "%zu/%s", load->index, name);
    file = fopen(path, "w");
    if (file == NULL) {
        err(1, "%s", path);
    }
    return file;
}

static pthread_t start_thread(struct load *load, void *(*run)(void *))
{
    pthread_t thread;

    require(pthread_create(&thread, NULL, run, load) == 0, "cannot start a thread");
    return thread;
}

static void send_record(struct load *load, int64_t due_ns)
{
    struct record record = {.number = load->records_sent / load->count, .due_ns = due_ns};
    uint64_t node = load->nodes[load->records_sent++ % load->count];

    check(load, weft_peers_send_to(load->peers, node, &record, sizeof(record)));
}

/* The barrier's flags contain the number of records that were sent before it, to all peers. */
static void send_barrier(struct load *load)
{
    struct weft_barrier barrier = {
            .checkpoint = load->barriers_sent++, .flags = load->records_sent};

    check(load, weft_peers_fan_out_barrier(load->peers, load->nodes, load->count, &barrier, NULL));
}

/* Sleeps instead of computing, so that a consumer needs no core of its own. Short sleeps are
 * inexact, so it combines them, and catches up after oversleeping. */
static void work(struct load *load)
{
    int64_t began_ns = now_ns();

    if (load->busy_until_ns < began_ns - CATCH_UP_MAX_NS) {
        load->busy_until_ns = began_ns - CATCH_UP_MAX_NS;
    }
    load->busy_until_ns += load->cost_ns;
    if (load->busy_until_ns > began_ns + SLEEP_MIN_NS) {
        wait_until(load->busy_until_ns, -1);
    }
}

static void on_record(struct load *load, const struct weft_message *message)
{
    struct record record;

    require(message->record.size == sizeof(record), "a record has the wrong size");
    memcpy(&record, message->record.data, sizeof(record));
    require(record.number == load->records_from[message->from]++, "a record is out of order");
    load->records_received++;
    if (load->cost_ns > 0) {
        work(load);
    } else {
        fprintf(load->result, "%" PRId64 "\n", now_ns() - record.due_ns);
    }
}

static void on_barrier(struct load *load, const struct weft_message *message)
{
    uint64_t own_share = (message->barrier.flags + load->count - 1 - load->index) / load->count;

    require(message->barrier.checkpoint == load->alignments, "a barrier is out of order");
    require(load->records_from[message->from] == own_share, "a record has crossed a barrier");
    load->paused_senders++;
}

static void on_message(struct load *load, const struct weft_message *message)
{
    if (message->kind == WEFT_MESSAGE_RECORD) {
        on_record(load, message);
    } else {
        require(message->kind == WEFT_MESSAGE_BARRIER, "a stream has broken");
        on_barrier(load, message);
    }
}

static void drain(struct load *load)
{
    struct weft_message messages[DRAIN_MESSAGES];
    size_t count;

    do {
        check(load, weft_peers_drain(load->peers, messages, DRAIN_MESSAGES, &count));
        for (size_t i = 0; i < count; i++) {
            on_message(load, &messages[i]);
        }
    } while (count == DRAIN_MESSAGES);
}

/* Receives until the barriers of all peers have arrived. */
static void *align(void *context)
{
    struct load *load = context;
    struct weft_message message;

    while (load->paused_senders < load->count) {
        check(load, weft_peers_recv(load->peers, &message));
        on_message(load, &message);
    }
    load->paused_senders = 0;
    load->alignments++;
    weft_peers_resume(load->peers, 0);
    return NULL;
}

static void run_rounds(struct load *load, int64_t rounds)
{
    for (int64_t i = 0; i < rounds; i++) {
        send_barrier(load);
        align(load);
    }
}

/* The peers take turns within each period. Unless `fd` is -1, this function also receives. */
static void send_on_schedule(struct load *load, int64_t records, int64_t period_ns, int fd)
{
    int64_t offset_ns = period_ns * (int64_t)load->index / (int64_t)load->count;
    int64_t due_ns = (now_ns() / period_ns + 1) * period_ns + offset_ns;

    for (int64_t i = 0; i < records; i++) {
        while (wait_until(due_ns, fd)) {
            drain(load);
        }
        send_record(load, due_ns);
        if (fd >= 0) {
            drain(load);
        }
        due_ns += period_ns;
    }
    send_barrier(load);
}

static void *flood(void *context)
{
    struct load *load = context;

    for (;;) {
        if (load->barriers_sent < load->barriers_requested) {
            send_barrier(load);
        }
        send_record(load, 0);
    }
    return NULL;
}

static void *consume(void *context)
{
    struct load *load = context;

    for (;;) {
        align(load);
        fprintf(load->result, "%" PRId64 " %" PRIu64 "\n", now_ns(), load->records_received);
        fflush(load->result);
    }
    return NULL;
}

static void run_pressure(struct load *load, int64_t cost_ns, const sigset_t *trigger)
{
    int signal_number;

    load->cost_ns = cost_ns;
    load->barriers_requested = load->barriers_sent;
    start_thread(load, flood);
    start_thread(load, consume);
    while (sigwait(trigger, &signal_number) == 0) {
        load->barriers_requested++;
    }
}

static int64_t number(const char *word)
{
    require(word != NULL, "a number is missing");
    return strtoll(word, NULL, 10);
}

static void run(struct load *load, char **words, const sigset_t *trigger)
{
    if (strcmp(words[0], "rounds") == 0) {
        run_rounds(load, number(words[1]));
    } else if (strcmp(words[0], "latency") == 0) {
        send_on_schedule(load, number(words[1]), number(words[2]), weft_peers_poll(load->peers).fd);
        align(load);
    } else if (strcmp(words[0], "latency-threads") == 0) {
        pthread_t receiver = start_thread(load, align);

        send_on_schedule(load, number(words[1]), number(words[2]), -1);
        pthread_join(receiver, NULL);
    } else {
        require(strcmp(words[0], "pressure") == 0, "there is no such load");
        run_pressure(load, number(words[1]), trigger);
    }
}

int main(int argc, char **argv)
{
    struct load load = {0};
    sigset_t trigger;

    require(argc >= 5, "usage: loads INDEX COUNT LOAD NUMBER...");
    sigemptyset(&trigger);
    sigaddset(&trigger, SIGUSR1);
    pthread_sigmask(SIG_BLOCK, &trigger, NULL);

    load.index = (size_t)number(argv[1]);
    load.result = create(&load, "result");
    load.peers = weft_peers_open_with(NULL, getenv("STAGE"), WEFT_PEERS_ALIGN | WEFT_PEERS_PACE);
    check(&load, weft_peers_list(
                         load.peers, (size_t)number(argv[2]), load.nodes, PEERS_MAX, &load.count));
    require(load.index < load.count, "the index must be below the count");
    run_rounds(&load, WARM_UP_ROUNDS);

    fclose(create(&load, "ready"));
    require(getchar() == EOF, "the input must be empty");
    run(&load, argv + 3, &trigger);
    fclose(load.result);
    fclose(create(&load, "done"));
    pause(); /* Shutting down is not measured. */
    return 0;
}
