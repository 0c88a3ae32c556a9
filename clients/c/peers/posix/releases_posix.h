/* Runs the program's release functions (weft_peers_send_parts) without the handle's lock.
 *
 * A thread takes the returned frames (peer_lent.h) as a *batch* while it holds the lock, and
 * releases them after it has unlocked. The batches are numbered, so that a flush or close can wait
 * for those that other threads have begun, without waiting for later ones. */
#pragma once

#include <pthread.h>

#include "base/ring.h"
#include "clients/c/peers/peer_lent.h"

struct releases {
    pthread_mutex_t *mutex; /* The handle's lock, which protects this struct. */
    struct peer_returns *returns;
    struct ring batches; /* The unfinished batches, in the order of their numbers. */
    uint64_t last_number;
    pthread_cond_t batch_ended;
};

struct releases_batch {
    struct peer_lent *frames;
    uint64_t number;
    struct ring link;
};

void releases_init(struct releases *r, pthread_mutex_t *mutex, struct peer_returns *returns);
void releases_close(struct releases *r);

/* Fills the batch, which may stay empty. The caller holds the lock, and must pass the batch to
 * releases_run() after it has unlocked. That function preserves errno. */
void releases_begin(struct releases *r, struct releases_batch *batch);
void releases_run(struct releases *r, struct releases_batch *batch);

/* Returns when all frames that have been returned so far are released. It takes the lock. */
void releases_finish(struct releases *r);
