/* A peer for distinct_records_test.py. A repeated record could hide a buffer that is reused too
 * early, so every record has its own size and bytes.
 *
 *   distinct_records check PEERS   sends to all until its input ends, and compares every byte
 *   distinct_records scribble      sends to the other peer, and keeps changing its shared memory
 *
 * The first prints a line after 64 MiB, by which time it has its areas. The second prints it when
 * it has received a sixteenth of that in records that were changed. */
#define _GNU_SOURCE /* mremap */

#include <assert.h>
#include <poll.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <sys/mman.h>

#include "clients/c/weft.h"

enum {
    PEERS_MAX = 8,
    RECORD_MAX = 1 << 20,
    WARM_BYTES = 64 << 20,
    FILLER = 0x5a, /* The scribbler's records consist of this byte, whose last bit it flips. */
    RUN_BYTES = 256,
};

struct job {
    struct weft_peers *peers;
    uint64_t self;
    uint64_t nodes[PEERS_MAX];
    size_t count;
    uint64_t sent[RECORD_MAX / sizeof(uint64_t)];
    uint64_t expected[RECORD_MAX / sizeof(uint64_t)];
};

static void report_warm(uint64_t *total_bytes, size_t bytes)
{
    if (*total_bytes < WARM_BYTES && *total_bytes + bytes >= WARM_BYTES) {
        (void)puts("warm");
        (void)fflush(stdout);
    }
    *total_bytes += bytes;
}

static size_t fill(uint64_t *words, uint64_t from, uint64_t to, uint64_t number)
{
    static const size_t limits[] = {100, 20000, 70000, 300000, RECORD_MAX};
    uint64_t seed = ((number * PEERS_MAX + from) * PEERS_MAX + to) * 0x9e3779b97f4a7c15;
    size_t size = (seed >> 40) % limits[(seed >> 32) % 5] + 1;

    for (size_t i = 0; i * sizeof(*words) < size; i++) {
        words[i] = seed + i;
    }
    return size;
}

static bool has_input_ended(void)
{
    return poll(&(struct pollfd){0, POLLIN, 0}, 1, 0) != 0;
}

static void *send_to_all(void *context)
{
    struct job *job = context;
    const struct weft_barrier end = {0};

    for (uint64_t number = 0; !has_input_ended(); number++) {
        for (size_t i = 0; i < job->count; i++) {
            size_t size = fill(job->sent, job->self, job->nodes[i], number);

            assert(weft_peers_send_to(job->peers, job->nodes[i], job->sent, size) == WEFT_OK);
        }
    }
    assert(weft_peers_fan_out_barrier(job->peers, job->nodes, job->count, &end, NULL) == WEFT_OK);
    assert(weft_peers_flush(job->peers) == WEFT_OK);
    return NULL;
}

static void check(struct job *job)
{
    uint64_t received[PEERS_MAX] = {0};
    uint64_t total_bytes = 0;
    pthread_t sender;

    assert(pthread_create(&sender, NULL, send_to_all, job) == 0);
    for (size_t barriers = 0; barriers < job->count;) {
        struct weft_message m;

        assert(weft_peers_recv(job->peers, &m) == WEFT_OK && m.kind != WEFT_MESSAGE_LOST);
        if (m.kind == WEFT_MESSAGE_RECORD) {
            assert(m.record.size == fill(job->expected, m.from, job->self, received[m.from]++));
            assert(memcmp(m.record.data, job->expected, m.record.size) == 0);
            report_warm(&total_bytes, m.record.size);
        }
        barriers += m.kind == WEFT_MESSAGE_BARRIER;
    }
    assert(pthread_join(sender, NULL) == 0);
}

/* Changes only the middle of long runs of the filler, so that most frames keep their lengths. */
__attribute__((no_sanitize("address"))) static void flip_bits(volatile uint8_t *area, size_t size)
{
    for (size_t at = RUN_BYTES; at + RUN_BYTES < size; at += RUN_BYTES) {
        if ((area[at - 100] | 1) == (FILLER | 1) && (area[at + 100] | 1) == (FILLER | 1)) {
            for (int i = 0; i < 33; i++) {
                area[at] ^= 1;
            }
        }
    }
}

/* The thread maps each area a second time, because the library may unmap it at any moment. */
static void *overwrite_areas(void *unused)
{
    while (!has_input_ended()) {
        FILE *maps = fopen("/proc/self/maps", "r");
        char line[512];

        while (fgets(line, sizeof(line), maps) != NULL) {
            char *rest;
            uintptr_t start = strtoull(line, &rest, 16);
            size_t size = strtoull(rest + 1, NULL, 16) - start;
            void *area = MAP_FAILED;

            if (strstr(line, "weft-area") != NULL) {
                area = mremap((void *)start, 0, size, MREMAP_MAYMOVE); /* NOLINT */
            }
            if (area != MAP_FAILED) {
                flip_bits(area, size);
                (void)munmap(area, size);
            }
        }
        (void)fclose(maps);
    }
    return unused;
}

/* Counts only the records that have been changed. Its own streams may break. */
static void scribble(struct job *job)
{
    uint64_t other = job->nodes[job->nodes[0] == job->self];
    uint64_t total_bytes = 0;
    pthread_t thread;

    memset(job->sent, FILLER, sizeof(job->sent));
    weft_peers_set_timeout(job->peers, 1);
    assert(pthread_create(&thread, NULL, overwrite_areas, NULL) == 0);
    while (!has_input_ended()) {
        struct weft_message m;

        if (weft_peers_send_to(job->peers, other, job->sent, 200000) == WEFT_ERROR) {
            (void)poll(NULL, 0, 1); /* The other peer has not started yet. */
        }
        while (weft_peers_recv(job->peers, &m) == WEFT_OK) {
            if (m.kind == WEFT_MESSAGE_RECORD &&
                    memchr(m.record.data, FILLER ^ 1, m.record.size) != NULL) {
                report_warm(&total_bytes, 16 * m.record.size);
            }
        }
    }
    assert(pthread_join(thread, NULL) == 0);
}

int main(int argc, char **argv)
{
    static struct job job;
    size_t wanted = argc > 2 ? strtoul(argv[2], NULL, 10) : 2;

    job.peers = weft_peers_open(NULL, argv[1]);
    assert(weft_peers_id(job.peers, &job.self) == WEFT_OK);
    assert(weft_peers_list(job.peers, wanted, job.nodes, PEERS_MAX, &job.count) == WEFT_OK);
    if (strcmp(argv[1], "check") == 0) {
        check(&job);
    } else {
        scribble(&job);
    }
    weft_peers_close(job.peers);
    return 0;
}
