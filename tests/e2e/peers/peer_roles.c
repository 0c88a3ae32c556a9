/* usage: peer_roles ROLE STAGE COUNT
 *
 * The peers of peer_pace_test.py in C. peer_roles.py has the same roles, and describes them. */
#include <assert.h>
#include <err.h>
#include <pthread.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <unistd.h>

#include "clients/c/weft.h"

enum {
    NODES = 3,
    WORK_US = 2000,
};

struct job {
    struct weft_peers *first;
    struct weft_peers *second;
    long count;
};

static void check(const struct weft_peers *peers, int rc)
{
    if (rc != WEFT_OK) {
        errx(1, "%s", weft_peers_error(peers));
    }
}

static void await_peers(struct weft_peers *peers, size_t count)
{
    uint64_t nodes[NODES];

    check(peers, weft_peers_list(peers, count, nodes, NODES, &count));
}

static struct weft_peers *open_second(const char *first_stage)
{
    char stage[80];

    (void)snprintf(stage, sizeof(stage), "%s.2", first_stage);
    return weft_peers_open(NULL, stage);
}

static struct weft_record receive(struct weft_peers *peers, enum weft_message_kind kind)
{
    struct weft_message message;

    check(peers, weft_peers_recv(peers, &message));
    assert(message.kind == kind);
    return message.record;
}

static void produce(struct weft_peers *peers, long count)
{
    static const char record[256];
    const uint64_t consumer = 2;
    const struct weft_barrier barrier = {.checkpoint = 1};

    await_peers(peers, 2);
    for (long i = 0; i < count; i++) {
        check(peers, weft_peers_send_to(peers, consumer, record, sizeof(record)));
    }
    check(peers, weft_peers_fan_out_barrier(peers, &consumer, 1, &barrier, NULL));
    (void)puts("sent");
    check(peers, weft_peers_flush(peers));
}

static void burst(struct weft_peers *peers, long count)
{
    static const char record[20];

    await_peers(peers, 2);
    check(peers, weft_peers_send_to(peers, 2, record, sizeof(record)));
    weft_peers_set_timeout(peers, 1000);
    for (long i = 1; i < count; i++) {
        check(peers, weft_peers_send_to(peers, 2, record, sizeof(record)));
    }
    (void)puts("sent");
    weft_peers_set_timeout(peers, -1);
    check(peers, weft_peers_flush(peers));
}

static void consume(struct weft_peers *peers, long count)
{
    for (long i = 0; i < count; i++) {
        (void)receive(peers, WEFT_MESSAGE_RECORD);
        (void)putchar('.');
        (void)usleep(WORK_US);
    }
    (void)receive(peers, WEFT_MESSAGE_BARRIER);
}

static void *read_in_turn(void *context)
{
    const struct job *job = context;

    (void)receive(job->first, WEFT_MESSAGE_BARRIER);
    for (long i = 0; i < job->count; i++) {
        (void)receive(job->second, WEFT_MESSAGE_RECORD);
    }
    return NULL;
}

static void forward(struct weft_peers *input, struct weft_peers *output, long count)
{
    uint64_t id;

    check(output, weft_peers_id(output, &id));
    for (long i = 0; i < count; i++) {
        struct weft_record record = receive(input, WEFT_MESSAGE_RECORD);

        check(output, weft_peers_send_to(output, id % NODES + 1, record.data, record.size));
    }
    check(output, weft_peers_flush(output));
}

static void play(const char *role, const char *stage, struct job *job)
{
    pthread_t thread;

    job->first =
            weft_peers_open_with(NULL, stage, strcmp(role, "consume") == 0 ? WEFT_PEERS_PACE : 0);
    if (strcmp(role, "produce") == 0) {
        produce(job->first, job->count);
    } else if (strcmp(role, "burst") == 0) {
        burst(job->first, job->count);
    } else if (strcmp(role, "consume") == 0) {
        consume(job->first, job->count);
    } else if (strcmp(role, "ring") == 0) {
        await_peers(job->first, NODES);
        forward(job->first, job->first, job->count);
    } else if (strcmp(role, "relay") == 0) {
        job->second = open_second(stage);
        await_peers(job->second, 2);
        forward(job->first, job->second, job->count);
    } else if (strcmp(role, "read_in_turn") == 0) {
        job->second = open_second(stage);
        (void)read_in_turn(job);
    } else {
        assert(strcmp(role, "hand_over") == 0);
        job->second = open_second(stage);
        if (pthread_create(&thread, NULL, read_in_turn, job) != 0) {
            errx(1, "cannot start a thread");
        }
        (void)pthread_join(thread, NULL);
    }
}

int main(int argc, char **argv)
{
    struct job job = {0};

    assert(argc == 4);
    (void)setvbuf(stdout, NULL, _IONBF, 0);
    job.count = strtol(argv[3], NULL, 10);
    play(argv[1], argv[2], &job);
    weft_peers_close(job.first);
    weft_peers_close(job.second);
    return 0;
}
