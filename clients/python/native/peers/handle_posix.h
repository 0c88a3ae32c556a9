/* The extension weft._native exposes the C library's peer handles and tasks to Python. Its only
 * callers are extension.py and aio_extension.py in weft/_peers, which validate unusual arguments
 * and turn results into exceptions. _native.pyi documents the interface.
 *
 * Two rules keep the handle's lock and the GIL from deadlocking, and make signals harmless:
 *
 * - A thread that holds the lock never waits for the GIL, and never runs Python code. In Python
 *   3.11, any new container can start the garbage collector, so taking the lock suspends it.
 * - A call releases the GIL only to sleep. Python code runs between its sleeps, without the lock,
 *   so the handle may be closed or inherited when the call continues. */
#pragma once

/* Python's header must come before all others. */
#include "clients/python/native/stable_abi_posix.h"

#include "clients/c/peers/posix/handle_posix.h"

/* These results extend enum peer_failure. After any of them, the lock is not held. */
enum {
    NATIVE_CLOSED = -10,
    NATIVE_INHERITED = -11,
    NATIVE_RAISED = -12, /* A Python exception is set. */
};

struct native_call;

/* The GIL protects all fields but `sleepers`, which the lock protects. */
struct native_handle {
    PyObject ob_base;
    struct handle *peers; /* NULL once the handle is closed or inherited. */
    bool is_inherited;
    bool was_collecting; /* The garbage collector was enabled when the lock was taken. */
    uintptr_t reader; /* The thread that has last called `note_reader`. */
    struct native_call *calls; /* The calls in progress. */
    size_t sleepers; /* The number of threads that use `peers` without the GIL. */
    pthread_cond_t sleeper_left;

    PyObject *kinds[WEFT_MESSAGE_LEFT + 1]; /* The name of each kind of message. */

    /* The Python objects that the constructor was given. Only threads need the last two. */
    PyObject *message_type;
    PyObject *barrier_type;
    PyObject *explain;
    PyObject *note_reader;
    PyObject *visit_during;
};

/* Identifies the calling thread. Unlike a pthread_t, the number is never reused. */
static inline uintptr_t native_thread(void)
{
    return (uintptr_t)PyThreadState_GetID(PyThreadState_Get()) + 1;
}

/* Returns WEFT_OK with the lock, NATIVE_CLOSED or NATIVE_INHERITED. */
int native_lock(struct native_handle *h);

/* Takes the lock, or raises an exception and returns false. */
bool native_lock_or_raise(struct native_handle *h);
void native_unlock(struct native_handle *h);

/* Raises the exception for a result, unless one is set, and returns NULL. `details` and `advice`
 * may be NULL. The caller must not hold the lock. */
PyObject *native_raise(
        struct native_handle *h, int rc, const char *text, PyObject *details, const char *advice);

/* Returns `value`. If it is NULL, a message has been lost, so the handle fails. */
PyObject *native_require_memory(const struct native_handle *h, PyObject *value);

/* Moves `item` into the list. If either is NULL, or memory runs out, the list becomes NULL. */
void native_append(PyObject **list, PyObject *item);

/* Returns the id that an exact int contains, and 0 for any other object. It raises nothing. */
uint64_t native_node_id(PyObject *node);
