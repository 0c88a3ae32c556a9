/* Delayed flush: sends the records that a program has left in a source after LINGER_MS.
 *
 * A separate thread does this, because the program may be busy elsewhere by then. The thread starts
 * with the first record that is left unsent. The source's functions hold the lock, so the thread
 * runs only between their calls.
 *
 * After a fork, the child has a copy without the thread, and must not use it. */
#pragma once

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>

enum {
    LINGER_MS = 2,
};

struct linger {
    pthread_mutex_t mutex; /* recursive */
    pthread_cond_t changed;
    pthread_t thread;
    bool is_running;
    /* There are records to send. This is also read without the lock. */
    atomic_bool is_due;
    bool is_closing;
    bool (*flush)(void *owner); /* returns false to be called again after LINGER_MS */
    void *owner;
};

/* A struct linger must be initialized with zeros, except for `flush` and `owner`. Locking does
 * nothing until its thread has started. */

static inline void linger_lock(struct linger *l)
{
    if (l->is_running) {
        (void)pthread_mutex_lock(&l->mutex);
    }
}

static inline void linger_unlock(struct linger *l)
{
    if (l->is_running) {
        (void)pthread_mutex_unlock(&l->mutex);
    }
}

/* Starts the thread unless it is running, so that locking takes effect. Returns false if that
 * fails. The caller must not hold the lock. */
bool linger_start(struct linger *l);

/* Schedules a call of `flush`, or calls it at once if no thread can be started. The caller holds
 * the lock. */
void linger_schedule(struct linger *l);

/* Stops the thread. The caller must not hold the lock. */
void linger_close(struct linger *l);
