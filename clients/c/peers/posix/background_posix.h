/* The background thread of a process's handles, which works while the program is busy elsewhere.
 *
 * A handle *rests* until a call leaves work, a source's connection is ready, or a report is due.
 * The thread then waits for up to LINGER_MS, so that small records are batched. Finally, it calls
 * peer_handle_tend() to write the buffers and report progress. An idle handle causes no wake-ups.
 *
 * The thread also releases the lent records that no call has released, and trims the process's
 * cache of buffers.
 *
 * The thread exists while any handle is open. A forked child does not inherit it. */
#pragma once

#include <pthread.h>

#include "clients/c/peers/peer_handle.h"
#include "clients/c/port_posix.h"
#include "clients/c/peers/posix/releases_posix.h"

enum background_state {
    BACKGROUND_STOPPED,
    BACKGROUND_IDLE, /* The handle rests without a timeout. */
    BACKGROUND_TIMED, /* The handle rests at most until the next report is due. */
    BACKGROUND_DUE, /* The thread will soon do its work. */
};

/* A handle's share of the thread. Initialize this with zeros, except for the first six fields. */
struct background {
    pthread_mutex_t *mutex; /* The handle's lock, which protects this struct. */
    struct peer_handle *core;
    struct port *port;
    struct releases *releases;
    void (*on_tended)(void *owner); /* Called with the lock held, after peer_handle_tend(). */
    void *owner;
    enum background_state state;
    size_t slot; /* The handle's place in the thread's table. */
    uint64_t earlier_bytes; /* What the program had sent when the latest wait began. */
};

/* Returns how long the thread waits before its work, after it has slept since `tended_ms`. The wait
 * is brief after an idle period, so that a burst of records leaves almost at once. It then grows
 * quickly, because a busy handle needs large batches.
 *
 * In a process with many busy handles, each seems idle whenever the program is preempted, and brief
 * waits would preempt it further. No wait is therefore brief while the process's handles together
 * end more than one idle period per millisecond. They share `quiet_ms` to measure that rate. */
int64_t background_next_linger_us(
        int64_t previous_us, uint64_t tended_ms, uint64_t now_ms, uint64_t *quiet_ms);

/* These add and remove a handle, and must be called without the lock. background_start() returns
 * false with errno set on failure. A forked child must not call background_stop(). */
bool background_start(struct background *b);
void background_stop(struct background *b);

/* Returns the process's cache of buffers, which is open while the thread exists. */
struct peer_buffers *background_buffers(void);

/* Wakes the thread if a call may have left work for it. The caller holds the lock. */
void background_notify(struct background *b);
