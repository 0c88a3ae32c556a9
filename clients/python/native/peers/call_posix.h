/* A call that may sleep (peer_calls.h), as Python needs it. It sleeps without the GIL. Between its
 * sleeps, it runs signal handlers, and serves the other handles of its thread. */
#pragma once

#include "clients/python/native/peers/handle_posix.h"

/* A call is on the heap, because Python ends a daemon thread without letting it clean up. */
struct native_call {
    struct native_call *next;
    struct peer_call core;
    struct sleeper sleeper;
    uint64_t visit_ms; /* When the other handles should next be served. */
    int64_t deadline_ns; /* The exact end of the timeout, or 0. */
    struct weft_message message;
    uint8_t barrier[SHUFFLE_BARRIER_BYTES];
    struct peer_send sends[]; /* Their reasons follow them. */
};

/* Converts seconds or None into the timeout of a call. Returns false if it raises an exception. */
bool native_parse_timeout(PyObject *seconds, int *timeout_ms);

/* Returns a call with that many empty sends, or raises MemoryError. The lock may be held. */
struct native_call *native_call_new(enum peer_call_kind kind, size_t sends, int timeout_ms);

/* Takes the lock and returns a new call. Otherwise raises an exception, and returns NULL. */
struct native_call *native_call_lock(
        struct native_handle *h, enum peer_call_kind kind, size_t sends, PyObject *seconds);

/* Runs the call, and returns its result. The caller holds the lock. */
int native_call_run(struct native_handle *h, struct native_call *c);

static inline bool native_has_lock(int rc)
{
    return rc > NATIVE_CLOSED;
}

/* Releases the lock if it is held, and frees the call. If `rc` is WEFT_OK, it returns `value`.
 * Otherwise it raises an exception, whose details are `value`. */
PyObject *native_call_finish(
        struct native_handle *h, struct native_call *c, int rc, PyObject *value);

/* Waits until no thread uses the handle without the GIL. The caller holds the lock and keeps the
 * GIL, so no call can sleep again. */
void native_calls_wake_all(struct native_handle *h);
