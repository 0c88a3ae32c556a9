/* A guard against re-entering or freeing a C object during one of its callbacks.
 *
 * A callback runs Python code, so it can call its own object, as can signal handlers, other threads
 * and a forked child meanwhile. Such a call must be refused, and a close must be deferred. */
#pragma once

#include "clients/python/native/binding_posix.h"

#include <stdbool.h>

struct native_guard {
    int fd; /* The object's socket. */
    pid_t process; /* The process that has opened the object. */
    unsigned long thread; /* The thread that is in a call of the object, or 0. */
    bool must_free; /* The object must be freed when that call has returned. */
};

static inline bool native_guard_is_busy(const struct native_guard *guard)
{
    return guard->thread != 0;
}

/* Precedes a call that may run a callback. The guard must not be busy. */
static inline void native_guard_enter(struct native_guard *guard)
{
    guard->thread = PyThread_get_thread_ident();
}

/* Follows such a call. Returns true if the caller must now free the object. */
static inline bool native_guard_leave(struct native_guard *guard)
{
    guard->thread = 0;
    return guard->must_free;
}

/* Returns true if the object may be freed now. Otherwise its callback must end the call. */
bool native_guard_close(struct native_guard *guard);
