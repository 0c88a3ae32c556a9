/* One of several programs that shuffle records among each other, and compare every byte.
 *
 *     mesh SELF BYTES RECORDS ROUNDS NODE_PID
 *
 * In a round, each program sends RECORDS to every other one, and awaits their barriers. If RECORDS
 * is 0, a round is a request from program 1 and the reply of program 2. If $RECEIVING_THREAD is set
 * too, program 1 receives only on a second thread, for which its main thread waits. A third as many
 * rounds warm up.
 *
 * The output is the elapsed time, and the processor time of this program and its node, in seconds.
 * They are followed by the number of records received, including those of the warm-up, and by how
 * many of those the second thread has received. */
#define _POSIX_C_SOURCE 200809L

#include <inttypes.h>
#include <pthread.h>
#include <semaphore.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>

#include "transport.h"

enum {
    BURST_BYTES = 256 << 10, /* A program receives whenever it has sent so much to each peer. */
};

static unsigned self;
static size_t record_bytes;
static unsigned char record[RECORD_MAX_BYTES];
static uint64_t sent[PROGRAMS + 1];
static uint64_t received[PROGRAMS + 1];
static uint64_t barriers[PROGRAMS + 1];

/* While the receiving thread runs, only it uses `received` and the barriers of other programs. */
static struct {
    bool is_used;
    pthread_t thread;
    sem_t arrivals; /* It is posted for each reply, and for each complete set of barriers. */
    unsigned rounds;
    uint64_t replies;
} receiver;

void mesh_require(bool condition, const char *otherwise)
{
    if (!condition) {
        (void)fprintf(stderr, "mesh %u: %s\n", self, otherwise);
        exit(1);
    }
}

static unsigned number_of(const char *text)
{
    return text == NULL ? 0 : (unsigned)strtoul(text, NULL, 10);
}

unsigned mesh_port(const char *variable, unsigned program)
{
    char name[32];

    (void)snprintf(name, sizeof(name), "%s_%u", variable, program);
    return number_of(getenv(name));
}

void mesh_on_message(const void *message, size_t size)
{
    struct stamp stamp;

    mesh_require(size == sizeof(stamp) || size == record_bytes, "a message has the wrong size");
    memcpy(&stamp, message, sizeof(stamp));
    mesh_require(
            stamp.from <= PROGRAMS && stamp.number == received[stamp.from], "a record is missing");
    if (size == sizeof(stamp)) {
        barriers[stamp.from]++;
        return;
    }
    mesh_require(memcmp((const char *)message + sizeof(stamp), record + sizeof(stamp),
                         size - sizeof(stamp)) == 0,
            "a record is damaged");
    received[stamp.from]++;
}

static void send_record(unsigned to)
{
    memcpy(record, &(struct stamp){self, sent[to]++}, sizeof(struct stamp));
    transport_send(to, record, record_bytes);
}

static void receive_barriers(uint64_t count)
{
    for (unsigned other = 1; other <= PROGRAMS; other++) {
        while (other != self && barriers[other] < count) {
            transport_receive(true);
        }
    }
}

static void receive_replies(unsigned count)
{
    for (unsigned i = 0; i < count; i++) {
        while (received[2] == receiver.replies) {
            transport_receive(true);
        }
        receiver.replies++;
        (void)sem_post(&receiver.arrivals);
    }
}

/* The receiving thread follows the main thread through the warm-up and the measured rounds. */
static void *run_receiver(void *unused)
{
    receive_replies(receiver.rounds / 3);
    receive_barriers(1);
    (void)sem_post(&receiver.arrivals);
    receive_replies(receiver.rounds);
    receive_barriers(2);
    (void)sem_post(&receiver.arrivals);
    return unused;
}

