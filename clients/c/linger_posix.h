/* Sends the records that a program has left in a source, LINGER_MS later.
 *
 * A thread of its own does that, because the program may be in any other function by then.
 * It starts with the first such record. The functions of the source hold the lock, so the
 * thread works only between them. A source of an event loop has no thread: its loop sends.
 *
 * After a fork, the child has a copy without the thread, and must not use it. */
#pragma once

#include <pthread.h>
#include <stdatomic.h>
#include <stdbool.h>

enum {
    LINGER_MS = 10,
};

struct linger {
    pthread_mutex_t mutex; /* recursive */
    pthread_cond_t changed;
    pthread_t thread;
    bool is_running;
    /* there are records to send; also read without the lock */
    atomic_bool is_due;
    bool is_closing;
    bool (*flush)(void *owner); /* false: call again after LINGER_MS */
    void *owner;
};

/* Zero-initialised, apart from `flush` and `owner`, it has no thread and needs no lock. */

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

/* Calls `flush` later, or at once if there can be no thread. With the lock. */
void linger_begin(struct linger *l);

/* Ends the thread. Without the lock. */
void linger_close(struct linger *l);
