/* The timers of a handle's tasks, in a binary min-heap. Every operation takes logarithmic time. The
 * heap grows with the number of running timers, and never shrinks.
 *
 * The red-black tree of <bsd/sys/tree.h> is not used. With 1,000 sleeping tasks it needs four times
 * as long to restart a timer, which happens whenever a call waits, and everybody who installs the
 * Python library from source would need libbsd-dev. */
#pragma once

#include <stdbool.h>
#include <stddef.h>
#include <stdint.h>

/* A timer that is initialized with zeros is stopped. */
struct peer_timer {
    uint64_t due_ms;
    size_t position; /* Its index in the heap, which begins at 1, or 0 while it is stopped. */
};

/* Initialize this with zeros. */
struct peer_timers {
    struct peer_timer **heap;
    size_t count;
    size_t capacity;
};

void peer_timers_close(struct peer_timers *all);

/* Makes room for so many running timers. Returns false if there is no memory. */
bool peer_timers_reserve(struct peer_timers *all, size_t count);

/* Starts a stopped timer, for which there must be room. */
void peer_timers_start(struct peer_timers *all, struct peer_timer *timer, uint64_t due_ms);

/* Stops the timer, if it is running. */
void peer_timers_stop(struct peer_timers *all, struct peer_timer *timer);

/* Returns the timer that is due first, or NULL. */
static inline struct peer_timer *peer_timers_first(const struct peer_timers *all)
{
    return all->count == 0 ? NULL : all->heap[1];
}
