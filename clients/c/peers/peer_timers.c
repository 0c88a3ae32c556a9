#include "clients/c/peers/peer_timers.h"

#include <assert.h>
#include <stdlib.h>

void peer_timers_close(struct peer_timers *all)
{
    free(all->heap);
    *all = (struct peer_timers){.heap = NULL};
}

bool peer_timers_reserve(struct peer_timers *all, size_t count)
{
    struct peer_timer **heap;

    if (count <= all->capacity) {
        return true;
    }
    heap = realloc(all->heap, (2 * count + 1) * sizeof(struct peer_timer *));
    if (heap == NULL) {
        return false;
    }
    all->heap = heap;
    all->capacity = 2 * count;
    return true;
}

static void put(struct peer_timers *all, struct peer_timer *timer, size_t position)
{
    all->heap[position] = timer;
    timer->position = position;
}

/* Puts the timer into the hole at `position`, and moves it up or down to where it belongs. */
static void settle(struct peer_timers *all, struct peer_timer *timer, size_t position)
{
    while (position > 1 && all->heap[position / 2]->due_ms > timer->due_ms) {
        put(all, all->heap[position / 2], position);
        position /= 2;
    }
    for (size_t child = 2 * position; child <= all->count; child = 2 * position) {
        if (child < all->count && all->heap[child + 1]->due_ms < all->heap[child]->due_ms) {
            child++;
        }
        if (all->heap[child]->due_ms >= timer->due_ms) {
            break;
        }
        put(all, all->heap[child], position);
        position = child;
    }
    put(all, timer, position);
}

void peer_timers_start(struct peer_timers *all, struct peer_timer *timer, uint64_t due_ms)
{
    assert(timer->position == 0 && all->count < all->capacity);
    timer->due_ms = due_ms;
    settle(all, timer, ++all->count);
}

void peer_timers_stop(struct peer_timers *all, struct peer_timer *timer)
{
    struct peer_timer *last;

    if (timer->position == 0) {
        return;
    }
    last = all->heap[all->count--];
    if (last != timer) {
        settle(all, last, timer->position);
    }
    timer->position = 0;
}
