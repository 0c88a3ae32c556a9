#include "clients/c/peers/posix/siblings_posix.h"

#include <pthread.h>
#include <stdlib.h>
#include <sys/random.h>
#include <unistd.h>

#include "api/client_posix.h"
#include "base/list.h"

enum {
    SHORT_FLUSH_MS = 1000,
};

/* NOLINTBEGIN(cppcoreguidelines-avoid-non-const-global-variables): handles share no owner. */
static pthread_mutex_t list_mutex = PTHREAD_MUTEX_INITIALIZER;
static struct sibling *list;
static atomic_size_t list_length;
static uint64_t last_serial;
static uint64_t process;
static atomic_uint_fast64_t wakeups;
static pthread_key_t key;
static bool has_key;
/* NOLINTEND(cppcoreguidelines-avoid-non-const-global-variables) */

static void choose_process(void)
{
    if (getrandom(&process, sizeof(process), GRND_NONBLOCK) != sizeof(process)) {
        process = (uint64_t)getpid();
    }
}

/* Empties the list in a forked child, which cannot use its parent's handles. */
static void clear_list(void)
{
    (void)pthread_mutex_init(&list_mutex, NULL);
    list = NULL;
    list_length = 0;
    choose_process();
}

static void init_registry(void)
{
    choose_process();
    (void)pthread_atfork(NULL, NULL, clear_list);
    /* The destructor is a function of libc, so that threads can outlive an unloaded library. */
    has_key = pthread_key_create(&key, free) == 0;
}

bool siblings_init(void)
{
    static pthread_once_t once = PTHREAD_ONCE_INIT;

    (void)pthread_once(&once, init_registry);
    return has_key;
}

uint64_t siblings_process(void)
{
    return process;
}

void siblings_note_wakeup(void)
{
    if (list_length > 1) {
        (void)atomic_fetch_add_explicit(&wakeups, 1, memory_order_relaxed);
    }
}

uint64_t siblings_wakeups(void)
{
    return atomic_load_explicit(&wakeups, memory_order_relaxed);
}

void siblings_add(struct sibling *s)
{
    struct sibling **place = &list;

    (void)pthread_mutex_lock(&list_mutex);
    s->serial = ++last_serial;
    for (s->index = 0; *place != NULL && (*place)->index == s->index; s->index++) {
        place = &(*place)->next;
    }
    s->next = *place;
    *place = s;
    list_length++;
    (void)pthread_mutex_unlock(&list_mutex);
}

void siblings_remove(struct sibling *s)
{
    (void)pthread_mutex_lock(&list_mutex);
    LIST_UNLINK(sibling, &list, s, next);
    list_length--;
    (void)pthread_mutex_unlock(&list_mutex);
}

bool siblings_has_owner_ended(const struct sibling *s)
{
    struct timespec used;

    return s->has_owner_ended || clock_gettime(s->owner_clock, &used) != 0;
}

static bool is_long_flush(const struct peer_call *call)
{
    return call->kind == PEER_CALL_FLUSH && !call->is_hasty &&
           (call->timeout_ms < 0 || call->timeout_ms > SHORT_FLUSH_MS);
}

/* True if the thread of `call` should serve `other` while it is blocked on `s`. A handle of the
 * same stage is a separate peer, whose back-pressure on `s` must remain. Only a flush serves it,
 * because that would otherwise wait for ever. A flush with a short timeout is a way to ask whether
 * the peer has read, and serves nothing. A queued task serves only its own handles, so that
 * thousands of tasks can wait cheaply. */
static bool must_visit(
        const struct sibling *s, const struct sibling *other, const struct peer_call *call)
{
    bool is_same_stage = strcmp(s->stage, other->stage) == 0;

    if (other == s || (is_same_stage && !is_long_flush(call))) {
        return false;
    }
    if (other->owner == call->thread) {
        return true;
    }
    if (call->is_task && call->is_queued) {
        return false;
    }
    if (!is_same_stage && !other->is_read && (call->is_task || other->owner == s->opener)) {
        return true;
    }
    return siblings_has_owner_ended(other);
}

uint64_t siblings_visit(const struct sibling *s, const struct peer_call *call, uint64_t *due_ms,
        void (*visit)(struct handle *other, const struct peer_call *call, bool is_same_stage))
{
    uint64_t next_ms = UINT64_MAX;

    if (list_length < 2) {
        return UINT64_MAX;
    }
    if (client_now_ms() < *due_ms) {
        return *due_ms;
    }
    *due_ms = client_now_ms() + PEER_VISIT_MS;
    /* Nothing wakes a call when the owner of another handle ends, so it has to look again. A
     * receive does not, because that is where an idle program waits. */
    if (call->kind != PEER_CALL_RECEIVE && !(call->is_task && call->is_queued)) {
        next_ms = *due_ms;
    }
    (void)pthread_mutex_lock(&list_mutex);
    for (const struct sibling *other = list; other != NULL; other = other->next) {
        if (must_visit(s, other, call)) {
            visit(other->handle, call, strcmp(s->stage, other->stage) == 0);
            next_ms = *due_ms;
        }
    }
    (void)pthread_mutex_unlock(&list_mutex);
    return next_ms;
}

void siblings_try_each(void (*visit)(struct handle *handle))
{
    if (pthread_mutex_trylock(&list_mutex) != 0) {
        return;
    }
    for (const struct sibling *s = list; s != NULL; s = s->next) {
        visit(s->handle);
    }
    (void)pthread_mutex_unlock(&list_mutex);
}

/* --- what each handle keeps about a thread --- */

/* Each thread that sends has an array, which is freed when the thread ends. A handle uses the same
 * index in all of these arrays. Any number of threads can therefore share a handle, and no thread
 * inherits the state of an earlier one, although its pthread_t may be the same. An array is only as
 * long as the largest number of handles that the process has had open at the same time. */

struct slot {
    uint64_t serial; /* The handle to which the entry belongs, which may have been closed. */
    struct peer_thread entry;
};

struct slots {
    size_t count;
    struct slot items[];
};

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

struct peer_thread *siblings_caller(const struct sibling *handle)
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
