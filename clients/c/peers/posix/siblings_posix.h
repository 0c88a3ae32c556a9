/* The list of a process's handles, in which a sleeping call finds the other handles of its thread.
 *
 * A handle belongs to the thread that has last received from it, or before any receive to the
 * thread that has last called it. A thread that was given several handles may sleep in one before
 * it has touched the others, so it also serves any handle that has never been received from and
 * still belongs to the thread that opened the handle it sleeps in. The list's lock is taken while a
 * handle's lock is held, so other handles are locked only with trylock, to avoid deadlock. */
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

/* Notes a call on the handle, whose lock the caller holds. This runs for every message. */
static inline void siblings_note_call(struct sibling *s, uintptr_t thread, bool is_receive)
{
    if (is_receive) {
        atomic_store_explicit(&s->is_read, true, memory_order_relaxed);
    }
    if (is_receive || !s->is_read) {
        atomic_store_explicit(&s->owner, thread, memory_order_relaxed);
    }
}

/* Calls `visit` for the handles that the call's thread has in other stages, unless that thread has
 * done so within PEER_VISIT_MS. Returns when the call should wake up to try again. */
uint64_t siblings_visit(const struct sibling *s, const struct peer_call *call,
        void (*visit)(struct weft_peers *other, const struct peer_call *call));

/* Calls `visit` for every handle of the process, unless the list is locked. */
void siblings_try_each(void (*visit)(struct weft_peers *handle));