static void start_receiver(unsigned rounds)
{
    receiver.is_used = true;
    receiver.rounds = rounds;
    mesh_require(sem_init(&receiver.arrivals, 0, 0) == 0, "cannot create a semaphore");
    mesh_require(pthread_create(&receiver.thread, NULL, run_receiver, NULL) == 0,
            "cannot start the receiving thread");
}

static void await_receiver(void)
{
    mesh_require(sem_wait(&receiver.arrivals) == 0, "cannot wait for the receiving thread");
}

static void meet(void)
{
    barriers[self]++;
    for (unsigned other = 1; other <= PROGRAMS; other++) {
        if (other != self) {
            transport_send_barrier(other, (struct stamp){self, sent[other]});
        }
    }
    if (receiver.is_used) {
        await_receiver();
    } else {
        receive_barriers(barriers[self]);
    }
}

static void shuffle(unsigned records)
{
    size_t burst = 0;

    for (unsigned i = 0; i < records; i++) {
        for (unsigned step = 0; step < PROGRAMS - 1; step++) {
            send_record((self + step) % PROGRAMS + 1);
        }
        burst += record_bytes;
        if (burst >= BURST_BYTES) {
            burst = 0;
            transport_receive(false);
        }
    }
    meet();
}

static void make_round_trip(void)
{
    if (receiver.is_used) {
        send_record(2);
        await_receiver();
    } else if (self == 1) {
        send_record(2);
        while (received[2] < sent[2]) {
            transport_receive(true);
        }
    } else if (self == 2) {
        while (received[1] == sent[1]) {
            transport_receive(true);
        }
        send_record(1);
    }
}

static void run(unsigned records, unsigned rounds)
{
    for (unsigned i = 0; i < rounds; i++) {
        if (records > 0) {
            shuffle(records);
        } else {
            make_round_trip();
        }
    }
    meet();
}

static double seconds_of(clockid_t clock)
{
    struct timespec t;

    mesh_require(clock_gettime(clock, &t) == 0, "cannot read a clock");
    return (double)t.tv_sec + (double)t.tv_nsec / 1e9;
}

static double processor_seconds(unsigned node_pid)
{
    clockid_t node;

    if (node_pid == 0) {
        return seconds_of(CLOCK_PROCESS_CPUTIME_ID);
    }
    mesh_require(clock_getcpuclockid((pid_t)node_pid, &node) == 0, "the node has no clock");
    return seconds_of(CLOCK_PROCESS_CPUTIME_ID) + seconds_of(node);
}

static uint64_t records_received(void)
{
    uint64_t total = 0;

    for (unsigned other = 1; other <= PROGRAMS; other++) {
        total += received[other];
    }
    return total;
}

int main(int count, char **arguments)
{
    unsigned records;
    unsigned rounds;
    double began;
    double used;

    mesh_require(count == 6, "usage: mesh SELF BYTES RECORDS ROUNDS NODE_PID");
    self = number_of(arguments[1]);
    record_bytes = number_of(arguments[2]);
    records = number_of(arguments[3]);
    rounds = number_of(arguments[4]);
    mesh_require(self >= 1 && self <= PROGRAMS, "the mesh has no program with this number");
    for (size_t i = 0; i < sizeof(record); i++) {
        record[i] = (unsigned char)(i % 251);
    }
    transport_open(self);
    if (self == 1 && records == 0 && getenv("RECEIVING_THREAD") != NULL) {
        start_receiver(rounds);
    }
    run(records, rounds / 3);
    began = seconds_of(CLOCK_MONOTONIC);
    used = processor_seconds(number_of(arguments[5]));
    run(records, rounds);
    printf("%f %f ", seconds_of(CLOCK_MONOTONIC) - began,
            processor_seconds(number_of(arguments[5])) - used);
    if (receiver.is_used) {
        mesh_require(pthread_join(receiver.thread, NULL) == 0, "cannot join the receiving thread");
    }
    printf("%" PRIu64 " %" PRIu64 "\n", records_received(), receiver.replies);
    transport_close();
    return 0;
}
