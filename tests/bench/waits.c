/* The programs of waits_bench.py, which are run as `waits MODE COUNT`. Each checks its results.
 *
 *     get       reads a KV entry COUNT times
 *     redis     does the same with the Redis server at $REDIS_SOCKET
 *     bursts    sends bursts of COUNT records from node 1 to node 2, which prints each one's delay
 *     jobs      runs JOBS short jobs among COUNT peers, and prints the time of each
 *
 * Times are in seconds. */
#include <assert.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>
#include <time.h>
#include <unistd.h>

#include <hiredis/hiredis.h>

#include "clients/c/weft.h"

enum {
    BURSTS = 21,
    PAUSE_US = 10000,
    JOBS = 105,
    PEERS_MAX = 16,
};

static double now_s(void)
{
    struct timespec now;

    clock_gettime(CLOCK_MONOTONIC, &now);
    return (double)now.tv_sec + (double)now.tv_nsec / 1e9;
}

static void get_from_weft(size_t count)
{
    struct weft_node *node = weft_node_open(NULL);
    struct weft_key entry;

    for (size_t i = 0; i < count; i++) {
        assert(weft_node_get(node, "user:1", 0, &entry) == WEFT_OK);
        assert(strcmp(entry.value, "value-1") == 0);
    }
    weft_node_close(node);
}

static void get_from_redis(size_t count)
{
    redisContext *redis = redisConnectUnix(getenv("REDIS_SOCKET"));

    for (size_t i = 0; i < count; i++) {
        redisReply *reply = redisCommand(redis, "HGET entries user:1");

        assert(reply != NULL && reply->str != NULL && strcmp(reply->str, "value-1") == 0);
        freeReplyObject(reply);
    }
    redisFree(redis);
}

static struct weft_peers *join(const char *stage, size_t size, uint64_t nodes[PEERS_MAX])
{
    struct weft_peers *peers = weft_peers_open_with(NULL, stage, WEFT_PEERS_FAIR);
    size_t count;

    assert(weft_peers_list(peers, size, nodes, PEERS_MAX, &count) == WEFT_OK && count == size);
    return peers;
}

static void leave(struct weft_peers *peers)
{
    assert(weft_peers_flush(peers) == WEFT_OK);
    weft_peers_close(peers);
}

static void send_time(struct weft_peers *peers, uint64_t node)
{
    double sent_s = now_s();

    assert(weft_peers_send_to(peers, node, &sent_s, sizeof(sent_s)) == WEFT_OK);
}

/* Receives `count` records, and returns the delay of the last one. */
static double receive_times(struct weft_peers *peers, size_t count)
{
    struct weft_message message;
    double sent_s = 0;

    for (size_t i = 0; i < count; i++) {
        assert(weft_peers_recv(peers, &message) == WEFT_OK);
        assert(message.kind == WEFT_MESSAGE_RECORD && message.record.size == sizeof(sent_s));
        memcpy(&sent_s, message.record.data, sizeof(sent_s));
    }
    return now_s() - sent_s;
}

static void run_bursts(size_t records)
{
    uint64_t nodes[PEERS_MAX];
    struct weft_peers *peers = join(getenv("STAGE"), 2, nodes);
    uint64_t id;

    assert(weft_peers_id(peers, &id) == WEFT_OK);
    for (int burst = 0; burst < BURSTS; burst++) {
        if (id == 2) {
            printf("%.9f\n", receive_times(peers, records));
            continue;
        }
        for (size_t i = 0; i < records; i++) {
            send_time(peers, 2);
        }
        usleep(PAUSE_US);
    }
    leave(peers);
}

/* In a job, all peers open a new stage, send a record to each other, and close the stage. */
static void run_jobs(size_t size)
{
    for (int job = 0; job < JOBS; job++) {
        double began_s = now_s();
        uint64_t nodes[PEERS_MAX];
        struct weft_peers *peers;
        char stage[32];

        snprintf(stage, sizeof(stage), "job-%d", job);
        peers = join(stage, size, nodes);
        for (size_t i = 0; i < size; i++) {
            send_time(peers, nodes[i]);
        }
        receive_times(peers, size);
        leave(peers);
        printf("%.9f\n", now_s() - began_s);
    }
}

int main(int argc, char **argv)
{
    static const struct {
        const char *name;
        void (*run)(size_t count);
    } modes[] = {{"get", get_from_weft}, {"redis", get_from_redis}, {"bursts", run_bursts},
            {"jobs", run_jobs}};

    for (size_t i = 0; argc == 3 && i < sizeof(modes) / sizeof(modes[0]); i++) {
        if (strcmp(argv[1], modes[i].name) == 0) {
            modes[i].run(strtoul(argv[2], NULL, 10));
            return 0;
        }
    }
    return 2;
}
