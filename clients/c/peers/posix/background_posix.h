/* The background thread of a peer's handle, which works while the program is busy elsewhere.
 *
 * The thread sleeps until a call wakes it, a source's socket is ready, or a report is due. It then
 * waits for up to LINGER_MS, so that small records are batched. Finally, it calls
 * peer_handle_tend() to write the buffers and report progress. An idle handle causes no wake-ups. A
 * forked child has no background thread. */
#pragma once

#include <poll.h>
#include <pthread.h>

#include "clients/c/peers/peer_handle.h"

enum background_state {
    BACKGROUND_STOPPED,
    BACKGROUND_IDLE, /* The thread sleeps without a timeout. */
    BACKGROUND_TIMED, /* The thread sleeps at most until the next report is due. */
    BACKGROUND_DUE, /* The thread has been woken, and is about to do its work. */
};

/* Initialize this with zeros, except for the first four fields. */
struct background {
    pthread_mutex_t *mutex;
    struct peer_handle *core;
    void (*on_tended)(void *owner); /* Called with the lock held, after peer_handle_tend(). */
    void *owner;
    enum background_state state;
    pthread_t thread;
    int wake_fd;
    struct pollfd watched[1 + PEER_SOURCES_MAX]; /* Only the thread uses this array. */
};

/* Returns how long the thread waits before its work, after it has slept since `tended_ms`. The wait
 * is brief after an idle period, so that a burst of records leaves almost at once. It then grows
 * quickly, because a busy handle needs large batches.
 *
 * In a process with many busy handles, each seems idle whenever the program is preempted, and brief
 * waits would preempt it further. No wait is therefore brief while the process's handles together
 * end more than one idle period per millisecond. They share `quiet_ms` to measure that rate. */
int64_t background_next_linger_us(
        int64_t previous_us, uint64_t tended_ms, uint64_t now_ms, _Atomic uint64_t *quiet_ms);

/* These start and stop the thread, and must be called without the lock. background_start() returns
 * false on failure. */
bool background_start(struct background *b);
void background_stop(struct background *b);

/* A forked child calls this instead of background_stop(). */
void background_abandon(const struct background *b);

/* Wakes the thread if a call may have left work for it. The caller holds the lock. */
void background_notify(struct background *b);
