/* The registry of a process's handles. A blocked call uses it to serve the other handles of its
 * thread, which nothing else would read in the meantime.
 *
 * A handle's *owner* is the thread that last received from it or, before the first receive, the
 * thread that last called it. One thread may open several handles and pass them to a worker, which
 * may block on one before it has used the others. A blocked call therefore also serves handles that
 * have had no receive yet and still belong to the thread that opened the call's handle. */
#pragma once

#include <stdatomic.h>

#include "clients/c/peers/peer_calls.h"

struct sibling {
    struct sibling *next;
    struct weft_peers *handle;
    const char *stage;
    uintptr_t opener;
    atomic_uintptr_t owner;
    atomic_bool is_read; /* The owner has received from the handle. */
};

/* These register and unregister a handle. The caller must not hold its lock. */
void siblings_add(struct sibling *s);
void siblings_remove(struct sibling *s);

/* Updates the handle's owner for a call by `thread`. The caller holds the handle's lock. This runs
 * for every message. */
static inline void siblings_note_call(struct sibling *s, uintptr_t thread, bool is_receive)
{
    if (is_receive) {
        atomic_store_explicit(&s->is_read, true, memory_order_relaxed);
    }
    if (is_receive || !s->is_read) {
        atomic_store_explicit(&s->owner, thread, memory_order_relaxed);
    }
}

/* Calls `visit` for the calling thread's handles of other stages, at most once per PEER_VISIT_MS.
 * Returns when the next visit is due, or UINT64_MAX if none is needed. The caller holds the lock of
 * `s`, so `visit` must lock the other handle with trylock, to avoid deadlock. */
uint64_t siblings_visit(const struct sibling *s, const struct peer_call *call,
        void (*visit)(struct weft_peers *other, const struct peer_call *call));

/* Calls `visit` for every handle of the process, unless the list is locked. */
void siblings_try_each(void (*visit)(struct weft_peers *handle));
