/* Threads that take over, use and close each other's handles, for ThreadSanitizer.
 *
 * Each thread repeatedly uses one of the shared handles, and then sleeps in a call on a handle of
 * its own. That call visits the shared handles that the thread has used last, while other threads
 * take them over or close them. Every handle sends to itself, so one node is enough. */
#include <assert.h>
#include <err.h>
#include <pthread.h>
#include <stdatomic.h>
#include <stdio.h>
#include <stdlib.h>
#include <string.h>

#include "clients/c/weft.h"

enum {
    THREADS = 6,
    SLOTS = 8,
    TURNS = 100,
    USES_PER_HANDLE = 5,
    RECORDS_PER_USE = 8,
    SLEEP_MS = 15,
};

struct slot {
    pthread_mutex_t mutex;
    struct weft_peers *peers;
    unsigned uses;
    unsigned sent;
    unsigned received;
};

struct shared {
    struct slot slots[SLOTS];
    atomic_uint last_seed;
    atomic_uint last_stage;
};

static void check(const struct weft_peers *peers, int rc)
{
    if (rc != WEFT_OK) {
        errx(1, "%s", weft_peers_error(peers));
    }
}

static struct weft_peers *open_handle(struct shared *shared)
{
    /* A stronger order would synchronize the threads, and could hide a race. */
    unsigned number = atomic_fetch_add_explicit(&shared->last_stage, 1, memory_order_relaxed);
    char stage[32];

    (void)snprintf(stage, sizeof(stage), "stage%u", number);
    return weft_peers_open_with(NULL, stage, number % 2 == 0 ? WEFT_PEERS_PACE : 0);
}

static void sleep_in_call(struct weft_peers *own)
{
    struct weft_message message;

    if (weft_peers_recv(own, &message) != WEFT_AGAIN) {
        errx(1, "a receive on an idle handle has not timed out: %s", weft_peers_error(own));
    }
}

static void send_records(struct slot *slot)
{
    char record[20000];

    for (int i = 0; i < RECORDS_PER_USE; i++) {
        memset(record, (int)slot->sent++, sizeof(record));
        check(slot->peers, weft_peers_send_to(slot->peers, 1, record, sizeof(record)));
    }
}

/* The message must stay valid while a visit reads further records into the same handle. */
static void use_handle(struct slot *slot, struct weft_peers *own)
{
    struct weft_message message;

    send_records(slot);
    check(slot->peers, weft_peers_recv(slot->peers, &message));
    assert(message.kind == WEFT_MESSAGE_RECORD);
    send_records(slot);
    sleep_in_call(own);
    for (size_t i = 0; i < message.record.size; i++) {
        assert(((const unsigned char *)message.record.data)[i] == slot->received);
    }
    slot->received++;
    send_records(slot); /* This leaves work for the handle's background thread. */
}

static void *run_thread(void *context)
{
    struct shared *shared = context;
    struct weft_peers *own = open_handle(shared);
    unsigned seed = ++shared->last_seed;

    weft_peers_set_timeout(own, SLEEP_MS);
    for (int turn = 0; turn < TURNS; turn++) {
        struct slot *slot = &shared->slots[rand_r(&seed) % SLOTS];

        (void)pthread_mutex_lock(&slot->mutex);
        if (++slot->uses % USES_PER_HANDLE == 0) {
            weft_peers_close(slot->peers);
            slot->peers = open_handle(shared);
            slot->sent = 0;
            slot->received = 0;
        } else {
            use_handle(slot, own);
        }
        (void)pthread_mutex_unlock(&slot->mutex);
        sleep_in_call(own);
    }
    weft_peers_close(own);
    return NULL;
}

int main(void)
{
    struct shared shared = {0};
    pthread_t threads[THREADS];
    unsigned uses = 0;

    for (int i = 0; i < SLOTS; i++) {
        (void)pthread_mutex_init(&shared.slots[i].mutex, NULL);
        shared.slots[i].peers = open_handle(&shared);
    }
    for (int i = 0; i < THREADS; i++) {
        if (pthread_create(&threads[i], NULL, run_thread, &shared) != 0) {
            errx(1, "cannot start a thread");
        }
    }
    for (int i = 0; i < THREADS; i++) {
        (void)pthread_join(threads[i], NULL);
    }
    for (int i = 0; i < SLOTS; i++) {
        weft_peers_close(shared.slots[i].peers);
        uses += shared.slots[i].uses;
    }
    (void)printf("%u turns\n", uses);
    return 0;
}
