#include "clients/c/peers/posix/threads_posix.h"

#include <pthread.h>
#include <stdlib.h>
#include <string.h>

struct slot {
    uint64_t serial; /* The handle to which the entry belongs, which may have been closed. */
    struct peer_thread entry;
};

struct slots {
    size_t count;
    struct slot items[];
};

/* NOLINTBEGIN(cppcoreguidelines-avoid-non-const-global-variables): handles share no owner. */
static pthread_key_t key;
static bool has_key;
/* NOLINTEND(cppcoreguidelines-avoid-non-const-global-variables) */

/* The destructor is a function of libc, so that threads can outlive an unloaded library. */
static void create_key(void)
{
    has_key = pthread_key_create(&key, free) == 0;
}

bool threads_init(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    (void)pthread_once(&once, create_key);
    return has_key;
}

/* Replaces the thread's array, which may be NULL. If that fails, the old array remains. */
static struct slots *grow(struct slots *old, size_t count)
{
    struct slots *slots = calloc(1, sizeof(*slots) + count * sizeof(*slots->items));

    if (slots == NULL || pthread_setspecific(key, slots) != 0) {
        free(slots);
        return NULL;
    }
    slots->count = count;
    if (old != NULL) {
        memcpy(slots->items, old->items, old->count * sizeof(*old->items));
        free(old);
    }
    return slots;
}

struct peer_thread *threads_entry(const struct sibling *handle)
{
    struct slots *slots;
    struct slot *slot;

    if (!has_key) {
        return NULL;
    }
    slots = pthread_getspecific(key);
    if (slots == NULL || slots->count <= handle->index) {
        slots = grow(slots, handle->index + 1);
    }
    if (slots == NULL) {
        return NULL;
    }
    slot = &slots->items[handle->index];
    if (slot->serial != handle->serial) {
        *slot = (struct slot){handle->serial, peer_handle_new_caller()};
    }
    return &slot->entry;
}
