/* The registry of a process's handles. While a thread is blocked on one handle, nobody reads its
 * other handles, so the blocked call finds them here and serves their sockets.
 *
 * A handle's *owner* is the thread that last received from it. Until the first receive, the owner
 * is the thread that last made any call on it. Thread A may open several handles and pass them to
 * thread B, which may block on one before it has used the rest. B's blocked call therefore also
 * serves the handles that A still owns, provided that they have never been read.
 *
 * A task counts as a thread. Handles are opened by threads and not by tasks, so a task that is
 * first in line serves all handles that have never been read.
 *
 * Any blocked call also serves the handles whose owner has ended. That is common in asyncio, where
 * wait_for() and gather() run each call in a short-lived task. */
#pragma once

#include <stdatomic.h>
#include <time.h>

#include "clients/c/peers/peer_calls.h"

struct handle;

struct sibling {
    struct sibling *next;
    struct handle *handle;
    size_t index; /* The lowest number that no other open handle had. It orders the registry. */
    uint64_t serial; /* Numbers the handles from 1, and is never reused. */
    const char *stage;
    uintptr_t opener;
    atomic_uintptr_t owner;
    /* A clock that ends with the owner. It is the CPU-time clock of a thread. */
    _Atomic clockid_t owner_clock;
    atomic_bool has_owner_ended;
    atomic_bool is_read; /* The owner has received from the handle. */
};

/* Call this before the other functions. It returns false if the process has no thread-specific key
 * left, and siblings_caller() then always fails. */
bool siblings_init(void);

/* Returns a random number that identifies this process. Its id would not, because every container
 * has a process 1. */
uint64_t siblings_process(void);

/* These count the receives that have slept and then returned a message. A process with only one
 * handle does not count them. */
void siblings_note_wakeup(void);
uint64_t siblings_wakeups(void);

/* These register and unregister a handle. The caller must not hold the handle's lock. */
void siblings_add(struct sibling *s);
void siblings_remove(struct sibling *s);

/* Returns the calling thread's entry for the handle, or NULL if there is no memory for it. The
 * entry may move when the thread calls this function for another handle. */
struct peer_thread *siblings_caller(const struct sibling *handle);

/* Updates the handle's owner for a call by `thread`. The caller holds the handle's lock. This runs
 * for every message. */
static inline void siblings_note_call(
        struct sibling *s, uintptr_t thread, clockid_t clock, bool is_receive)
{
    if (is_receive) {
        atomic_store_explicit(&s->is_read, true, memory_order_relaxed);
    }
    if (is_receive || !s->is_read) {
        atomic_store_explicit(&s->owner, thread, memory_order_relaxed);
        atomic_store_explicit(&s->owner_clock, clock, memory_order_relaxed);
        atomic_store_explicit(&s->has_owner_ended, false, memory_order_relaxed);
    }
}

/* This may take a system call. */
bool siblings_has_owner_ended(const struct sibling *s);

/* Calls `visit` for this thread's other handles, at most once per PEER_VISIT_MS. Handles in the
 * same stage as `s` are skipped, unless the call is a flush with a long timeout. Returns when the
 * next visit is due, or UINT64_MAX if none is needed. The caller holds the lock of `s`, so `visit`
 * must use trylock on the other handle. `due_ms` belongs to the calling thread or task. */
uint64_t siblings_visit(const struct sibling *s, const struct peer_call *call, uint64_t *due_ms,
        void (*visit)(struct handle *other, const struct peer_call *call, bool is_same_stage));

/* Calls `visit` for every handle of the process, unless the list is locked. */
void siblings_try_each(void (*visit)(struct handle *handle));
